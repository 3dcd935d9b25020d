//! The operations of `/mqtt` and `/ps`: the request that each makes to the broker, and the CoAP response to the result.

use mqtt::Reason;

use super::downloads::{Downloads, ResponseContent};
use super::exchange::{Exchange, OCTET_STREAM, Operation, Root};
use super::observation::Observation;
use super::observations::Observations;
use super::turn::ClientEnvironment;
use super::uploads::Uploads;
use super::values::{Value, ValueOwner};
use crate::coap::block::Block;
use crate::coap::code;
use crate::coap::message::{CoapOption, Message};
use crate::session::{Access, Request};

/// Mutable references to the parts of a client's state that an operation on `/mqtt` or `/ps` needs.
pub struct ResourceOperations<'a> {
    pub owner: ValueOwner,
    /// The packet id for the next request to the broker.
    pub packet_id: u16,
    pub observations: &'a mut Observations,
    pub uploads: &'a mut Uploads,
    pub downloads: &'a mut Downloads,
    /// Observations that have ended, and still have a subscription.
    pub ended: &'a mut Vec<Observation>,
}

/// The state of an exchange after a step.
pub enum ExchangeProgress {
    /// The response has this code and no content.
    Code(u8),
    Response(Message),
    /// A request was sent to the broker, and the exchange waits for its answer.
    Asked(StepAfterApproval),
}

/// The step of an exchange that follows if the broker accepts the request.
pub enum StepAfterApproval {
    Publish,
    /// Answer with this error code. The ACL is checked first: only an authorized client may learn a topic's existence or
    /// format.
    Refuse(u8),
    Read,
    Observe,
    Store(Box<Value>),
    Create(Box<Value>),
    Delete,
    /// As in EMQ X 4.4, a DELETE also removes each topic whose name contains the deleted name. The ACL is checked for each.
    DeleteAlso(String),
}

