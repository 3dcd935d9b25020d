//! The actions of the devices. They connect to any member, subscribe, publish, and end their connections in all ways.

use broker::replica::SessionGroup;
use mqtt::QoS;
use rand::RngExt;

use super::device::Role;
use super::history::{Audience, Connection, Published};
use super::session::{Debt, Subscription, matches};
use super::{Phase, Run, Timer};
use crate::client::LastWill;
use crate::rule::Rule;

/// The first subscribers also publish.
pub(super) const PUBLISHERS: usize = 3;
/// Messages that a publisher has in flight, and those of one broadcast.
pub(super) const PENDING_MAX: usize = 6;
const BROADCAST_MAX: usize = 80;
/// The payload of a meter. The lane to a dead host is full after about ten seconds.
const READING_BYTES: usize = 256 << 10;
/// The topics of the roamers without their last level, which is the QoS. Messages below `k/` are retained.
const TOPICS: [&str; 6] = ["u/a", "u/a", "u/b", "k/a", "k/b", "s/a"];
const FILTERS: [&str; 10] =
    ["u/a/0", "u/a/2", "u/+/1", "u/a/+", "u/#", "k/#", "t/2/+", "$share/g/s/+/+", "$queue/s/#", "$share/h/s/a/0"];
/// No client publishes to these.
const EXCLUSIVE: [&str; 3] = ["$exclusive/x/1", "$exclusive/x/+", "$exclusive/y"];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Ending {
    Disconnect,
    Close,
    /// The bytes in flight are lost.
    Break,
    /// The node notices the end within seconds, when the client may be back.
    Linger,
    /// Only the keep-alive or the next connection ends it.
    Silence,
}

