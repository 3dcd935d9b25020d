//! The operations of `/mqtt` and `/ps`: the request that each makes to the broker, and its response to the verdict.

use mqtt::Reason;

use super::downloads::{Content, Downloads};
use super::exchange::{Exchange, OCTET_STREAM, Operation, Root};
use super::observation::Observation;
use super::observations::Observations;
use super::turn::Turn;
use super::uploads::Uploads;
use super::values::{Owner, Value};
use crate::coap::block::Block;
use crate::coap::code;
use crate::coap::message::{CoapOption, Message};
use crate::session::{Access, Request};

/// The parts of a client that an operation works on.
pub struct Resources<'a> {
    pub owner: Owner,
    /// For the next request to the broker.
    pub packet_id: u16,
    pub observations: &'a mut Observations,
    pub uploads: &'a mut Uploads,
    pub downloads: &'a mut Downloads,
    /// Observations that have ended, and still have a subscription.
    pub ended: &'a mut Vec<Observation>,
}

/// The state of an exchange after a step.
pub enum Progress {
    /// The response has this code and no content.
    Code(u8),
    Response(Message),
    /// The broker has got a request.
    Asked(Sequel),
}

/// The step that follows if the broker agrees.
pub enum Sequel {
    Publish,
    /// Only a client with the right learns whether a topic exists, and which format it has.
    Refuse(u8),
    Read,
    Observe,
    Store(Box<Value>),
    Create(Box<Value>),
    Delete,
    /// As in 4.4, a DELETE takes along each topic whose name contains its own. The ACL decides about each.
    DeleteAlso(String),
}

