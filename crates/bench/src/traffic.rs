//! Sends messages at a window or a rate, verifies their deliveries, and measures latency and the CPU time of the broker.

use std::time::{Duration, Instant};

use mio::Events;

use crate::Fallible;
use crate::connections::{Callbacks, Connections};
use crate::fleet::ClientSpec;
use crate::histogram::Histogram;
use crate::process::{self, Usage};
use crate::verify::{Faults, Header, MemberOrder, Order, Payload, SequenceCheck};
use crate::wire::{Packet, PublishTemplate};

/// After this time without a delivery the outstanding messages count as lost, so that senders go on.
const STALL: Duration = Duration::from_millis(500);
/// Time to wait for late messages after the last delivery.
const DRAIN: Duration = Duration::from_millis(1500);

/// The pace of the senders.
#[derive(Clone, Copy, Debug)]
pub enum Pace {
    /// Largest number of outstanding messages of each sender. A sender continues when half of them have arrived.
    Window(u64),
    /// Messages per second of all senders together, independent of the broker. Latency counts from the time at which a message
    /// was due, so that it includes the delay of a broker that stalls.
    Rate(f64),
}

/// The length of a run.
#[derive(Clone, Copy, Debug)]
pub enum RunLength {
    /// Sends for a time.
    Time(Duration),
    /// Number of messages of all senders together.
    Count(u64),
}

struct Sender {
    id: usize,
    template: PublishTemplate,
    limit: u64,
    sent: u64,
    /// Deliveries of this sender's messages, over all receivers.
    delivered: u64,
    /// Messages of QoS 1 or 2 without the final acknowledgement.
    in_flight: u64,
    next_id: u16,
    /// The sender is in [`Traffic::ready`].
    is_ready: bool,
}

struct Receiver {
    /// `None` for members of the shared group.
    check: Option<SequenceCheck>,
    member_order: MemberOrder,
}

#[derive(Clone, Copy)]
enum Role {
    None,
    Sender(usize),
    Receiver(usize),
}

/// The results of a run.
#[derive(Clone, Debug)]
pub struct Measurement {
    /// Deliveries during the measurement; acknowledged messages if there are no receivers.
    pub delivered: u64,
    /// With [`Pace::Rate`], the deliveries as a share of those that were due.
    pub rate_share: Option<f64>,
    /// Length of the measurement.
    pub time: Duration,
    /// CPU time of the broker during the measurement.
    pub broker_cpu: Duration,
    /// The kernel's share of that time.
    pub kernel_share: f64,
    /// Page faults of the broker during the measurement.
    pub page_faults: u64,
    /// CPU time of the load generator. If it is near `time`, the generator was the limit.
    pub own_cpu: Duration,
    /// Time from the moment when a message was due until it was read.
    pub latency: Histogram,
    /// Faults of the whole run.
    pub faults: Faults,
    /// Number of messages that the broker has refused.
    pub refused: u64,
}

impl Measurement {
    /// Returns the deliveries per second of the broker's CPU time.
    pub fn per_cpu_second(&self) -> f64 {
        self.delivered as f64 / self.broker_cpu.as_secs_f64().max(1e-9)
    }
}

/// Sends and receives messages on connections that are already subscribed.
pub struct Traffic {
    payload: Payload,
    qos: u8,
    /// Expected deliveries of each message.
    fan_out: u64,
    pace: Pace,
    senders: Vec<Sender>,
    receivers: Vec<Receiver>,
    /// Check of the whole shared group.
    group: Option<SequenceCheck>,
    roles: Vec<Role>,
    /// Senders whose window has capacity.
    ready: Vec<usize>,
    /// The next sender of [`Pace::Rate`]. A run goes on where the last one has ended.
    turn: usize,
    received: u64,
    acknowledged: u64,
    refused: u64,
    latency: Histogram,
    failed: Option<String>,
}

