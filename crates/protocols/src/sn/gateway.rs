//! The machine of the gateway: it decides which device a datagram belongs to, and serves senders that have no session.

use std::sync::Arc;

use config::gateways::Sn;
use mqtt::{Now, Reason};

use super::device::{Device, Reach, State};
use super::directory::Directory;
use super::handshakes::{Handshake, Handshakes};
use super::incoming::topic_name;
use super::io::{Io, Shared};
use super::packet::{Flags, Packet, client_text, code};
use super::storage::TopicStore;
use super::topics::Topics;
use super::will::WillParts;
use crate::datagram::{Effects, Machine, Peer};
use crate::seed::Seed;
use crate::session::{End, Event, Login, SessionId};
use crate::timers::Timers;

/// The sender of messages with QoS -1.
const CONNECTIONLESS_CLIENT: &str = "NegQoS-Client";
/// EMQ X 4.4 has this one answer to every refused login.
const REFUSAL: Packet<'_> = Packet::Connack { code: code::CONGESTION };
const TIMERS_PER_CALL: usize = 1_024;

/// The MQTT-SN gateway.
pub struct Gateway {
    shared: Shared,
    devices: Directory,
    handshakes: Handshakes,
    timers: Timers,
    advertise_at: Option<Now>,
}

impl Gateway {
    /// A gateway without devices, whose topic ids end with their connection.
    pub fn new(settings: Arc<Sn>, seed: Seed, now: Now) -> Gateway {
        Gateway {
            advertise_at: (!settings.advertise_duration.is_zero()).then_some(now),
            shared: Shared::new(settings, seed),
            devices: Directory::new(seed),
            handshakes: Handshakes::default(),
            timers: Timers::default(),
        }
    }

    /// Keeps the topic ids of persistent sessions in a store.
    pub fn with_store(mut self, store: Box<dyn TopicStore>) -> Gateway {
        self.shared.storage.store = Some(store);
        self
    }

    fn connect(&mut self, from: &Peer, mut new: Handshake, now: Now, fx: &mut dyn Effects) {
        let earlier = self.handshakes.remove(from);
        match self.devices.at(from) {
            Some((_, device)) if device.is_logging_in() => {}
            // Firmware for EMQ X 4.4 relies on a CONNECT that ends the sleep, whatever its flags say.
            Some((session, device)) if device.is_sleeper() && device.client_id == new.client_id => {
                self.visit(session, now, fx, |device, io| device.reconnect(new, io));
            }
            _ if new.flags.has(Flags::WILL) => {
                // A copy of the CONNECT may come after WILLTOPIC.
                new.will = earlier
                    .filter(|earlier| earlier.client_id == new.client_id)
                    .and_then(|earlier| earlier.will);
                self.ask_for(Packet::WillTopicReq, from, new, now, fx);
            }
            _ => self.log_in(from, new, now, fx),
        }
    }

    fn receive_will(&mut self, from: &Peer, packet: Packet<'_>, now: Now, fx: &mut dyn Effects) {
        let Some(mut handshake) = self.handshakes.remove(from) else {
            if let Some((session, Device { state: State::Accepted, .. })) = self.devices.at(from) {
                self.visit(session, now, fx, Device::accept);
            }
            return;
        };
        match (packet, &mut handshake.will) {
            (Packet::WillTopic { flags: Some(flags), mut topic }, will) => {
                // EMQ X 4.4 admits a device with a will that MQTT cannot carry.
                if !str::from_utf8(topic).is_ok_and(|name| mqtt::topic::valid_name(name, None)) {
                    tracing::debug!(peer = %from.address(), "an MQTT-SN will has no valid topic, and is ignored");
                    topic = &[];
                }
                *will = Some(WillParts { flags, topic: topic.into(), payload: None });
                return self.ask_for(Packet::WillMsgReq, from, handshake, now, fx);
            }
            (Packet::WillTopic { flags: None, .. }, will) => *will = Some(WillParts::default()),
            (Packet::WillMsg { payload }, Some(will)) => will.payload = Some(payload.into()),
            _ => return self.ask_for(Packet::WillTopicReq, from, handshake, now, fx),
        }
        self.log_in(from, handshake, now, fx);
    }

