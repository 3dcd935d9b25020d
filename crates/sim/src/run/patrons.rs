//! The clients of two streams and a declared queue. They take the place of the devices in a run with [`crate::WITH_STREAMS`].

use std::collections::BTreeSet;
use std::sync::Arc;

use broker::streams::declaration::{Declaration, Pacing, QueueTerms, Record, StreamTerms, Terms};
use broker::streams::keeper::Records;
use broker::streams::page::{GAP_PROPERTY, POSITION_PROPERTY};
use mqtt::QoS;
use rand::RngExt;

use super::{Phase, Run, Timer};
use crate::client::{Client, ClientEvent, Delivery};
use crate::violation::Check;

/// About 60 messages fill a block.
const PAYLOAD_BYTES: usize = 2_000;
/// Workers crash on one of so many jobs.
const POISON_EVERY: u64 = 97;
const SHORT_AGE_SECS: u32 = 4;
const JOBS: &str = "$share/jobs/j/#";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Part {
    /// Publishes to `s/N/…` with this QoS.
    Writer(QoS),
    Employer,
    Worker,
    /// Its subscription and QoS, and the start of the topics that it gets.
    Reader(&'static str, QoS, &'static str),
    /// Reads the stream that is trimmed, and stays away during the faults.
    Sleeper,
}

/// Each with its kind of session: true if persistent. The last one connects only at the end, and lists the stream.
pub(super) const PARTS: [(Part, bool); 14] = [
    (Part::Writer(QoS::AtLeastOnce), true),
    (Part::Writer(QoS::AtLeastOnce), false),
    (Part::Writer(QoS::ExactlyOnce), true),
    (Part::Employer, true),
    (Part::Worker, true),
    (Part::Worker, true),
    (Part::Worker, true),
    (Part::Reader("$stream/all@earliest", QoS::AtLeastOnce, "s/"), false),
    (Part::Reader("$stream/all@earliest/s/0/#", QoS::AtMostOnce, "s/0/"), false),
    (Part::Reader("$stream/all@earliest", QoS::ExactlyOnce, "s/"), true),
    (Part::Reader("$stream/all@earliest/s/0/#", QoS::AtLeastOnce, "s/0/"), true),
    (Part::Reader("$stream/short@earliest", QoS::AtLeastOnce, "s/0/"), true),
    (Part::Sleeper, true),
    (Part::Reader("$stream/all@earliest", QoS::AtLeastOnce, "s/"), false),
];
pub(super) const AUDITOR: usize = PARTS.len() - 1;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Read {
    pub message: u64,
    pub position: u64,
    pub follows_gap: bool,
}

pub(super) struct Patron {
    pub part: Part,
    pub client: Client,
    pub is_subscribed: bool,
    /// The messages of each subscription that it has had.
    pub readings: Vec<Vec<Read>>,
}

pub(super) struct Sent {
    pub publisher: usize,
    pub topic: String,
    pub is_acknowledged: bool,
}

#[derive(Default)]
pub(super) struct Patrons {
    pub all: Vec<Patron>,
    /// By number.
    pub sent: Vec<Sent>,
    pub done_jobs: BTreeSet<u64>,
    /// The acknowledged message after which nothing is published.
    pub last: Option<u64>,
}

pub(super) fn declarations() -> Records {
    let stream = |max_age_secs| Terms::Stream(StreamTerms { max_age_secs, max_bytes: 1 << 30, refuses: false });
    let (max_jobs, max_bytes) = (1 << 20, 1 << 30);
    let pacing = Pacing { prefetch: 8, retry_secs: [1, 0, 0, 0, 0, 0, 0, 0] };
    let queue = QueueTerms { ack_timeout_secs: 2, max_deliveries: 3, max_jobs, max_bytes, allows_clean: false, pacing };
    let all =
        [("all", "s/#", stream(0)), ("short", "s/0/#", stream(SHORT_AGE_SECS)), ("jobs", "j/#", Terms::Queue(queue))];
    let record = |(name, filter, terms): (&str, &str, Terms)| {
        let declaration = Declaration { name: name.into(), filter: filter.into(), terms, created_at: 1, changed_at: 1 };
        (declaration.id(), Record { declaration: Some(declaration), ..Record::default() })
    };
    Arc::new(all.into_iter().map(record).collect())
}

pub(super) fn is_poison(job: u64) -> bool {
    job.is_multiple_of(POISON_EVERY)
}

pub(super) fn number_of(payload: &[u8]) -> u64 {
    String::from_utf8_lossy(payload).trim().parse().expect("a payload is a number")
}

impl Part {
    pub fn subscription(self) -> Option<(&'static str, QoS)> {
        match self {
            Part::Writer(_) | Part::Employer => None,
            Part::Worker => Some((JOBS, QoS::AtLeastOnce)),
            Part::Reader(filter, qos, _) => Some((filter, qos)),
            Part::Sleeper => Some(("$stream/short@earliest", QoS::AtLeastOnce)),
        }
    }
}

