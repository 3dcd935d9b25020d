//! Decides when a command goes to its device: queue mode, a device that is silent, and `lwm2m.auto_observe`.

use std::collections::VecDeque;
use std::sync::Arc;

use config::gateways::AutoObserve;
use mqtt::packet::Publish;
use mqtt::{Now, Property};

use super::command::Command;
use super::inflight::Inflight;
use super::order::{Failure, Order};
use super::path::segments;
use super::turn::{Phase, Turn};

/// The least time between two commands in queue mode, and two of `auto_observe`.
const PACE_MS: u64 = 100;
const AUTO_OBSERVE_DELAY_MS: u64 = 2_000;
const AUTOMATIC_ORDERS_MAX: usize = 1_024;
/// The time of an automatic observation that waits for the next contact of the device.
const AT_CONTACT: Now = Now(u64::MAX);

/// The commands of a device that have not been sent.
#[derive(Default)]
pub struct Queue {
    waiting: VecDeque<Waiting>,
    bytes: usize,
    /// So many commands at the front need not wait for the device's next contact.
    released: usize,
    /// So many commands at the front have waited since the device last failed to answer.
    overdue: usize,
    next_at: Now,
    /// The time of the next automatic observation, and its position in the object list.
    auto_observe: Option<(Now, usize)>,
}

struct Waiting {
    order: Arc<Order>,
    expires_at: Option<Now>,
    is_retained: bool,
}

impl Queue {
    pub fn push(&mut self, message: &Publish, turn: &mut Turn) {
        let Publish { topic, qos, payload, .. } = *message;
        let order = match Command::parse(payload) {
            Ok((command, request)) => Order { command, request, origin: Some((topic.into(), qos)) },
            Err(invalid) => return turn.drop_command(Some((topic, qos)), Failure::MALFORMED, invalid),
        };
        turn.shared
            .last_answers
            .store((&turn.endpoint.name, order.command.msg_type(), order.command.path()), &[]);
        if turn.fx.zone().max_mqueue_len.is_some_and(|max| self.waiting.len() >= max)
            || !turn.may_hold(order.bytes())
        {
            return turn.drop_order(&order, Failure::QUEUE_FULL);
        }
        let expires_at = message.properties.find(|property| match property {
            Property::MessageExpiry(seconds) => Some(turn.now.plus(u64::from(seconds) * 1000)),
            _ => None,
        });
        self.bytes += order.bytes();
        self.waiting.push_back(Waiting { order: Arc::new(order), expires_at, is_retained: message.retain });
        if !turn.endpoint.registration.is_queue_mode || turn.now < turn.endpoint.awake_until {
            self.released = self.waiting.len();
        }
    }

    /// Puts the commands of an earlier registration first. The broker delivers the retained ones again by itself.
    pub fn inherit(&mut self, earlier: Queue) {
        for waiting in earlier.waiting.into_iter().rev().filter(|waiting| !waiting.is_retained) {
            self.bytes += waiting.order.bytes();
            self.waiting.push_front(waiting);
        }
    }

    /// Notes a contact of the device, which releases all commands that wait.
    pub fn wake(&mut self, turn: &mut Turn) {
        turn.endpoint.awake_until = turn.now.plus(turn.shared.settings.qmode_time_window.as_secs() * 1000);
        (self.released, self.overdue) = (self.waiting.len(), 0);
        if let Some((at @ AT_CONTACT, _)) = &mut self.auto_observe {
            *at = turn.now;
        }
    }

    /// Notes that the device does not answer.
    pub fn pause(&mut self, turn: &mut Turn) {
        self.auto_observe = self.auto_observe_position().map(|position| (AT_CONTACT, position));
        if turn.endpoint.registration.is_queue_mode {
            (self.released, turn.endpoint.awake_until) = (0, turn.now);
            return;
        }
        // With a time-out for each of them, the last commands would run hours after their senders have given up.
        for _ in 0..self.overdue {
            if let Some(Waiting { order, .. }) = self.pop() {
                turn.drop_order(&order, Failure::TIMED_OUT);
            }
        }
        self.overdue = self.waiting.len();
    }

    fn pop(&mut self) -> Option<Waiting> {
        let first = self.waiting.pop_front()?;
        self.bytes -= first.order.bytes();
        (self.released, self.overdue) = (self.released.saturating_sub(1), self.overdue.saturating_sub(1));
        Some(first)
    }

    pub fn auto_observe_position(&self) -> Option<usize> {
        self.auto_observe.map(|(_, position)| position)
    }

    /// Goes on with the automatic observations of a restored device.
    pub fn resume_auto_observe(&mut self, position: Option<usize>, turn: &Turn) {
        let is_on = turn.shared.settings.auto_observe != AutoObserve::Off;
        self.auto_observe = position.filter(|_| is_on).map(|position| (turn.now, position));
    }

    pub fn begin_auto_observe(&mut self, turn: &Turn) {
        if turn.shared.settings.auto_observe != AutoObserve::Off {
            // As in 4.4, only the first registration of a session has the delay.
            let delay_ms = if turn.endpoint.phase == Phase::Registered { 0 } else { AUTO_OBSERVE_DELAY_MS };
            self.auto_observe = Some((turn.now.plus(delay_ms), 0));
        }
    }

    /// Starts the commands that are due. Returns the time for the next one, unless that waits for the device.
    pub fn dispatch(&mut self, inflight: &mut Inflight, turn: &mut Turn) -> Option<Now> {
        if turn.endpoint.phase != Phase::Registered || !turn.endpoint.owns_address {
            return None;
        }
        let pace_ms = if turn.endpoint.registration.is_queue_mode { PACE_MS } else { 0 };
        while self.released > 0
            && self.next_at <= turn.now
            && inflight.has_capacity()
            && let Some(Waiting { order, expires_at, .. }) = self.pop()
        {
            if expires_at.is_some_and(|at| at < turn.now) {
                turn.drop_order(&order, Failure::EXPIRED);
            } else {
                inflight.start(order, turn);
                self.next_at = turn.now.plus(pace_ms);
            }
        }
        if let Some((_, from)) =
            self.auto_observe.take_if(|(at, _)| *at <= turn.now && inflight.has_capacity())
            && let Some((position, order)) = automatic_order(from, turn)
        {
            inflight.start(order, turn);
            self.auto_observe = Some((turn.now.plus(PACE_MS), position + 1));
        }
        let times = [(self.released > 0).then_some(self.next_at), self.auto_observe.map(|(at, _)| at)];
        times.into_iter().flatten().filter(|at| *at > turn.now).min()
    }

    /// Gives up all commands.
    pub fn abandon(&mut self, turn: &mut Turn) {
        for waiting in std::mem::take(self).waiting {
            turn.drop_order(&waiting.order, Failure::ENDED);
        }
    }

    /// Frees an empty list, and returns the bytes in use.
    pub fn trim(&mut self) -> usize {
        if self.waiting.is_empty() {
            self.waiting = VecDeque::new();
        }
        self.bytes + self.auto_observe.as_ref().map_or(0, size_of_val)
    }
}

/// Returns the next entry of the object list that `auto_observe` selects: its position, and the order that observes it.
fn automatic_order(from: usize, turn: &mut Turn) -> Option<(usize, Arc<Order>)> {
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
        // As in 4.4: devices report their application data in this resource.
        let path = if segments(path).take(2).eq(["19", "0"]) { "/19/0/0" } else { path };
        if !orders.contains_key(path) {
            let (command, request) = Command::observe(path).ok()?;
            orders.insert(path.into(), Arc::new(Order { command, request, origin: None }));
        }
        Some((position, orders.get(path)?.clone()))
    })
}
