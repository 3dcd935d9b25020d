//! The observations of a device (RFC 7641). A path has one, and each command about that path uses its token.

use std::sync::Arc;

use mqtt::Now;

use super::order::{Failure, Order};
use super::snapshot::{self, StoredObservation};
use super::turn::Turn;
use crate::coap::message::Token;

const OBSERVATIONS_MAX: usize = 1_000;
/// Observe numbers have 24 bits, and tell the order only for this time (§3.4).
const NUMBERS: u32 = 1 << 24;
const ORDERED_MS: u64 = 128_000;

/// An observation exists from its request on, because a notification may overtake the first answer.
#[derive(Default)]
pub struct Observations {
    list: Vec<Observation>,
    bytes: usize,
}

pub struct Observation {
    /// The command whose fields the notifications repeat.
    pub order: Arc<Order>,
    /// The number and the arrival of the newest notification.
    newest: Option<(u32, Now)>,
    token: Token,
    has_worked: bool,
    is_cancelled: bool,
}

impl Observations {
    /// Returns the token for a request, and notes its effect on the observations. `None`: there are too many.
    pub fn prepare(&mut self, order: &Arc<Order>, turn: &mut Turn) -> Option<Token> {
        let command = &order.command;
        if order.request.observe.is_some()
            && let Some(known) =
                self.list.iter_mut().find(|it| !it.is_cancelled && it.order.command.same_target(command))
        {
            known.is_cancelled = command.cancels();
            if order.origin.is_some() && known.order.command != *command {
                turn.shared.storage.note_change();
            }
            // `auto_observe` must not take the `reqID` from the notifications of an application.
            if command.observes() && order.origin.is_some() {
                self.bytes = self.bytes - known.order.bytes() + order.bytes();
                known.order = order.clone();
            }
            return Some(known.token);
        }
        let token = turn.new_token();
        if command.observes() {
            if self.list.len() >= OBSERVATIONS_MAX || !turn.may_hold(order.bytes()) {
                return None;
            }
            self.add(token, order.clone());
            turn.shared.storage.note_change();
        }
        Some(token)
    }

    fn add(&mut self, token: Token, order: Arc<Order>) -> &mut Observation {
        self.bytes += order.bytes();
        self.list.reserve_exact(1);
        self.list.push(Observation { order, newest: None, token, has_worked: false, is_cancelled: false });
        self.list.last_mut().expect("it has just been added")
    }

    pub fn stored(&self) -> Vec<StoredObservation> {
        self.list
            .iter()
            .filter(|it| !it.is_cancelled)
            .filter_map(|it| snapshot::pack(it.token, &it.order))
            .collect()
    }

    pub fn restore(&mut self, stored: Vec<StoredObservation>, turn: &mut Turn) {
        for (token, order) in stored.into_iter().filter_map(snapshot::unpack) {
            if !turn.may_hold(self.bytes + order.bytes()) {
                turn.drop_order(&order, Failure::OBSERVATIONS_FULL);
                continue;
            }
            // The devices share the orders of `lwm2m.auto_observe`.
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
    pub fn remove(&mut self, token: Token, turn: &mut Turn) {
        for observation in self.list.extract_if(.., |observation| observation.token == token) {
            self.bytes -= observation.order.bytes();
            if !observation.is_cancelled {
                turn.shared.storage.note_change();
            }
        }
    }

    /// Handles a request that has failed. An observation stays if it has worked before and is still wanted.
    pub fn fail(&mut self, token: Token, turn: &mut Turn) {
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
    pub fn note_value(&mut self, number: Option<u32>, now: Now) {
        (self.newest, self.has_worked) = (number.map(|number| (number, now)), true);
    }

    /// Returns whether a newer notification has overtaken the one with this number.
    pub fn is_late(&self, number: u32, now: Now) -> bool {
        self.newest.is_some_and(|(newest, at)| {
            (1..NUMBERS / 2).contains(&(newest.wrapping_sub(number) % NUMBERS)) && now.since(at) <= ORDERED_MS
        })
    }
}
