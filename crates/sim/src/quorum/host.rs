//! A host with its disk and its clock, and the turns of its process.

use broker::replicated::{Output, Replica, ReplicaMetrics, Sessions};
use broker::routes::Change;
use broker::{ConnId, SessionDurability};
use consensus::{Blob, Effect, NodeKey, Read, Setup, Standing, Uptime};
use mqtt::{Epoch, Now, Version};
use rand::RngExt;
use rand::rngs::StdRng;

use super::disk::Disk;
use super::process::Process;
use super::sender::SenderInput;
use super::{Event, World};

/// Milliseconds between a client and its node.
pub(super) const CLIENT_MS: u64 = 2;

pub(super) enum Input {
    Wake,
    /// The node looks at who runs.
    View,
    Frame(NodeKey, Vec<u8>),
    /// For the process with this number.
    Synced(u64, u64),
    Read(u64, u64, Read),
    CheckpointWritten(u64, u64, bool),
    Routes(u64, Vec<Change>),
    Sender(u64, SenderInput),
    /// From the client with this attempt.
    Connect(u64, Version, Vec<u8>),
    Bytes(u64, Vec<u8>),
    Close(u64),
}

pub(super) struct Host {
    pub key: NodeKey,
    pub disk: Disk,
    pub process: Option<Process>,
    /// An operator keeps it down.
    pub is_retired: bool,
    /// The setting and the release of its next process.
    pub durability: SessionDurability,
    pub rules: u8,
    pub run: u64,
    /// Its wall clock at the time 0.
    pub epoch: u64,
    pub paused_until: u64,
    /// Inputs that have come during a pause.
    backlog: Vec<Input>,
    wake_at: u64,
    /// The arrival of the last frame to each host.
    sent_until: [u64; 5],
    /// The longest time of a sync or a frame.
    slowness: u64,
}

impl Host {
    pub fn new(rng: &mut StdRng) -> Host {
        let (key, slowness) = (NodeKey::of(rng.random()), [2, 2, 10, 40][rng.random_range(0..4)]);
        let (disk, backlog, sent_until) = Default::default();
        Host {
            key,
            disk,
            process: None,
            is_retired: false,
            durability: SessionDurability::Quorum,
            rules: Sessions::RULES,
            run: 0,
            epoch: 1 << 40,
            paused_until: 0,
            backlog,
            wake_at: 0,
            sent_until,
            slowness,
        }
    }

    fn clock(&self, now: u64) -> consensus::Now {
        consensus::Now { at: now, unix: self.epoch + now }
    }

    pub fn is_ready(&self, now: u64) -> bool {
        self.process.as_ref().is_some_and(|process| process.replica.is_ready(self.clock(now)))
    }

    pub fn metrics(&self, now: u64) -> Option<ReplicaMetrics> {
        self.process.as_ref()?.replica.metrics(self.clock(now))
    }
}

impl World {
    pub(super) fn start(&mut self, n: usize) {
        if self.hosts[n].process.is_some() || self.hosts[n].is_retired {
            return;
        }
        self.trace(format_args!("n{n} starts"));
        let (host, seed) = (&mut self.hosts[n], self.rng.random());
        let mut recovery = host.disk.recover(seed);
        for (disk, fork) in &mut host.disk.set_aside {
            recovery.salvage(disk.recover(0), *fork);
        }
        (host.run, host.paused_until) = (host.run + 1, 0);
        let log_bytes = [2_000, 20_000, 1 << 20][self.rng.random_range(0..3)];
        let uptime = Uptime { boot: 1 + seed % 2, ms: 0 };
        let (is_wanted, rules) = (host.durability == SessionDurability::Quorum, host.rules);
        let (move_rate, alone_after) =
            (Some(50_000).filter(|_| seed % 3 == 0), self.is_pair.then_some(500 + seed % 2_000));
        let setup = Setup {
            node: host.key,
            run: host.run,
            seed,
            is_wanted,
            voters: 3,
            log_bytes,
            move_rate,
            alone_after,
            rules,
            uptime,
        };
        let replica = Replica::new(setup, recovery, host.clock(self.now));
        let process = host.process.insert(Process::new(replica, host.durability, seed));
        // The release with the first rules has no rule engine.
        if let Some(sink) = self.sink.as_ref().filter(|_| is_wanted && rules == Sessions::RULES) {
            process.add_rule(sink.bytes_max, seed);
        }
        self.take(n, Input::View);
        self.input(n, Input::Wake);
        self.update_views(1..300);
    }

    /// Ends a process, and starts the next one later.
    pub(super) fn kill(&mut self, n: usize) {
        let Some(process) = self.hosts[n].process.take() else { return };
        for socket in process.io.sockets {
            self.close(socket.attempt);
        }
        let longest = if self.rng.random_ratio(1, 8) { 14_000 } else { 2_000 };
        self.after(1..longest, Event::Start(n));
        self.update_views(1..longest / 7);
    }

