//! The requests and responses in progress for one device. An idle device does not have this state.

use std::borrow::Cow;

use config::gateways::UpdateCondition;
use mqtt::{Now, Reason};

use super::inflight::Inflight;
use super::queue::CommandQueue;
use super::receipts::{ReplyTarget, UnconfirmedUplinks};
use super::registration::{LINKS_BYTES_MAX, Registration, RequestRefusal};
use super::topics::DeviceTopic;
use super::turn::{ContactLevel, DeviceEnvironment, RegistrationPhase};
use super::uplink;
use crate::coap::block::BlockAssembly;
use crate::coap::code;
use crate::coap::message::{CoapOption, Kind, Message};
use crate::coap::retransmission::EXCHANGE_LIFETIME_MS;
use crate::session::{EndReason, SessionId};

/// The work in progress of a device.
#[derive(Default)]
pub struct DeviceActivity {
    pub queue: CommandQueue,
    pub receipts: UnconfirmedUplinks,
    /// The session of a newer login with the same endpoint name. It inherits the command queue if its login succeeds.
    pub successor: Option<SessionId>,
    /// The mount point of the earlier registration whose command queue this device has inherited. It is kept until the mount
    /// point of the new registration is known.
    pub inherited_mount: Option<Box<str>>,
    pub inflight: Inflight,
    upload: Option<Box<Upload>>,
}

/// The kind of request that an LwM2M device sends to the server.
#[derive(Clone, Copy, PartialEq)]
pub enum DeviceRequestKind {
    Register,
    Update,
    Deregister,
    Send,
}

/// The body of a request that comes in blocks.
struct Upload {
    operation: DeviceRequestKind,
    body: BlockAssembly,
    until: Now,
}

impl DeviceActivity {
    /// Handles a request that is no duplicate.
    pub fn receive_request(
        &mut self,
        operation: DeviceRequestKind,
        request: &Message,
        reply: ReplyTarget,
        turn: &mut DeviceEnvironment,
    ) {
        if !self.receipts.has_capacity(turn) || (operation != DeviceRequestKind::Send && turn.shared.storage.is_busy())
        {
            // A confirmable request is ignored, because there may be capacity when the device retransmits it.
            if request.header.kind == Kind::NonConfirmable {
                reply.send(code::UNAVAILABLE, turn);
            }
            return;
        }
        turn.endpoint.messages = turn.endpoint.messages.wrapping_add(1);
        match self.serve_request(operation, request, reply, turn) {
            Ok(()) => turn.update_address(&reply.to),
            Err((code, cause)) => {
                turn.shared.log_refusal(cause, &turn.endpoint.name, &reply.to, turn.now);
                reply.send(code, turn);
                self.update_after_reply(code, turn);
            }
        }
    }

    /// Handles an ACK, a reset or a response that is no duplicate. Returns false if nothing awaits it.
    pub fn receive_response(&mut self, message: &Message, reply: ReplyTarget, turn: &mut DeviceEnvironment) -> bool {
        let Some(found) = self.inflight.find(message, turn) else { return false };
        if !self.receipts.has_capacity(turn) {
            // Only a non-confirmable message is lost here, because the device retransmits all other kinds.
            if message.header.kind == Kind::NonConfirmable {
                turn.drop_uplink("the device sends faster than the broker accepts");
            }
            return true;
        }
        turn.endpoint.messages = turn.endpoint.messages.wrapping_add(1);
        if let Some(uplink) = self.inflight.receive(found, message, reply, turn) {
            let topic = if uplink.is_notification() { DeviceTopic::Notify } else { DeviceTopic::Response };
            self.receipts.publish(topic, uplink.json, reply, turn);
        }
        if !reply.is_expected() {
            self.queue.release_on_contact(turn);
        }
        true
    }

    /// Handles the broker's acknowledgement or refusal of an uplink message.
    pub fn handle_broker_ack(&mut self, packet_id: u16, reason: Reason, turn: &mut DeviceEnvironment) {
        if let Some(code) = self.receipts.handle_broker_ack(packet_id, reason, turn) {
            self.update_after_reply(code, turn);
        }
    }

    pub fn expire(&mut self, turn: &mut DeviceEnvironment) {
        if turn.endpoint.expires_at <= turn.now {
            turn.shared.storage.remove_expired_record(turn.session, &turn.endpoint.name);
            (self.queue.stored, turn.endpoint.phase) = (0, RegistrationPhase::Ended(EndReason::TimedOut));
            return;
        }
        self.upload.take_if(|upload| upload.until <= turn.now);
        self.receipts.expire(turn);
        if self.inflight.expire(turn) {
            // The device has not answered, so its address may belong to somebody else by now.
            turn.endpoint.contact = turn.endpoint.contact.min(ContactLevel::Heard);
            self.queue.handle_silent_device(turn);
        }
    }

    /// Runs after each input: sends the commands that are due, and returns the time for [`DeviceActivity::expire`].
    pub fn send_due_commands(&mut self, turn: &mut DeviceEnvironment) -> Now {
        self.inflight.send_deferred_request(turn);
        let next_command = self.queue.dispatch(&mut self.inflight, turn);
        let times =
            [next_command, self.inflight.wake_at(), self.receipts.wake_at(), self.upload.as_ref().map(|it| it.until)];
        times.into_iter().flatten().fold(turn.endpoint.expires_at, Now::min)
    }

