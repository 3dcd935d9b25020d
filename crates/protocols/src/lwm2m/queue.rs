//! Decides when a command is sent to its device. This covers queue mode, devices that do not answer, and
//! `lwm2m.auto_observe`.

use std::collections::VecDeque;
use std::sync::Arc;

use config::gateways::AutoObserve;
use mqtt::packet::Publish;
use mqtt::{Now, Property};

use super::command::Command;
use super::inflight::Inflight;
use super::order::{CommandFailure, PreparedCommand};
use super::path::segments;
use super::snapshot::{StoredCommand, pack_command, unpack_command};
use super::turn::{DeviceEnvironment, RegistrationPhase};

/// Minimum time between two commands in queue mode, and between two requests of `auto_observe`.
const PACE_MS: u64 = 100;
const AUTO_OBSERVE_DELAY_MS: u64 = 2_000;
/// A command that only waits for earlier commands is stored after this time. Most have left by then.
const STORE_DELAY_MS: u64 = 1_000;
/// Maximum size of the stored commands of a device. Each change writes all of them to all nodes.
const STORED_BYTES_MAX: usize = 128 << 10;
const AUTOMATIC_ORDERS_MAX: usize = 1_024;
/// A sentinel time which means that the next automatic observation waits for the device's next message.
const AT_CONTACT: Now = Now(u64::MAX);

/// The commands of a device that have not been sent.
#[derive(Default)]
pub struct CommandQueue {
    waiting: VecDeque<QueuedCommand>,
    bytes: usize,
    /// The number of commands at the front of the queue that need not wait for the device's next contact.
    released: usize,
    /// The number of commands at the front of the queue that were already waiting when the device last failed to answer.
    overdue: usize,
    /// The number of commands at the front of the queue that are in the stored registration.
    pub stored: usize,
    /// The time at which the other commands are stored.
    store_at: Option<Now>,
    next_at: Now,
    /// The time of the next automatic observation, and its position in the object list.
    auto_observe: Option<(Now, usize)>,
}

struct QueuedCommand {
    order: Arc<PreparedCommand>,
    expires_at: Option<Now>,
    is_retained: bool,
}

impl CommandQueue {
    pub fn push(&mut self, message: &Publish, turn: &mut DeviceEnvironment) {
        let Publish { topic, qos, payload, .. } = *message;
        let order = match Command::parse(payload) {
            Ok((command, request)) => PreparedCommand { command, request, origin: Some((topic.into(), qos)) },
            Err(invalid) => return turn.drop_command(Some((topic, qos)), CommandFailure::MALFORMED, invalid),
        };
        turn.shared.last_answers.store((&turn.endpoint.name, order.command.msg_type(), order.command.path()), &[]);
        if turn.fx.zone().max_mqueue_len.is_some_and(|max| self.waiting.len() >= max)
            || !turn.has_memory_for(order.bytes())
        {
            return turn.drop_prepared_command(&order, CommandFailure::QUEUE_FULL);
        }
        let expires_at = message.properties.find(|property| match property {
            Property::MessageExpiry(seconds) => Some(turn.now.plus(u64::from(seconds) * 1000)),
            _ => None,
        });
        self.bytes += order.bytes();
        self.waiting.push_back(QueuedCommand { order: Arc::new(order), expires_at, is_retained: message.retain });
        if !turn.endpoint.registration.is_queue_mode || turn.now < turn.endpoint.awake_until {
            self.released = self.waiting.len();
            self.store_at.get_or_insert(turn.now.plus(STORE_DELAY_MS));
        } else {
            self.store_at = Some(turn.now);
        }
    }

    /// Reads the commands of a stored registration that ends at `ends_at`.
    pub fn from_stored(commands: Vec<StoredCommand>, ends_at: Now) -> CommandQueue {
        let unpack = |(json, origin, is_retained, expiry): StoredCommand| {
            let expires_at = expiry.map(|ms| Now(ends_at.0.saturating_add_signed(ms)));
            Some(QueuedCommand { order: Arc::new(unpack_command(&json, origin)?), expires_at, is_retained })
        };
        let waiting: VecDeque<_> = commands.into_iter().filter_map(unpack).collect();
        CommandQueue { bytes: waiting.iter().map(|it| it.order.bytes()).sum(), waiting, ..CommandQueue::default() }
    }

