//! The simulated world: hosts, network, connections and time. Everything happens in events, ordered by time and then by creation. All
//! random choices come from one seed.

mod clients;
mod control;
mod declared;
mod delayed;
mod dials;
mod event;
mod holds;
mod hosts;
mod journals;
mod lifecycle;
mod memory;
mod node;
mod replica;
mod report;
mod settings;
mod streams;
mod tasks;
mod wipe;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use broker::Zone;
use cluster::{Cause, Command, CommandId, Outcome};
use rand::rngs::StdRng;

use crate::network::{Network, Role};
use crate::process::Host;
use event::{Event, EventKey, Input, Priority};
pub use holds::HELD;
pub use lifecycle::AfterStop;
pub use report::Report;
pub use tasks::{Call, Handle, Tasks};

/// Wall clock at the start of a run, in milliseconds since 1970.
const EPOCH: u64 = 1_700_000_000_000;
/// Lines that the trace keeps.
const TRACE_LINES: usize = 200_000;

/// The network connection between a client and a node.
#[derive(Default)]
struct ClientStream {
    zone: Arc<Zone>,
    host: usize,
    run: u64,
    /// The client's home shard, after CONNECT.
    shard: Option<usize>,
    /// The result of the login, if it is not that of an anonymous client of MQTT.
    info: Option<broker::ConnInfo>,
    /// Arrival times of the last bytes at the node and at the client.
    last_arrival: [u64; 2],
    /// True until the node has learned that the connection is broken. A paused node does so after the client.
    is_break_pending: bool,
    /// The payloads of the messages of MQTT 5.0 that the node has read and not answered, by packet identifier.
    unanswered: BTreeMap<u16, Vec<u8>>,
}

pub struct World {
    pub seed: u64,
    pub now: u64,
    pub hosts: Vec<Host>,
    pub network: Network,
    pub rng: StdRng,
    pub outcomes: BTreeMap<CommandId, Outcome>,
    /// The zone of the sessions that a node restores from its disk.
    pub zone: Arc<Zone>,
    pub shards: usize,
    /// The streams and declared queues.
    pub declarations: broker::streams::keeper::Records,
    /// A shard takes the packets that have arrived together as bursts.
    pub has_bursts: bool,
    /// Queues, threads and the links of clients take no time.
    pub is_instant: bool,
    pub reports: VecDeque<Report>,
    pub trace: Option<VecDeque<String>>,
    pub steps: u64,
    /// Sessions that evacuations have moved.
    pub sessions_pushed: u64,
    /// An event is large, and the map moves its values often.
    events: BTreeMap<EventKey, Box<Event>>,
    last_id: u64,
    /// By attempt.
    client_streams: BTreeMap<u64, ClientStream>,
    /// Arrival time of the last message in each queue of a node: host, sender, receiver. Shards have their numbers, control is
    /// the next one, and the disk is `usize::MAX`.
    queues: BTreeMap<(usize, usize, usize), u64>,
}

impl World {
    /// Creates a world without hosts and clients, whose nodes will have so many shards.
    pub fn empty(seed: u64, rng: StdRng, shards: usize, is_traced: bool) -> World {
        World {
            seed,
            now: 1,
            hosts: Vec::new(),
            network: Network::default(),
            outcomes: BTreeMap::new(),
            zone: Arc::default(),
            shards,
            declarations: Default::default(),
            has_bursts: false,
            is_instant: false,
            reports: VecDeque::new(),
            trace: is_traced.then(VecDeque::new),
            steps: 0,
            sessions_pushed: 0,
            events: BTreeMap::new(),
            last_id: 0,
            client_streams: BTreeMap::new(),
            queues: BTreeMap::new(),
            rng,
        }
    }

    /// Adds a line to the trace, if there is one.
    pub fn log(&mut self, line: impl FnOnce() -> String) {
        let now = self.now;
        if let Some(trace) = &mut self.trace {
            if trace.len() == TRACE_LINES {
                trace.pop_front();
            }
            trace.push_back(format!("{now:>7} {}", line()));
        }
    }

    /// Marks the beginning or the end of a fault in the trace.
    pub fn disturb(&mut self, what: String) {
        self.log(|| format!("-- {what}"));
    }

    /// Schedules an event.
    fn push(&mut self, at: u64, event: Event) {
        self.last_id += 1;
        self.events.insert((at.max(self.now), Priority::Normal, self.last_id), Box::new(event));
    }

    /// Schedules an input for the present run of a node.
    fn push_input(&mut self, at: u64, host: usize, input: Input) {
        self.push(at, Event::ToProcess { host, run: self.hosts[host].run, input });
    }

    fn call_at(&mut self, at: u64, host: usize, shard: Option<usize>, call: impl FnOnce(&mut World, usize) + 'static) {
        self.push_input(at, host, Input::Call(shard, Box::new(call)));
    }

    /// Runs all events up to a time.
    pub fn run_until(&mut self, until: u64) {
        while self.step(until) {}
        self.now = self.now.max(until);
    }