    /// Frees empty lists, and returns the bytes in use; 0 if the device is idle.
    pub fn shrink_and_count_bytes(&mut self) -> usize {
        let upload_bytes = self.upload.as_ref().map_or(0, |upload| upload.body.bytes());
        self.queue.shrink_and_count_bytes()
            + self.inflight.shrink_and_count_bytes()
            + self.receipts.shrink_and_count_bytes()
            + upload_bytes
    }

    /// Reports the unfinished work at the end of the registration, and returns its memory to the gateway.
    pub fn abandon(&mut self, turn: &mut DeviceEnvironment) {
        self.inflight.abandon(turn);
        self.queue.abandon(turn);
        self.receipts.abandon(turn);
        turn.shared.registrations.replace(&mut turn.endpoint.registration, Registration::default());
        turn.set_memory_used(0);
    }

    /// Updates the device's state after the gateway has replied to it. Queued commands are released only now, because a
    /// device expects the reply to its request before any command.
    fn update_after_reply(&mut self, code: u8, turn: &mut DeviceEnvironment) {
        if code == code::CREATED {
            self.queue.begin_auto_observe(turn);
            turn.endpoint.phase = RegistrationPhase::Registered;
        }
        if code::is_success(code) {
            self.queue.release_on_contact(turn);
        } else if turn.endpoint.phase == RegistrationPhase::Admitted {
            turn.shared.storage.schedule_removal();
            turn.endpoint.phase = RegistrationPhase::Ended(EndReason::ProtocolError);
        }
    }

    fn serve_request(
        &mut self,
        operation: DeviceRequestKind,
        request: &Message,
        reply: ReplyTarget,
        turn: &mut DeviceEnvironment,
    ) -> Result<(), RequestRefusal> {
        let joined = self.assemble_body(operation, request, turn);
        let Some(body) = joined.map_err(|code| (code, "a block is missing or cut, or the body is too long"))? else {
            reply.send(code::CONTINUE, turn);
            return Ok(());
        };
        let settings = &turn.shared.settings;
        let (registration, report) = match operation {
            DeviceRequestKind::Register => {
                (Registration::default().updated(request, &body, settings)?, Some((DeviceTopic::Register, "register")))
            }
            DeviceRequestKind::Update => {
                let is_reported = !body.is_empty() || settings.update_msg_publish_condition == UpdateCondition::Always;
                (
                    turn.endpoint.registration.updated(request, &body, settings)?,
                    is_reported.then_some((DeviceTopic::Update, "update")),
                )
            }
            DeviceRequestKind::Deregister => {
                turn.shared.storage.schedule_removal();
                reply.send(code::DELETED, turn);
                turn.endpoint.phase = RegistrationPhase::Ended(EndReason::Normal);
                return Ok(());
            }
            DeviceRequestKind::Send => {
                let uplink = uplink::from_send_request(
                    request.content_format(),
                    &body,
                    &turn.shared.objects,
                    turn.uplink_bytes_max(),
                )
                .map_err(|code| (code, "the body of a Send is not SenML, or is too long"))?;
                self.receipts.publish(DeviceTopic::Notify, uplink.json, reply, turn);
                return Ok(());
            }
        };
        let report =
            report.map(|(topic, msg_type)| (topic, registration.encode_uplink(msg_type, turn.endpoint.own_name())));
        if report.as_ref().is_some_and(|(_, json)| json.len() > turn.uplink_bytes_max()) {
            return Err((code::TOO_LARGE, "its uplink exceeds max_packet_size"));
        }
        if !turn.shared.registrations.has_capacity(&registration) {
            return Err((code::UNAVAILABLE, "the gateway holds too many long object lists"));
        }
        turn.endpoint.expires_at = turn.now.plus(registration.lifetime_with_grace_ms());
        if operation == DeviceRequestKind::Update {
            turn.shared.storage.schedule_write();
        }
        turn.shared.registrations.replace(&mut turn.endpoint.registration, registration);
        if let Some((topic, json)) = report {
            self.receipts.publish(topic, json, reply, turn);
        } else {
            reply.send(code::CHANGED, turn);
            self.update_after_reply(code::CHANGED, turn);
        }
        Ok(())
    }

    /// Returns the body of a request once it is complete.
    fn assemble_body<'a>(
        &mut self,
        operation: DeviceRequestKind,
        request: &'a Message,
        turn: &DeviceEnvironment,
    ) -> Result<Option<Cow<'a, [u8]>>, u8> {
        let payload = request.payload();
        let Some(block) = request.block_option(CoapOption::Block1) else { return Ok(Some(payload.into())) };
        let mut body = self.upload.take_if(|it| it.operation == operation).map(|it| it.body).unwrap_or_default();
        let bytes_max = if operation == DeviceRequestKind::Send { turn.uplink_bytes_max() } else { LINKS_BYTES_MAX };
        if request.option_number(CoapOption::Size1).is_some_and(|bytes| bytes as usize > bytes_max)
            || !turn.has_memory_for(payload.len())
        {
            return Err(code::TOO_LARGE);
        }
        let whole = body.add(block, payload, bytes_max)?;
        if whole.is_none() {
            self.upload = Some(Box::new(Upload { operation, body, until: turn.now.plus(EXCHANGE_LIFETIME_MS) }));
        }
        Ok(whole.map(Cow::Owned))
    }
}