impl Traffic {
    /// Creates a run without senders and receivers. `fan_out` is the number of deliveries of each message, 0 without receivers.
    pub fn new(payload_bytes: usize, qos: u8, fan_out: u64, pace: Pace) -> Traffic {
        Traffic {
            payload: Payload::new(payload_bytes),
            qos,
            fan_out,
            pace,
            senders: Vec::new(),
            receivers: Vec::new(),
            group: None,
            roles: Vec::new(),
            ready: Vec::new(),
            turn: 0,
            received: 0,
            acknowledged: 0,
            refused: 0,
            latency: Histogram::default(),
            failed: None,
        }
    }

    fn set_role(&mut self, id: usize, role: Role) {
        if self.roles.len() <= id {
            self.roles.resize(id + 1, Role::None);
        }
        self.roles[id] = role;
    }

    /// Adds a connection that publishes to `topic`. Publishers get numbers from 0 on.
    pub fn add_sender(&mut self, connections: &Connections, id: usize, topic: &str, retain: bool) {
        self.set_role(id, Role::Sender(self.senders.len()));
        self.senders.push(Sender {
            id,
            template: PublishTemplate::new(connections.version(), topic, self.qos, retain, self.payload.blank()),
            limit: u64::MAX,
            sent: 0,
            delivered: 0,
            in_flight: 0,
            next_id: 1,
            is_ready: false,
        });
    }

    /// Adds a connection that receives all messages of `count` publishers, numbered from `first`.
    pub fn add_receiver(&mut self, id: usize, first: u32, count: usize) {
        let check = Some(SequenceCheck::new(first, count, Order::Strict));
        self.set_role(id, Role::Receiver(self.receivers.len()));
        self.receivers.push(Receiver { check, member_order: MemberOrder::default() });
    }

    /// Adds a member of the shared group. The group receives each message of all publishers once.
    pub fn add_member(&mut self, id: usize, publishers: usize) {
        self.group.get_or_insert_with(|| SequenceCheck::new(0, publishers, Order::Any));
        self.set_role(id, Role::Receiver(self.receivers.len()));
        self.receivers.push(Receiver { check: None, member_order: MemberOrder::default() });
    }

    /// Reconnects receivers whose connections have ended. They connect during the next run, so that it includes the messages that
    /// follow the CONNACK.
    pub fn resume(&mut self, connections: &mut Connections, back: &[(usize, ClientSpec)]) -> Fallible<()> {
        // A new connection may get the id of an ended one, so all roles are removed before the first is assigned.
        let roles: Vec<Role> =
            back.iter().map(|(from, _)| std::mem::replace(&mut self.roles[*from], Role::None)).collect();
        for (role, (_, spec)) in roles.into_iter().zip(back) {
            self.set_role(spec.dial(connections)?, role);
        }
        Ok(())
    }

    /// Number of messages received so far.
    pub fn received(&self) -> u64 {
        self.received
    }

    /// Changes the pace of the following runs.
    pub fn set_pace(&mut self, pace: Pace) {
        self.pace = pace;
    }

    /// Changes the number of deliveries of each message.
    pub fn set_fan_out(&mut self, fan_out: u64) {
        self.fan_out = fan_out;
    }

