//! The clients of a run. They connect to any member, lose their connections, and report what they see to the history and the checks.

use std::ops::Range;

use broker::ConnectionEndCause;
use broker::replica::{SessionGroup, SessionGroups};
use config::OverflowPolicy;
use mqtt::{QoS, Reason, Version};
use rand::RngExt;

use super::check::presence::{OFFLINE, ONLINE};
use super::check::refusals::{self, Refusal};
use super::check::{acked, delayed, duplicates, expiry, wills};
use super::history::{Audience, number_of};
use super::plan::Layout;
use super::troubles::Seen;
use super::{Phase, Run, Timer};
use crate::client::{Client, ClientEvent, LastWill};
use crate::rule::Rule;
use crate::world::World;

/// The first subscribers also publish.
const PUBLISHERS: usize = 3;
/// Messages that a publisher has in flight, and those of one broadcast.
const PENDING_MAX: usize = 6;
const BROADCAST_MAX: usize = 80;
/// The number of the message "online", which the history does not have.
const ANNOUNCEMENT: u64 = u64::MAX;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Role {
    Subscriber(Audience),
    /// Connects once with a will and is lost. Then it takes a new client id.
    Mortal,
    /// Publishes with a clean session, except in small runs without a sink.
    Clean,
    /// Shows its presence by a retained message and a retained will. Some take a new client id for each connection.
    Presence {
        keeps_id: bool,
    },
    /// Publishes with a session that expires within seconds.
    Brief,
    /// Each of these publishes for one audience.
    Delayer,
    Feeder,
    Broadcaster,
    Dispatcher,
    Neighbour,
}

pub(super) struct Device {
    client: Client,
    role: Role,
    has_subscribed: bool,
    /// It has a timer for its next action.
    is_awake: bool,
    /// It does not connect before this time.
    away_until: u64,
    /// The time of its last CONNECT, and of the last request that the cluster has confirmed.
    connected_at: u64,
    alive_at: Option<u64>,
    /// It has given up a CONNECT without an answer.
    abandoned: Seen,
    /// Its "online" is acknowledged on this connection.
    is_announced: bool,
    /// The connections with earlier client ids that it has left, and whose nodes have not seen their ends yet.
    unnoticed: Vec<u64>,
    /// Such a node has seen an end only after the last "online". The will of that connection then rightly comes last.
    is_will_late: bool,
}

impl Device {
    /// After a connection, a session that expires soon gets the time to do so, or nearly.
    fn go_away(&mut self, world: &mut World) {
        if self.role == Role::Brief {
            self.away_until = world.now + world.rng.random_range(0..u64::from(self.client.expiry_secs) * 1_300);
        }
    }

    fn stays_away(&self) -> bool {
        matches!(self.role, Role::Subscriber(audience) if audience.stays_away())
    }

    fn has_connection(&self, attempt: u64) -> bool {
        self.client.conn.as_ref().is_some_and(|conn| conn.attempt == attempt)
    }
}

