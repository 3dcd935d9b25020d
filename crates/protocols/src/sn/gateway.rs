//! The MQTT-SN gateway: it decides which device a datagram belongs to, and serves senders that have no session.

use std::sync::Arc;

use config::gateways::Sn;
use mqtt::{Now, Reason};

use super::device::{Device, Reachability, State};
use super::directory::DeviceDirectory;
use super::handshakes::{Handshake, Handshakes};
use super::incoming::topic_name;
use super::io::{DeviceIo, GatewayTables};
use super::packet::{Flags, Packet, client_id_text, code};
use super::storage::TopicStore;
use super::topics::TopicIdTable;
use super::will::WillParts;
use crate::datagram::{Effects, Machine, Peer};
use crate::seed::Seed;
use crate::session::{EndReason, Event, Login, SessionId};
use crate::timers::Timers;

/// The client id under which messages with QoS -1 are published.
const CONNECTIONLESS_CLIENT: &str = "NegQoS-Client";
/// The answer to every refused login, whatever the reason, as in EMQ X 4.4.
const REFUSAL: Packet<'_> = Packet::Connack { code: code::CONGESTION };
const TIMERS_PER_CALL: usize = 1_024;

/// The MQTT-SN gateway.
pub struct Gateway {
    shared: GatewayTables,
    devices: DeviceDirectory,
    handshakes: Handshakes,
    timers: Timers,
    advertise_at: Option<Now>,
}