    /// Runs for the given length, and measures from the first message to the last delivery. A fixed interval would count the work of
    /// a slow broker without the deliveries that follow from it.
    pub fn run(&mut self, connections: &mut Connections, brokers: &[u32], length: RunLength) -> Fallible<Measurement> {
        let limit = match length {
            RunLength::Time(time) => time,
            RunLength::Count(count) => {
                let senders = self.senders.len() as u64;
                for (i, sender) in (0..).zip(&mut self.senders) {
                    sender.limit = sender.sent + count / senders + u64::from(i < count % senders);
                }
                Duration::MAX
            }
        };
        self.ready = (0..self.senders.len()).collect();
        let wait = if matches!(self.pace, Pace::Rate(_)) { Duration::ZERO } else { Duration::from_millis(50) };
        let (before, usage, own_cpu) = (self.done(), Usage::of(brokers)?, process::cpu(std::process::id())?);
        let (mut events, start) = (Events::with_capacity(1024), Instant::now());
        let (mut paced, mut progress, mut progress_at) = (0, before, start);
        while let now = Instant::now()
            && now - start < limit
            && !self.all_done()
        {
            self.send_due(connections, now - start, &mut paced);
            connections.turn(&mut events, wait, self)?;
            if let Some(why) = self.failed.take() {
                return Err(why.into());
            }
            if self.done() > progress {
                (progress, progress_at) = (self.done(), now);
            } else if now - progress_at > STALL {
                if now - progress_at > 20 * STALL {
                    return Err("the broker has fallen silent".into());
                }
                self.give_up_outstanding();
            }
        }
        let rate_share = match self.pace {
            Pace::Rate(rate) => Some(
                (self.done() - before) as f64 / (rate * start.elapsed().as_secs_f64() * self.fan_out.max(1) as f64),
            ),
            Pace::Window(_) => None,
        };
        let faults = self.drain(connections, &mut events)?;
        let (time, usage) = (start.elapsed(), Usage::of(brokers)?.since(usage));
        Ok(Measurement {
            rate_share,
            delivered: self.done() - before,
            time,
            broker_cpu: usage.cpu,
            kernel_share: usage.kernel_share(),
            page_faults: usage.page_faults,
            own_cpu: process::cpu(std::process::id())?.saturating_sub(own_cpu),
            latency: std::mem::take(&mut self.latency),
            faults,
            refused: self.refused,
        })
    }

    /// Sends for a time without measuring, and waits for the deliveries.
    pub fn warm_up(&mut self, connections: &mut Connections, warm: Duration) -> Fallible<()> {
        self.run(connections, &[], RunLength::Time(warm)).map(drop)
    }

    /// Runs for a short time after a warm-up.
    pub fn round(&mut self, connections: &mut Connections, brokers: &[u32], time: Duration) -> Fallible<Measurement> {
        self.warm_up(connections, time / 4)?;
        self.run(connections, brokers, RunLength::Time(time))
    }

    fn done(&self) -> u64 {
        if self.fan_out == 0 { self.acknowledged } else { self.received }
    }

    fn all_done(&self) -> bool {
        self.senders
            .iter()
            .all(|s| s.sent >= s.limit && s.in_flight == 0 && s.delivered >= s.sent.saturating_mul(self.fan_out))
    }

    /// Gives up outstanding messages as lost or late, so that all senders go on.
    fn give_up_outstanding(&mut self) {
        for (at, sender) in self.senders.iter_mut().enumerate() {
            sender.delivered = sender.delivered.max(sender.sent * self.fan_out);
            if !sender.is_ready {
                sender.is_ready = true;
                self.ready.push(at);
            }
        }
    }

    /// Sends the messages that the pace allows now. `paced` counts those of [`Pace::Rate`].
    fn send_due(&mut self, connections: &mut Connections, elapsed: Duration, paced: &mut u64) {
        match self.pace {
            Pace::Window(window) => {
                for at in std::mem::take(&mut self.ready) {
                    self.senders[at].is_ready = false;
                    let sender = &self.senders[at];
                    let outstanding = (sender.sent * self.fan_out).saturating_sub(sender.delivered);
                    let outstanding = outstanding.div_ceil(self.fan_out.max(1)).max(sender.in_flight);
                    let capacity = window.saturating_sub(outstanding).min(sender.limit - sender.sent);
                    let stamp = connections.now();
                    for _ in 0..capacity {
                        self.send(connections, at, stamp);
                    }
                }
            }
            Pace::Rate(rate) => {
                // The first message is due at once.
                let due = (elapsed.as_secs_f64() * rate) as u64 + 1;
                let base = connections.now().saturating_sub(elapsed.as_nanos() as u64);
                while *paced < due {
                    let at = self.turn;
                    self.turn = (at + 1) % self.senders.len();
                    self.send(connections, at, base + (*paced as f64 / rate * 1e9) as u64);
                    *paced += 1;
                }
            }
        }
    }

    fn send(&mut self, connections: &mut Connections, at: usize, stamp: u64) {
        let sender = &mut self.senders[at];
        let header = Header { publisher: u32::try_from(at).unwrap_or(u32::MAX), number: sender.sent, stamp };
        Payload::seal(sender.template.renumber(sender.next_id), header);
        connections.send(sender.id, sender.template.bytes());
        sender.sent += 1;
        if self.qos > 0 {
            sender.in_flight += 1;
            sender.next_id = sender.next_id.checked_add(1).unwrap_or(1);
        } else if self.fan_out == 0 {
            self.acknowledged += 1;
        }
    }