    fn ask_for(
        &mut self,
        request: Packet<'_>,
        from: &Peer,
        handshake: Handshake,
        now: Now,
        fx: &mut dyn Effects,
    ) {
        self.handshakes.insert(
            *from,
            handshake,
            now.plus(self.shared.settings.idle_timeout.as_millis() as u64),
        );
        self.answer(request, fx);
    }

    fn log_in(&mut self, from: &Peer, new: Handshake, now: Now, fx: &mut dyn Effects) {
        let repeated = self.devices.at(from).filter(|(_, device)| device.is_repeated_by(&new));
        let woken = self.devices.named(new.client_id.as_bytes()).filter(|(_, device)| {
            device.is_sleeper() && device.peer.may_move_to(from) && !new.flags.has(Flags::CLEAN)
        });
        if let Some((session, _)) = repeated.or(woken) {
            self.follow(session, from, fx);
            self.visit(session, now, fx, |device, io| device.reconnect(new, io));
        } else if let Err(reason) = self.open(from, Reach::Attached, new, now, fx) {
            tracing::debug!(peer = %from.address(), ?reason, "an MQTT-SN device was refused");
            fx.send(from, REFUSAL.encode(&mut self.shared.buffer));
        }
    }

    /// Begins the login of a sleeper whose persistent session may be anywhere in the cluster. Returns false if there is none.
    fn wake_unknown(&mut self, from: &Peer, client_id: &str, now: Now, fx: &mut dyn Effects) -> bool {
        Topics::stored_sleep(client_id, &self.shared).is_some_and(|sleep| {
            let (client_id, will) = (client_id.into(), Some(sleep.will));
            let new = Handshake { client_id, will, is_wake_up: true, ..Handshake::default() };
            self.open(from, Reach::Attached, new, now, fx).is_ok()
        })
    }

    fn open(
        &mut self,
        from: &Peer,
        reach: Reach,
        new: Handshake,
        now: Now,
        fx: &mut dyn Effects,
    ) -> Result<SessionId, Reason> {
        if new.will.as_ref().is_some_and(|will| !will.is_valid(fx.zone())) {
            return Err(Reason::TopicNameInvalid);
        }
        let (session, settings) = (self.devices.next_session(), &self.shared.settings);
        let login = Login {
            client_id: &new.client_id,
            acts_as: (reach == Reach::Connectionless).then_some(CONNECTIONLESS_CLIENT),
            username: settings.username.as_deref(),
            password: settings.password.as_ref().map(|password| password.reveal().as_bytes()),
            // A device does not learn an assigned client id, so it could never resume that session.
            is_persistent: !new.flags.has(Flags::CLEAN) && !new.client_id.is_empty(),
            keep_alive: new.keep_alive,
            inflight_max: Some(1),
            will: new.will.as_ref().and_then(WillParts::whole),
            version: "1",
            ..Login::default()
        };
        fx.open(session, from, &login)?;
        let displaced = self.devices.at(from).filter(|_| reach == Reach::Attached).map(|(old, _)| old);
        self.devices.insert(Device::new(*from, reach, new, displaced, now));
        self.visit(session, now, fx, |_, _| {});
        Ok(session)
    }

    /// Returns the session for a message with QoS -1 (§6.8). Each IP address has its own, so that bans and the ACL can tell them apart.
    fn connectionless(
        &mut self,
        from: &Peer,
        flags: Flags,
        topic_id: u16,
        now: Now,
        fx: &mut dyn Effects,
    ) -> Option<SessionId> {
        if !self.shared.settings.enable_qos3 {
            return None;
        }
        let own =
            self.devices.at(from).filter(|(_, device)| !device.is_sleeper()).map(|(session, _)| session);
        own.or(self.devices.connectionless(from.ip)).or_else(|| {
            topic_name(flags, &topic_id.to_be_bytes(), &Topics::default(), &self.shared.settings).ok()?;
            if let Some(surplus) = self.devices.surplus(from.ip) {
                self.try_visit(surplus, now, fx, |_, _| Err(End::Normal));
            }
            self.open(from, Reach::Connectionless, Handshake::default(), now, fx).ok()
        })
    }

