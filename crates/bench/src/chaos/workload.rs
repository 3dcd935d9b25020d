//! The clients of a run, and their messages.

use std::io;
use std::net::SocketAddr;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed};
use std::time::{Duration, Instant};

use super::Options;
use crate::devices::{Duty, Findings, Fleet, Job, Ledger, Order, PAYLOAD_BYTES, Pace, Report, Roaming, Roster};
use crate::devices::{Sequence, Spec, TURN, Will, delivery};
use crate::dice::Dice;
use crate::postgres::Postgres;

/// The first flows are those of these publishers, with their QoS.
const STEADY: [(&str, u8); 6] =
    [("p0-v5-q1", 1), ("p1-v5-q2", 2), ("p2-v4-q1", 1), ("p3-v4-q2", 2), ("p4-clean-q1", 1), ("p5-clean-q2", 2)];
pub(super) const PUBLISHERS: usize = STEADY.len();
/// Large messages that only the archive gets.
const BULK: usize = PUBLISHERS;
/// A client sends large messages to itself, one at a time, so that faults meet checkpoints and journal files that are written over.
const BALLAST: usize = BULK + 1;
/// Clients connect once with a will, one after another.
pub(super) const WILLS: usize = BALLAST + 1;

const BULK_BYTES: usize = 32_000;
const BALLAST_BYTES: usize = 200_000;
/// Messages that a publisher sends together.
const BURST: usize = 3;
/// Will delay and session expiry in seconds. A will is due at once, after its delay, or when its session expires.
const WILL_TIMES: [(u32, u32); 3] = [(0, 5), (2, 5), (3600, 2)];
const SINK_INTERVAL: Duration = Duration::from_millis(200);
const SINK_TIMEOUT: Duration = Duration::from_secs(5);

pub(super) struct Workload {
    pub archive: Option<usize>,
    pub is_publishing: AtomicBool,
    /// Large messages that are yet to be published.
    pub bulk_left: AtomicUsize,
    subscribers: Vec<usize>,
    sink: Option<usize>,
}

/// Its name says whether a client speaks MQTT 3.1.1, and whether it has a clean session.
fn client(name: &str) -> Spec {
    let is_clean = name.contains("clean");
    Spec {
        speaks_v5: !name.contains("v4"),
        is_clean,
        // Far more than any jump of a clock.
        session_expiry: if is_clean { 0 } else { 365 * 24 * 3600 },
        keep_alive: 60,
        ping_after: Duration::from_millis(400),
        window: 12,
        patience: 1_000..5_000,
        pause: 0..150,
        is_slow: true,
        ..Spec::new(name)
    }
}

fn connect(roster: &mut Roster, spec: Spec) -> io::Result<usize> {
    roster.add(spec).inspect(|&device| roster.order(device, Order::Come))
}

impl Workload {
    pub fn new(roster: &mut Roster, options: &Options<'_>) -> io::Result<Workload> {
        let group =
            roster.ledger.open(Spec { sequence: Sequence::None, ..Spec::new("g").subscribing("chaos/+/odd", 2) });
        let member = |name| Spec { group: Some(group), ..client(name).subscribing("$share/g/chaos/+/odd", 2) };
        let mut specs = vec![
            client("all-v5-q2").subscribing("chaos/+/+", 2),
            client("odd-v4-q2").subscribing("chaos/+/odd", 2),
            client("even-v5-q1").subscribing("chaos/+/even", 1),
            client("one-v4-q1").subscribing("chaos/2/odd", 1),
            member("member-v5-q2"),
            member("member-v4-q2"),
            // Its publisher has QoS 2, so no copy of a message is under way after its acknowledgement. Both have the same
            // generator, so their reports keep their order.
            Spec { changes: true, ..client("changing-v5-q2").subscribing("chaos/1/+", 2) },
        ];
        // An operator story sends the archive away, so that its queue has to survive the story.
        specs.extend(options.has_archive.then(|| Spec { is_slow: false, ..client("archive").subscribing("+/+/+", 1) }));
        let subscribers = specs.into_iter().map(|spec| connect(roster, spec)).collect::<io::Result<Vec<_>>>()?;
        let table = Spec { sequence: Sequence::All, ..Spec::new("sink").subscribing("chaos/+/+", 1) };
        let sink = options.sink.map(|_| roster.ledger.open(table));
        let consumers = subscribers.iter().copied().filter(|it| roster.ledger.accounts[*it].spec.group.is_none());
        let consumers = Vec::from_iter(consumers.chain([group]).chain(sink));
        let topics = |root: &str, flow: usize| ["even", "odd"].map(|level| format!("{root}/{flow}/{level}")).to_vec();
        for (flow, (name, qos)) in STEADY.into_iter().enumerate() {
            let publisher = connect(roster, client(name))?;
            roster.ledger.add_flow(Some(publisher), topics("chaos", flow), qos, &consumers);
        }
        let bulk = options.has_archive.then(|| connect(roster, Spec { is_slow: false, ..client("bulk-clean") }));
        roster.ledger.add_flow(bulk.transpose()?, topics("bulk", BULK), 1, &consumers);
        let ballast =
            options.has_ballast.then(|| connect(roster, client("ballast").subscribing("ballast", 1))).transpose()?;
        roster.ledger.add_flow(ballast, vec!["ballast".to_owned()], 1, ballast.as_slice());
        roster.ledger.add_flow(None, topics("chaos", WILLS), 2, &consumers);
        sink.inspect(|&sink| roster.ledger.promise(sink, WILLS..WILLS + 1, Duty::Optional));
        let archive = subscribers.last().copied().filter(|_| options.has_archive);
        Ok(Workload { archive, is_publishing: false.into(), bulk_left: 0.into(), subscribers, sink })
    }

