//! The sessions of a gateway. Each is a pipe in memory to its home shard, on which the gateway speaks MQTT 5.0.

mod coalescing;
mod logins;
mod packets;

use std::collections::HashMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use broker::Pressure;
use broker::collections::slots::Slots;
use config::Zone;
use mqtt::gateway::Control;
use mqtt::packet::AckKind;
use mqtt::session::packet_bytes_max;
use mqtt::{Now, Packet, Property, QoS, Reason, Version};
use net::pipe::{BufferReserve, NonBlockingClientEnd};
use net::tls::identity::Credential;
use node::listener::Listener;
use node::listeners::GatewayListener;
use node::{GatewayClient, Node};
use platform::inbox::{Inbox, Sender, Wake, inbox};
use protocols::session::{EndReason, Event, Login, Request, SessionId, Sessions};

use coalescing::{SessionActivity, WakeupCoalescer};
use logins::PendingLogins;

/// Back-pressure on a session begins when its pipe holds this many bytes that the shard has not read.
/// `UNREAD_BYTES_UNDER_PRESSURE` applies instead while memory is short.
const UNREAD_BYTES: usize = 256 << 10;
const UNREAD_BYTES_UNDER_PRESSURE: usize = 4 << 10;
/// A session ends if the unread bytes in its pipe exceed this limit plus one packet of the largest size. The limit is needed
/// because acknowledgements ignore back-pressure.
const UNREAD_BYTES_MAX: usize = 8 << 20;
/// Maximum number of bytes from the shards that one iteration of the gateway's event loop handles.
const TURN_BYTES: usize = 512 << 10;

/// All sessions of a gateway, each as an in-memory pipe to its shard.
pub struct Pipes {
    node: Arc<Node>,
    listener: Arc<GatewayListener>,
    zone: Arc<Zone>,
    pipes: Slots<Pipe>,
    reserve: Arc<BufferReserve>,
    logins: PendingLogins,
    /// For each session, the start of a packet whose remaining bytes have not arrived.
    partial: HashMap<SessionId, Vec<u8>>,
    /// Sends the ids of sessions with bytes to read to `inbox`. `ready` has the ids taken from there, in reverse order.
    news: Sender<u32>,
    inbox: Inbox<u32>,
    ready: Vec<u32>,
    turn_bytes: usize,
    /// The session of the last [`SessionOutput`]; `None` once that session has ended.
    reading: Option<SessionId>,
    coalescing: WakeupCoalescer,
    packet: Vec<u8>,
    /// Number of messages that were dropped after their session had ended, and that no shard has counted yet.
    late_drops: usize,
}

struct Pipe {
    end: NonBlockingClientEnd,
    /// The number of QoS 1 requests that may still be sent before the broker's Receive Maximum is reached.
    send_quota: i32,
    activity: SessionActivity,
    /// True if [`UNREAD_BYTES`] was reached, and the shard has not emptied the pipe since.
    is_full: bool,
    awaits_capacity: bool,
    is_paused: bool,
}

impl Pipe {
    fn has_capacity(&mut self) -> bool {
        self.is_full = self.is_full && !self.end.is_drained();
        !self.is_full && self.send_quota > 0
    }
}

impl Pipes {
    pub(crate) fn new(node: Arc<Node>, listener: Arc<GatewayListener>, wake: Box<dyn Wake>) -> Pipes {
        let (news, inbox) = inbox(wake);
        Pipes {
            node,
            zone: listener.current_rules().zone.clone(),
            listener,
            pipes: Slots::default(),
            reserve: Arc::default(),
            logins: PendingLogins::default(),
            partial: HashMap::new(),
            news,
            inbox,
            ready: Vec::new(),
            turn_bytes: 0,
            reading: None,
            coalescing: WakeupCoalescer::default(),
            packet: Vec::new(),
            late_drops: 0,
        }
    }