impl Run<'_> {
    pub(super) fn add_devices(&mut self) {
        use Audience::{Crowd, Everything, Group, Late, Limited, OnePublisher, Wills, Workers};
        let audiences = [Everything, OnePublisher, Group, Wills, Group, Late, Limited];
        let subscribers = audiences.into_iter().chain((0..self.plan.crowd).map(Crowd)).map(Role::Subscriber);
        let presence = [true, true, false].map(|keeps_id| Role::Presence { keeps_id });
        let brief = std::iter::repeat_n(Role::Brief, if self.plan.is_pair { 4 } else { 1 });
        let is_small = self.plan.layout == Layout::Small;
        let optional = [
            (self.sink.is_some() || !is_small).then_some(Role::Clean),
            (self.plan.crowd > 0).then_some(Role::Broadcaster),
        ];
        let work =
            [Role::Subscriber(Workers), Role::Subscriber(Workers), Role::Dispatcher].into_iter().filter(|_| !is_small);
        let others = [Role::Mortal, Role::Delayer, Role::Feeder].into_iter().chain(presence).chain(brief);
        for (n, role) in subscribers.chain(others).chain(optional.into_iter().flatten()).chain(work).enumerate() {
            self.add_device(role, format!("c{n}{}", self.plan.id_suffix));
        }
        let is_prepared = |device: &Device| device.has_subscribed && !(device.is_awake && device.stays_away());
        self.run_until("all clients have subscribed", |run| run.devices.iter().all(is_prepared));
    }

    /// Adds a subscriber and then its publisher, each with a session in one of these groups.
    pub(super) fn add_bystanders(&mut self, groups: SessionGroups) {
        for role in [Role::Subscriber(Audience::Bystander), Role::Neighbour] {
            let n = self.devices.len();
            let mut ids = (0..u32::MAX).map(|attempt| format!("c{n}.{attempt}"));
            let id = ids.find(|id| groups.contains(SessionGroup::part_for(id.as_bytes())));
            self.add_device(role, id.expect("each group has client ids"));
            self.run_until("a bystander is connected", |run| {
                run.devices[n].has_subscribed && run.devices[n].client.is_connected()
            });
        }
    }

    fn add_device(&mut self, role: Role, id: String) {
        let n = self.devices.len();
        let version = if role == Role::Brief || self.world.rng.random() { Version::V5 } else { Version::V311 };
        let mut client = Client::new(id, version, role != Role::Clean);
        match role {
            Role::Subscriber(audience) => _ = self.history.audiences.insert(audience),
            Role::Brief => client.expiry_secs = self.world.rng.random_range(4..12),
            Role::Presence { keeps_id } => {
                client.persistent = keeps_id && self.world.rng.random();
                client.will = Some(LastWill { topic: format!("p/{n}"), payload: OFFLINE, retain: true, delay_secs: 0 });
            }
            _ => {}
        }
        self.devices.push(Device {
            client,
            role,
            has_subscribed: !matches!(role, Role::Subscriber(_)),
            is_awake: true,
            away_until: 0,
            connected_at: 0,
            alive_at: None,
            abandoned: Seen::default(),
            is_announced: false,
            unnoticed: Vec::new(),
            is_will_late: false,
        });
        self.after(1..50, Timer::Act(n));
    }

    pub(super) fn workers(&self) -> [usize; 2] {
        let first = self.position_of(Role::Subscriber(Audience::Workers));
        [first, first + 1]
    }

    fn position_of(&self, role: Role) -> usize {
        self.devices.iter().position(|device| device.role == role).expect("the run has such a device")
    }

    pub(super) fn send_away(&mut self, n: usize) {
        self.abandon_connection(n, 1);
        self.devices[n].away_until = u64::MAX;
    }

    pub(super) fn call_back(&mut self, n: usize) {
        self.devices[n].away_until = 0;
        self.run_until("a device is back", |run| run.devices[n].client.is_connected());
    }

    pub(super) fn set_busy(&mut self, n: usize, is_busy: bool) {
        self.devices[n].client.is_busy = is_busy;
    }

    /// Publishes messages for the workers. Returns their numbers when all are acknowledged.
    pub(super) fn dispatch(&mut self, count: u64) -> Range<u64> {
        let (n, first) = (self.position_of(Role::Dispatcher), self.history.messages.len() as u64);
        for _ in 0..count {
            let bytes = self.publish(n);
            self.send(n, bytes);
        }
        self.run_until("the jobs are acknowledged", |run| run.devices[n].client.pending.is_empty());
        first..first + count
    }

    pub(super) fn wake_absent_devices(&mut self) {
        for n in 0..self.devices.len() {
            if !std::mem::replace(&mut self.devices[n].is_awake, true) {
                self.after(1..400, Timer::Act(n));
            }
        }
    }

    pub(super) fn are_all_connected(&self) -> bool {
        self.devices.iter().all(|device| device.role == Role::Mortal || device.client.is_connected())
    }

    pub(super) fn has_devices(&self, host: usize) -> bool {
        self.devices.iter().any(|device| device.client.conn.as_ref().is_some_and(|conn| conn.host == host))
    }

    /// A client is in touch with this host.
    pub(super) fn note_client(&mut self, host: usize) {
        // A node may need a second for its election after it has gone on alone. Its clients wait for that.
        let is_on_its_own = |own: consensus::GroupReport| {
            own.voters.len() == 1 && (own.is_alone || own.role == consensus::Role::Leader)
        };
        if self.plan.is_pair && self.metrics(host, SessionGroup::WHOLE).is_some_and(|own| is_on_its_own(own.group)) {
            self.history.forks.note_service(host);
        }
    }

    /// The topics of the devices that have announced themselves on their present connection.
    pub(super) fn online_topics(&self) -> Vec<String> {
        let online = self.devices.iter().filter(|device| device.is_announced && device.client.is_connected());
        let online = online.filter(|device| !device.is_will_late);
        online.filter_map(|device| Some(device.client.will.as_ref()?.topic.clone())).collect()
    }

    pub(super) fn act(&mut self, n: usize) {
        let (device, is_chaos) = (&self.devices[n], self.phase == Phase::Chaos);
        let has_traffic = is_chaos || self.phase == Phase::Switching;
        let is_wanted = match device.role {
            Role::Subscriber(_) if device.stays_away() => !device.has_subscribed || self.phase == Phase::Recovery,
            Role::Subscriber(_) | Role::Clean => true,
            Role::Mortal => is_chaos,
            _ => !matches!(self.phase, Phase::Subscribing | Phase::Switching),
        };
        let patience = if matches!(device.role, Role::Presence { .. } | Role::Brief) { 40 } else { 12 };
        let (is_connected, is_away) = (device.client.is_connected(), self.world.now < device.away_until);
        if device.client.conn.is_none() {
            if !is_wanted && device.stays_away() {
                return self.devices[n].is_awake = false;
            } else if is_wanted && !is_away {
                self.connect(n);
            }
        } else if !is_wanted || (has_traffic && self.world.rng.random_ratio(1, patience * self.plan.steadiness)) {
            // The node may notice long after the client is back. Under a new client id, its will would then rightly come last.
            let may_linger = is_wanted && device.role != Role::Presence { keeps_id: false };
            let delay = if may_linger && self.world.rng.random() { 3_000 } else { 1 };
            self.abandon_connection(n, delay);
        } else if has_traffic && is_connected {
            self.publish_some(n);
        }
        self.after(1..400, Timer::Act(n));
    }

    fn abandon_connection(&mut self, n: usize, delay_max: u64) {
        let (device, world) = (&mut self.devices[n], &mut *self.world);
        let Some(conn) = device.client.conn.take() else { return };
        world.log(|| format!("c{n} gives up attempt {}", conn.attempt));
        if !conn.accepted {
            device.abandoned.note(world.now);
        }
        device.go_away(world);
        if device.role == (Role::Presence { keeps_id: false }) {
            // A paused node sees the end late, so the will would rightly come last.
            device.away_until = world.hosts[conn.host].paused_until + 10;
            device.unnoticed.push(conn.attempt);
        }
        let delay = world.rng.random_range(0..delay_max);
        world.client_sends(conn.attempt, Vec::new(), true, delay);
    }

    fn connect(&mut self, n: usize) {
        let (host, now) = (self.world.rng.random_range(0..self.plan.hosts), self.world.now);
        let settings = self.world.hosts[host].replicated().filter(|_| self.is_member(host)).map(|own| own.settings);
        let Some(settings) = settings else { return };
        self.history.counts.connects += 1;
        self.note_client(host);
        let role = self.devices[n].role;
        if matches!(role, Role::Mortal | Role::Presence { keeps_id: false }) {
            self.devices[n].client.id = format!("c{n}-{}{}", self.history.counts.connects, self.plan.id_suffix);
        }
        if role == Role::Mortal {
            self.draw_will(n);
        }
        let is_limited = role == Role::Subscriber(Audience::Limited);
        if is_limited && self.phase == Phase::Recovery {
            self.checks.queue_limit.note(now);
        }
        let audience = if let Role::Subscriber(audience) = role { Some(audience) } else { None };
        let zone = self.plan.zone(settings.durability, audience);
        let device = &mut self.devices[n];
        (device.connected_at, device.is_announced, device.is_will_late) = (now, false, false);
        self.world.open(host, zone, |attempt| device.client.connect(attempt, host, false));
        self.world.log(|| {
            format!(
                "c{n} ({role:?}) connects to n{host} as {} in g{}: {:?}",
                device.client.id,
                SessionGroup::part_for(device.client.id.as_bytes()),
                device.client.conn
            )
        });
    }

    fn draw_will(&mut self, n: usize) {
        let (client, delay_secs) = (&mut self.devices[n].client, self.world.rng.random_range(1..5));
        let (kind, will) = match self.world.rng.random_range(0..3) {
            0 if client.version.is_v5() => {
                let will = LastWill { delay_secs, ..LastWill::plain(format!("late/w/{}", client.id)) };
                (wills::Kind::Delayed(u64::from(delay_secs) * 1_000), will)
            }
            1 => (wills::Kind::Clean, LastWill::plain(format!("w/{}", client.id))),
            _ => (wills::Kind::Persistent, LastWill::plain(format!("w/{}", client.id))),
        };
        self.checks.wills.sent(&will.topic, kind, self.world.now);
        (client.persistent, client.will) = (kind != wills::Kind::Clean, Some(will));
    }

    fn publish_some(&mut self, n: usize) {
        let (device, rng) = (&self.devices[n], &mut self.world.rng);
        let (role, pending) = (device.role, device.client.pending.len());
        let capacity = PENDING_MAX.saturating_sub(pending);
        let count = match role {
            Role::Subscriber(_) if n < PUBLISHERS => rng.random_range(0..=capacity.min(3)),
            Role::Clean => rng.random_range(0..=capacity.min(3)),
            Role::Neighbour => capacity.min(2),
            Role::Brief | Role::Feeder | Role::Delayer | Role::Dispatcher if rng.random_ratio(1, 3) => capacity.min(1),
            Role::Broadcaster if pending == 0 && rng.random_ratio(1, 25) => rng.random_range(1..BROADCAST_MAX),
            _ => 0,
        };
        let mut bytes = Vec::new();
        for _ in 0..count {
            bytes.extend(self.publish(n));
            if !self.plan.has_bursts {
                self.send(n, std::mem::take(&mut bytes));
            }
        }
        self.send(n, bytes);
    }

    /// Returns the PUBLISH of a new message. Only the root `r` has no subscribers: just its record makes a message wait for the log.
    fn publish(&mut self, n: usize) -> Vec<u8> {
        let (rng, now) = (&mut self.world.rng, self.world.now);
        let (root, qos, delay_secs) = match self.devices[n].role {
            Role::Brief => ("t", QoS::AtLeastOnce, None),
            Role::Delayer => ("late", QoS::AtLeastOnce, Some(rng.random_range(1..6u64))),
            Role::Feeder => ("q", QoS::ExactlyOnce, None),
            Role::Broadcaster => ("b", QoS::AtLeastOnce, None),
            role => {
                let qos = if rng.random() || self.phase != Phase::Chaos { QoS::AtLeastOnce } else { QoS::ExactlyOnce };
                let root = match role {
                    Role::Dispatcher => "j",
                    Role::Neighbour => "i",
                    _ if self.sink.is_some() && rng.random() => "r",
                    _ => "t",
                };
                (root, qos, None)
            }
        };
        let topic = format!("{root}/{n}/{}", qos as u8);
        let number = self.history.publish(&topic, qos, delay_secs.map(|secs| secs * 1_000), now);
        self.history.messages[number as usize].is_waived =
            delay_secs.is_some() && self.troubles.memory_mode.is_recent(now);
        let topic = delay_secs.map_or(topic.clone(), |secs| format!("$delayed/{secs}/{topic}"));
        self.world.log(|| format!("c{n} publishes {number} to {topic}"));
        self.devices[n].client.publish(number, &topic, qos, false, &number.to_be_bytes())
    }

    fn send(&mut self, n: usize, bytes: Vec<u8>) {
        if let Some(conn) = self.devices[n].client.conn.as_ref().filter(|_| !bytes.is_empty()) {
            self.world.client_sends(conn.attempt, bytes, false, 0);
        }
    }

    pub(super) fn device_receives(&mut self, attempt: u64, bytes: &[u8], is_end: bool) {
        let Some(n) = self.devices.iter().position(|device| device.has_connection(attempt)) else { return };
        let (mut out, mut acks) = (Vec::new(), Vec::new());
        for event in self.devices[n].client.receive(bytes, &mut out, &mut acks) {
            self.world.log(|| format!("c{n} {event:?}"));
            match (event, self.devices[n].role) {
                (ClientEvent::Connected { session_present }, _) => out.extend(self.connected(n, session_present)),
                (ClientEvent::Subscribed(_), _) => self.devices[n].has_subscribed = true,
                (ClientEvent::Acknowledged { message }, _) => self.acknowledged(n, message),
                (ClientEvent::Rejected { message }, _) => {
                    self.refused(n, &[message], format!("message {message} was refused"))
                }
                (ClientEvent::Message { topic, payload, packet_id, .. }, Role::Subscriber(audience)) => {
                    self.delivered(audience, &topic, &payload, packet_id)
                }
                _ => {}
            }
        }
        if !self.devices[n].client.is_busy {
            out.extend(acks);
        }
        self.send(n, out);
        if self.devices[n].client.conn.take_if(|_| is_end).is_some() {
            self.devices[n].go_away(self.world);
        }
    }

    /// Returns the first request of the connection, if there is one.
    fn connected(&mut self, n: usize, is_present: bool) -> Vec<u8> {
        let (Device { client, role, has_subscribed, connected_at, alive_at, .. }, now) =
            (&mut self.devices[n], self.world.now);
        let will_topic = client.will.as_ref().map(|will| will.topic.clone()).unwrap_or_default();
        let verdict = match (*role, alive_at.replace(*connected_at)) {
            (Role::Subscriber(audience), _) if !*has_subscribed => {
                return client.subscribe(vec![(audience.filter().into(), QoS::ExactlyOnce)]);
            }
            (Role::Presence { .. }, _) => {
                return client.publish(ANNOUNCEMENT, &will_topic, QoS::AtLeastOnce, true, ONLINE);
            }
            (Role::Mortal, _) => {
                self.checks.wills.accepted(&will_topic, now);
                Ok(())
            }
            (Role::Brief, Some(alive_at)) if !is_present => {
                self.history.counts.expired_sessions += 1;
                expiry::has_expired(&client.id, client.expiry_secs, [alive_at, *connected_at, now], &self.history.forks)
            }
            (Role::Subscriber(_), _) => expiry::is_kept(&client.id, is_present),
            _ => Ok(()),
        };
        self.judge(verdict);
        Vec::new()
    }

    fn acknowledged(&mut self, n: usize, number: u64) {
        let (is_divided, device) = (self.is_divided(), &mut self.devices[n]);
        if number == ANNOUNCEMENT {
            return device.is_announced = true;
        }
        let message = &mut self.history.messages[number as usize];
        message.acknowledged_at = Some(self.world.now);
        // Other groups confirm the messages of a client even if its own group has counted its node as lost.
        let host = device.client.conn.iter().map(|conn| self.troubles.hosts[conn.host]);
        if !is_divided || !host.chain([self.troubles.network]).any(|seen| seen.since(device.connected_at)) {
            device.alive_at = device.alive_at.max(Some(message.sent_at));
        }
        self.history.counts.acknowledged += 1;
        self.judge(self.checks.order.holds_for(&self.history, number));
    }

    fn delivered(&mut self, audience: Audience, topic: &str, payload: &[u8], packet_id: u16) {
        let (counts, now) = (&mut self.history.counts, self.world.now);
        if payload == b"will" {
            let kind = self.checks.wills.kind(topic);
            counts.wills += 1;
            counts.clean_wills += u64::from(kind == Some(wills::Kind::Clean));
            counts.delayed_wills += u64::from(matches!(kind, Some(wills::Kind::Delayed(_))));
            assert!(audience.wants(topic), "{audience:?} has a filter for {topic}");
            let verdict = self.checks.wills.delivered(topic, packet_id, &self.history.forks, &self.troubles, now);
            return self.judge(verdict);
        }
        let number = number_of(payload);
        counts.delayed_messages += u64::from(audience == Audience::Late);
        self.judge(acked::matches(&self.history, audience, number, topic));
        self.judge(delayed::is_due(&self.history, number, &self.troubles, now));
        self.judge(duplicates::is_first(&self.history, audience, number));
        if !self.history.message(number).receivers.contains(&audience) {
            self.history.message_mut(payload).receivers.push(audience);
            // A shortened queue may have dropped the first copy of a message that its publisher has repeated.
            if !self.plan.drops_in_shortage(audience) || !self.troubles.was_short() {
                let verdict = self.checks.order.delivered(&self.history, audience, number);
                self.judge(verdict);
            }
        }
    }

    pub(super) fn end_is_seen(&mut self, attempt: u64) {
        for device in self.devices.iter_mut().filter(|device| device.unnoticed.contains(&attempt)) {
            device.unnoticed.retain(|other| *other != attempt);
            device.is_will_late |= device.client.is_connected();
        }
    }

    /// Only a connection that its client still uses counts.
    pub(super) fn connection_closed(&mut self, attempt: u64, cause: ConnectionEndCause) {
        self.end_is_seen(attempt);
        if let Some(n) = self.devices.iter().position(|device| device.has_connection(attempt)) {
            self.history.counts.dismissed += u64::from(cause == ConnectionEndCause::NoQuorum);
            // Before MQTT 5.0 the refusal of a message ends the connection.
            let is_full = cause == ConnectionEndCause::Refused(Reason::QuotaExceeded);
            let pending = self.devices[n].client.pending.iter().filter(|_| is_full).map(|it| it.message);
            self.refused(n, &Vec::from_iter(pending), format!("the connection was ended by {cause:?}"));
        }
    }

    /// True if one of these messages is for a queue that refuses instead of dropping, and has at least half the length of
    /// the longest in the cluster. The buffer of the sink is such a queue.
    fn is_for_large_queue(&self, messages: &[u64]) -> bool {
        let nodes = || self.world.hosts.iter().filter_map(|host| host.replicas());
        let queues = self.devices.iter().filter_map(|device| {
            let Role::Subscriber(audience) = device.role else { return None };
            // The replicas list only absent sessions.
            let listed = nodes().filter_map(|node| Some(node.client(&device.client.id)?.mqueue_len)).max();
            Some((listed.unwrap_or_else(|| self.history.undelivered_count(audience)), audience))
        });
        let buffered = if self.sink.is_some() { self.history.missing_rows().count() } else { 0 };
        let longest = queues.clone().map(|(len, _)| len).fold(buffered.max(1), usize::max);
        let topics = messages.iter().filter(|it| **it != ANNOUNCEMENT).map(|it| &self.history.message(*it).topic);
        let mut large = queues.filter(|(len, audience)| 2 * len >= longest && !self.plan.drops_in_shortage(*audience));
        large.any(|(_, audience)| topics.clone().any(|topic| audience.wants(topic)))
            || (2 * buffered >= longest
                && buffered > PUBLISHERS * PENDING_MAX
                && topics.clone().any(|topic| Rule::selects(topic)))
    }

    fn refused(&mut self, n: usize, messages: &[u64], what: String) {
        let (device, now) = (&self.devices[n], self.world.now);
        let Some(host) = device.client.conn.as_ref().map(|conn| conn.host) else { return };
        self.world.log(|| format!("c{n} on n{host}: {what}"));
        self.history.counts.refusals += 1;
        let is_own_fault = device.abandoned.is_recent(now)
            || (device.role == Role::Feeder && self.plan.queue_limit.overflow == OverflowPolicy::Refuse)
            || (device.role == Role::Broadcaster && self.plan.memory_max.is_some());
        let is_for_large_queue = self.is_for_large_queue(messages);
        let refusal = Refusal { client: &device.client.id, host, is_own_fault, is_for_large_queue, what };
        self.troubles.update(self.world, false);
        self.judge(refusals::has_cause(&refusal, &self.plan, &self.troubles, now));
    }
}
