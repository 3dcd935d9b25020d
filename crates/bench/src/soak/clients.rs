//! The devices, the services that take their readings, and the checks after each event.

use std::net::SocketAddr;
use std::ops::Range;
use std::time::{Duration, Instant};

use super::run::{NODES, Run};
use crate::Fallible;
use crate::blocking::BlockingConnection;
use crate::devices::{Duty, Findings, Job, Ledger, Order, PAYLOAD_BYTES, Pace, Presence, Sequence, Spec, TURN, View};
use crate::devices::{Mark, Will, delivery};
use crate::dice::Dice;
use crate::postgres::Postgres;
use crate::wire::{self, Connect, Packet, Version};

/// The filter of all readings. The last level of each topic is the name of the device.
pub(super) const READINGS: &str = "in/+";
const PRESENCE: &str = "state/+";
/// The stream and the declared queue of the readings.
pub(super) const STREAM: &str = "readings";
pub(super) const QUEUE: &str = "jobs";
/// The user of all clients that are no devices.
pub(super) const SERVICE: &str = "service";

/// One of so many devices is a sleeper. The number shares no factor with that of the nodes.
const SLEEPERS: usize = 53;
const TABLE_INTERVAL: Duration = Duration::from_secs(4);
const SILENCE_LIMIT: Duration = Duration::from_secs(30);

/// The first accounts are the devices. The first flows are their readings, and the others their commands.
pub(super) struct Clients<'a> {
    run: &'a Run<'a>,
    /// The consumers of the readings: workers, PostgreSQL, and after the upgrade a persistent reader of the stream, the workers of
    /// the queue, and a reader of the whole stream at the end.
    consumers: [usize; 5],
    /// It subscribes to announcements and wills. The workers follow it.
    monitor: usize,
    /// The reader of the stream, and the workers of the queue.
    latecomers: Range<usize>,
    replayer: usize,
    commander: usize,
}

pub(super) fn name(device: usize) -> String {
    format!("device-{device}")
}

pub(super) fn password(user: &str) -> String {
    format!("{:016x}", Dice::new(0, user).roll(0..u64::MAX))
}

fn device(number: usize) -> Spec {
    // A reading a minute keeps most connections alive, and the others need pings.
    let (name, keep_alive) = (name(number), if number.is_multiple_of(10) { 30 } else { 120 });
    Spec {
        speaks_v5: number.is_multiple_of(2),
        login: Some((name.clone(), password(&name))),
        keep_alive,
        ping_after: Duration::from_secs(keep_alive.into()),
        will: Some(Will::Announced(format!("state/{name}"))),
        window: 1,
        pause: 100..2_000,
        doublings: 4,
        insists: true,
        is_sleeper: number.is_multiple_of(SLEEPERS),
        ..Spec::new(&name).subscribing(format!("command/{name}"), 1)
    }
}

fn service(name: &str, group: Option<usize>) -> Spec {
    Spec { login: Some((SERVICE.to_owned(), password(SERVICE))), group, ..Spec::new(name) }
}