impl Run<'_> {
    pub(super) fn act(&mut self, n: usize) {
        let (device, now) = (&self.devices[n], self.world.now);
        let has_traffic = matches!(self.phase, Phase::Traffic | Phase::Switching);
        let is_wanted = match device.role {
            _ if self.phase == Phase::Quiet => false,
            Role::Subscriber(_) if device.stays_away() => !device.has_subscribed() || self.phase == Phase::Recovery,
            Role::Subscriber(_) | Role::Clean => true,
            Role::Mortal => self.phase == Phase::Traffic,
            _ => !matches!(self.phase, Phase::Subscribing | Phase::Switching),
        };
        let patience = if matches!(device.role, Role::Presence { .. } | Role::Brief | Role::Roamer) { 40 } else { 12 };
        let may_leave = has_traffic && !device.is_steady;
        if device.client.conn.is_none() {
            if !is_wanted && device.stays_away() {
                return self.devices[n].is_awake = false;
            } else if is_wanted && now >= device.away_until {
                self.connect(n);
            }
        } else if !is_wanted
            || (self.phase == Phase::Recovery
                && device.client.is_connected()
                && device.client.persistent != device.client.keeps_session)
        {
            // A merge may have brought back the session that a clean start has ended, and nobody else takes its messages.
            self.end_connection(n, Ending::Close);
        } else if may_leave && self.world.rng.random_ratio(1, patience * self.plan.steadiness) {
            self.leave(n);
        } else if device.client.is_connected() {
            self.keep_up(n);
            if has_traffic {
                self.make_traffic(n);
            }
        }
        self.after(1..400, Timer::Act(n));
    }

    fn connect(&mut self, n: usize) {
        let (any, now) = (self.world.rng.random_range(0..self.plan.hosts), self.world.now);
        let (host, role) = (self.devices[n].home.unwrap_or(any), self.devices[n].role);
        let settings = self.world.hosts[host].replicated().filter(|_| self.is_member(host)).map(|own| own.settings);
        let Some(settings) = settings else { return };
        let (device, rng) = (&mut self.devices[n], &mut self.world.rng);
        self.history.counts.connects += 1;
        if matches!(role, Role::Mortal | Role::Presence { keeps_id: false }) {
            device.client.id = format!("c{n}-{}{}", self.history.counts.connects, self.plan.id_suffix);
            device.session = Default::default();
        }
        let mut delay_secs = 0;
        if role == Role::Mortal {
            let kind = rng.random_range(0..3);
            device.client.persistent = kind > 0;
            delay_secs = if kind == 1 && device.client.version.is_v5() { rng.random_range(1..5) } else { 0 };
        }
        let will_topic = match role {
            Role::Mortal => Some(format!("{}w/{}", if delay_secs > 0 { "late/" } else { "" }, device.client.id)),
            Role::Presence { .. } => Some(format!("p/{n}")),
            _ => None,
        };
        // A client repeats a clean start until it has an answer.
        let is_clean = device.client.unanswered == Some(true)
            || (role == Role::Roamer && self.phase == Phase::Traffic && rng.random_ratio(1, 6));
        if is_clean {
            device.session = Default::default();
        }
        if role == Role::Subscriber(Audience::Limited) && self.phase == Phase::Recovery {
            self.history.limited_returns_at.get_or_insert(now);
        }
        device.visits[host].note(now);
        self.world.open(host, self.plan.zone(settings.durability, device.audience()), |attempt| {
            let (payload, retain) = (format!("will {attempt}").into_bytes(), role != Role::Mortal);
            device.client.will = will_topic.map(|topic| LastWill { topic, payload, retain, delay_secs });
            let (will_delay, is_clean) = (u64::from(delay_secs) * 1_000, is_clean || !device.client.persistent);
            let group = SessionGroup::subgroup_for(device.client.id.as_bytes());
            let connection =
                Connection { device: n, host, group, is_clean, sent_at: now, will_delay, ..Connection::default() };
            self.history.connections.insert(attempt, connection);
            device.attempts.push(attempt);
            device.client.connect(attempt, host, is_clean)
        });
        self.world.log(|| {
            let (client, group) = (&device.client, SessionGroup::subgroup_for(device.client.id.as_bytes()));
            format!("c{n} ({role:?}, {:?}) connects as {} in g{group}: {:?}", client.version, client.id, client.conn)
        });
    }

    /// Ends the connection in a random way.
    fn leave(&mut self, n: usize) {
        use Ending::{Break, Close, Disconnect, Linger, Silence};
        let (device, choice) = (&self.devices[n], self.world.rng.random_range(0..6));
        let ending = match device.role {
            // Under a new client id, a late will would rightly come last.
            Role::Presence { keeps_id: false } => Close,
            _ if !device.client.is_connected() => [Close, Linger][choice % 2],
            Role::Subscriber(audience) if device.client.is_busy => {
                if choice > 1 {
                    self.unsubscribe(n, audience.filter());
                }
                Disconnect
            }
            _ => [Disconnect, Close, Break, Linger, Linger, Silence][choice],
        };
        // Without a keep-alive, no node would notice a silent end.
        let device = &self.devices[n];
        let may_die = device.role == (Role::Presence { keeps_id: true }) && matches!(ending, Close | Break | Linger);
        if may_die && device.client.is_connected() && self.has_faults && self.world.rng.random_ratio(1, 3) {
            self.devices[n].away_until = u64::MAX;
            self.history.counts.deaths += 1;
        }
        self.end_connection(n, ending);
    }

    pub(super) fn end_connection(&mut self, n: usize, ending: Ending) {
        let Some(attempt) = self.devices[n].attempt() else { return };
        self.world.log(|| format!("c{n} ends attempt {attempt}: {ending:?}"));
        self.history.connection_mut(attempt).has_disconnected = ending == Ending::Disconnect;
        if ending == Ending::Disconnect {
            let bytes = self.devices[n].client.disconnect();
            self.send(n, bytes);
        }
        let delay = if ending == Ending::Linger { self.world.rng.random_range(0..3_000) } else { 0 };
        match ending {
            Ending::Break => self.world.break_client_stream(attempt),
            Ending::Silence => {}
            _ => self.world.client_sends(attempt, Vec::new(), true, delay),
        }
        self.forget_connection(n);
    }

    pub(super) fn forget_connection(&mut self, n: usize) {
        let (device, world) = (&mut self.devices[n], &mut *self.world);
        let Some(conn) = device.client.conn.take() else { return };
        self.history.connection_mut(conn.attempt).left_at = Some(world.now);
        device.announced_at = None;
        device.session.debts.retain(|_, debt| debt.qos > QoS::AtMostOnce);
        if !device.client.keeps_session {
            device.session = Default::default();
        }
        // A session that expires soon gets the time to do so, or nearly.
        if device.role == Role::Brief && self.phase == Phase::Traffic {
            device.away_until = world.now + world.rng.random_range(0..u64::from(device.client.expiry_secs) * 1_300);
        }
    }

    /// Sends the packets that keep the connection, the subscription and the announcement of a device.
    pub(super) fn keep_up(&mut self, n: usize) {
        let (device, now) = (&mut self.devices[n], self.world.now);
        if device.client.keep_alive_secs > 0 && now >= device.sent_at + u64::from(device.client.keep_alive_secs) * 250 {
            let bytes = device.client.ping(None);
            self.send(n, bytes);
        }
        if let Some(audience) = self.devices[n].audience().filter(|it| self.may_lack(n, it.filter())) {
            self.subscribe(n, audience.filter(), QoS::ExactlyOnce);
        }
        if std::mem::take(&mut self.devices[n].owes_announcement) {
            self.publish_many(n, 1);
        }
    }

    /// True if the device should subscribe: it has no SUBACK, or another of its sessions may have remained since.
    fn may_lack(&self, n: usize, filter: &str) -> bool {
        let (device, doubt) = (&self.devices[n], &self.devices[n].second_session);
        device.client.requests.is_empty()
            && device.session.subscribed_at(filter).is_none_or(|at| doubt.since(at) && !doubt.since(self.world.now))
    }

    fn subscribe(&mut self, n: usize, filter: &'static str, qos: QoS) {
        let device = &mut self.devices[n];
        let qos = *device.filters.entry(filter).or_insert(qos);
        device.session.subscriptions.insert(filter, Subscription::Uncertain);
        self.world.log(|| format!("c{n} subscribes {filter} {qos:?}"));
        let bytes = device.client.subscribe(filter, qos);
        self.send(n, bytes);
    }

    fn unsubscribe(&mut self, n: usize, filter: &'static str) {
        let device = &mut self.devices[n];
        device.session.subscriptions.insert(filter, Subscription::Uncertain);
        device.session.debts.retain(|_, debt| debt.filter != filter);
        self.world.log(|| format!("c{n} unsubscribes {filter}"));
        let bytes = device.client.unsubscribe(filter);
        self.send(n, bytes);
    }

    fn make_traffic(&mut self, n: usize) {
        let (device, rng) = (&self.devices[n], &mut self.world.rng);
        let (role, pending) = (device.role, device.client.pending.len());
        let capacity = PENDING_MAX.saturating_sub(pending);
        let count = match role {
            Role::Subscriber(_) if n < PUBLISHERS => rng.random_range(0..=capacity.min(3)),
            Role::Roamer if device.client.requests.is_empty() && rng.random_ratio(1, 3) => {
                return self.change_filter(n);
            }
            Role::Clean | Role::Roamer => rng.random_range(0..=capacity.min(3)),
            Role::Neighbour => capacity.min(2),
            Role::Meter | Role::Dispatcher if self.plan.has_dead_host => capacity,
            Role::Brief | Role::Feeder | Role::Delayer | Role::Dispatcher if rng.random_ratio(1, 3) => capacity.min(1),
            Role::Broadcaster if pending == 0 && rng.random_ratio(1, 25) => rng.random_range(1..BROADCAST_MAX),
            _ => 0,
        };
        self.publish_many(n, count);
    }

    fn change_filter(&mut self, n: usize) {
        let rng = &mut self.world.rng;
        let filters: &[&str] = if self.plan.uses_exclusive && rng.random() { &EXCLUSIVE } else { &FILTERS };
        let (filter, qos) = (filters[rng.random_range(0..filters.len())], rng.random_range(0..3));
        if self.may_lack(n, filter) {
            self.subscribe(n, filter, QoS::from_bits(qos).unwrap_or_default());
        } else {
            self.unsubscribe(n, filter);
        }
    }

    pub(super) fn publish_many(&mut self, n: usize, count: usize) {
        let mut bytes = Vec::new();
        for _ in 0..count {
            bytes.extend(self.publish(n));
            if !self.plan.has_bursts {
                self.send(n, std::mem::take(&mut bytes));
            }
        }
        self.send(n, bytes);
    }

    /// Only the root `r` has no subscribers: just its record makes a message wait for the log.
    fn draw_topic(&mut self, n: usize) -> (String, QoS) {
        let rng = &mut self.world.rng;
        let any = if rng.random() || self.phase != Phase::Traffic { QoS::AtLeastOnce } else { QoS::ExactlyOnce };
        let (root, qos) = match self.devices[n].role {
            Role::Roamer => {
                let qos = if rng.random_ratio(1, 3) { QoS::AtMostOnce } else { any };
                return (format!("{}/{}", TOPICS[rng.random_range(0..TOPICS.len())], qos as u8), qos);
            }
            Role::Presence { .. } => return (format!("p/{n}"), QoS::AtLeastOnce),
            Role::Brief => ("t", QoS::AtLeastOnce),
            Role::Delayer => ("late", QoS::AtLeastOnce),
            Role::Feeder => ("q", QoS::ExactlyOnce),
            Role::Broadcaster => ("b", QoS::AtLeastOnce),
            Role::Meter => (if rng.random() { "b" } else { "i" }, QoS::AtLeastOnce),
            Role::Dispatcher => ("j", if self.plan.has_dead_host { QoS::AtLeastOnce } else { any }),
            Role::Neighbour => ("i", any),
            _ if self.sink.is_some() && rng.random() => ("r", any),
            _ => ("t", any),
        };
        (format!("{root}/{n}/{}", qos as u8), qos)
    }

    /// Returns the PUBLISH of a new message. Each session with a confirmed subscription must get it.
    fn publish(&mut self, n: usize) -> Vec<u8> {
        let Some(attempt) = self.devices[n].attempt() else { return Vec::new() };
        let ((topic, qos), number) = (self.draw_topic(n), self.history.messages.len() as u64);
        let (role, rng) = (self.devices[n].role, &mut self.world.rng);
        let delay_secs = (role == Role::Delayer).then(|| rng.random_range(1..6u64));
        let mut payload = number.to_be_bytes().to_vec();
        match role {
            Role::Meter if topic.starts_with('b') => payload.resize(READING_BYTES, 0),
            Role::Feeder if let Some(bytes) = self.plan.auto_message_bytes() => payload.resize(bytes, 0),
            Role::Roamer if self.plan.crowd == 0 && rng.random_ratio(1, 20) => payload.resize(3_000, 0),
            _ => {}
        }
        // The members of the roamers' shared groups come and go, so nobody is owed their messages.
        for device in self.devices.iter_mut().filter(|_| !topic.starts_with("s/")) {
            let debts =
                device.filters.iter().filter(|(filter, _)| matches(filter, &topic)).filter_map(|(filter, max)| {
                    Some(Debt { filter, subscribed_at: device.session.subscribed_at(filter)?, qos: qos.min(*max) })
                });
            let debt =
                debts.max_by_key(|it| it.qos).filter(|it| it.qos > QoS::AtMostOnce || device.client.is_connected());
            device.session.debts.extend(debt.map(|debt| (number, debt)));
        }
        let address = delay_secs.map_or(topic.clone(), |secs| format!("$delayed/{secs}/{topic}"));
        self.world.log(|| format!("c{n} publishes m{number} to {address}"));
        let (is_retained, host) = (topic.starts_with(['k', 'p']), self.history.connections[&attempt].host);
        self.history.messages.push(Published {
            publisher: n,
            attempt,
            hosts: vec![host],
            awaits_row: Rule::selects(&topic),
            topic,
            qos,
            is_retained,
            sent_at: self.world.now,
            delay: delay_secs.map(|secs| secs * 1_000),
            ..Published::default()
        });
        self.devices[n].client.publish(number, &address, qos, is_retained, &payload)
    }

    pub(super) fn send(&mut self, n: usize, bytes: Vec<u8>) {
        if let Some(attempt) = self.devices[n].attempt().filter(|_| !bytes.is_empty()) {
            self.devices[n].sent_at = self.world.now;
            self.world.client_sends(attempt, bytes, false, 0);
        }
    }
}