impl Gateway {
    /// Creates a gateway without devices. Without a store, topic ids end with their connection.
    pub fn new(settings: Arc<Sn>, seed: Seed, now: Now) -> Gateway {
        Gateway {
            advertise_at: (!settings.advertise_duration.is_zero()).then_some(now),
            shared: GatewayTables::new(settings, seed),
            devices: DeviceDirectory::new(seed),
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
        match self.devices.find_by_peer(from) {
            Some((_, device)) if device.is_logging_in() => {}
            // Firmware written for EMQ X 4.4 expects a CONNECT to end the sleep and keep the session, whatever its flags
            // say.
            Some((session, device)) if device.is_in_sleep_mode() && *device.own_id() == *new.client_id => {
                self.run_device(session, now, fx, |device, io| device.reconnect_without_login(new, io));
            }
            _ if new.flags.has(Flags::WILL) => {
                // A duplicate of the CONNECT may arrive after WILLTOPIC, so keep the parts of the will received so far.
                new.will =
                    earlier.filter(|earlier| earlier.client_id == new.client_id).and_then(|earlier| earlier.will);
                self.request_will_part(Packet::WillTopicReq, from, new, now, fx);
            }
            _ => self.log_in(from, new, now, fx),
        }
    }

    fn receive_will(&mut self, from: &Peer, packet: Packet<'_>, now: Now, fx: &mut dyn Effects) {
        let Some(mut handshake) = self.handshakes.remove(from) else {
            if let Some((session, Device { state: State::Accepted, .. })) = self.devices.find_by_peer(from) {
                self.run_device(session, now, fx, Device::accept_connect);
            }
            return;
        };
        match (packet, &mut handshake.will) {
            (Packet::WillTopic { flags: Some(flags), mut topic }, will) => {
                // EMQ X 4.4 accepts a device whose will topic is invalid in MQTT, so only the will is ignored.
                if !str::from_utf8(topic).is_ok_and(|name| mqtt::topic::valid_new_name(name, None)) {
                    tracing::debug!(peer = %from.address(), "an MQTT-SN will has no valid topic, and is ignored");
                    topic = &[];
                }
                *will = Some(WillParts { flags, topic: topic.into(), payload: None });
                return self.request_will_part(Packet::WillMsgReq, from, handshake, now, fx);
            }
            (Packet::WillTopic { flags: None, .. }, will) => *will = Some(WillParts::default()),
            (Packet::WillMsg { payload }, Some(will)) => will.payload = Some(payload.into()),
            _ => return self.request_will_part(Packet::WillTopicReq, from, handshake, now, fx),
        }
        self.log_in(from, handshake, now, fx);
    }

    fn request_will_part(
        &mut self,
        request: Packet<'_>,
        from: &Peer,
        handshake: Handshake,
        now: Now,
        fx: &mut dyn Effects,
    ) {
        self.handshakes.insert(*from, handshake, now.plus(self.shared.settings.idle_timeout.as_millis() as u64));
        self.answer_unverified(request, fx);
    }

    fn log_in(&mut self, from: &Peer, new: Handshake, now: Now, fx: &mut dyn Effects) {
        let repeated = self.devices.find_by_peer(from).filter(|(_, device)| device.is_repeated_connect(&new));
        let woken = self
            .devices
            .find_by_client_id(&new.client_id, from)
            .filter(|(_, device)| device.is_in_sleep_mode() && !new.flags.has(Flags::CLEAN));
        if let Some((session, _)) = repeated.or(woken) {
            self.move_to_address(session, from, fx);
            self.run_device(session, now, fx, |device, io| device.reconnect_without_login(new, io));
        } else if let Err(reason) = self.open_session(from, Reachability::Attached, new, now, fx) {
            tracing::debug!(peer = %from.address(), ?reason, "an MQTT-SN device was refused");
            fx.send(from, REFUSAL.encode(&mut self.shared.buffer));
        }
    }

    /// Begins the login of a sleeping device whose persistent session may be on any node. Returns false if no login has
    /// begun.
    fn log_in_sleeping_device(&mut self, from: &Peer, client_id: &str, now: Now, fx: &mut dyn Effects) -> bool {
        // Only the login tells the tenant, and so the record of the device. Its will is then set afterwards.
        let has_tenants = self.shared.storage.store.as_ref().is_some_and(|store| store.has_tenants());
        let sleep = TopicIdTable::stored_sleep(client_id, &self.shared);
        if sleep.is_none() && (!has_tenants || self.devices.find_by_peer(from).is_some()) {
            return false;
        }
        let will = sleep.filter(|_| !has_tenants).map(|sleep| sleep.will);
        let new = Handshake { client_id: client_id.into(), will, is_wake_up: true, ..Handshake::default() };
        self.open_session(from, Reachability::Attached, new, now, fx).is_ok()
    }

    fn open_session(
        &mut self,
        from: &Peer,
        reach: Reachability,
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
            acts_as: (reach == Reachability::Connectionless).then_some(CONNECTIONLESS_CLIENT),
            username: settings.username.as_deref(),
            password: settings.password.as_ref().map(|password| password.reveal().as_bytes()),
            // A device does not learn an assigned client id, so it could never resume that session.
            is_persistent: !new.flags.has(Flags::CLEAN) && !new.client_id.is_empty(),
            keep_alive: new.keep_alive,
            inflight_max: Some(1),
            will: new.will.as_ref().and_then(WillParts::will_if_complete),
            version: "1",
            ..Login::default()
        };
        fx.open(session, from, &login)?;
        let displaced = self.devices.find_by_peer(from).filter(|_| reach == Reachability::Attached).map(|(old, _)| old);
        self.devices.insert(Device::new(*from, reach, new, displaced, now));
        self.run_device(session, now, fx, |_, _| {});
        Ok(session)
    }

    /// Returns the session for a message with QoS -1 (§6.8). Each IP address has its own session, so bans and the ACL can
    /// tell them apart.
    fn session_for_qos_minus_1(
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
        let own = self
            .devices
            .find_by_peer(from)
            .filter(|(_, device)| !device.is_in_sleep_mode())
            .map(|(session, _)| session);
        own.or(self.devices.connectionless_session(from.ip)).or_else(|| {
            topic_name(flags, &topic_id.to_be_bytes(), &TopicIdTable::default(), &self.shared.settings).ok()?;
            if let Some(surplus) = self.devices.connectionless_to_evict(from.ip) {
                self.try_run_device(surplus, now, fx, |_, _| Err(EndReason::Normal));
            }
            self.open_session(from, Reachability::Connectionless, Handshake::default(), now, fx).ok()
        })
    }

