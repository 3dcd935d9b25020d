//! Matches the ACKs, answers and notifications of a device with its requests and observations. A device gets one request at a time
//! (RFC 7252 §4.7), and none between the blocks of another.

use std::sync::Arc;

use mqtt::Now;

use super::exchange::Exchange;
use super::observations::Observations;
use super::order::{Failure, Order};
use super::receipts::Reply;
use super::turn::{Contact, Turn};
use super::uplink::{self, Uplink};
use crate::coap::code;
use crate::coap::message::{CoapOption, Kind, Message, Token};

/// The requests and observations of a device that can still get a response.
#[derive(Default)]
pub struct Inflight {
    exchanges: Vec<Exchange>,
    pub observations: Observations,
}

/// The owner of a response.
#[derive(Clone, Copy)]
pub enum Match {
    Exchange(usize),
    /// The ping of an exchange.
    Ping(usize),
    Observation,
}

impl Inflight {
    /// Returns whether the next command may start.
    pub fn has_capacity(&self) -> bool {
        !self.exchanges.iter().any(|it| it.is_outstanding() || it.awaits_turn())
    }

    /// Goes on with the request that has waited longest for its turn, if the device is free.
    pub fn resume(&mut self, turn: &mut Turn) {
        if !self.is_busy()
            && let Some(next) = self.exchanges.iter_mut().find(|it| it.awaits_turn())
        {
            next.send(turn);
        }
    }

    fn is_busy(&self) -> bool {
        self.exchanges.iter().any(Exchange::is_outstanding)
    }

    pub fn has_token(&self, token: Token) -> bool {
        self.observations.contains(token) || self.exchanges.iter().any(|it| it.token == token)
    }

    pub fn start(&mut self, order: Arc<Order>, turn: &mut Turn) {
        let Some(token) = self.observations.prepare(&order, turn) else {
            return turn.drop_order(&order, Failure::OBSERVATIONS_FULL);
        };
        let mut exchange = Exchange::new(order, token);
        exchange.start(turn);
        self.exchanges.push(exchange);
    }

    pub fn find(&mut self, message: &Message) -> Option<Match> {
        let header = message.header;
        if matches!(header.kind, Kind::Acknowledgement | Kind::Reset) {
            // As in 4.4, an ACK with a code may lack the token too.
            let fits = |it: &Exchange| {
                it.unacknowledged() == Some(header.id) && [it.token, Token::default()].contains(&header.token)
            };
            let ping = || self.exchanges.iter().position(|it| it.ping_id == Some(header.id)).map(Match::Ping);
            return self.exchanges.iter().position(fits).map(Match::Exchange).or_else(ping);
        }
        let is_observed = self.observations.find(header.token).is_some();
        // A notification answers no cancellation, and no request whose ACK may still bring the answer.
        let notifies = is_observed && message.number(CoapOption::Observe).is_some_and(|number| number > 0);
        let fits = |it: &Exchange| {
            it.token == header.token
                && (!notifies || (it.order.command.observes() && it.unacknowledged().is_none()))
        };
        self.exchanges
            .iter()
            .position(fits)
            .map(Match::Exchange)
            .or(is_observed.then_some(Match::Observation))
    }