    pub(super) fn update_views(&mut self, delay: std::ops::Range<u64>) {
        (0..self.hosts.len()).for_each(|n| self.after(delay.clone(), Event::Input(n, Input::View)));
    }

    fn close(&mut self, attempt: u64) {
        self.at(self.now + CLIENT_MS, Event::Output { attempt, bytes: Vec::new(), is_closed: true });
    }

    pub(super) fn input(&mut self, n: usize, input: Input) {
        let host = &mut self.hosts[n];
        if self.now < host.paused_until {
            return host.backlog.push(input);
        }
        std::mem::take(&mut host.backlog).into_iter().for_each(|input| self.take(n, input));
        self.take(n, input);
        self.turn(n);
    }

    fn view(&mut self, n: usize) -> Vec<(NodeKey, Standing)> {
        let others = self.hosts.iter().enumerate().filter(|(other, _)| *other != n).map(|(other, host)| {
            let is_running = host.process.is_some() && !self.cuts.contains(&(other, n));
            let away =
                if self.rng.random_ratio(1, 10) && self.now > 0 { Standing::Absent } else { Standing::Down };
            (host.key, if is_running { Standing::Running } else { away })
        });
        let down = self.down.iter().map(|key| (*key, Standing::Down));
        others.chain(down).chain(self.gone.iter().map(|key| (*key, Standing::Gone))).collect()
    }

    fn take(&mut self, n: usize, input: Input) {
        let view = if let Input::View = input { self.view(n) } else { Vec::new() };
        let host = &mut self.hosts[n];
        let now = host.clock(self.now);
        match (input, &mut host.process) {
            (Input::Connect(attempt, version, bytes), Some(process))
                if process.replica.is_ready(now) && !process.is_stopping =>
            {
                process.accept(attempt, version, bytes);
            }
            (Input::Connect(attempt, ..), _) => self.close(attempt),
            (Input::View, Some(process)) => process.replica.set_nodes(&view, now),
            (Input::Frame(from, frame), Some(process)) => process.replica.receive(from, &frame.into(), now),
            (Input::Synced(run, number), Some(process)) if run == host.run => {
                let copied = host.disk.synced;
                (host.disk.synced, host.disk.is_torn) =
                    (number, host.disk.is_torn && number <= host.disk.synced);
                host.disk.is_copy &= number <= copied;
                process.replica.synced(number);
            }
            (Input::Read(run, ticket, read), Some(process)) if run == host.run => {
                process.replica.was_read(ticket, host.disk.read(&read))
            }
            (Input::CheckpointWritten(run, ticket, is_done), Some(process)) if run == host.run => {
                process.replica.checkpoint_written(ticket, is_done, now)
            }
            (Input::Routes(run, changes), Some(process)) if run == host.run => {
                changes.iter().for_each(|change| process.io.interest.apply(change));
                process.replica.routes_in();
            }
            (Input::Sender(run, input), Some(Process { sender: Some(sender), .. })) if run == host.run => {
                sender.receive(input, now)
            }
            (Input::Bytes(attempt, bytes), Some(process)) => {
                if let Some(socket) = process.io.find(attempt) {
                    socket.input.extend(bytes);
                }
            }
            (Input::Close(attempt), Some(process)) => {
                process.shard.closed(ConnId(attempt as u32), Now(now.at), &mut process.io);
                process.io.sockets.retain(|socket| socket.attempt != attempt);
            }
            _ => {}
        }
    }