    fn move_to_address(&mut self, session: SessionId, to: &Peer, fx: &mut dyn Effects) {
        if let Some(device) =
            self.devices.device(session).filter(|device| (device.peer, device.reach) != (*to, Reachability::Attached))
        {
            device.retransmit_now();
            self.devices.assign_address(session, to);
            fx.move_session(session, to);
        }
    }

    fn answer_unverified(&mut self, packet: Packet<'_>, fx: &mut dyn Effects) {
        fx.answer_unverified(packet.encode(&mut self.shared.buffer));
    }

    /// Returns the device that has lost its address to the pending login of `session`.
    fn device_displaced_by(&mut self, session: SessionId) -> Option<(SessionId, &mut Device)> {
        let Device { state: State::LoggingIn { displaced: Some(old) }, reach: Reachability::Attached, peer, .. } =
            *self.devices.device(session)?
        else {
            return None;
        };
        Some((old, self.devices.device(old).filter(|old| (old.peer, old.reach) == (peer, Reachability::Displaced))?))
    }

    fn handle_session_end(&mut self, session: SessionId, now: Now, fx: &mut dyn Effects) {
        let displaced = self.device_displaced_by(session).map(|(old, _)| old);
        let Some(mut device) = self.remove(session) else { return };
        let (trust, shared) = (device.trust, &mut self.shared);
        device.drop_qos0(&mut DeviceIo { session, peer: None, bytes: 0, trust, now, shared, fx });
        if device.reach != Reachability::Attached {
            return;
        }
        let packet = if device.is_logging_in() && !device.is_waking { REFUSAL } else { Packet::DISCONNECT };
        fx.send(&device.peer, packet.encode(&mut self.shared.buffer));
        if let Some(old) = displaced {
            self.devices.assign_address(old, &device.peer);
            self.timers.schedule_at_latest(old.0, now);
        }
    }