impl Resources<'_> {
    /// Takes the first step of an exchange. The error is the code of a response without content.
    pub fn begin(mut self, exchange: &mut Exchange, turn: &mut Turn<'_>) -> Result<Progress, u8> {
        let mut operation = exchange.operation(turn.fx.zone())?;
        self.uploads.complete(exchange, turn)?;
        let is_registration = matches!(operation, Operation::Observe | Operation::Cancel);
        // A late duplicate must neither revive an observation nor end its successor.
        if is_registration && turn.shared.duplicates.find(exchange.key, turn.now).is_some() {
            operation = Operation::Read;
        }
        if operation == Operation::Read
            && !is_registration
            && let Some(response) = self.downloads.serve(exchange, turn.now)
        {
            return Ok(Progress::Response(response));
        }
        let topic = &*exchange.resource.topic;
        if operation == Operation::Cancel {
            self.ended.extend(self.observations.cancel(topic, self.downloads, turn));
        }
        let access = if exchange.header.code == code::GET { Access::Subscribe } else { Access::Publish };
        let is_value = exchange.resource.root == Root::Ps;
        let stored =
            is_value.then(|| turn.shared.values.find(self.owner, topic)).flatten().map(|value| value.format);
        if is_value && let Some(code) = exchange.conflict(operation, stored) {
            self.authorize(topic, access, turn);
            return Ok(Progress::Asked(Sequel::Refuse(code)));
        }
        let publish = Request::publish(topic, &exchange.payload, Some(self.packet_id));
        let sequel = match operation {
            Operation::Read | Operation::Cancel if !is_value => return Ok(self.read(exchange, turn)),
            Operation::Read | Operation::Cancel => {
                self.authorize(topic, access, turn);
                Sequel::Read
            }
            Operation::Observe => {
                // An MQTT message has no format, so its observer may name any.
                let format = stored.or(exchange.accept).unwrap_or(OCTET_STREAM);
                self.observations.register(exchange, format, self.packet_id, self.downloads, turn)?;
                Sequel::Observe
            }
            Operation::Publish => {
                turn.ask(publish);
                Sequel::Publish
            }
            Operation::Store(format) => {
                let value = self.value(exchange, topic, format, &exchange.payload, turn)?;
                turn.ask(publish);
                Sequel::Store(value)
            }
            Operation::Create => {
                let (topic, format) = exchange.link(turn.fx.zone()).ok_or(code::BAD_REQUEST)?;
                // A topic that exists keeps its payload.
                let old = turn.shared.values.find(self.owner, &topic).map(|old| old.body.clone());
                let value =
                    self.value(exchange, &topic, format, old.as_ref().map_or(&[], |old| &old.payload), turn)?;
                self.authorize(&topic, access, turn);
                return Ok(Progress::Asked(Sequel::Create(value)));
            }
            Operation::Delete => {
                self.authorize(topic, access, turn);
                Sequel::Delete
            }
        };
        exchange.payload = Vec::new();
        Ok(Progress::Asked(sequel))
    }

    /// Goes on after the verdict of the broker.
    pub fn resume(
        mut self,
        exchange: &Exchange,
        sequel: Sequel,
        verdict: Reason,
        turn: &mut Turn<'_>,
    ) -> Progress {
        let (topic, values) = (&*exchange.resource.topic, &mut turn.shared.values);
        match sequel {
            Sequel::DeleteAlso(other) => {
                if !verdict.is_error() {
                    values.remove(self.owner, &other);
                }
                self.delete_next(topic, &other, turn)
            }
            Sequel::Observe if verdict.is_error() => {
                let refused = self.observations.cancel(topic, self.downloads, turn);
                // Only a renewal has had a subscription.
                self.ended.extend(refused.filter(|observation| observation.first_sequence > 0));
                Progress::Code(refusal(verdict))
            }
            _ if verdict.is_error() => Progress::Code(refusal(verdict)),
            Sequel::Publish => Progress::Code(code::CHANGED),
            Sequel::Refuse(code) => Progress::Code(code),
            Sequel::Read | Sequel::Observe => self.read(exchange, turn),
            Sequel::Store(value) => {
                Progress::Code(if values.store(*value) { code::CHANGED } else { code::CREATED })
            }
            Sequel::Create(value) => {
                values.store(*value);
                Progress::Code(code::CREATED)
            }
            Sequel::Delete => {
                values.remove(self.owner, topic);
                self.delete_next(topic, "", turn)
            }
        }
    }

    /// The response to a GET: the value under `/ps` while it is fresh, and otherwise no payload.
    fn read(&mut self, exchange: &Exchange, turn: &mut Turn<'_>) -> Progress {
        let Exchange { peer, resource, .. } = exchange;
        let (sequence, format) =
            self.observations.first_response(exchange).filter(|_| exchange.observe == Some(0)).unzip();
        let mut response = exchange.header.response(code::CONTENT).with_number(CoapOption::Observe, sequence);
        if resource.root == Root::Ps
            && let Some(value) = turn.shared.values.find(self.owner, &resource.topic)
            && let Some(seconds) = value.seconds_left(turn.now)
        {
            let content = Content { body: value.body.clone(), format: value.format, is_notification: false };
            let (response, block) =
                (response.with_number(CoapOption::MaxAge, seconds), exchange.block2.unwrap_or(Block::FIRST));
            return Progress::Response(self.downloads.begin(
                response,
                content,
                block,
                (peer, resource),
                turn,
            ));
        }
        if resource.root == Root::Ps && sequence == Some(0) {
            response.header.code = code::NO_CONTENT;
        }
        if exchange.wants_later_block() {
            Progress::Code(code::INCOMPLETE)
        } else {
            Progress::Response(response.with_number(CoapOption::ContentFormat, format.map(u32::from)))
        }
    }

    fn value(
        &self,
        exchange: &Exchange,
        topic: &str,
        format: u16,
        payload: &[u8],
        turn: &mut Turn<'_>,
    ) -> Result<Box<Value>, u8> {
        let body =
            turn.shared.values.reserve(self.owner, topic, payload, turn.now).ok_or(code::UNAVAILABLE)?;
        Ok(Box::new(Value {
            body,
            format,
            max_age: exchange.max_age,
            stored_at: turn.now,
            owner: self.owner,
        }))
    }

    fn delete_next(&self, text: &str, after: &str, turn: &mut Turn<'_>) -> Progress {
        let Some(other) = turn.shared.values.next_containing(self.owner, text, after) else {
            return Progress::Code(code::DELETED);
        };
        self.authorize(&other, Access::Publish, turn);
        Progress::Asked(Sequel::DeleteAlso(other))
    }

    fn authorize(&self, topic: &str, access: Access, turn: &mut Turn<'_>) {
        turn.ask(Request::Authorize { packet_id: self.packet_id, topic, access });
    }
}

/// The response code for a request that the broker has refused.
pub fn refusal(reason: Reason) -> u8 {
    match reason {
        Reason::NotAuthorized | Reason::Banned => code::FORBIDDEN,
        Reason::PacketTooLarge => code::TOO_LARGE,
        Reason::TopicNameInvalid
        | Reason::TopicFilterInvalid
        | Reason::WildcardsNotSupported
        | Reason::SharedNotSupported
        | Reason::PayloadFormatInvalid => code::BAD_REQUEST,
        _ => code::UNAVAILABLE,
    }
}

/// The response code for a refused login.
pub fn login_refusal(reason: Reason) -> u8 {
    match reason {
        Reason::BadUserNameOrPassword
        | Reason::NotAuthorized
        | Reason::Banned
        | Reason::BadAuthenticationMethod => code::UNAUTHORIZED,
        Reason::ClientIdNotValid | Reason::MalformedPacket | Reason::PacketTooLarge => code::BAD_REQUEST,
        _ => code::UNAVAILABLE,
    }
}