    fn turn(&mut self, n: usize) {
        let host = &mut self.hosts[n];
        let (now, clock, run) = (Now(self.now), host.clock(self.now), host.run);
        let Some(process) = &mut host.process else { return };
        process.io.epoch = Epoch(clock.unix);
        while process.read(self.has_bursts, &mut self.history, now) {}
        process.shard.expire(now, &mut process.io);
        if let Some(batch) = process.shard.take_batch(now) {
            process.replica.submit(batch, clock);
        }
        let sender = process.sender.as_mut().zip(self.sink.as_ref());
        let attempts =
            sender.map(|(sender, sink)| sender.turn(&mut process.replica, sink.is_reached_by(n), clock));
        let Output { effects, notices, routes, imported } = process.replica.turn(clock);
        let answers = process.replica.take_buffer_answers();
        process.importing -= imported;
        if imported > 0 && process.importing == 0 {
            host.disk.set_aside.remove(0);
        } else if process.importing == 0 {
            begin_import(process, &host.disk);
        }
        for (_, notices) in notices {
            process.shard.receive_notices(notices, now, &mut process.io);
        }
        while process.shard.has_unopened() && self.rng.random_bool(0.5) {
            process.shard.open_next(now, &mut process.io);
        }
        while process.read(self.has_bursts, &mut self.history, now) {}
        let written = process.io.sockets.iter_mut().filter(|socket| socket.ended || !socket.out.is_empty());
        let outputs: Vec<Event> = written
            .map(|s| Event::Output { attempt: s.attempt, bytes: s.out.take_bytes(), is_closed: s.ended })
            .collect();
        process.io.sockets.retain(|socket| !socket.ended);
        let is_used = |attempt: &u64| self.devices.iter().any(|device| device.has_connection(*attempt));
        self.history.counts.dismissed += process.io.dismissed.drain(..).filter(is_used).count() as u64;
        let has_stopped = process.is_stopping && process.replica.set_stopping(true, clock);
        let shard = if process.shard.has_unopened() { Some(now) } else { process.shard.wake_at() };
        let sender = process.sender.as_ref().and_then(|sender| sender.wake_at(clock));
        let due = shard.into_iter().chain(sender).map(|at| at.0).chain(process.replica.wake_at(clock)).min();
        if let Some(due) =
            due.map(|due| due.max(now.0 + 1)).filter(|due| host.wake_at <= now.0 || *due < host.wake_at)
        {
            host.wake_at = due;
            self.at(due, Event::Input(n, Input::Wake));
        }
        outputs.into_iter().for_each(|output| self.at(now.0 + CLIENT_MS, output));
        if !routes.is_empty() {
            self.after(0..5, Event::Input(n, Input::Routes(run, routes)));
        }
        effects.into_iter().for_each(|effect| self.carry_out(n, effect));
        for (query, answer) in answers {
            let delay = self.rng.random_range(0..3);
            self.tell_sender(n, delay, SenderInput::Answer(query, answer));
        }
        attempts.into_iter().flatten().for_each(|(attempt, rows)| self.send_to_sink(n, attempt, rows));
        if has_stopped {
            self.trace(format_args!("n{n} has stopped"));
            self.kill(n);
        }
    }

    fn carry_out(&mut self, n: usize, effect: Effect) {
        let to = if let Effect::Send(key, _) = effect {
            self.hosts.iter().position(|host| host.key == key)
        } else {
            None
        };
        let host = &mut self.hosts[n];
        let (key, run, done) = (host.key, host.run, self.now + self.rng.random_range(1..=host.slowness));
        match effect {
            Effect::Send(_, frame) => {
                let Some(to) =
                    to.filter(|to| !self.cuts.contains(&(n, *to)) && !self.rng.random_bool(self.loss))
                else {
                    return;
                };
                let done = done.max(host.sent_until[to]);
                host.sent_until[to] = done;
                self.at(done, Event::Input(to, Input::Frame(key, frame)));
            }
            Effect::Append(address, record) => host.disk.append(address, &record),
            Effect::Sync(number) => {
                let done = done.max(host.disk.busy_until);
                host.disk.busy_until = done;
                self.at(done, Event::Input(n, Input::Synced(run, number)));
            }
            Effect::Read(ticket, read) => self.at(done, Event::Input(n, Input::Read(run, ticket, read))),
            Effect::Repair(address, bytes) => host.disk.repair(address, &bytes),
            Effect::Checkpoint(ticket, step) => {
                let (done, is_done) = (done.max(host.disk.busy_until), !self.rng.random_bool(self.loss));
                if is_done {
                    host.disk.write_checkpoint(step);
                }
                self.at(done, Event::Input(n, Input::CheckpointWritten(run, ticket, is_done)));
            }
            Effect::SetAside(fork) => {
                let copy = host.disk.clone();
                host.disk.set_aside.push((copy, fork));
            }
            Effect::Clear => host.disk.clear(),
            Effect::Event(event) => {
                self.trace(format_args!("n{n} {event:?}"));
                self.history.count(&event);
                self.aim_at(n, &event);
            }
        }
    }
}

/// Proposes all of the oldest journal that was set aside.
fn begin_import(process: &mut Process, disk: &Disk) {
    let Some((mut disk, fork)) = disk.set_aside.first().filter(|_| process.replica.may_import()).cloned()
    else {
        return;
    };
    let mut recovery = disk.recover(0);
    let drafts = recovery.final_state().import(fork, process.replica.sessions().known());
    for effect in recovery.take_effects() {
        if let Effect::Append(address, record) = effect {
            disk.append(address, &record);
        }
    }
    let proposals = drafts.map(|draft| {
        let all = disk.read(&Read::Bytes(draft.blobs.iter().map(Blob::range).collect()));
        (draft.finish)(
            draft.blobs.iter().zip(all).map(|(blob, bytes)| blob.matches(&bytes).then_some(bytes)).collect(),
        )
    });
    for proposal in proposals.chain([Vec::new()]) {
        process.replica.import(proposal);
        process.importing += 1;
    }
}