    /// Handles a message, and returns its uplink. A message without one gets its reply here.
    pub fn receive(
        &mut self,
        found: Match,
        message: &Message,
        reply: Reply,
        turn: &mut Turn,
    ) -> Option<Uplink> {
        let header = message.header;
        let number = message.number(CoapOption::Observe).filter(|_| code::is_success(header.code));
        turn.hear(Contact::Answered);
        self.exchanges.iter_mut().for_each(|exchange| exchange.refund(turn));
        let (mut exchange, is_late) = match found {
            Match::Ping(index) => {
                self.exchanges[index].receive_pong(turn);
                return None;
            }
            Match::Exchange(index) if header.code == code::UNAVAILABLE && self.postpone(index) => {
                reply.send(code::CHANGED, turn);
                return None;
            }
            Match::Exchange(index) if header.code == code::EMPTY => {
                return self.receive_empty(index, header.kind, turn);
            }
            Match::Exchange(index) if self.exchanges[index].is_past(message) => {
                reply.send(code::CHANGED, turn);
                return None;
            }
            Match::Exchange(index) => (self.exchanges.remove(index), false),
            Match::Observation => {
                let observation = self.observations.find(header.token)?;
                for request in self.exchanges.iter_mut().filter(|it| it.token == header.token) {
                    request.is_notified = request.order.command.observes();
                }
                let is_late = number.is_some_and(|number| observation.is_late(number, turn.now));
                (Exchange::new(observation.order.clone(), header.token), is_late)
            }
        };
        // A late notification is published, as in 4.4. It may come from a port that the device has left.
        if !is_late {
            turn.follow(&reply.to);
        }
        let token = exchange.token;
        let uplink = exchange.receive(message, turn);
        let command = &exchange.order.command;
        if (uplink.is_some() || exchange.is_downloading())
            && let Some(observation) = self.observations.find(token)
        {
            // A missing Observe number ends no observation, because some NB-IoT modules never send one.
            if !command.observes() || header.code == code::NOT_FOUND {
                self.observations.remove(token, turn);
            } else if !code::is_success(header.code) {
                // As in 4.4, a device may go on after a failed reading, or after it has refused a second `observe`.
                self.observations.fail(token, turn);
            } else if !is_late {
                observation.note_value(number, turn.now);
            }
            // The device serves only the blocks of its current value, so an observation has one download at most.
            if !is_late || uplink.is_none() {
                let is_rival = |it: &mut Exchange| {
                    it.is_downloading()
                        && it.order.command.observes()
                        && it.order.command.same_target(command)
                };
                for _ in self.exchanges.extract_if(.., is_rival) {
                    turn.drop_uplink("another notification has come before its last block");
                }
            }
        }
        match &uplink {
            Some(_) if is_late => {}
            Some(uplink) => turn
                .shared
                .last_answers
                .store((&turn.endpoint.name, uplink.msg_type, command.path()), &uplink.json),
            None => {
                // A device may serve the next block only after this ACK.
                reply.send(code::CHANGED, turn);
                if is_late {
                    exchange.restart_download();
                }
                if self.is_busy() {
                    exchange.await_turn();
                } else {
                    exchange.send(turn);
                }
                self.exchanges.push(exchange);
            }
        }
        uplink
    }

    /// Puts a request behind the blocks of a notification that has crossed it, and for which the device has refused it. Returns false
    /// if there is none.
    fn postpone(&mut self, index: usize) -> bool {
        let is_crossed = self.exchanges.iter().any(|it| it.awaits_turn() && it.is_downloading());
        if !is_crossed || !self.exchanges[index].may_repeat() {
            return false;
        }
        self.exchanges[index].await_turn();
        self.exchanges[index..].rotate_left(1);
        true
    }

    fn receive_empty(&mut self, index: usize, kind: Kind, turn: &mut Turn) -> Option<Uplink> {
        if kind == Kind::Reset {
            let exchange = self.exchanges.remove(index);
            exchange.fail(Failure::RESET, turn);
            self.observations.fail(exchange.token, turn);
            return None;
        }
        let exchange = &mut self.exchanges[index];
        exchange
            .acknowledge(turn.now)
            .then(|| Uplink { msg_type: "ack", json: uplink::ack(&exchange.order.command) })
    }

    /// Repeats requests. Returns true if the device has acknowledged no copy of one.
    pub fn expire(&mut self, turn: &mut Turn) -> bool {
        let mut is_silent = false;
        self.exchanges.retain_mut(|exchange| {
            let has_timed_out = exchange.expire(turn);
            if has_timed_out {
                exchange.fail(Failure::TIMED_OUT, turn);
                // As in 4.4, an unanswered `observe` stays valid: a mobile network may deliver it when the device wakes.
                if !exchange.order.command.observes() {
                    self.observations.fail(exchange.token, turn);
                }
                is_silent |= exchange.unacknowledged().is_some();
            }
            !has_timed_out
        });
        is_silent
    }

    /// Gives up all requests.
    pub fn abandon(&mut self, turn: &mut Turn) {
        for exchange in self.exchanges.drain(..) {
            exchange.fail(Failure::ENDED, turn);
        }
    }

    pub fn wake_at(&self) -> Option<Now> {
        self.exchanges.iter().filter_map(Exchange::wake_at).min()
    }

    /// Frees an empty list, and returns the bytes in use.
    pub fn trim(&mut self) -> usize {
        if self.exchanges.is_empty() {
            self.exchanges = Vec::new();
        }
        self.observations.bytes() + self.exchanges.iter().map(Exchange::bytes).sum::<usize>()
    }
}
