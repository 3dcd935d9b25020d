//! The requests and responses of one device, and the state that an idle device does not have.

use std::borrow::Cow;

use config::gateways::UpdateCondition;
use mqtt::{Now, Reason};

use super::inflight::Inflight;
use super::queue::Queue;
use super::receipts::{Receipts, Reply};
use super::registration::{LINKS_BYTES_MAX, Refused, Registration};
use super::topics::Topic;
use super::turn::{Contact, Phase, Turn};
use super::uplink;
use crate::coap::block::Assembly;
use crate::coap::code;
use crate::coap::message::{CoapOption, Kind, Message};
use crate::coap::retransmission::EXCHANGE_LIFETIME_MS;
use crate::session::{End, SessionId};

/// The work in progress of a device.
#[derive(Default)]
pub struct Activity {
    pub queue: Queue,
    pub receipts: Receipts,
    /// The latest login with the same name. It inherits the queue if it takes over.
    pub successor: Option<SessionId>,
    /// The mount point of the registration whose queue it has inherited, until its own is known.
    pub inherited_mount: Option<Box<str>>,
    pub inflight: Inflight,
    upload: Option<Box<Upload>>,
}

/// A request of a device.
#[derive(Clone, Copy, PartialEq)]
pub enum Operation {
    Register,
    Update,
    Deregister,
    Send,
}

/// The body of a request that comes in blocks.
struct Upload {
    operation: Operation,
    body: Assembly,
    until: Now,
}

impl Activity {
    /// Handles a request that is no duplicate.
    pub fn receive_request(
        &mut self,
        operation: Operation,
        request: &Message,
        reply: Reply,
        turn: &mut Turn,
    ) {
        if !self.receipts.has_capacity(turn)
            || (operation != Operation::Send && turn.shared.storage.is_busy())
        {
            // The next copy of a confirmable request may find capacity.
            if request.header.kind == Kind::NonConfirmable {
                reply.send(code::UNAVAILABLE, turn);
            }
            return;
        }
        turn.endpoint.messages = turn.endpoint.messages.wrapping_add(1);
        match self.serve(operation, request, reply, turn) {
            Ok(()) => turn.follow(&reply.to),
            Err((code, cause)) => {
                turn.shared.log_refusal(cause, &turn.endpoint.name, &reply.to, turn.now);
                reply.send(code, turn);
                self.note_reply(code, turn);
            }
        }
    }

    /// Handles an ACK, a reset or a response that is no duplicate. Returns false if nothing awaits it.
    pub fn receive_response(&mut self, message: &Message, reply: Reply, turn: &mut Turn) -> bool {
        let Some(found) = self.inflight.find(message) else { return false };
        if !self.receipts.has_capacity(turn) {
            // Retransmission brings each other kind of message again.
            if message.header.kind == Kind::NonConfirmable {
                turn.drop_uplink("the device sends faster than the broker accepts");
            }
            return true;
        }
        turn.endpoint.messages = turn.endpoint.messages.wrapping_add(1);
        if let Some(uplink) = self.inflight.receive(found, message, reply, turn) {
            let topic = if uplink.is_notification() { Topic::Notify } else { Topic::Response };
            self.receipts.publish(topic, uplink.json, reply, turn);
        }
        if !reply.is_expected() {
            self.queue.wake(turn);
        }
        true
    }

    /// Handles the broker's verdict on an uplink.
    pub fn settle(&mut self, packet_id: u16, reason: Reason, turn: &mut Turn) {
        if let Some(code) = self.receipts.settle(packet_id, reason, turn) {
            self.note_reply(code, turn);
        }
    }

    pub fn expire(&mut self, turn: &mut Turn) {
        if turn.endpoint.expires_at <= turn.now {
            turn.shared.storage.note_expiry(turn.session, &turn.endpoint.name);
            turn.endpoint.phase = Phase::Ended(End::TimedOut);
            return;
        }
        self.upload.take_if(|upload| upload.until <= turn.now);
        self.receipts.expire(turn);
        if self.inflight.expire(turn) {
            // Somebody else may have the address by now.
            turn.endpoint.contact = turn.endpoint.contact.min(Contact::Heard);
            self.queue.pause(turn);
        }
    }

    /// Ends a turn: sends the commands that are due, and returns the time for [`Activity::expire`].
    pub fn advance(&mut self, turn: &mut Turn) -> Now {
        self.inflight.resume(turn);
        let next_command = self.queue.dispatch(&mut self.inflight, turn);
        let times = [
            next_command,
            self.inflight.wake_at(),
            self.receipts.wake_at(),
            self.upload.as_ref().map(|it| it.until),
        ];
        times.into_iter().flatten().fold(turn.endpoint.expires_at, Now::min)
    }