    /// Puts the stored commands of a restored device first. A device without queue mode gets them at once.
    pub fn restore(&mut self, stored: CommandQueue, turn: &DeviceEnvironment) {
        (self.stored, self.bytes) = (stored.waiting.len(), self.bytes + stored.bytes);
        stored.waiting.into_iter().rev().for_each(|command| self.waiting.push_front(command));
        self.released = if turn.endpoint.registration.is_queue_mode { 0 } else { self.waiting.len() };
    }

    /// Returns the first commands, as many as a registration that ends at `ends_at` may store.
    pub fn pack(&mut self, ends_at: Now) -> Vec<StoredCommand> {
        self.store_at = None;
        let mut bytes = 0;
        let pack = |QueuedCommand { order, expires_at, is_retained }: &QueuedCommand| {
            bytes += order.command.bytes() + order.origin.as_ref().map_or(0, |(topic, _)| topic.len());
            let (json, origin) = (bytes <= STORED_BYTES_MAX).then(|| pack_command(order))?;
            Some((json, origin, *is_retained, expires_at.map(|at| at.0.wrapping_sub(ends_at.0).cast_signed())))
        };
        self.waiting.iter().map_while(pack).collect()
    }

    pub fn has_unstored(&self) -> bool {
        self.store_at.is_some() && self.stored < self.waiting.len()
    }

    /// Has new commands stored if that is due, or returns the time for it. The commands of a burst share a write.
    pub fn store_if_due(&mut self, turn: &mut DeviceEnvironment) -> Option<Now> {
        let (storage, is_registered) = (&mut turn.shared.storage, turn.endpoint.phase == RegistrationPhase::Registered);
        self.store_at = self.store_at.filter(|_| self.has_unstored() && is_registered);
        if self.store_at? > turn.now {
            return self.store_at;
        }
        if storage.is_busy() || storage.is_writing(turn.session) {
            return Some(turn.now.plus(PACE_MS));
        }
        storage.schedule_write();
        None
    }

    /// Puts the commands of an earlier registration first, except retained commands, which the broker delivers again by
    /// itself.
    pub fn inherit(&mut self, earlier: CommandQueue) {
        for waiting in earlier.waiting.into_iter().rev().filter(|waiting| !waiting.is_retained) {
            self.bytes += waiting.order.bytes();
            self.waiting.push_front(waiting);
        }
    }

    /// Handles a contact from the device, which releases all queued commands.
    pub fn release_on_contact(&mut self, turn: &mut DeviceEnvironment) {
        turn.endpoint.awake_until = turn.now.plus(turn.shared.settings.qmode_time_window.as_secs() * 1000);
        (self.released, self.overdue) = (self.waiting.len(), 0);
        if let Some((at @ AT_CONTACT, _)) = &mut self.auto_observe {
            *at = turn.now;
        }
    }

    /// Handles a device that does not answer: pauses the queue in queue mode, and otherwise drops overdue commands.
    pub fn handle_silent_device(&mut self, turn: &mut DeviceEnvironment) {
        self.auto_observe = self.auto_observe_position().map(|position| (AT_CONTACT, position));
        if turn.endpoint.registration.is_queue_mode {
            (self.released, turn.endpoint.awake_until) = (0, turn.now);
            return;
        }
        // Drops all overdue commands at once. With one timeout after another, the last would run hours too late.
        for _ in 0..self.overdue {
            if let Some(QueuedCommand { order, .. }) = self.pop(turn) {
                turn.drop_prepared_command(&order, CommandFailure::TIMED_OUT);
            }
        }
        self.overdue = self.waiting.len();
    }

    /// A stored command leaves the store before it is sent, so that no restart sends it again.
    fn pop(&mut self, turn: &mut DeviceEnvironment) -> Option<QueuedCommand> {
        let first = self.waiting.pop_front()?;
        if self.stored > 0 {
            self.stored -= 1;
            turn.shared.storage.schedule_write();
        }
        self.bytes -= first.order.bytes();
        (self.released, self.overdue) = (self.released.saturating_sub(1), self.overdue.saturating_sub(1));
        Some(first)
    }

    pub fn auto_observe_position(&self) -> Option<usize> {
        self.auto_observe.map(|(_, position)| position)
    }

