//! The checker. It compares the reports of the devices with the messages that have reached each receiver.

#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

use super::messages::{self, Presence, Reading};
use super::plan::NODES;
use super::reports::Report;
use crate::histogram::Histogram;

#[derive(Default)]
pub(super) struct Ledger {
    devices: Vec<Account>,
    /// The receivers that need each reading.
    pub receivers: Vec<Receiver>,
    /// The numbers of ended connections and attempts, by cause.
    pub causes: BTreeMap<String, u64>,
    /// The times from the first attempt of a reading to its PUBACK, and to a worker.
    pub to_puback: Histogram,
    pub to_worker: Histogram,
    resumed: u64,
    sleeps: u64,
    /// By [`Receiver`].
    duplicates: [u64; RECEIVERS.len()],
    lost_sessions: Gaps,
    corrupt: Gaps,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Receiver {
    Workers,
    Database,
    /// A persistent reader of the stream.
    Stream,
    /// The workers of the declared queue.
    Queue,
    /// A reader of the whole stream, at the end.
    Replay,
}

const RECEIVERS: [Receiver; 5] =
    [Receiver::Workers, Receiver::Database, Receiver::Stream, Receiver::Queue, Receiver::Replay];

#[derive(Clone, Default)]
struct Account {
    measured: u64,
    acknowledged: u64,
    /// By [`Receiver`].
    arrivals: [Arrivals; RECEIVERS.len()],
    /// The stream and the queue need to have only the later readings.
    declared_after: u64,
    /// It is unknown while the device tries to connect.
    presence: Option<Presence>,
    node: Option<usize>,
    command: u64,
}

/// A set of numbers, which takes no memory while it has no gap.
#[derive(Clone, Default)]
struct Arrivals {
    complete: u64,
    later: BTreeSet<u64>,
}

impl Arrivals {
    /// Returns false for a duplicate.
    fn insert(&mut self, number: u64) -> bool {
        if number != self.complete + 1 {
            return number > self.complete && self.later.insert(number);
        }
        self.complete += 1;
        while self.later.remove(&(self.complete + 1)) {
            self.complete += 1;
        }
        true
    }
}

/// The number of cases that a check misses, with the first examples.
#[derive(Default)]
pub(super) struct Gaps {
    pub count: usize,
    examples: Vec<String>,
}

impl Gaps {
    pub fn add(&mut self, example: impl FnOnce() -> String) {
        self.count += 1;
        self.examples.extend((self.count <= 5).then(example));
    }
}

impl fmt::Display for Gaps {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} ({})", self.count, self.examples.join("; "))
    }
}

impl Ledger {
    pub fn new(devices: usize) -> Ledger {
        let receivers = vec![Receiver::Workers, Receiver::Database];
        Ledger { devices: vec![Account::default(); devices], receivers, ..Ledger::default() }
    }

    /// The stream and the queue exist from now on. The report of one earlier reading of each device may still be in its pipe.
    pub fn note_declarations(&mut self) {
        for account in &mut self.devices {
            account.declared_after = account.measured + 1;
            account.arrivals[Receiver::Stream as usize..]
                .fill(Arrivals { complete: account.declared_after, ..Arrivals::default() });
        }
        self.receivers.extend([Receiver::Stream, Receiver::Queue]);
    }

    pub fn apply(&mut self, device: usize, report: Report<'_>) {
        let account = &mut self.devices[device];
        match report {
            Report::Measured => account.measured += 1,
            Report::Acknowledged(micros) => {
                account.acknowledged += 1;
                self.to_puback.record(micros * 1_000);
            }
            Report::Resumed(true) => self.resumed += 1,
            Report::Resumed(false) => self.lose_session(&messages::name(device)),
            Report::Online { connection, node } => {
                (account.presence, account.node) = (Some(Presence::Online(connection)), Some(node));
            }
            Report::Away(cause) => {
                (account.presence, account.node) = (None, None);
                *self.causes.entry(cause.to_owned()).or_default() += 1;
            }
            Report::Asleep(connection) => {
                account.presence = Some(Presence::Offline(connection));
                self.sleeps += 1;
            }
            Report::Command(round) => account.command = account.command.max(round),
        }
    }

    pub fn lose_session(&mut self, client_id: &str) {
        self.lost_sessions.add(|| client_id.to_owned());
    }