    pub fn find_unsubscribed(&self, ledger: &Ledger, findings: &mut Findings) {
        for account in self.subscribers.iter().map(|it| &ledger.accounts[*it]).filter(|it| !it.is_subscribed) {
            findings.stall(|| format!("{} gets no SUBACK", account.spec.client_id));
        }
    }

    pub fn jobs<'a>(&'a self, fleet: &'a Fleet, options: &Options<'_>) -> Vec<Job<'a>> {
        let mut pace = Pace::new(options.rate as f64 / BURST as f64);
        let (mut dice, mut last_will, mut will_at) = (Dice::new(options.seed, "wills"), None, Instant::now());
        let mut jobs = vec![Job::every(TURN, move || {
            let (roster, bursts) = (&mut *fleet.lock(), pace.due());
            if !self.is_publishing.load(Relaxed) {
                return Ok(());
            }
            for flow in bursts.flat_map(|burst| [burst % PUBLISHERS; BURST]) {
                // Some payloads span several pages of a disk.
                let number = roster.ledger.published(flow);
                roster.offer(flow, if number % 101 == 100 { 10_000 } else { PAYLOAD_BYTES + number % 16 * 5 });
            }
            if self.bulk_left.load(Relaxed) > 0 && roster.offer(BULK, BULK_BYTES) {
                self.bulk_left.fetch_sub(1, Relaxed);
            }
            if roster.ledger.is_idle(BALLAST) {
                roster.offer(BALLAST, BALLAST_BYTES);
            }
            if last_will.is_some_and(|it: usize| !roster.ledger.accounts[it].is_disconnected) {
                will_at = Instant::now() + dice.millis(0..150);
            } else if will_at <= Instant::now() && roster.steering.roaming != Roaming::Never {
                last_will = Some(connect_with_will(roster)?);
                will_at = Instant::now() + dice.millis(0..150);
            }
            Ok(())
        })];
        jobs.extend(self.sink.zip(options.sink).map(|(sink, address)| read_sink(fleet, sink, address)));
        jobs
    }
}

fn connect_with_will(roster: &mut Roster) -> io::Result<usize> {
    let will = roster.ledger.publish(WILLS, PAYLOAD_BYTES);
    let (name, (delay, session_expiry)) =
        (format!("will-{}", will.message.number), WILL_TIMES[will.message.number % 3]);
    connect(roster, Spec { is_clean: true, session_expiry, will: Some(Will::Once(will, delay)), ..Spec::new(name) })
}

/// Passes the rows that a rule has inserted into PostgreSQL to the ledger. `tests/lab/chaos/sink.sh` has the table and the rule.
///
/// Transactions do not commit in the order of their ids, so the highest id is no cursor. Each query deletes the rows of the previous
/// answer instead. A lost answer then hides no row.
fn read_sink(fleet: &Fleet, sink: usize, address: SocketAddr) -> Job<'_> {
    let (mut database, mut checked) = (None, Vec::<String>::new());
    let mut read = move || -> io::Result<()> {
        let mut connected = database.take().map_or_else(|| Postgres::connect(address, SINK_TIMEOUT), Ok)?;
        let rows = connected.query(&format!(
            "DELETE FROM records WHERE id = ANY('{{{}}}'); SELECT id, record_id, topic, payload FROM records ORDER BY id",
            checked.join(",")
        ))?;
        (database, checked) = (Some(connected), rows.iter().map(|row| row[0].clone()).collect());
        for row in rows {
            let (report, roster) = (delivery(row[2].as_bytes(), row[3].as_bytes(), 1), &mut *fleet.lock());
            match u128::from_str_radix(&row[1], 16) {
                Ok(record_id) => roster.ledger.note_record_id(record_id, &report),
                Err(_) => roster.record(sink, Report::Corrupt(format!("the record id {}", row[1]))),
            }
            roster.record(sink, report);
        }
        Ok(())
    };
    Job::every(SINK_INTERVAL, move || {
        read().unwrap_or_else(|e| fleet.lock().note("sink", format_args!("cannot be read: {e}")));
        Ok(())
    })
}
