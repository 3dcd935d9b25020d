//! The observations of a device (RFC 7641). A path has one observation, and each command to observe or cancel it uses the
//! same token.

use std::sync::Arc;

use mqtt::Now;

use super::order::{CommandFailure, PreparedCommand};
use super::snapshot::{self, StoredObservation};
use super::turn::DeviceEnvironment;
use crate::coap::message::Token;

const OBSERVATIONS_MAX: usize = 1_000;
/// Observe sequence numbers have 24 bits. They order only notifications that arrive within `ORDERED_MS` (§3.4).
const NUMBERS: u32 = 1 << 24;
const ORDERED_MS: u64 = 128_000;

/// The observations of a device. Each exists as soon as its request is sent, because a notification may overtake the first
/// answer.
#[derive(Default)]
pub struct Observations {
    list: Vec<Observation>,
    bytes: usize,
}

pub struct Observation {
    /// The `observe` command. Each notification repeats its JSON fields.
    pub order: Arc<PreparedCommand>,
    /// The Observe number and the arrival time of the newest notification.
    newest: Option<(u32, Now)>,
    token: Token,
    has_worked: bool,
    is_cancelled: bool,
}

impl Observations {
    /// Returns the token for a request, and adds or updates its observation, if any. Returns `None` if there are too many
    /// observations.
    pub fn assign_token(&mut self, order: &Arc<PreparedCommand>, turn: &mut DeviceEnvironment) -> Option<Token> {
        let command = &order.command;
        if order.request.observe.is_some()
            && let Some(known) =
                self.list.iter_mut().find(|it| !it.is_cancelled && it.order.command.has_same_target(command))
        {
            known.is_cancelled = command.cancels_observation();
            if order.origin.is_some() && known.order.command != *command {
                turn.shared.storage.schedule_write();
            }
            // `auto_observe` must not replace an application's command, or its notifications would lose their `reqID`.
            if command.starts_observation() && order.origin.is_some() {
                self.bytes = self.bytes - known.order.bytes() + order.bytes();
                known.order = order.clone();
            }
            return Some(known.token);
        }
        let token = turn.new_token();
        if command.starts_observation() {
            if self.list.len() >= OBSERVATIONS_MAX || !turn.has_memory_for(order.bytes()) {
                return None;
            }
            self.add(token, order.clone());
            turn.shared.storage.schedule_write();
        }
        Some(token)
    }

    fn add(&mut self, token: Token, order: Arc<PreparedCommand>) -> &mut Observation {
        self.bytes += order.bytes();
        self.list.reserve_exact(1);
        self.list.push(Observation { order, newest: None, token, has_worked: false, is_cancelled: false });
        self.list.last_mut().expect("it has just been added")
    }

    pub fn to_stored(&self) -> Vec<StoredObservation> {
        self.list
            .iter()
            .filter(|it| !it.is_cancelled)
            .filter_map(|it| snapshot::pack_observation(it.token, &it.order))
            .collect()
    }

    pub fn restore(&mut self, stored: Vec<StoredObservation>, turn: &mut DeviceEnvironment) {
        for (token, order) in stored.into_iter().filter_map(snapshot::unpack_observation) {
            if !turn.has_memory_for(self.bytes + order.bytes()) {
                turn.drop_prepared_command(&order, CommandFailure::OBSERVATIONS_FULL);
                continue;
            }
            // All devices share the commands of `lwm2m.auto_observe`.
            let order = match order.origin {
                None => {
                    let shared = turn.shared.automatic_orders.entry(order.command.path().into());
                    shared.or_insert_with(|| Arc::new(order)).clone()
                }
                Some(_) => Arc::new(order),
            };
            self.add(token, order).has_worked = true;
        }
    }

    pub fn contains(&self, token: Token) -> bool {
        self.list.iter().any(|observation| observation.token == token)
    }

    pub fn find(&mut self, token: Token) -> Option<&mut Observation> {
        self.list.iter_mut().find(|observation| observation.token == token)
    }

    /// Forgets an observation. A later notification gets a reset, which ends it on the device too.
    pub fn remove(&mut self, token: Token, turn: &mut DeviceEnvironment) {
        for observation in self.list.extract_if(.., |observation| observation.token == token) {
            self.bytes -= observation.order.bytes();
            if !observation.is_cancelled {
                turn.shared.storage.schedule_write();
            }
        }
    }

    /// Handles a failed request. Its observation is kept if it has delivered a value before and is not cancelled.
    pub fn handle_failed_request(&mut self, token: Token, turn: &mut DeviceEnvironment) {
        if self.find(token).is_some_and(|it| it.is_cancelled || !it.has_worked) {
            self.remove(token, turn);
        }
    }

    pub fn bytes(&self) -> usize {
        self.bytes
    }
}

impl Observation {
    /// Records the newest answer or notification.
    pub fn record_value(&mut self, number: Option<u32>, now: Now) {
        (self.newest, self.has_worked) = (number.map(|number| (number, now)), true);
    }

    /// Returns whether a newer notification has overtaken the one with this number.
    pub fn is_late(&self, number: u32, now: Now) -> bool {
        self.newest.is_some_and(|(newest, at)| {
            (1..NUMBERS / 2).contains(&(newest.wrapping_sub(number) % NUMBERS)) && now.since(at) <= ORDERED_MS
        })
    }
}