impl ResourceOperations<'_> {
    /// Takes the first step of an exchange. The error is the code of a response without content.
    pub fn begin(mut self, exchange: &mut Exchange, turn: &mut ClientEnvironment<'_>) -> Result<ExchangeProgress, u8> {
        let mut operation = exchange.operation(turn.fx.zone())?;
        self.uploads.assemble_body(exchange, turn)?;
        let is_registration = matches!(operation, Operation::Observe | Operation::Cancel);
        // A duplicate Observe request is treated as a read: it must not revive an ended observation or cancel a newer one.
        if is_registration && turn.shared.duplicates.find(exchange.key, turn.now).is_some() {
            operation = Operation::Read;
        }
        if operation == Operation::Read
            && !is_registration
            && let Some(response) = self.downloads.serve_block(exchange, turn.now)
        {
            return Ok(ExchangeProgress::Response(response));
        }
        let topic = &*exchange.resource.topic;
        if operation == Operation::Cancel {
            self.ended.extend(self.observations.cancel(topic, self.downloads, turn));
        }
        let access = if exchange.header.code == code::GET { Access::Subscribe } else { Access::Publish };
        let is_value = exchange.resource.root == Root::Ps;
        let stored = is_value.then(|| turn.shared.values.find(self.owner, topic)).flatten().map(|value| value.format);
        if is_value && let Some(code) = exchange.conflict_code(operation, stored) {
            self.authorize(topic, access, turn);
            return Ok(ExchangeProgress::Asked(StepAfterApproval::Refuse(code)));
        }
        let publish = Request::publish(topic, &exchange.payload, Some(self.packet_id));
        let sequel = match operation {
            Operation::Read | Operation::Cancel if !is_value => {
                return Ok(self.respond_to_get(exchange, turn));
            }
            Operation::Read | Operation::Cancel => {
                self.authorize(topic, access, turn);
                StepAfterApproval::Read
            }
            Operation::Observe => {
                // An MQTT message has no content format, so the observer may ask for any format.
                let format = stored.or(exchange.accept).unwrap_or(OCTET_STREAM);
                self.observations.register(exchange, format, self.packet_id, self.downloads, turn)?;
                StepAfterApproval::Observe
            }
            Operation::Publish => {
                turn.send_to_broker(publish);
                StepAfterApproval::Publish
            }
            Operation::Store(format) => {
                let value = self.reserve_value(exchange, topic, format, &exchange.payload, turn)?;
                turn.send_to_broker(publish);
                StepAfterApproval::Store(value)
            }
            Operation::Create => {
                let (topic, format) = exchange.parse_link_payload(turn.fx.zone()).ok_or(code::BAD_REQUEST)?;
                // If the topic to create already exists, it keeps its payload.
                let old = turn.shared.values.find(self.owner, &topic).map(|old| old.body.clone());
                let value =
                    self.reserve_value(exchange, &topic, format, old.as_ref().map_or(&[], |old| &old.payload), turn)?;
                self.authorize(&topic, access, turn);
                return Ok(ExchangeProgress::Asked(StepAfterApproval::Create(value)));
            }
            Operation::Delete => {
                self.authorize(topic, access, turn);
                StepAfterApproval::Delete
            }
        };
        exchange.payload = Vec::new();
        Ok(ExchangeProgress::Asked(sequel))
    }

    /// Continues an exchange after the broker has accepted or refused its request.
    pub fn resume(
        mut self,
        exchange: &Exchange,
        sequel: StepAfterApproval,
        verdict: Reason,
        turn: &mut ClientEnvironment<'_>,
    ) -> ExchangeProgress {
        let (topic, values) = (&*exchange.resource.topic, &mut turn.shared.values);
        match sequel {
            StepAfterApproval::DeleteAlso(other) => {
                if !verdict.is_error() {
                    values.remove(self.owner, &other);
                }
                self.authorize_next_delete(topic, &other, turn)
            }
            StepAfterApproval::Observe if verdict.is_error() => {
                let refused = self.observations.cancel(topic, self.downloads, turn);
                // A refused observation needs an unsubscribe only if it was a renewal; a new one has no subscription.
                self.ended.extend(refused.filter(|observation| observation.first_sequence > 0));
                ExchangeProgress::Code(refusal_code(verdict))
            }
            _ if verdict.is_error() => ExchangeProgress::Code(refusal_code(verdict)),
            StepAfterApproval::Publish => ExchangeProgress::Code(code::CHANGED),
            StepAfterApproval::Refuse(code) => ExchangeProgress::Code(code),
            StepAfterApproval::Read | StepAfterApproval::Observe => self.respond_to_get(exchange, turn),
            StepAfterApproval::Store(value) => {
                ExchangeProgress::Code(if values.store(*value) { code::CHANGED } else { code::CREATED })
            }
            StepAfterApproval::Create(value) => {
                values.store(*value);
                ExchangeProgress::Code(code::CREATED)
            }
            StepAfterApproval::Delete => {
                values.remove(self.owner, topic);
                self.authorize_next_delete(topic, "", turn)
            }
        }
    }

    /// The response to a GET: the value under `/ps` if its Max-Age has not passed, and otherwise no payload.
    fn respond_to_get(&mut self, exchange: &Exchange, turn: &mut ClientEnvironment<'_>) -> ExchangeProgress {
        let Exchange { peer, resource, .. } = exchange;
        let (sequence, format) =
            self.observations.registration_response_options(exchange).filter(|_| exchange.observe == Some(0)).unzip();
        let mut response = exchange.header.response(code::CONTENT).with_number(CoapOption::Observe, sequence);
        if resource.root == Root::Ps
            && let Some(value) = turn.shared.values.find(self.owner, &resource.topic)
            && let Some(seconds) = value.seconds_left(turn.now)
        {
            let content = ResponseContent { body: value.body.clone(), format: value.format, is_notification: false };
            let (response, block) =
                (response.with_number(CoapOption::MaxAge, seconds), exchange.block2.unwrap_or(Block::FIRST));
            return ExchangeProgress::Response(self.downloads.begin(response, content, block, (peer, resource), turn));
        }
        if resource.root == Root::Ps && sequence == Some(0) {
            response.header.code = code::NO_CONTENT;
        }
        if exchange.wants_later_block() {
            ExchangeProgress::Code(code::INCOMPLETE)
        } else {
            ExchangeProgress::Response(response.with_number(CoapOption::ContentFormat, format.map(u32::from)))
        }
    }

    fn reserve_value(
        &self,
        exchange: &Exchange,
        topic: &str,
        format: u16,
        payload: &[u8],
        turn: &mut ClientEnvironment<'_>,
    ) -> Result<Box<Value>, u8> {
        let body = turn.shared.values.reserve(self.owner, topic, payload, turn.now).ok_or(code::UNAVAILABLE)?;
        let expires_at = turn.now.plus(u64::from(exchange.max_age) * 1000);
        Ok(Box::new(Value { body, format, max_age: exchange.max_age, expires_at, owner: self.owner }))
    }

    fn authorize_next_delete(&self, text: &str, after: &str, turn: &mut ClientEnvironment<'_>) -> ExchangeProgress {
        let Some(other) = turn.shared.values.next_containing(self.owner, text, after) else {
            return ExchangeProgress::Code(code::DELETED);
        };
        self.authorize(&other, Access::Publish, turn);
        ExchangeProgress::Asked(StepAfterApproval::DeleteAlso(other))
    }

    fn authorize(&self, topic: &str, access: Access, turn: &mut ClientEnvironment<'_>) {
        turn.send_to_broker(Request::Authorize { packet_id: self.packet_id, topic, access });
    }
}

/// The response code for a request that the broker has refused.
pub fn refusal_code(reason: Reason) -> u8 {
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
pub fn login_refusal_code(reason: Reason) -> u8 {
    match reason {
        Reason::BadUserNameOrPassword | Reason::NotAuthorized | Reason::Banned | Reason::BadAuthenticationMethod => {
            code::UNAUTHORIZED
        }
        Reason::ClientIdNotValid | Reason::MalformedPacket | Reason::PacketTooLarge => code::BAD_REQUEST,
        _ => code::UNAVAILABLE,
    }
}
