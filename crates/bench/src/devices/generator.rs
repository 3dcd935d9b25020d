//! A process with a part of the devices. It makes and ends their connections, follows the orders on its standard input until that
//! ends, and prints their reports.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, Write};
use std::net::Ipv4Addr;
use std::sync::mpsc::{self, TryRecvError};
use std::thread;
use std::time::{Duration, Instant};

use mio::Events;

use super::balancer::{Balancer, Roaming, Steering};
use super::device::{Device, Step};
use super::lines::{self, Input, Order, Output, Report, Setup, TURN};
use super::message::Message;
use crate::Fallible;
use crate::connections::{Callbacks, Connections, NOT_MQTT, Target};
use crate::stream::Layers;
use crate::wire::{self, Packet, Version};

/// Devices whose timers are checked in one turn.
const SWEEP: usize = 200;

struct Generator {
    setup: Setup,
    steering: Steering,
    balancer: Balancer,
    /// In the order of their accounts.
    members: Vec<Member>,
    /// The index of the member for each connection id.
    owners: HashMap<usize, usize>,
    /// The members that have bytes to send, each with the time for that.
    sending: BTreeMap<usize, Instant>,
    output: String,
}

struct Member {
    account: usize,
    device: Device,
    state: State,
    /// Attempts since it was ready.
    failures: u32,
}

#[derive(Clone, Copy)]
enum State {
    Absent,
    Pausing { until: Instant },
    Asleep,
    Linked { id: usize, leave_at: Instant },
}

pub(crate) fn run() -> Fallible<()> {
    // The main process must never wait for this one, which may wait for it. Its windows and rates limit the orders.
    let (sender, input) = mpsc::channel();
    thread::spawn(move || lines::read(io::stdin().lock()).try_for_each(|line| sender.send(line)));
    let Input::Begin { part, speaks_v5, setup, steering } = input.recv()?? else { return Err("no setup".into()) };
    // One address has too few ports. Each generator has its own, and takes no port that a stopped node listens on later.
    let (part, is_local) = (u8::try_from(part)?, setup.addresses.iter().all(|it| it.ip() == Ipv4Addr::LOCALHOST));
    let sources = (1..=16).filter(|_| is_local).map(|n| Ipv4Addr::new(127, 1, part, n).into()).collect();
    let (addresses, version) = (setup.addresses.clone(), if speaks_v5 { Version::V5 } else { Version::V4 });
    let connections = &mut Connections::new(Target { addresses, version, layers: Layers::default(), sources })?;
    let (balancer, members) = (Balancer::new(setup.choice, setup.addresses.len()), Vec::new());
    let (owners, sending, output) = Default::default();
    let mut generator = Generator { setup, steering, balancer, members, owners, sending, output };
    let (mut events, mut swept) = (Events::with_capacity(1024), 0);
    loop {
        match input.try_recv() {
            Ok(line) => generator.follow(line?, connections)?,
            Err(TryRecvError::Disconnected) => return Ok(()),
            Err(TryRecvError::Empty) => {
                generator.send(connections);
                connections.turn(&mut events, TURN, &mut generator)?;
                let now = Instant::now();
                for _ in 0..SWEEP.min(generator.members.len()) {
                    swept = (swept + 1) % generator.members.len();
                    generator.run_timers(swept, now, connections);
                }
                io::stdout().write_all(std::mem::take(&mut generator.output).as_bytes())?;
            }
        }
    }
}