    /// Continues the automatic observations of a restored device.
    pub fn resume_auto_observe(&mut self, position: Option<usize>, turn: &DeviceEnvironment) {
        let is_on = turn.shared.settings.auto_observe != AutoObserve::Off;
        self.auto_observe = position.filter(|_| is_on).map(|position| (turn.now, position));
    }

    pub fn begin_auto_observe(&mut self, turn: &DeviceEnvironment) {
        if turn.shared.settings.auto_observe != AutoObserve::Off {
            // As in EMQ X 4.4, auto-observe is delayed only after the first registration of a session.
            let delay_ms = if turn.endpoint.phase == RegistrationPhase::Registered { 0 } else { AUTO_OBSERVE_DELAY_MS };
            self.auto_observe = Some((turn.now.plus(delay_ms), 0));
        }
    }

    /// Starts the commands that are due. Returns the time of the next command; `None` if that command waits for the device.
    pub fn dispatch(&mut self, inflight: &mut Inflight, turn: &mut DeviceEnvironment) -> Option<Now> {
        if turn.endpoint.phase != RegistrationPhase::Registered || !turn.endpoint.owns_address {
            return None;
        }
        let pace_ms = if turn.endpoint.registration.is_queue_mode { PACE_MS } else { 0 };
        while self.released > 0
            && self.next_at <= turn.now
            && inflight.has_capacity()
            && let Some(QueuedCommand { order, expires_at, .. }) = self.pop(turn)
        {
            if expires_at.is_some_and(|at| at < turn.now) {
                turn.drop_prepared_command(&order, CommandFailure::EXPIRED);
            } else {
                inflight.start(order, turn);
                self.next_at = turn.now.plus(pace_ms);
            }
        }
        if let Some((_, from)) = self.auto_observe.take_if(|(at, _)| *at <= turn.now && inflight.has_capacity())
            && let Some((position, order)) = next_auto_observe_command(from, turn)
        {
            inflight.start(order, turn);
            self.auto_observe = Some((turn.now.plus(PACE_MS), position + 1));
        }
        let times = [(self.released > 0).then_some(self.next_at), self.auto_observe.map(|(at, _)| at)];
        times.into_iter().flatten().filter(|at| *at > turn.now).min()
    }

    /// Gives up all commands. The stored ones are not lost, as they wait for the next session of the device.
    pub fn abandon(&mut self, turn: &mut DeviceEnvironment) {
        let CommandQueue { waiting, stored, .. } = std::mem::take(self);
        for waiting in waiting.into_iter().skip(stored) {
            turn.drop_prepared_command(&waiting.order, CommandFailure::ENDED);
        }
    }

    /// Frees an empty list, and returns the bytes in use.
    pub fn shrink_and_count_bytes(&mut self) -> usize {
        if self.waiting.is_empty() {
            self.waiting = VecDeque::new();
        }
        self.bytes + self.auto_observe.as_ref().map_or(0, size_of_val)
    }
}

/// Returns the next entry of the object list that `auto_observe` selects: its position, and the command that observes it.
fn next_auto_observe_command(from: usize, turn: &mut DeviceEnvironment) -> Option<(usize, Arc<PreparedCommand>)> {
    let orders = &mut turn.shared.automatic_orders;
    if orders.len() >= AUTOMATIC_ORDERS_MAX {
        orders.clear();
    }
    let is_selected = |path: &str| match &turn.shared.settings.auto_observe {
        AutoObserve::Paths(paths) => paths.iter().any(|it| it == path),
        _ => segments(path).next().is_some(),
    };
    let objects = turn.endpoint.registration.objects().enumerate().skip(from);
    objects.filter(|(_, path)| is_selected(path)).find_map(|(position, path)| {
        // As in EMQ X 4.4, `/19/0` is observed as `/19/0/0`, the resource in which devices report their application data.
        let path = if segments(path).take(2).eq(["19", "0"]) { "/19/0/0" } else { path };
        if !orders.contains_key(path) {
            let (command, request) = Command::observe(path).ok()?;
            orders.insert(path.into(), Arc::new(PreparedCommand { command, request, origin: None }));
        }
        Some((position, orders.get(path)?.clone()))
    })
}