    /// Begins a login.
    pub fn open(
        &mut self,
        session: SessionId,
        listener: &Arc<Listener>,
        peer: SocketAddr,
        credential: Option<&Credential>,
        login: &Login<'_>,
    ) -> Result<(), Reason> {
        debug_assert!(!self.pipes.contains(session.0 as usize), "the number of a new session is free");
        if !self.logins.has_capacity(peer.ip()) {
            return Err(Reason::ServerBusy);
        }
        self.packet.clear();
        packets::encode_connect(login, &self.zone, &mut self.packet)?;
        let Login { client_id, acts_as, version, is_authenticated, .. } = *login;
        let client = GatewayClient { peer, client_id, acts_as, version, is_authenticated, credential };
        let end = self.node.open_gateway_session(listener, client)?.into_polled(self.news.clone(), session.0);
        end.send(&self.packet);
        self.logins.begin(session, peer.ip(), self.packet.len());
        let activity = SessionActivity::default();
        let pipe = Pipe { end, send_quota: 0, activity, is_full: false, awaits_capacity: false, is_paused: false };
        self.pipes.replace(session.0 as usize, pipe);
        Ok(())
    }

    /// Gives a session's pipe an extra buffer, like the kernel buffer of a socket. Without it, the shard would treat the
    /// session as a slow reader whenever the gateway thread is delayed.
    pub fn enable_reserve_buffer(&self, session: SessionId) {
        self.pipes[session.0 as usize].end.use_reserve(self.reserve.clone());
    }

    /// Back-pressure: after its current [`SessionOutput`], a session is not read until it is resumed or ends.
    pub fn pause(&mut self, session: SessionId) {
        if let Some(pipe) = self.pipes.get_mut(session.0 as usize) {
            pipe.is_paused = true;
        }
    }

    /// Returns a function with which another thread wakes the gateway's loop. It signals a session id that is never in use.
    pub fn waker(&self) -> impl Fn() + Send + use<> {
        let news = self.news.clone();
        move || news.send(u32::MAX)
    }

    /// Resumes reading from a paused session.
    pub fn resume(&mut self, session: SessionId) {
        if self.pipes.get_mut(session.0 as usize).is_some_and(|pipe| std::mem::take(&mut pipe.is_paused)) {
            self.news.send(session.0);
        }
    }

    /// Returns the output of the next session that has any in this loop iteration. The caller must deliver all its events
    /// before the next call.
    pub fn next_session_output(&mut self) -> Option<SessionOutput> {
        loop {
            let session = SessionId(self.ready.pop_if(|_| self.turn_bytes < TURN_BYTES)?);
            let Some(pipe) = self.pipes.get_mut(session.0 as usize) else { continue };
            if pipe.is_paused && !pipe.end.has_ended() {
                continue;
            }
            self.coalescing.record_answer(&mut pipe.activity);
            let (mut bytes, is_last) = pipe.end.receive();
            self.turn_bytes += bytes.len();
            if !self.partial.is_empty()
                && let Some(mut start) = self.partial.remove(&session)
            {
                start.extend_from_slice(&bytes);
                bytes = start;
            }
            self.reading = Some(session);
            return Some(SessionOutput { session, bytes, is_last });
        }
    }

    /// The sessions that have not ended.
    pub fn sessions(&self) -> Vec<SessionId> {
        self.pipes.iter().map(|(number, _)| SessionId(number as u32)).collect()
    }

    pub(crate) fn begin_iteration(&mut self) {
        if self.ready.is_empty() {
            self.inbox.take(&mut self.ready);
            self.ready.reverse();
        }
        self.inbox.suppress_wakes();
        self.turn_bytes = 0;
        self.zone = self.listener.current_rules().zone.clone();
    }

    /// Returns the minimum time between the starts of this loop iteration and the next, if wake-ups are coalesced.
    pub(crate) fn end_iteration(&mut self, now: Now) -> Option<Duration> {
        self.report_late_drops();
        self.packet.clear();
        self.packet.shrink_to(UNREAD_BYTES);
        let may_pause = self.ready.is_empty() && self.node.coalesces_wakeups();
        self.coalescing.end_iteration(now).filter(|_| may_pause)
    }

    /// Returns true if no session has bytes to read. Bytes that arrive later wake the thread.
    pub(crate) fn may_sleep(&self) -> bool {
        self.ready.is_empty() && self.inbox.may_sleep()
    }