    /// Marks a sender as ready if half of its window is free.
    fn update_ready(&mut self, at: usize) {
        let Pace::Window(window) = self.pace else { return };
        let sender = &mut self.senders[at];
        let outstanding = (sender.sent * self.fan_out).saturating_sub(sender.delivered);
        let half = window / 2;
        if !sender.is_ready && sender.in_flight <= half && outstanding <= half * self.fan_out {
            sender.is_ready = true;
            self.ready.push(at);
        }
    }

    fn receive(&mut self, connections: &Connections, to: usize, payload: &[u8]) {
        self.received += 1;
        let receiver = &mut self.receivers[to];
        let Some(check) = receiver.check.as_mut().or(self.group.as_mut()) else { return };
        let Some(header) = self.payload.open(payload) else { return check.record_corrupt() };
        if !check.record(header) {
            return;
        }
        if receiver.check.is_none() {
            receiver.member_order.record(header);
        }
        self.latency.record(connections.read_at().saturating_sub(header.stamp));
        let at = header.publisher as usize;
        if let Some(sender) = self.senders.get_mut(at) {
            sender.delivered += 1;
            self.update_ready(at);
        }
    }

    /// Waits for late messages and returns the faults of the run.
    fn drain(&mut self, connections: &mut Connections, events: &mut Events) -> Fallible<Faults> {
        let (mut progress, mut progress_at) = (self.received, Instant::now());
        let missing = |me: &Traffic| {
            me.senders.iter().any(|s| s.in_flight > 0)
                || me.received < me.senders.iter().map(|s| s.sent).sum::<u64>() * me.fan_out
        };
        while missing(self) && progress_at.elapsed() < DRAIN {
            connections.turn(events, Duration::from_millis(20), self)?;
            if self.received > progress {
                (progress, progress_at) = (self.received, Instant::now());
            }
        }
        Ok(if self.fan_out == 0 { Faults::default() } else { self.faults() })
    }

    /// Returns all faults so far. Messages that have not arrived count as lost.
    pub fn faults(&self) -> Faults {
        let mut faults = Faults::default();
        let sent = |publisher: u32| self.senders.get(publisher as usize).map_or(0, |s| s.sent);
        for receiver in &self.receivers {
            if let Some(check) = &receiver.check {
                faults.add(check.faults(sent));
            }
            faults.reordered += receiver.member_order.reordered;
        }
        if let Some(group) = &self.group {
            faults.add(group.faults(sent));
        }
        faults
    }
}

impl Callbacks for Traffic {
    fn packet(&mut self, connections: &mut Connections, id: usize, packet: Packet<'_>) {
        let is_answered = connections.acknowledge(id, &packet);
        match (self.roles.get(id).copied().unwrap_or(Role::None), packet) {
            (Role::Receiver(at), Packet::Publish { payload, .. }) => self.receive(connections, at, payload),
            (Role::Sender(at), Packet::Ack { reason, .. }) if !is_answered => {
                if reason >= 0x80 {
                    self.refused += 1;
                }
                self.acknowledged += 1;
                let sender = &mut self.senders[at];
                sender.in_flight = sender.in_flight.saturating_sub(1);
                self.update_ready(at);
            }
            (_, Packet::ConnAck { reason, .. }) if reason > 0 => {
                self.failed.get_or_insert(format!("CONNECT was refused with {reason:#04x}"));
            }
            (_, Packet::Disconnect { reason }) => {
                self.failed.get_or_insert(format!("the broker disconnected a client with {reason:#04x}"));
            }
            _ => {}
        }
    }

    fn closed(&mut self, _: &mut Connections, id: usize, why: &str) {
        if !matches!(self.roles.get(id), None | Some(Role::None)) {
            self.failed.get_or_insert(format!("a connection ended in the middle of the run: {why}"));
        }
    }
}
