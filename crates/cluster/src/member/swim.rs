//! Failure detection by SWIM (the library foca), with its messages in frames of the control lanes. It reports only
//! whether nodes respond to a direct or an indirect probe; [`crate::machine`] decides what follows. It never changes the
//! membership.

use std::collections::BTreeMap;
use std::num::{NonZeroU8, NonZeroUsize};
use std::time::Duration;

use bytes::{Buf, BufMut};
use foca::{Config, Foca, Header, Message, NoCustomBroadcast, Notification, PeriodicParams, Runtime, State, Timer};
use rand::rngs::StdRng;

use crate::id::{Incarnation, NodeId};

/// The identity that SWIM probes: one process of a node. `bump` counts how often the node has refuted a report of its death.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct SwimIdentity {
    pub id: NodeId,
    pub incarnation: Incarnation,
    pub bump: u16,
}

impl foca::Identity for SwimIdentity {
    type Addr = NodeId;

    fn renew(&self) -> Option<Self> {
        Some(Self { bump: self.bump.checked_add(1)?, ..*self })
    }

    fn addr(&self) -> NodeId {
        self.id
    }

    fn win_addr_conflict(&self, adversary: &Self) -> bool {
        (self.incarnation, self.bump) > (adversary.incarnation, adversary.bump)
    }
}

/// The effects of one call to foca, in order.
#[derive(Debug, Default)]
struct SwimEffects {
    messages: Vec<(NodeId, Vec<u8>)>,
    timers: Vec<(Timer<SwimIdentity>, Duration)>,
    alive: Vec<(NodeId, bool)>,
}

impl Runtime<SwimIdentity> for SwimEffects {
    fn notify(&mut self, notification: Notification<'_, SwimIdentity>) {
        match notification {
            Notification::MemberUp(identity) => self.alive.push((identity.id, true)),
            Notification::MemberDown(identity) => self.alive.push((identity.id, false)),
            _ => {}
        }
    }

    fn send_to(&mut self, to: SwimIdentity, data: &[u8]) {
        self.messages.push((to.id, data.to_vec()));
    }

    fn submit_after(&mut self, event: Timer<SwimIdentity>, after: Duration) {
        self.timers.push((event, after));
    }
}

/// The failure detector of one incarnation of this node.
pub(crate) struct Swim {
    foca: Foca<SwimIdentity, Codec, StdRng, NoCustomBroadcast>,
    timers: BTreeMap<(u64, u64), Timer<SwimIdentity>>,
    serial: u64,
    alive: BTreeMap<NodeId, bool>,
}

impl Swim {
    pub fn new(id: NodeId, incarnation: Incarnation, rng: StdRng) -> Self {
        let identity = SwimIdentity { id, incarnation, bump: 0 };
        Self {
            foca: Foca::new(identity, config(), rng, Codec),
            timers: BTreeMap::new(),
            serial: 0,
            alive: BTreeMap::new(),
        }
    }

    /// Whether that node has recently responded to a probe of any member; `None` if it has never responded.
    pub fn is_alive(&self, id: NodeId) -> Option<bool> {
        self.alive.get(&id).copied()
    }

    /// Announces this node to a newly linked peer. Appends the messages to send to `out`.
    pub fn announce_to(&mut self, id: NodeId, incarnation: Incarnation, at: u64, out: &mut Vec<(NodeId, Vec<u8>)>) {
        let mut effects = SwimEffects::default();
        // An error leaves the detector unchanged. The next probe finds the node.
        let _ = self.foca.announce(SwimIdentity { id, incarnation, bump: 0 }, &mut effects);
        self.apply(effects, at, out);
    }

    pub fn receive(&mut self, data: &[u8], at: u64, out: &mut Vec<(NodeId, Vec<u8>)>) {
        let mut effects = SwimEffects::default();
        // Malformed messages are dropped.
        let _ = self.foca.handle_data(data, &mut effects);
        self.apply(effects, at, out);
    }

    pub fn expire(&mut self, at: u64, out: &mut Vec<(NodeId, Vec<u8>)>) {
        while let Some(entry) = self.timers.first_entry().filter(|entry| entry.key().0 <= at) {
            let timer = entry.remove();
            let mut effects = SwimEffects::default();
            let _ = self.foca.handle_timer(timer, &mut effects);
            self.apply(effects, at, out);
        }
    }

    pub fn wake_at(&self) -> Option<u64> {
        self.timers.first_key_value().map(|((at, _), _)| *at)
    }

    /// Forgets a node that is no longer a member.
    pub fn forget(&mut self, id: NodeId) {
        self.alive.remove(&id);
    }

    fn apply(&mut self, effects: SwimEffects, at: u64, out: &mut Vec<(NodeId, Vec<u8>)>) {
        for (timer, after) in effects.timers {
            self.serial += 1;
            let after = u64::try_from(after.as_millis()).unwrap_or(u64::MAX);
            self.timers.insert((at.saturating_add(after), self.serial), timer);
        }
        self.alive.extend(effects.alive);
        out.extend(effects.messages);
    }
}