    /// Frees empty lists, and returns the bytes in use; 0 if the device is idle.
    pub fn trim(&mut self) -> usize {
        let upload_bytes = self.upload.as_ref().map_or(0, |upload| upload.body.bytes());
        self.queue.trim() + self.inflight.trim() + self.receipts.trim() + upload_bytes
    }

    /// Reports the unfinished work at the end of the registration, and returns its memory to the gateway.
    pub fn abandon(&mut self, turn: &mut Turn) {
        self.inflight.abandon(turn);
        self.queue.abandon(turn);
        self.receipts.abandon(turn);
        turn.shared.registrations.replace(&mut turn.endpoint.registration, Registration::default());
        turn.hold(0);
    }

    /// Commands are released only here, because a device expects its reply first.
    fn note_reply(&mut self, code: u8, turn: &mut Turn) {
        if code == code::CREATED {
            self.queue.begin_auto_observe(turn);
            turn.endpoint.phase = Phase::Registered;
        }
        if code::is_success(code) {
            self.queue.wake(turn);
        } else if turn.endpoint.phase == Phase::Admitted {
            turn.shared.storage.note_removal();
            turn.endpoint.phase = Phase::Ended(End::ProtocolError);
        }
    }

    fn serve(
        &mut self,
        operation: Operation,
        request: &Message,
        reply: Reply,
        turn: &mut Turn,
    ) -> Result<(), Refused> {
        let joined = self.join(operation, request, turn);
        let Some(body) =
            joined.map_err(|code| (code, "a block is missing or cut, or the body is too long"))?
        else {
            reply.send(code::CONTINUE, turn);
            return Ok(());
        };
        let settings = &turn.shared.settings;
        let (registration, report) = match operation {
            Operation::Register => (
                Registration::default().updated(request, &body, settings)?,
                Some((Topic::Register, "register")),
            ),
            Operation::Update => {
                let is_reported =
                    !body.is_empty() || settings.update_msg_publish_condition == UpdateCondition::Always;
                (
                    turn.endpoint.registration.updated(request, &body, settings)?,
                    is_reported.then_some((Topic::Update, "update")),
                )
            }
            Operation::Deregister => {
                turn.shared.storage.note_removal();
                reply.send(code::DELETED, turn);
                turn.endpoint.phase = Phase::Ended(End::Normal);
                return Ok(());
            }
            Operation::Send => {
                let uplink =
                    uplink::send(request.format(), &body, &turn.shared.objects, turn.uplink_bytes_max())
                        .map_err(|code| (code, "the body of a Send is not SenML, or is too long"))?;
                self.receipts.publish(Topic::Notify, uplink.json, reply, turn);
                return Ok(());
            }
        };
        let report =
            report.map(|(topic, msg_type)| (topic, registration.uplink(msg_type, &turn.endpoint.name)));
        if report.as_ref().is_some_and(|(_, json)| json.len() > turn.uplink_bytes_max()) {
            return Err((code::TOO_LARGE, "its uplink exceeds max_packet_size"));
        }
        if !turn.shared.registrations.has_capacity(&registration) {
            return Err((code::UNAVAILABLE, "the gateway holds too many long object lists"));
        }
        turn.endpoint.expires_at = turn.now.plus(registration.patience_ms());
        if operation == Operation::Update {
            turn.shared.storage.note_change();
        }
        turn.shared.registrations.replace(&mut turn.endpoint.registration, registration);
        if let Some((topic, json)) = report {
            self.receipts.publish(topic, json, reply, turn);
        } else {
            reply.send(code::CHANGED, turn);
            self.note_reply(code::CHANGED, turn);
        }
        Ok(())
    }

    /// Returns the body of a request once it is complete.
    fn join<'a>(
        &mut self,
        operation: Operation,
        request: &'a Message,
        turn: &Turn,
    ) -> Result<Option<Cow<'a, [u8]>>, u8> {
        let payload = request.payload();
        let Some(block) = request.block(CoapOption::Block1) else { return Ok(Some(payload.into())) };
        let mut body =
            self.upload.take_if(|it| it.operation == operation).map(|it| it.body).unwrap_or_default();
        let bytes_max = if operation == Operation::Send { turn.uplink_bytes_max() } else { LINKS_BYTES_MAX };
        if request.number(CoapOption::Size1).is_some_and(|bytes| bytes as usize > bytes_max)
            || !turn.may_hold(payload.len())
        {
            return Err(code::TOO_LARGE);
        }
        let whole = body.add(block, payload, bytes_max)?;
        if whole.is_none() {
            self.upload =
                Some(Box::new(Upload { operation, body, until: turn.now.plus(EXCHANGE_LIFETIME_MS) }));
        }
        Ok(whole.map(Cow::Owned))
    }
}