impl Run<'_> {
    pub(super) fn patron_acts(&mut self, n: usize) {
        self.after(1..150, Timer::Patron(n));
        let (Patron { part, client, .. }, is_traffic) = (&self.patrons.all[n], self.phase == Phase::Traffic);
        let is_wanted = if n == AUDITOR { self.patrons.last.is_some() } else { *part != Part::Sleeper || !is_traffic };
        let (part, has_window, is_connected) = (*part, client.pending.len() < 8, client.is_connected());
        if client.conn.is_none() {
            if is_wanted {
                self.connect_patron(n);
            }
        } else if !is_wanted || (is_traffic && self.world.rng.random_ratio(1, 40 * self.plan.steadiness)) {
            self.drop_patron(n);
        } else if is_connected {
            self.subscribe_patron(n);
            match part {
                Part::Writer(qos) if is_traffic && has_window => {
                    let topic = format!("s/{n}/{}", self.world.rng.random_range(0..3));
                    self.patron_publishes(n, topic, qos);
                }
                Part::Employer if is_traffic && has_window => self.patron_publishes(n, "j/x".into(), QoS::AtLeastOnce),
                _ => {}
            }
        }
    }

    fn connect_patron(&mut self, n: usize) {
        let host = self.world.rng.random_range(0..self.plan.hosts);
        if self.world.hosts[host].process.is_some() && self.is_member(host) {
            let (client, zone) =
                (&mut self.patrons.all[n].client, self.plan.zone(self.plan.replication.durability, None));
            client.is_busy = false;
            self.world.open(host, zone, |attempt| client.connect(attempt, host, false));
        }
    }

    fn drop_patron(&mut self, n: usize) {
        if let Some(conn) = self.patrons.all[n].client.conn.take() {
            self.world.client_sends(conn.attempt, Vec::new(), true, 0);
        }
    }

    fn patron_sends(&mut self, n: usize, bytes: Vec<u8>) {
        if let Some(conn) = self.patrons.all[n].client.conn.as_ref().filter(|_| !bytes.is_empty()) {
            self.world.client_sends(conn.attempt, bytes, false, 0);
        }
    }

    fn subscribe_patron(&mut self, n: usize) {
        let Patron { part, client, is_subscribed, .. } = &mut self.patrons.all[n];
        if let Some((filter, qos)) = part.subscription().filter(|_| !*is_subscribed && client.requests.is_empty()) {
            let bytes = client.subscribe(filter, qos);
            self.patron_sends(n, bytes);
        }
    }

    pub(super) fn patron_publishes(&mut self, n: usize, topic: String, qos: QoS) {
        let number = self.patrons.sent.len() as u64;
        let payload = format!("{number:PAYLOAD_BYTES$}");
        let bytes = self.patrons.all[n].client.publish(number, &topic, qos, false, payload.as_bytes());
        self.patrons.sent.push(Sent { publisher: n, topic, is_acknowledged: false });
        self.patron_sends(n, bytes);
    }

    pub(super) fn patron_receives(&mut self, attempt: u64, bytes: &[u8], is_end: bool) {
        let uses = |it: &Patron| it.client.conn.as_ref().is_some_and(|conn| conn.attempt == attempt);
        let Some(n) = self.patrons.all.iter().position(uses) else { return };
        let (mut out, mut acks) = (Vec::new(), Vec::new());
        for event in self.patrons.all[n].client.receive(bytes, &mut out, &mut acks) {
            let patron = &mut self.patrons.all[n];
            match event {
                ClientEvent::Connected { session_present: false } => {
                    let has_lost = std::mem::take(&mut patron.is_subscribed) && patron.client.persistent;
                    patron.readings.push(Vec::new());
                    self.expect(!has_lost, Check::StreamResume, "a reader keeps its session");
                }
                // Its first CONNACK may have been lost.
                ClientEvent::Connected { .. } if patron.readings.is_empty() => patron.readings.push(Vec::new()),
                ClientEvent::Subscribed { is_granted, .. } => patron.is_subscribed = is_granted,
                ClientEvent::Acknowledged { message } => {
                    self.patrons.sent[message as usize].is_acknowledged = true;
                    self.history.counts.acknowledged += 1;
                }
                ClientEvent::Message(delivery) => self.patron_reads(n, &delivery),
                _ => {}
            }
        }
        out.extend(acks.into_iter().filter(|_| !self.patrons.all[n].client.is_busy));
        self.patron_sends(n, out);
        if is_end {
            self.patrons.all[n].client.conn = None;
        }
    }

    fn patron_reads(&mut self, n: usize, delivery: &Delivery) {
        let (patron, message) = (&mut self.patrons.all[n], number_of(&delivery.payload));
        let position = delivery.user_property(POSITION_PROPERTY).and_then(|text| text.parse().ok());
        self.world.log(|| format!("p{n} gets m{message} at {position:?}"));
        self.history.counts.delivered += 1;
        if patron.part != Part::Worker {
            let follows_gap = delivery.user_property(GAP_PROPERTY).is_some();
            self.history.counts.gaps += u64::from(follows_gap);
            let read = Read { message, position: position.expect("a message of a stream has `ts`"), follows_gap };
            patron.readings.last_mut().expect("it has a session").push(read);
        } else if is_poison(message) {
            // It crashes, or hangs until the time-out.
            patron.client.is_busy = true;
            if self.world.rng.random_ratio(3, 4) {
                self.after(1..20, Timer::DropPatron(n));
            }
        } else if !patron.client.is_busy {
            self.patrons.done_jobs.insert(message);
        }
    }

    pub(super) fn crash_worker(&mut self, n: usize) {
        if self.patrons.all[n].client.is_busy {
            self.drop_patron(n);
        }
    }
}
