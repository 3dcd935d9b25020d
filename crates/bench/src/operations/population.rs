//! The devices of the parts. Each has a topic of its own, and gets numbered messages there from the next connected one.

use std::io;
use std::net::SocketAddr;
use std::ops::Range;
use std::time::Duration;

use serde_json::json;

use crate::Fallible;
use crate::devices::{Findings, Fleet, Job, Order, PAYLOAD_BYTES, Pace, Rule, Setup, Spec, TURN, Will};

/// Devices that connect at a time, except after a disconnect.
const BATCH: usize = 500;
/// So many devices get half of all messages. They have several in flight, which could be reordered.
const BUSY: usize = 40;
/// Once a message is found to be lost, the waits for further ones are this short.
const HASTE: Duration = Duration::from_millis(100);

/// The size of a group of devices.
#[derive(Clone, Default)]
pub(crate) struct Plan {
    /// The start of client ids and topics. No session may have it yet.
    pub prefix: String,
    pub connected: usize,
    /// Further devices, which are connected only at the start and at the end.
    pub absent: usize,
    /// Messages a second of all devices.
    pub rate: usize,
    /// Otherwise half of the devices speak MQTT 3.1.1.
    pub speaks_only_v5: bool,
    pub is_timed: bool,
}

/// The account of a device and the flow to it have the same number.
pub(super) struct Population {
    pub fleet: Fleet,
    groups: Vec<Group>,
}

struct Group {
    residents: Range<usize>,
    absent: Range<usize>,
    rate: usize,
}

/// Runs `emqx_bench devices`. Each line of the input asks for a `ready` when all devices are connected, and its end for the verdict.
pub(crate) fn follow_input(plan: &Plan, addresses: Vec<SocketAddr>, patience: Duration) -> Fallible<()> {
    let mut population = Population::new(addresses, patience);
    population.enrol(plan)?;
    loop {
        println!("ready");
        if population.during(|| Ok(io::stdin().read_line(&mut String::new())?))? == 0 {
            return population.finish().map(drop);
        }
        population.settle()?;
    }
}

impl Population {
    pub fn new(addresses: Vec<SocketAddr>, patience: Duration) -> Population {
        Population { fleet: Fleet::new(Setup { addresses, ..Setup::default() }, patience), groups: Vec::new() }
    }

    /// Sends new connections to the addresses with these indices.
    pub fn direct(&self, to: Range<usize>) -> Fallible<()> {
        self.fleet.steer(|it| it.nodes.iter_mut().zip(0..).for_each(|(node, at)| node.is_drained = !to.contains(&at)))
    }

    /// Adds a group, and creates its sessions.
    pub fn enrol(&mut self, plan: &Plan) -> Fallible<()> {
        let first = self.fleet.lock().ledger.accounts.len();
        for n in 0..plan.connected + plan.absent {
            let (name, roster) = (format!("{}-{n}", plan.prefix), &mut *self.fleet.lock());
            let (will, speaks_v5) =
                ((n < plan.connected).then(|| Will::Plain(name.clone())), plan.speaks_only_v5 || n % 2 == 0);
            let device = roster.add(Spec {
                will,
                speaks_v5,
                is_timed: plan.is_timed,
                ..Spec::new(&name).subscribing(&name, 1)
            })?;
            roster.ledger.add_flow(Some(first + (n + 1) % plan.connected), vec![name], 1, &[device]);
        }
        let (residents, end) = (first..first + plan.connected, first + plan.connected + plan.absent);
        batches(residents.clone()).try_for_each(|batch| self.connect(batch))?;
        self.await_routes(residents.clone())?;
        self.with_absent(residents.end..end, |batch| self.await_routes(batch))?;
        self.groups.push(Group { absent: residents.end..end, residents, rate: plan.rate });
        Ok(())
    }

    /// Runs an operation while the devices publish. A message is left out if its publisher cannot send it.
    pub fn during<T>(&self, operation: impl FnOnce() -> Fallible<T>) -> Fallible<T> {
        let jobs = self.groups.iter().map(|Group { residents, absent, rate }| {
            let (mut pace, among) =
                (Pace::new(*rate as f64), [residents.len() + absent.len(), residents.len().min(BUSY)]);
            Job::every(TURN, move || {
                for turn in pace.due() {
                    self.fleet.lock().offer(residents.start + turn / 2 % among[turn % 2], PAYLOAD_BYTES);
                }
                Ok(())
            })
        });
        self.fleet.during(jobs.collect(), operation)
    }