    /// `sender` is the topic or the client id.
    pub fn receive(&mut self, receiver: Receiver, sender: &[u8], payload: &[u8]) {
        let device = messages::device_of(sender).filter(|device| *device < self.devices.len());
        let Some(reading) = Reading::decode(payload).filter(|reading| Some(reading.device) == device) else {
            return self.corrupt.add(|| format!("{receiver:?}, {}: {}", sender.escape_ascii(), payload.escape_ascii()));
        };
        let account = &mut self.devices[reading.device];
        if !account.arrivals[receiver as usize].insert(reading.number) {
            let is_expected =
                matches!(receiver, Receiver::Workers | Receiver::Database) || reading.number > account.declared_after;
            self.duplicates[receiver as usize] += u64::from(is_expected);
        } else if matches!(receiver, Receiver::Workers) {
            self.to_worker.record(messages::unix_micros().saturating_sub(reading.sent_at) * 1_000);
        }
    }

    /// The number of readings of each device so far.
    pub fn measured(&self) -> Vec<u64> {
        self.devices.iter().map(|account| account.measured).collect()
    }

    /// Finds those of the `measured` readings that lack their PUBACK, or that a receiver lacks.
    pub fn check_readings(&self, measured: &[u64], gaps: &mut Gaps) {
        for (device, (account, &last)) in self.devices.iter().zip(measured).enumerate() {
            for number in account.acknowledged + 1..=last {
                gaps.add(|| format!("reading {number} of device {device} has no PUBACK"));
            }
            for &receiver in &self.receivers {
                let Arrivals { complete, later } = &account.arrivals[receiver as usize];
                for number in (complete + 1..=last.min(account.acknowledged)).filter(|it| !later.contains(it)) {
                    gaps.add(|| format!("{receiver:?}: acknowledged reading {number} of device {device} is missing"));
                }
            }
        }
    }

    /// Finds the devices for which a viewer has anything but the announcement or the will of the last connection.
    pub fn check_presence(&self, viewer: &str, view: &[Option<Presence>], gaps: &mut Gaps) {
        for (device, (Account { presence, .. }, seen)) in self.devices.iter().zip(view).enumerate() {
            if presence.is_none() || presence != seen {
                gaps.add(|| format!("device {device} is {presence:?}, but {viewer} has {seen:?}"));
            }
        }
    }

    pub fn check_commands(&self, round: u64, gaps: &mut Gaps) {
        for (device, _) in self.devices.iter().enumerate().filter(|(_, account)| account.command != round) {
            gaps.add(|| format!("device {device} lacks command {round}"));
        }
    }

    /// The devices that are neither online nor asleep.
    pub fn away(&self) -> impl Iterator<Item = usize> {
        self.devices.iter().enumerate().filter(|(_, account)| account.presence.is_none()).map(|(device, _)| device)
    }

    /// The number of devices on each node.
    pub fn loads(&self) -> [usize; NODES] {
        let mut loads = [0; NODES];
        self.devices.iter().filter_map(|account| account.node).for_each(|node| loads[node] += 1);
        loads
    }

    /// The faults that no wait can mend.
    pub fn violations(&self) -> Vec<String> {
        let all = [("lost sessions", &self.lost_sessions), ("corrupt messages", &self.corrupt)];
        all.iter().filter(|(_, gaps)| gaps.count > 0).map(|(kind, gaps)| format!("{kind}: {gaps}")).collect()
    }

    /// The number of readings that the stream and the queue need to have.
    pub fn declared_readings(&self) -> u64 {
        self.devices.iter().map(|account| account.acknowledged.saturating_sub(account.declared_after)).sum()
    }

    pub fn totals(&self) -> String {
        let Ledger { resumed, sleeps, duplicates: [workers, database, reader, queue, stream], .. } = self;
        let acknowledged: u64 = self.devices.iter().map(|account| account.acknowledged).sum();
        format!(
            "totals: {acknowledged} acknowledged readings, {workers} duplicates at the workers and {database} in PostgreSQL, \
             {resumed} resumed sessions, {sleeps} wills of sleepers; {} readings after the upgrade, with {stream} duplicates in \
             the stream, {reader} at its reader and {queue} in the queue",
            self.declared_readings()
        )
    }
}