impl Generator {
    fn follow(&mut self, input: Input, connections: &mut Connections) -> Fallible<()> {
        let now = Instant::now();
        match input {
            Input::Begin { .. } => return Err("a second setup".into()),
            Input::Add(account, spec) => {
                let device = Device::new(*spec, self.setup.seed, now);
                self.members.push(Member { account, device, state: State::Absent, failures: 0 });
            }
            Input::Order(account, order) => {
                let index =
                    self.members.binary_search_by_key(&account, |it| it.account).map_err(|_| "no such device")?;
                let Member { device, state, .. } = &mut self.members[index];
                match order {
                    Order::Come if matches!(state, State::Absent) => *state = State::Pausing { until: now },
                    Order::Come => {}
                    Order::Leave => self.leave(index, State::Absent, connections),
                    Order::Publish(publication) => device.publish(publication, now),
                    Order::Probe(topic) => device.probe(&topic),
                    Order::Ping => device.ping(now),
                }
                self.run_timers(index, now, connections);
                self.collect(index);
            }
            Input::Steer(steering) => {
                self.steering = steering;
                self.output += &lines::encode(&Output::Steered);
            }
            Input::Lose(node) => {
                for member in self.members.iter_mut().filter(|it| it.device.home == Some(node)) {
                    member.device.home = None;
                    self.output += &lines::encode(&Output::Report(member.account, Report::Stranded));
                }
            }
        }
        Ok(())
    }

    /// Takes the reports of a member, and notes that it has bytes to send.
    fn collect(&mut self, index: usize) {
        let Member { account, device, .. } = &mut self.members[index];
        self.output.extend(device.reports.drain(..).map(|report| lines::encode(&Output::Report(*account, report))));
        if !device.out.is_empty() {
            let delay = if device.spec.is_slow { device.dice.millis(0..20) } else { Duration::ZERO };
            self.sending.entry(index).or_insert_with(|| Instant::now() + delay);
        }
    }

    fn send(&mut self, connections: &mut Connections) {
        let now = Instant::now();
        for (index, _) in self.sending.extract_if(.., |_, due_at| *due_at <= now) {
            if let Member { device, state: State::Linked { id, .. }, .. } = &mut self.members[index] {
                connections.out(*id).append(&mut device.out);
            }
        }
    }

    fn run_timers(&mut self, index: usize, now: Instant, connections: &mut Connections) {
        let Member { device, state, .. } = &mut self.members[index];
        match *state {
            State::Pausing { until } if until <= now => self.dial(index, now, connections),
            State::Asleep if !self.steering.has_sleepers => self.dial(index, now, connections),
            State::Absent | State::Pausing { .. } | State::Asleep => return,
            State::Linked { leave_at, .. } => {
                let is_once = device.spec.connects_once();
                let leaves = match self.steering.roaming {
                    _ if is_once => leave_at <= now,
                    Roaming::Never => false,
                    Roaming::Reluctantly => !self.steering.offers(device.node),
                    Roaming::Freely => leave_at <= now,
                };
                if leaves {
                    let absence =
                        if device.dice.roll(0..3) == 0 { device.dice.millis(0..1_000) } else { Duration::ZERO };
                    self.leave(
                        index,
                        if is_once { State::Absent } else { State::Pausing { until: now + absence } },
                        connections,
                    );
                } else if !device.run_timers(now) {
                    self.fail(index, "no answer", connections);
                }
            }
        }
        self.collect(index);
    }

    fn dial(&mut self, index: usize, now: Instant, connections: &mut Connections) {
        let offered = Vec::from_iter((0..self.steering.nodes.len()).filter(|node| self.steering.offers(*node)));
        if offered.is_empty() {
            return self.fail(index, "no node is ready", connections);
        }
        let (devices, Member { device, state, .. }) = (self.members.len(), &mut self.members[index]);
        let Some(node) = self.balancer.assign(&offered, devices, &mut device.dice) else { return };
        device
            .reports
            .extend(self.setup.is_traced.then(|| Report::Note(format!("connects to {}", self.setup.addresses[node]))));
        match connections.dial(node) {
            Ok(id) => {
                let stay = if device.spec.connects_once() { 0..2_000 } else { 200..10_000 };
                *state = State::Linked { id, leave_at: now + device.dice.millis(stay) };
                device.greet(node, now);
                self.owners.insert(id, index);
            }
            Err(e) => {
                self.balancer.release(node, true);
                self.fail(index, &e.to_string(), connections);
            }
        }
    }