impl<'a> Clients<'a> {
    pub fn new(run: &'a Run<'a>) -> Fallible<Clients<'a>> {
        let (roster, devices) = (&mut *run.fleet.lock(), run.plan.devices);
        (0..devices).try_for_each(|number| roster.add(device(number)).map(drop))?;
        let consumers @ [workers, _, stream, queue, replay] = ["workers", "PostgreSQL", "stream", "queue", "replay"]
            .map(|name| {
                let spec = Spec::new(name).subscribing(READINGS, 1);
                roster.ledger.open(Spec { sequence: Sequence::None, is_timed: name == "workers", ..spec })
            });
        let (monitor, earliest) =
            (roster.add(service("monitor", None).subscribing(PRESENCE, 1))?, format!("$stream/{STREAM}@earliest"));
        for (share, group, numbers) in [("workers", workers, 1..9), (QUEUE, queue, 9..13)] {
            for n in numbers {
                roster.add(
                    service(&format!("worker-{n}"), Some(group)).subscribing(format!("$share/{share}/{READINGS}"), 1),
                )?;
            }
        }
        let reader = roster.add(service("reader", Some(stream)).subscribing(&earliest, 1))?;
        // Version 5.0 would limit the messages in flight.
        let checker =
            |name, group| Spec { speaks_v5: false, is_clean: true, window: 500, insists: true, ..service(name, group) };
        let replayer = roster.add(checker("replayer", Some(replay)).subscribing(earliest, 0))?;
        let commander = roster.add(checker("commander", None))?;
        for device in 0..devices {
            roster.ledger.add_flow(Some(device), vec![format!("in/{}", name(device))], 1, &consumers);
        }
        for device in 0..devices {
            roster.ledger.add_flow(Some(commander), vec![format!("command/{}", name(device))], 1, &[device]);
        }
        [stream, queue, replay].into_iter().for_each(|it| roster.ledger.promise(it, 0..devices, Duty::Optional));
        Ok(Clients { run, consumers, monitor, latecomers: monitor + 9..reader + 1, replayer, commander })
    }

    /// The devices take turns with their readings. The rows leave the table, so that each query reads only new ones.
    pub fn jobs(&self, database: SocketAddr) -> Fallible<[Job<'a>; 2]> {
        let (run @ Run { fleet, plan, .. }, [_, table, ..]) = (self.run, self.consumers);
        let mut pace = Pace::new(plan.devices as f64 / plan.interval.as_secs_f64());
        let measure = move || {
            let turns = pace.due().filter(|_| run.state().takes_readings);
            turns.for_each(|turn| fleet.lock().publish(turn % plan.devices, PAYLOAD_BYTES));
            Ok(())
        };
        let mut database = Postgres::connect(database, fleet.patience)?;
        let read = move || {
            for row in database.query("DELETE FROM readings RETURNING 'in/' || clientid, payload")? {
                fleet.lock().record(table, delivery(row[0].as_bytes(), row[1].as_bytes(), 1));
            }
            Ok(())
        };
        Ok([Job::every(TURN, measure), Job::every(TABLE_INTERVAL, read)])
    }

    /// The devices begin when the workers have subscribed.
    pub fn connect(&self) -> Fallible<()> {
        let (fleet, first) = (&self.run.fleet, self.monitor..self.latecomers.start);
        first.clone().for_each(|service| fleet.lock().order(service, Order::Come));
        fleet.require_each(first, "cannot subscribe", |it| it.is_subscribed)?;
        (0..self.run.plan.devices).for_each(|device| fleet.lock().order(device, Order::Come));
        self.await_devices()?;
        self.run.state().takes_readings = true;
        Ok(())
    }

    /// Waits until each device is online or asleep. The reports about a node that has just ended need a moment.
    pub fn await_devices(&self) -> Fallible<()> {
        self.run.pause_until(self.run.now() + Duration::from_secs(1))?;
        self.run.fleet.require_each(0..self.run.plan.devices, "is away", |it| it.presence.is_some())
    }

    /// All devices send DISCONNECT, and stay away.
    pub fn disconnect(&self) -> Fallible<()> {
        let (fleet, devices) = (&self.run.fleet, 0..self.run.plan.devices);
        devices.clone().for_each(|device| fleet.lock().order(device, Order::Leave));
        fleet.require_each(devices, "is still connected", |it| it.node.is_none())
    }

    /// Publishes a command for each device, and waits for the acknowledgements.
    pub fn send_commands(&self, what: &str) -> Fallible<Mark> {
        let (fleet, flows) = (&self.run.fleet, self.run.plan.devices..2 * self.run.plan.devices);
        fleet.lock().order(self.commander, Order::Come);
        flows.clone().for_each(|flow| fleet.lock().publish(flow, PAYLOAD_BYTES));
        let mark = fleet.lock().ledger.mark(flows);
        let sent = self.require(what, |ledger, findings| ledger.find_unacknowledged(&mark, findings));
        fleet.lock().order(self.commander, Order::Leave);
        sent.map(|()| mark)
    }

    pub fn await_commands(&self, what: &str, sent: &Mark) -> Fallible<()> {
        self.require(what, |ledger, findings| ledger.find_missing(sent, None, findings))
    }

    /// The retained presence of all devices on this node.
    pub fn retained(&self, node: SocketAddr) -> Fallible<View> {
        let view = read_retained(node, self.run.plan.devices)?;
        if view.len() < self.run.plan.devices {
            Err(format!("only {} are retained", view.len()).into())
        } else {
            Ok(view)
        }
    }

    /// The stream and the queue exist from now on.
    pub fn note_declarations(&self) {
        let roster = &mut *self.run.fleet.lock();
        self.consumers[2..].iter().for_each(|it| roster.ledger.promise(*it, 0..self.run.plan.devices, Duty::Owed));
        self.latecomers.clone().for_each(|service| roster.order(service, Order::Come));
    }

    /// A failed check does not end the run.
    pub fn check_all(&self, nodes: &[SocketAddr], event: &str) {
        let (fleet, [.., replay]) = (&self.run.fleet, self.consumers);
        self.check(format!("presence ({event})"), |what| self.check_presence(nodes, what));
        self.check(format!("commands ({event})"), |what| {
            let sent = self.send_commands(what);
            // The sleepers find their commands in their queues.
            fleet.steer(|steering| steering.has_sleepers = false)?;
            self.await_commands(what, &sent?)
        });
        self.check(format!("readings ({event})"), |what| self.check_readings(what, Some(replay)));
        let causes = std::mem::take(&mut fleet.lock().ledger.causes);
        self.run.say(&format!("ended connections and attempts: {causes:?}"));
    }

    /// A new reader has to find each reading since the upgrade in the stream. Prints the totals.
    pub fn check_replay(&self) {
        let (fleet, [.., replay]) = (&self.run.fleet, self.consumers);
        let (mark, mut owed) = (fleet.lock().ledger.mark(0..self.run.plan.devices), Findings::default());
        fleet.lock().ledger.find_missing(&mark, None, &mut owed);
        fleet.lock().order(self.replayer, Order::Come);
        self.check(format!("the replay of {} readings", owed.total()), |what| match owed.total() {
            0 => Err(format!("{what} shows nothing").into()),
            _ => self.check_readings(what, None),
        });
        let ledger @ Ledger { accounts, counts, .. } = &fleet.lock().ledger;
        let duplicates =
            accounts[self.consumers[0]..=replay].iter().map(|it| format!("{} {}", it.spec.client_id, it.repeated));
        self.run.say(&format!(
            "totals: {} acknowledged readings, {} resumed sessions, {} wills of sleepers; duplicates: {}",
            (0..self.run.plan.devices).map(|flow| ledger.acknowledged(flow)).sum::<usize>(),
            counts.resumed,
            counts.sleeps,
            Vec::from_iter(duplicates).join(", "),
        ));
    }

    fn check(&self, what: String, work: impl FnOnce(&str) -> Fallible<()>) {
        let begun = Instant::now();
        self.run.record(work(&what).map(|()| self.run.say(&format!("ok: {what}, in {:.1?}", begun.elapsed()))));
    }

    fn require(&self, what: &str, check: impl Fn(&Ledger, &mut Findings)) -> Fallible<()> {
        self.run.fleet.require(what, |findings| check(&self.run.fleet.lock().ledger, findings))
    }

    fn check_readings(&self, what: &str, absent: Option<usize>) -> Fallible<()> {
        let mark = self.run.fleet.lock().ledger.mark(0..self.run.plan.devices);
        self.require(what, |ledger, findings| {
            ledger.find_unacknowledged(&mark, findings);
            ledger.find_missing(&mark, absent, findings);
        })
    }

    /// The monitor, and the retained messages of each node, have to agree with the devices.
    fn check_presence(&self, nodes: &[SocketAddr], what: &str) -> Fallible<()> {
        let (fleet, mut open) = (&self.run.fleet, Vec::from_iter(0..NODES));
        fleet.require(what, |findings| {
            open.retain(|&index| {
                let (before, node) = (findings.total(), format!("node {}", index + 1));
                match read_retained(nodes[index], self.run.plan.devices) {
                    Ok(view) => fleet.lock().ledger.find_wrong_presence(&node, &view, findings),
                    Err(e) => findings.stall(|| format!("{node}: {e}")),
                }
                findings.total() > before
            });
            let ledger = &fleet.lock().ledger;
            ledger.find_wrong_presence("the monitor", &ledger.accounts[self.monitor].view, findings);
        })
    }
}

/// Reads until each device has a presence, or no more come. A new message may take the place of a retained one that was not sent yet.
fn read_retained(address: SocketAddr, devices: usize) -> Fallible<View> {
    let (name, password) = (format!("viewer-{}", address.port()), password(SERVICE));
    let login = Connect { username: Some(SERVICE), password: Some(&password), ..Connect::new(Version::V4, &name) };
    let mut connection = BlockingConnection::open(address, &login, Duration::from_millis(500))?;
    wire::subscribe(&mut connection.out, Version::V4, 1, &[PRESENCE], 0);
    let (mut view, mut since) = (View::new(), Instant::now());
    while view.len() < devices && since.elapsed() < SILENCE_LIMIT {
        connection.turn(|packet, _| {
            if let Packet::Publish { topic, payload, .. } = packet
                && let Some(presence) = Presence::parse(payload)
                && view.insert(String::from_utf8_lossy(topic).into_owned(), presence).is_none()
            {
                since = Instant::now();
            }
        })?;
    }
    Ok(view)
}