    /// Sends so many messages to each absent device.
    pub fn fill(&self, messages: usize) -> Fallible<()> {
        for flow in (0..messages).flat_map(|_| &self.groups).flat_map(|group| group.absent.clone()) {
            while !self.fleet.lock().offer(flow, PAYLOAD_BYTES) {
                self.await_answers()?;
            }
        }
        self.await_answers()
    }

    /// Lets all devices take their messages, prints the counts, and fails after a loss. Returns the reconnects of each device.
    pub fn finish(&self) -> Fallible<Vec<u64>> {
        self.settle()?;
        self.await_answers()?;
        let mut findings = Findings::default();
        let mut collect = |batch: Range<usize>| {
            let mark = self.fleet.lock().ledger.mark(batch);
            let patience = if findings.total() == 0 { self.fleet.patience } else { HASTE };
            findings.merge(
                self.fleet.wait("messages", patience, |it| self.fleet.lock().ledger.find_missing(&mark, None, it)),
            );
            Ok(())
        };
        for group in &self.groups {
            collect(group.residents.clone())?;
            self.with_absent(group.absent.clone(), &mut collect)?;
        }
        let (ledger, lost) = (&self.fleet.lock().ledger, findings.total());
        findings.merge(ledger.violations());
        let (counts, reconnects) = (&ledger.counts, Vec::from_iter(ledger.accounts.iter().map(|it| it.reconnects)));
        let foreign = [Rule::Corrupt, Rule::NoMatchingFilter, Rule::WrongQos].map(|rule| findings.count(rule));
        let totals = json!({
            "acknowledged": counts.acknowledged, "refused": counts.refused, "lost": lost,
            "reordered": findings.count(Rule::Reordered), "duplicates": ledger.repeated(),
            "foreign": foreign.iter().sum::<usize>(), "sessions_lost": findings.count(Rule::SessionLost),
            "wills": counts.wills, "reconnects": reconnects.iter().sum::<u64>(),
            "reconnects_max": reconnects.iter().max(), "failed_connects": counts.failed_connects,
        });
        println!("{totals}");
        match findings.total() {
            0 if counts.acknowledged == 0 => Err("no message was acknowledged".into()),
            0 => Ok(reconnects),
            _ => Err(findings.to_string().into()),
        }
    }

    /// Waits until each device that is not absent has a connection that answers.
    fn settle(&self) -> Fallible<()> {
        self.groups.iter().try_for_each(|group| {
            group.residents.clone().for_each(|device| self.fleet.lock().order(device, Order::Ping));
            self.fleet
                .require_each(group.residents.clone(), "is not connected", |it| it.node.is_some() && !it.is_pinged)
        })
    }

    fn await_answers(&self) -> Fallible<()> {
        self.groups.iter().try_for_each(|group| {
            self.fleet
                .require_each(group.residents.clone(), "gets no PUBACK", |it| it.node.is_some() && it.unanswered == 0)
        })
    }

    /// Connects each batch of absent devices for the time of a step.
    fn with_absent(&self, absent: Range<usize>, mut step: impl FnMut(Range<usize>) -> Fallible<()>) -> Fallible<()> {
        batches(absent).try_for_each(|batch| {
            self.connect(batch.clone())?;
            step(batch.clone())?;
            batch.clone().for_each(|device| self.fleet.lock().order(device, Order::Leave));
            self.fleet.require_each(batch, "does not leave", |it| it.is_disconnected)
        })
    }

    fn connect(&self, batch: Range<usize>) -> Fallible<()> {
        batch.clone().for_each(|device| self.fleet.lock().order(device, Order::Come));
        self.fleet.require_each(batch, "cannot connect and subscribe", |it| it.node.is_some())
    }

    /// A SUBACK does not wait until other nodes know the subscription, so probes find that out.
    fn await_routes(&self, batch: Range<usize>) -> Fallible<()> {
        self.fleet.require("new subscriptions", |findings| {
            let roster = &mut *self.fleet.lock();
            for device in batch.clone() {
                let account = &roster.ledger.accounts[device];
                if let (false, Some(publisher)) = (account.is_reachable, roster.ledger.publisher(device)) {
                    findings.stall(|| format!("{} gets no messages", account.spec.client_id));
                    roster.order(publisher, Order::Probe(account.spec.client_id.clone()));
                }
            }
        })
    }
}

fn batches(all: Range<usize>) -> impl Iterator<Item = Range<usize>> {
    all.clone().step_by(BATCH).map(move |first| first..all.end.min(first + BATCH))
}