    fn follow(&mut self, session: SessionId, to: &Peer, fx: &mut dyn Effects) {
        if let Some(device) = self
            .devices
            .device(session)
            .filter(|device| (device.peer, device.reach) != (*to, Reach::Attached))
        {
            device.hurry();
            self.devices.attach(session, to);
            fx.follow(session, to);
        }
    }

    fn answer(&mut self, packet: Packet<'_>, fx: &mut dyn Effects) {
        fx.answer(packet.encode(&mut self.shared.buffer));
    }

    /// Returns the device that has lost its address to a login.
    fn displaced_by(&mut self, session: SessionId) -> Option<(SessionId, &mut Device)> {
        let Device { state: State::LoggingIn { displaced: Some(old) }, reach: Reach::Attached, peer, .. } =
            *self.devices.device(session)?
        else {
            return None;
        };
        Some((old, self.devices.device(old).filter(|old| (old.peer, old.reach) == (peer, Reach::Displaced))?))
    }

    fn ended(&mut self, session: SessionId, now: Now, fx: &mut dyn Effects) {
        let displaced = self.displaced_by(session).map(|(old, _)| old);
        let Some(device) = self.remove(session).filter(|device| device.reach == Reach::Attached) else {
            return;
        };
        let packet = if device.is_logging_in() && !device.is_waking { REFUSAL } else { Packet::DISCONNECT };
        fx.send(&device.peer, packet.encode(&mut self.shared.buffer));
        if let Some(old) = displaced {
            self.devices.attach(old, &device.peer);
            self.timers.wake_by(old.0, now);
        }
    }