    /// Runs the next event. Returns false if there is none up to that time.
    pub fn step(&mut self, until: u64) -> bool {
        let Some(entry) = self.events.first_entry().filter(|entry| entry.key().0 <= until) else {
            return false;
        };
        let ((at, priority, id), event) = entry.remove_entry();
        (self.now, self.steps) = (at, self.steps + 1);
        let blocked_until = self.blocked_until(&event);
        if blocked_until > at {
            self.events.insert((blocked_until, priority.min(Priority::Deferred { since: at }), id), event);
            return true;
        }
        self.handle(*event);
        true
    }

    /// Returns the time until which an event waits, as its process is paused or its shard is busy.
    fn blocked_until(&self, event: &Event) -> u64 {
        let Some((host, shard)) = self.receiver_of(event) else { return 0 };
        let host = &self.hosts[host];
        let busy_until = host.process.as_ref().zip(shard).map_or(0, |(process, n)| process.busy_until(n));
        host.paused_until.max(busy_until).max(holds::held_until(&host.holds, event))
    }

    /// Returns the host whose process handles an event, and the shard if the event is for one.
    fn receiver_of(&self, event: &Event) -> Option<(usize, Option<usize>)> {
        match event {
            Event::Arrive { stream, to, .. } => {
                let end = self.network.streams.get(stream)?.ends[*to];
                let shard = match end.role {
                    Role::Lane(shard) => Some(shard),
                    Role::Control => None,
                };
                Some((end.host, shard))
            }
            Event::Broken { end, .. } => Some((end.host, None)),
            Event::ToProcess { host, input, .. } => match input {
                Input::Call(shard, _) => Some((*host, *shard)),
                Input::Shard(shard, _) => Some((*host, Some(*shard))),
                Input::Replica(_) => Some((*host, Some(0))),
                Input::Wake | Input::Stored { .. } | Input::RecordsSynced => Some((*host, None)),
            },
            Event::ToNode { attempt, .. } => {
                self.client_streams.get(attempt).map(|stream| (stream.host, stream.shard.or(Some(0))))
            }
            Event::ToClient { .. } => None,
        }
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Arrive { stream, to, segment } => self.arrive(stream, to, segment),
            Event::Broken { stream, end } => self.stream_ended(stream, end),
            Event::ToProcess { host, run, input } if self.runs(host, run) => self.take_input(host, input),
            Event::ToProcess { .. } => {}
            Event::ToNode { attempt, bytes, end } => self.node_receives(attempt, &bytes, end),
            Event::ToClient { attempt, bytes, end } => self.client_receives(attempt, &bytes, end),
        }
    }

    fn take_input(&mut self, host: usize, input: Input) {
        match input {
            Input::Call(_, call) => call(self, host),
            Input::Wake => return self.wake(host),
            Input::Shard(shard, message) => self.shard_message(host, shard, message),
            Input::Replica(input) => self.replica_input(host, input),
            Input::Stored { records, tickets, is_synced } => {
                let disk = &mut self.hosts[host].disk;
                disk.retained.extend(records.into_iter().map(|(key, stamp, value)| (key, (stamp, value))));
                if is_synced {
                    disk.delayed.sync();
                }
                tickets.into_iter().for_each(|(shard, ticket)| self.shard_message(host, shard, ticket));
            }
            Input::RecordsSynced => _ = self.control(host, ::control::Control::on_records_synced),
        }
        self.drain(host);
    }

    /// Ends a node at once. If the host loses power too, nobody notices that its streams have ended.
    pub fn crash(&mut self, host: usize, loses_power: bool) {
        let Some(process) = self.hosts[host].process.take() else { return };
        let unconfirmed = process.workers.iter().flat_map(|it| &it.io.unconfirmed);
        self.hosts[host].lost_batches.extend(unconfirmed.map(|(group, _, at)| (*group, *at..=self.now)));
        drop(process);
        self.disturb(format!("n{host} {}", if loses_power { "loses power" } else { "crashes" }));
        self.hosts[host].has_no_power = loses_power;
        self.hosts[host].paused_until = 0;
        if loses_power {
            self.hosts[host].boot += 1;
            let disk = &mut self.hosts[host].disk;
            disk.journals.lose_power(&mut self.rng);
            disk.delayed.lose_power(self.now);
        } else {
            self.break_streams(|end| end.host == host);
        }
        let streams = self.client_streams.iter().filter(|(_, stream)| stream.host == host);
        let attempts: Vec<_> = streams.map(|(attempt, _)| *attempt).collect();
        for attempt in attempts {
            self.break_client_stream(attempt);
        }
    }

    /// Suspends a node's process.
    pub fn pause(&mut self, host: usize, ms: u64) {
        if self.hosts[host].process.is_some() {
            self.disturb(format!("n{host} pauses for {ms} ms"));
            let until = self.hosts[host].paused_until.max(self.now + ms);
            self.hosts[host].paused_until = until;
        }
    }

    /// Gives a node a command of an operator. The outcome appears in `outcomes`.
    pub fn command(&mut self, host: usize, command: Command) -> CommandId {
        self.last_id += 1;
        let id = CommandId(self.last_id);
        self.log(|| format!("-- n{host}: {command:?}"));
        match self.process(host) {
            Some((process, now)) => process.node_input(now, |node, fx| node.run_command(id, command, now, fx)),
            None => drop(self.outcomes.insert(id, Outcome::Failed(Cause::NodeDown))),
        }
        self.drain(host);
        id
    }
}