    /// Updates the send quota and the pending logins for a packet from the broker, and returns the packet's event.
    fn handle_broker_packet<'a>(&mut self, session: SessionId, packet: Packet<'a>) -> Event<'a> {
        let pipe = &mut self.pipes[session.0 as usize];
        match packet {
            Packet::Connack(connack) => {
                let limit = connack.properties.find(|p| if let Property::ReceiveMax(n) = p { Some(n) } else { None });
                pipe.send_quota += i32::from(limit.unwrap_or(u16::MAX));
                self.logins.end(session);
            }
            Packet::Ack(ack) if ack.kind == AckKind::Puback => pipe.send_quota += 1,
            _ => {}
        }
        packets::to_event(packet)
    }

    fn report_late_drops(&mut self) {
        if self.late_drops > 0 {
            self.node.count_gateway_drops(std::mem::take(&mut self.late_drops));
        }
    }

    fn remove(&mut self, session: SessionId) -> Option<Pipe> {
        self.reading.take_if(|reading| *reading == session);
        self.logins.end(session);
        self.partial.remove(&session);
        self.pipes.try_remove(session.0 as usize)
    }
}

impl Drop for Pipes {
    fn drop(&mut self) {
        self.report_late_drops();
    }
}

impl Sessions for Pipes {
    fn zone(&self) -> &Zone {
        &self.zone
    }

    fn tenant_created_at(&self, tenant: &str) -> Option<u64> {
        self.node.access_control().lists().tenant(tenant).map(|record| record.created_at)
    }

    fn request(&mut self, session: SessionId, mut request: Request<'_>) {
        let Some(pipe) = self.pipes.get_mut(session.0 as usize) else {
            return self.late_drops += usize::from(matches!(request, Request::Dropped { .. }));
        };
        self.coalescing.record_request(&mut pipe.activity);
        pipe.send_quota -= match request {
            Request::Publish(publish) => (publish.qos == QoS::AtLeastOnce).into(),
            Request::Authorize { .. } => 1,
            _ => 0,
        };
        if let Request::Dropped { topic, .. } = &mut request {
            // Truncates the topic: it comes from another client, and must not make this session exceed `max_packet_size`.
            *topic = &topic[..topic.floor_char_boundary(packet_bytes_max(&self.zone) / 2)];
        }
        self.packet.clear();
        packets::encode_request(request, &mut self.packet);
        let unread = pipe.end.send(&self.packet);
        if unread >= UNREAD_BYTES_UNDER_PRESSURE {
            pipe.is_full |= unread >= UNREAD_BYTES || self.node.memory_pressure() > Pressure::None;
            if unread > UNREAD_BYTES_MAX + packet_bytes_max(&self.zone) {
                pipe.end.finish();
            }
        }
    }

    fn has_capacity(&mut self, session: SessionId) -> bool {
        let Some(pipe) = self.pipes.get_mut(session.0 as usize) else { return false };
        let has_capacity = pipe.has_capacity();
        pipe.awaits_capacity |= !has_capacity;
        has_capacity
    }

    fn close(&mut self, session: SessionId, end: EndReason) {
        if let Some(pipe) = self.remove(session) {
            self.packet.clear();
            Control::End(end).encode(&mut self.packet);
            pipe.end.send(&self.packet);
        }
    }
}

impl AsMut<Pipes> for Pipes {
    fn as_mut(&mut self) -> &mut Pipes {
        self
    }
}

/// The bytes that a shard has written for one session.
pub struct SessionOutput {
    pub session: SessionId,
    bytes: Vec<u8>,
    is_last: bool,
}

impl SessionOutput {
    /// Passes each event to `handle`, together with the owner of the pipes. No event follows once `handle` has closed the session.
    pub fn deliver<W: AsMut<Pipes>>(self, owner: &mut W, mut handle: impl FnMut(&mut W, Event<'_>)) {
        let SessionOutput { session, mut bytes, is_last } = self;
        let mut handled = 0;
        loop {
            let pipes = owner.as_mut();
            if pipes.reading != Some(session) {
                return;
            }
            let event = match mqtt::frame(&bytes[handled..], usize::MAX) {
                Ok(Some(frame)) => {
                    handled += frame.length;
                    Packet::decode(Version::V5, &frame)
                        .map_or_else(Event::Ended, |packet| pipes.handle_broker_packet(session, packet))
                }
                Ok(None) if !is_last => break,
                _ => Event::Ended(Reason::Unspecified),
            };
            if let Event::Ended(_) = event {
                pipes.remove(session);
            }
            handle(owner, event);
        }
        let pipes = owner.as_mut();
        if handled < bytes.len() {
            bytes.drain(..handled);
            pipes.partial.insert(session, bytes);
        }
        let pipe = &mut pipes.pipes[session.0 as usize];
        if pipe.awaits_capacity && pipe.has_capacity() {
            pipe.awaits_capacity = false;
            handle(owner, Event::Capacity);
        }
    }
}
