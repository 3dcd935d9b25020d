//! Matches the ACKs, answers and notifications of a device with its requests and observations. A device gets one request at a time
//! (RFC 7252 §4.7), and none between the blocks of another.

use std::sync::Arc;

use mqtt::Now;

use super::exchange::Exchange;
use super::observations::Observations;
use super::order::{CommandFailure, PreparedCommand};
use super::receipts::ReplyTarget;
use super::turn::{ContactLevel, DeviceEnvironment};
use super::uplink::{self, Uplink};
use crate::coap::code;
use crate::coap::message::{CoapOption, Kind, Message, Token};

/// The requests and observations of a device that can still get a response.
#[derive(Default)]
pub struct Inflight {
    exchanges: Vec<Exchange>,
    pub observations: Observations,
}

/// The exchange, ping or observation that a response belongs to.
#[derive(Clone, Copy)]
pub enum ResponseTarget {
    Exchange(usize),
    /// The ping of an exchange.
    Ping(usize),
    Observation,
}

impl Inflight {
    /// Returns whether the next command may start.
    pub fn has_capacity(&self) -> bool {
        !self.exchanges.iter().any(|it| it.is_outstanding() || it.is_deferred())
    }

    /// Sends the deferred request that has waited longest, if the device is not busy with another request.
    pub fn send_deferred_request(&mut self, turn: &mut DeviceEnvironment) {
        if !self.is_busy()
            && let Some(next) = self.exchanges.iter_mut().find(|it| it.is_deferred())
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

    pub fn start(&mut self, order: Arc<PreparedCommand>, turn: &mut DeviceEnvironment) {
        let Some(token) = self.observations.assign_token(&order, turn) else {
            return turn.drop_prepared_command(&order, CommandFailure::OBSERVATIONS_FULL);
        };
        let mut exchange = Exchange::new(order, token);
        exchange.start(turn);
        self.exchanges.push(exchange);
    }

    pub fn find(&mut self, message: &Message, turn: &mut DeviceEnvironment) -> Option<ResponseTarget> {
        let header = message.header;
        if matches!(header.kind, Kind::Acknowledgement | Kind::Reset) {
            // As in EMQ X 4.4, an ACK with a response code may also have an empty token.
            let fits = |it: &Exchange| {
                it.unacknowledged_id() == Some(header.id) && [it.token, Token::default()].contains(&header.token)
            };
            let ping = || self.exchanges.iter().position(|it| it.ping_id == Some(header.id)).map(ResponseTarget::Ping);
            let found = self.exchanges.iter().position(fits).map(ResponseTarget::Exchange).or_else(ping);
            let has_own_token = matches!(found, Some(ResponseTarget::Exchange(_))) && header.token != Token::default();
            let is_accepted = has_own_token || (!self.exchanges.is_empty() && turn.accept_message_id(found.is_some()));
            return found.filter(|_| is_accepted);
        }
        let is_observed = self.observations.find(header.token).is_some();
        // A notification cannot answer a cancellation, or a request that still awaits its ACK with a piggybacked answer.
        let notifies = is_observed && message.option_number(CoapOption::Observe).is_some_and(|number| number > 0);
        let fits = |it: &Exchange| {
            it.token == header.token
                && (!notifies || (it.order.command.starts_observation() && it.unacknowledged_id().is_none()))
        };
        self.exchanges
            .iter()
            .position(fits)
            .map(ResponseTarget::Exchange)
            .or(is_observed.then_some(ResponseTarget::Observation))
    }

    /// Handles a message, and returns the uplink to publish. If there is no uplink, the reply to the device is sent here.
    pub fn receive(
        &mut self,
        found: ResponseTarget,
        message: &Message,
        reply: ReplyTarget,
        turn: &mut DeviceEnvironment,
    ) -> Option<Uplink> {
        let header = message.header;
        let number = message.option_number(CoapOption::Observe).filter(|_| code::is_success(header.code));
        turn.record_contact(ContactLevel::Answered);
        self.exchanges.iter_mut().for_each(|exchange| exchange.refund_amplification_limit(turn));
        let (mut exchange, is_late) = match found {
            ResponseTarget::Ping(index) => {
                self.exchanges[index].receive_pong(turn);
                return None;
            }
            ResponseTarget::Exchange(index)
                if header.code == code::UNAVAILABLE && self.defer_refused_request(index) =>
            {
                reply.send(code::CHANGED, turn);
                return None;
            }
            ResponseTarget::Exchange(index) if header.code == code::EMPTY => {
                return self.receive_empty_message(index, header.kind, turn);
            }
            ResponseTarget::Exchange(index) if self.exchanges[index].is_for_earlier_block(message) => {
                reply.send(code::CHANGED, turn);
                return None;
            }
            ResponseTarget::Exchange(index) => (self.exchanges.remove(index), false),
            ResponseTarget::Observation => {
                let observation = self.observations.find(header.token)?;
                for request in self.exchanges.iter_mut().filter(|it| it.token == header.token) {
                    request.is_notified = request.order.command.starts_observation();
                }
                let is_late = number.is_some_and(|number| observation.is_late(number, turn.now));
                (Exchange::new(observation.order.clone(), header.token), is_late)
            }
        };
        // A late notification is published, as in EMQ X 4.4. But it may come from an old port, so it does not change the
        // device's address.
        if !is_late {
            turn.update_address(&reply.to);
        }
        let token = exchange.token;
        let uplink = exchange.receive(message, turn);
        let command = &exchange.order.command;
        if (uplink.is_some() || exchange.is_downloading())
            && let Some(observation) = self.observations.find(token)
        {
            // A missing Observe number ends no observation, because some NB-IoT modules never send one.
            if !command.starts_observation() || header.code == code::NOT_FOUND {
                self.observations.remove(token, turn);
            } else if !code::is_success(header.code) {
                // As in EMQ X 4.4, a device may continue to notify after a failed reading, or after it has refused a second
                // `observe`.
                self.observations.handle_failed_request(token, turn);
            } else if !is_late {
                observation.record_value(number, turn.now);
            }
            // A device serves blocks only of its current value, so each observation has at most one block-wise download.
            if !is_late || uplink.is_none() {
                let is_rival = |it: &mut Exchange| {
                    it.is_downloading()
                        && it.order.command.starts_observation()
                        && it.order.command.has_same_target(command)
                };
                for _ in self.exchanges.extract_if(.., is_rival) {
                    turn.drop_uplink("another notification has come before its last block");
                }
            }
        }
        match &uplink {
            Some(_) if is_late => {}
            Some(uplink) => {
                turn.shared.last_answers.store((&turn.endpoint.name, uplink.msg_type, command.path()), &uplink.json)
            }
            None => {
                // A device may serve the next block only after this ACK.
                reply.send(code::CHANGED, turn);
                if is_late {
                    exchange.restart_download();
                }
                if self.is_busy() {
                    exchange.defer_send();
                } else {
                    exchange.send(turn);
                }
                self.exchanges.push(exchange);
            }
        }
        uplink
    }

    /// Defers a request that the device has refused because it is sending a notification in blocks. Returns false if there
    /// is no such notification, or if the request may not be repeated.
    fn defer_refused_request(&mut self, index: usize) -> bool {
        let is_crossed = self.exchanges.iter().any(|it| it.is_deferred() && it.is_downloading());
        if !is_crossed || !self.exchanges[index].try_restart() {
            return false;
        }
        self.exchanges[index].defer_send();
        self.exchanges[index..].rotate_left(1);
        true
    }

    fn receive_empty_message(&mut self, index: usize, kind: Kind, turn: &mut DeviceEnvironment) -> Option<Uplink> {
        if kind == Kind::Reset {
            let exchange = self.exchanges.remove(index);
            exchange.report_failure(CommandFailure::RESET, turn);
            self.observations.handle_failed_request(exchange.token, turn);
            return None;
        }
        let exchange = &mut self.exchanges[index];
        exchange
            .handle_empty_ack(turn.now)
            .then(|| Uplink { msg_type: "ack", json: uplink::encode_ack(&exchange.order.command) })
    }

    /// Retransmits requests that are due. Returns true if a request has timed out without any ACK from the device.
    pub fn expire(&mut self, turn: &mut DeviceEnvironment) -> bool {
        let mut is_silent = false;
        self.exchanges.retain_mut(|exchange| {
            let has_timed_out = exchange.expire(turn);
            if has_timed_out {
                exchange.report_failure(CommandFailure::TIMED_OUT, turn);
                // As in 4.4, an unanswered `observe` stays valid: a mobile network may deliver it when the device wakes.
                if !exchange.order.command.starts_observation() {
                    self.observations.handle_failed_request(exchange.token, turn);
                }
                is_silent |= exchange.unacknowledged_id().is_some();
            }
            !has_timed_out
        });
        is_silent
    }

    /// Gives up all requests.
    pub fn abandon(&mut self, turn: &mut DeviceEnvironment) {
        for exchange in self.exchanges.drain(..) {
            exchange.report_failure(CommandFailure::ENDED, turn);
        }
    }

    pub fn wake_at(&self) -> Option<Now> {
        self.exchanges.iter().filter_map(Exchange::wake_at).min()
    }

    /// Frees an empty list, and returns the bytes in use.
    pub fn shrink_and_count_bytes(&mut self) -> usize {
        if self.exchanges.is_empty() {
            self.exchanges = Vec::new();
        }
        self.observations.bytes() + self.exchanges.iter().map(Exchange::bytes).sum::<usize>()
    }
}