    fn visit(
        &mut self,
        session: SessionId,
        now: Now,
        fx: &mut dyn Effects,
        input: impl FnOnce(&mut Device, &mut Io<'_>),
    ) {
        self.try_visit(session, now, fx, |device, io| {
            input(device, io);
            Ok(())
        });
    }

    /// Gives a device an input, which may end its session. Then it updates the timer and the count of memory.
    fn try_visit(
        &mut self,
        session: SessionId,
        now: Now,
        fx: &mut dyn Effects,
        input: impl FnOnce(&mut Device, &mut Io<'_>) -> Result<(), End>,
    ) {
        let Some(device) = self.devices.device(session) else { return };
        let (state, bytes, trust) = (device.state, device.counted_bytes as usize, device.trust);
        let peer = (device.reach == Reach::Attached).then_some(device.peer);
        let io = &mut Io { session, peer, bytes, trust, now, shared: &mut self.shared, fx };
        let outcome =
            input(device, io).and_then(|()| device.advance(io)).inspect_err(|end| device.close(*end, io));
        (device.counted_bytes, device.trust) = (device.bytes() as u32, io.trust);
        *account(&mut self.shared, state) -= bytes;
        *account(&mut self.shared, device.state) += device.counted_bytes as usize;
        match outcome {
            Ok(Some(at)) => self.timers.wake_by(session.0, at),
            Ok(None) => {}
            Err(_) => drop(self.remove(session)),
        }
    }

    fn remove(&mut self, session: SessionId) -> Option<Device> {
        let device = self.devices.remove(session)?;
        *account(&mut self.shared, device.state) -= device.counted_bytes as usize;
        self.timers.cancel(session.0);
        self.shared.storage.forget(session);
        Some(device)
    }
}

/// The count of memory that a device in this state belongs to.
fn account(shared: &mut Shared, state: State) -> &mut usize {
    if let State::LoggingIn { .. } = state { &mut shared.stranger_bytes } else { &mut shared.bytes }
}

impl Machine for Gateway {
    fn receive(&mut self, from: &Peer, datagram: &[u8], now: Now, fx: &mut dyn Effects) {
        let Some(packet) = Packet::decode(datagram) else {
            return tracing::debug!(peer = %from.address(), bytes = datagram.len(), "a datagram is not MQTT-SN");
        };
        if let Packet::Pingreq { client_id: client_id @ [_, ..] } = packet
            && !self.devices.at(from).is_some_and(|(_, device)| device.is_logging_in())
        {
            let client_id = client_text(client_id);
            let known = self.devices.named(client_id.as_bytes()).filter(|(_, it)| it.peer.may_move_to(from));
            match known.map(|(session, _)| session) {
                Some(session) => self.follow(session, from, fx),
                None if self.wake_unknown(from, &client_id, now, fx) => return,
                None => {}
            }
        }
        let session = match packet {
            Packet::SearchGw { .. } => {
                return self.answer(
                    Packet::GwInfo { gateway_id: self.shared.settings.gateway_id, address: &[] },
                    fx,
                );
            }
            Packet::Connect { flags, keep_alive, client_id, .. } => {
                let client_id = client_text(client_id).into();
                return self.connect(
                    from,
                    Handshake { client_id, flags, keep_alive, ..Handshake::default() },
                    now,
                    fx,
                );
            }
            Packet::WillTopic { .. } | Packet::WillMsg { .. } => {
                return self.receive_will(from, packet, now, fx);
            }
            Packet::Publish { flags, topic_id, .. } if flags.has(Flags::QOS_MINUS_1) => {
                self.connectionless(from, flags, topic_id, now, fx)
            }
            _ => self.devices.at(from).map(|(session, _)| session),
        };
        match (session, packet) {
            (Some(session), _) => {
                self.try_visit(session, now, fx, |device, io| device.receive(packet, datagram, io))
            }
            // A PINGRESP would keep a forgotten device deaf (§5.4.21).
            (None, Packet::Pingreq { .. } | Packet::Pubrel { .. }) => self.answer(Packet::DISCONNECT, fx),
            (None, _) if packet.needs_connection() => self.answer(Packet::DISCONNECT, fx),
            (None, _) => {}
        }
    }

    fn handle(&mut self, session: SessionId, event: Event<'_>, now: Now, fx: &mut dyn Effects) {
        match event {
            Event::Ended(_) => return self.ended(session, now, fx),
            Event::Connected { .. } => {
                self.devices.claim_name(session);
                // A sleeper may still wake up behind another port.
                if let Some((old, _)) = self.displaced_by(session).filter(|(_, old)| !old.is_sleeper()) {
                    self.try_visit(old, now, fx, |_, _| Err(End::Lost));
                }
            }
            _ => {}
        }
        self.try_visit(session, now, fx, |device, io| device.handle(event, io));
    }

    fn expire(&mut self, now: Now, fx: &mut dyn Effects) {
        if self.advertise_at.is_some_and(|at| at <= now) {
            let Sn { gateway_id, advertise_duration, .. } = *self.shared.settings;
            let seconds = advertise_duration.as_secs().clamp(1, u16::MAX.into()) as u16;
            fx.broadcast(Packet::Advertise { gateway_id, seconds }.encode(&mut self.shared.buffer));
            self.advertise_at = Some(now.plus(u64::from(seconds) * 1_000));
        }
        self.handshakes.expire(now);
        while let Some((session, held)) = self.shared.storage.next_saved(now) {
            self.visit(session, now, fx, |device, io| device.release(&held, io));
        }
        for _ in 0..TIMERS_PER_CALL {
            let Some(key) = self.timers.pop(now) else { break };
            self.visit(SessionId(key), now, fx, |_, _| {});
        }
    }

    fn wake_at(&self) -> Option<Now> {
        [self.advertise_at, self.handshakes.wake_at(), self.shared.storage.wake_at(), self.timers.wake_at()]
            .into_iter()
            .flatten()
            .min()
    }
}