    /// Ends a connection of the member's own accord. One that roams says DISCONNECT only half of the time.
    fn leave(&mut self, index: usize, next: State, connections: &mut Connections) {
        let device = &mut self.members[index].device;
        let is_polite = self.steering.roaming == Roaming::Never || device.dice.roll(0..2) == 0;
        let says_goodbye = is_polite && device.step > Step::Greeting && !device.spec.connects_once();
        device.reports.push(Report::Left);
        match self.unlink(index, next) {
            Some((id, mut last)) if says_goodbye => {
                wire::disconnect(&mut last);
                connections.out(id).append(&mut last);
                connections.close(id);
            }
            Some((id, _)) => connections.abort(id),
            None => {}
        }
    }

    /// Ends a connection or an attempt that has failed, and plans the next one.
    fn fail(&mut self, index: usize, cause: &str, connections: &mut Connections) {
        let Member { device, failures, .. } = &mut self.members[index];
        let (spec, was_ready) = (&device.spec, device.step == Step::Ready);
        *failures = if was_ready { 1 } else { *failures + 1 };
        device.reports.push(Report::Closed(cause.to_owned()));
        let next = if spec.connects_once() {
            State::Absent
        } else if spec.is_sleeper && was_ready && self.steering.has_sleepers {
            device.reports.push(Report::Asleep(device.connection));
            State::Asleep
        } else {
            let pause = device.dice.millis(spec.pause.start..spec.pause.end << spec.doublings.min(*failures - 1));
            State::Pausing { until: Instant::now() + pause }
        };
        if let Some((id, _)) = self.unlink(index, next) {
            connections.abort(id);
        }
    }

    /// Returns the connection that the member had, and its unsent bytes.
    fn unlink(&mut self, index: usize, next: State) -> Option<(usize, Vec<u8>)> {
        let Member { device, state, .. } = &mut self.members[index];
        let State::Linked { id, .. } = std::mem::replace(state, next) else { return None };
        self.owners.remove(&id);
        self.balancer.release(device.node, std::mem::replace(&mut device.step, Step::Greeting) == Step::Greeting);
        Some((id, std::mem::take(&mut device.out)))
    }
}

impl Callbacks for Generator {
    fn packet(&mut self, connections: &mut Connections, id: usize, packet: Packet<'_>) {
        let Some(&index) = self.owners.get(&id) else { return };
        let device = &mut self.members[index].device;
        device.reports.extend(self.setup.is_traced.then(|| trace(packet)).flatten());
        let is_accepted = device.step == Step::Greeting && matches!(packet, Packet::ConnAck { reason: 0, .. });
        // A drained node may have left its cluster before it read the CONNECT.
        if is_accepted && self.steering.nodes[device.node].is_drained {
            self.fail(index, "the node is drained", connections);
        } else {
            self.balancer.pending[device.node] -= usize::from(is_accepted);
            device.receive(packet, Instant::now()).unwrap_or_else(|cause| self.fail(index, &cause, connections));
        }
        self.collect(index);
    }

    fn closed(&mut self, connections: &mut Connections, id: usize, why: &str) {
        let Some(&index) = self.owners.get(&id) else { return };
        self.members[index].device.reports.extend((why == NOT_MQTT).then(|| Report::Corrupt("damaged bytes".into())));
        self.fail(index, why, connections);
        self.collect(index);
    }
}

fn trace(packet: Packet<'_>) -> Option<Report> {
    match packet {
        Packet::Publish { id, dup, payload, .. } => {
            Some(Report::Note(format!("<- Publish {id} dup={dup} {:?}", Message::parse(payload)?.0)))
        }
        Packet::Ack { kind, id, reason } => Some(Report::Note(format!("<- {kind:?} {id} {reason:#x}"))),
        _ => None,
    }
}