    fn run_device(
        &mut self,
        session: SessionId,
        now: Now,
        fx: &mut dyn Effects,
        input: impl FnOnce(&mut Device, &mut DeviceIo<'_>),
    ) {
        self.try_run_device(session, now, fx, |device, io| {
            input(device, io);
            Ok(())
        });
    }

    /// Gives a device an input, which may end its session. Then updates the device's timer and the memory accounting.
    fn try_run_device(
        &mut self,
        session: SessionId,
        now: Now,
        fx: &mut dyn Effects,
        input: impl FnOnce(&mut Device, &mut DeviceIo<'_>) -> Result<(), EndReason>,
    ) {
        let Some(device) = self.devices.device(session) else { return };
        let (state, bytes, trust) = (device.state, device.counted_bytes as usize, device.trust);
        let peer = (device.reach == Reachability::Attached).then_some(device.peer);
        let io = &mut DeviceIo { session, peer, bytes, trust, now, shared: &mut self.shared, fx };
        let outcome =
            input(device, io).and_then(|()| device.advance(state, io)).inspect_err(|end| device.close(*end, state, io));
        (device.counted_bytes, device.trust) = (device.bytes() as u32, io.trust);
        *memory_counter(&mut self.shared, state) -= bytes;
        *memory_counter(&mut self.shared, device.state) += device.counted_bytes as usize;
        match outcome {
            Ok(Some(at)) => self.timers.schedule_at_latest(session.0, at),
            Ok(None) => {}
            Err(_) => drop(self.remove(session)),
        }
    }

    fn remove(&mut self, session: SessionId) -> Option<Device> {
        let device = self.devices.remove(session)?;
        *memory_counter(&mut self.shared, device.state) -= device.counted_bytes as usize;
        self.timers.cancel(session.0);
        self.shared.storage.forget(session);
        Some(device)
    }
}

/// The memory counter that includes a device in this state.
fn memory_counter(shared: &mut GatewayTables, state: State) -> &mut usize {
    if let State::LoggingIn { .. } = state { &mut shared.unverified_bytes } else { &mut shared.bytes }
}

impl Machine for Gateway {
    fn receive(&mut self, from: &Peer, datagram: &[u8], now: Now, fx: &mut dyn Effects) {
        let Some(packet) = Packet::decode(datagram) else {
            return tracing::debug!(peer = %from.address(), bytes = datagram.len(), "a datagram is not MQTT-SN");
        };
        if let Packet::Pingreq { client_id: client_id @ [_, ..] } = packet
            && !self.devices.find_by_peer(from).is_some_and(|(_, device)| device.is_logging_in())
        {
            let client_id = client_id_text(client_id);
            let known = self.devices.find_by_client_id(&client_id, from);
            match known.map(|(session, _)| session) {
                Some(session) => self.move_to_address(session, from, fx),
                None if self.log_in_sleeping_device(from, &client_id, now, fx) => return,
                None => {}
            }
        }
        let session = match packet {
            Packet::SearchGw { .. } => {
                return self.answer_unverified(
                    Packet::GwInfo { gateway_id: self.shared.settings.gateway_id, address: &[] },
                    fx,
                );
            }
            Packet::Connect { flags, keep_alive, client_id, .. } => {
                let client_id = client_id_text(client_id).into();
                return self.connect(from, Handshake { client_id, flags, keep_alive, ..Handshake::default() }, now, fx);
            }
            Packet::WillTopic { .. } | Packet::WillMsg { .. } => {
                return self.receive_will(from, packet, now, fx);
            }
            Packet::Publish { flags, topic_id, .. } if flags.has(Flags::QOS_MINUS_1) => {
                self.session_for_qos_minus_1(from, flags, topic_id, now, fx)
            }
            _ => self.devices.find_by_peer(from).map(|(session, _)| session),
        };
        match (session, packet) {
            (Some(session), _) => {
                self.try_run_device(session, now, fx, |device, io| device.receive(packet, datagram, io))
            }
            // Answer with DISCONNECT: after a PINGRESP, a device without a session would never learn that it gets no
            // messages (§5.4.21).
            (None, Packet::Pingreq { .. } | Packet::Pubrel { .. }) => self.answer_unverified(Packet::DISCONNECT, fx),
            (None, _) if packet.needs_connection() => self.answer_unverified(Packet::DISCONNECT, fx),
            (None, _) => {}
        }
    }

    fn handle(&mut self, session: SessionId, event: Event<'_>, now: Now, fx: &mut dyn Effects) {
        match event {
            Event::Ended(_) => return self.handle_session_end(session, now, fx),
            Event::Connected { mountpoint, .. } => {
                self.devices.device(session).into_iter().for_each(|device| device.enter_tenant(mountpoint));
                self.devices.index_by_client_id(session);
                // A displaced device that sleeps keeps its session, because it may still wake up on another port.
                if let Some((old, _)) = self.device_displaced_by(session).filter(|(_, old)| !old.is_in_sleep_mode()) {
                    self.try_run_device(old, now, fx, |_, _| Err(EndReason::Lost));
                }
            }
            _ => {}
        }
        self.try_run_device(session, now, fx, |device, io| device.handle(event, io));
    }

    fn expire(&mut self, now: Now, fx: &mut dyn Effects) {
        if self.advertise_at.is_some_and(|at| at <= now) {
            let Sn { gateway_id, advertise_duration, .. } = *self.shared.settings;
            let seconds = advertise_duration.as_secs().clamp(1, u16::MAX.into()) as u16;
            fx.broadcast(Packet::Advertise { gateway_id, seconds }.encode(&mut self.shared.buffer));
            self.advertise_at = Some(now.plus(u64::from(seconds) * 1_000));
        }
        self.handshakes.expire(now);
        while let Some((session, held)) = self.shared.storage.next_finished_write(now) {
            self.run_device(session, now, fx, |device, io| device.send_withheld_datagrams(&held, io));
        }
        for _ in 0..TIMERS_PER_CALL {
            let Some(key) = self.timers.pop(now) else { break };
            self.run_device(SessionId(key), now, fx, |_, _| {});
        }
    }

    fn wake_at(&self) -> Option<Now> {
        [self.advertise_at, self.handshakes.wake_at(), self.shared.storage.wake_at(), self.timers.wake_at()]
            .into_iter()
            .flatten()
            .min()
    }
}