fn config() -> Config {
    let two = const { NonZeroUsize::new(2).expect("two") };
    Config {
        probe_period: Duration::from_millis(500),
        probe_rtt: Duration::from_millis(200),
        num_indirect_probes: const { NonZeroUsize::new(3).expect("three") },
        max_transmissions: const { NonZeroU8::new(8).expect("eight") },
        suspect_to_down_after: Duration::from_millis(1_000),
        // A node that was down reconnects through its link long before this time has passed.
        remove_down_after: Some(Duration::from_secs(60)),
        max_packet_size: const { NonZeroUsize::new(1_400).expect("a packet") },
        notify_down_members: true,
        periodic_announce: None,
        periodic_announce_to_down_members: Some(PeriodicParams { frequency: Duration::from_secs(2), num_members: two }),
        periodic_gossip: Some(PeriodicParams { frequency: Duration::from_millis(500), num_members: two }),
    }
}

/// The encoding of foca's messages: fixed widths, big endian.
struct Codec;

#[derive(Debug)]
struct MalformedSwimMessage;

impl std::fmt::Display for MalformedSwimMessage {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("not a message of the failure detector")
    }
}

impl std::error::Error for MalformedSwimMessage {}

const IDENTITY_BYTES: usize = 26;

fn put_identity(identity: &SwimIdentity, buf: &mut impl BufMut) {
    buf.put_slice(&identity.id.0);
    buf.put_u64(identity.incarnation);
    buf.put_u16(identity.bump);
}

fn read_identity(buf: &mut impl Buf) -> Result<SwimIdentity, MalformedSwimMessage> {
    if buf.remaining() < IDENTITY_BYTES {
        return Err(MalformedSwimMessage);
    }
    let mut id = [0; 16];
    buf.copy_to_slice(&mut id);
    Ok(SwimIdentity { id: NodeId(id), incarnation: buf.get_u64(), bump: buf.get_u16() })
}

impl foca::Codec<SwimIdentity> for Codec {
    type Error = MalformedSwimMessage;

    fn encode_header(
        &mut self,
        header: &Header<SwimIdentity>,
        mut buf: impl BufMut,
    ) -> Result<(), MalformedSwimMessage> {
        if buf.remaining_mut() < 3 * IDENTITY_BYTES + 4 {
            return Err(MalformedSwimMessage);
        }
        put_identity(&header.src, &mut buf);
        buf.put_u16(header.src_incarnation);
        put_identity(&header.dst, &mut buf);
        let (number, probe, other) = match &header.message {
            Message::Ping(n) => (1, *n, None),
            Message::Ack(n) => (2, *n, None),
            Message::PingReq { target, probe_number } => (3, *probe_number, Some(target)),
            Message::IndirectPing { origin, probe_number } => (4, *probe_number, Some(origin)),
            Message::IndirectAck { target, probe_number } => (5, *probe_number, Some(target)),
            Message::ForwardedAck { origin, probe_number } => (6, *probe_number, Some(origin)),
            Message::Announce => (7, 0, None),
            Message::Feed => (8, 0, None),
            Message::Gossip => (9, 0, None),
            Message::Broadcast => (10, 0, None),
            Message::TurnUndead => (11, 0, None),
        };
        buf.put_u8(number);
        buf.put_u8(probe);
        if let Some(other) = other {
            put_identity(other, &mut buf);
        }
        Ok(())
    }

    fn decode_header(&mut self, mut buf: impl Buf) -> Result<Header<SwimIdentity>, MalformedSwimMessage> {
        let src = read_identity(&mut buf)?;
        let src_incarnation = if buf.remaining() >= 2 { buf.get_u16() } else { return Err(MalformedSwimMessage) };
        let dst = read_identity(&mut buf)?;
        if buf.remaining() < 2 {
            return Err(MalformedSwimMessage);
        }
        let (number, probe_number) = (buf.get_u8(), buf.get_u8());
        let message = match number {
            1 => Message::Ping(probe_number),
            2 => Message::Ack(probe_number),
            3 => Message::PingReq { target: read_identity(&mut buf)?, probe_number },
            4 => Message::IndirectPing { origin: read_identity(&mut buf)?, probe_number },
            5 => Message::IndirectAck { target: read_identity(&mut buf)?, probe_number },
            6 => Message::ForwardedAck { origin: read_identity(&mut buf)?, probe_number },
            7 => Message::Announce,
            8 => Message::Feed,
            9 => Message::Gossip,
            10 => Message::Broadcast,
            11 => Message::TurnUndead,
            _ => return Err(MalformedSwimMessage),
        };
        Ok(Header { src, src_incarnation, dst, message })
    }

    fn encode_member(
        &mut self,
        member: &foca::Member<SwimIdentity>,
        mut buf: impl BufMut,
    ) -> Result<(), MalformedSwimMessage> {
        if buf.remaining_mut() < IDENTITY_BYTES + 3 {
            return Err(MalformedSwimMessage);
        }
        put_identity(member.id(), &mut buf);
        buf.put_u16(member.incarnation());
        buf.put_u8(match member.state() {
            State::Alive => 1,
            State::Suspect => 2,
            State::Down => 3,
        });
        Ok(())
    }

    fn decode_member(&mut self, mut buf: impl Buf) -> Result<foca::Member<SwimIdentity>, MalformedSwimMessage> {
        let identity = read_identity(&mut buf)?;
        if buf.remaining() < 3 {
            return Err(MalformedSwimMessage);
        }
        let incarnation = buf.get_u16();
        let state = match buf.get_u8() {
            1 => State::Alive,
            2 => State::Suspect,
            3 => State::Down,
            _ => return Err(MalformedSwimMessage),
        };
        Ok(foca::Member::new(identity, incarnation, state))
    }
}
