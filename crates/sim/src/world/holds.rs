//! The means by which a scenario chooses the order of events: a world without delays, and events that wait for their release.

use std::ops::RangeInclusive;

use rand::RngExt;

use super::event::Priority;
use super::{Event, Input, World};
use crate::holds::Holds;
use crate::process::{Host, Process};
use crate::replicated::ReplicaInput;
use crate::shard_io::{ShardMessage, Socket};

/// The time of an event that waits for [`World::release_held`].
pub const HELD: u64 = u64::MAX;

pub(super) fn held_until(holds: &Holds, event: &Event) -> u64 {
    let Event::ToProcess { input, .. } = event else { return 0 };
    match input {
        Input::Replica(ReplicaInput::Disk(job, _)) if holds.syncs && job.is_sync() => HELD,
        Input::Stored { .. } | Input::RecordsSynced if holds.syncs => HELD,
        Input::Shard(_, ShardMessage::Routes(_)) => holds.routes_until,
        Input::Shard(_, ShardMessage::Lane(..)) => holds.lanes_until,
        _ => 0,
    }
}

impl World {
    /// Draws the delay of a queue, a thread or a client's link. An instant world has none.
    pub fn draw_ms(&mut self, range: RangeInclusive<u64>) -> u64 {
        if self.is_instant { 0 } else { self.rng.random_range(range) }
    }

    /// Schedules the held events again, in their order. An event whose hold goes on is held anew.
    pub fn release_held(&mut self) {
        let held = (HELD, Priority::Deferred { since: 0 }, 0)..(HELD, Priority::Normal, 0);
        for ((_, priority, id), event) in self.events.extract_if(held, |_, _| true).collect::<Vec<_>>() {
            self.events.insert((self.now, priority, id), event);
        }
    }

    /// Ends the pause of a process. Its first turn reads all that its clients have sent meanwhile.
    pub fn thaw(&mut self, host: usize) {
        self.hosts[host].paused_until = 0;
        for event in self.events.values_mut() {
            if let Event::ToNode { attempt, bytes, .. } = &mut **event {
                socket_of(&mut self.hosts[host], *attempt).into_iter().for_each(|socket| socket.input.append(bytes));
            }
        }
        self.release_held();
    }

    /// Holds back the frames of the replicas of one host to another.
    pub fn hold_frames(&mut self, from: usize, to: usize) {
        self.hosts[to].holds.frames.entry(from).or_default().is_released = false;
    }

    pub fn release_frames(&mut self, from: usize) {
        for host in 0..self.hosts.len() {
            let Some(held) = self.hosts[host].holds.frames.get_mut(&from) else { continue };
            held.is_released = true;
            self.call_at(self.now, host, Some(0), |_, _| {});
        }
    }

    /// Takes the frames that have to wait out of the input of the next turn, and puts the released ones in.
    pub(super) fn hold_back_frames(&mut self, host: usize) {
        if self.hosts[host].holds.frames.is_empty() {
            return;
        }
        let ids = Vec::from_iter(self.hosts.iter().map(|other| Some(other.process.as_ref()?.identity().id)));
        let Host { process: Some(Process { replicated: own, control, .. }), holds, .. } = &mut self.hosts[host] else {
            return;
        };
        holds.frames.retain(|from, held| {
            held.frames.retain(|(sender, _)| control.node.is_running(*sender));
            held.frames.extend(own.frames.extract_if(.., |(sender, _)| Some(*sender) == ids[*from]));
            let waits = !held.is_released || self.network.is_cut(*from, host);
            if !waits {
                own.frames.append(&mut held.frames);
            }
            waits
        });
    }

    /// The time of the next event.
    pub fn next_at(&self) -> Option<u64> {
        self.events.first_key_value().map(|(key, _)| key.0)
    }

    /// Lets the writes of a node to a client block, or go on.
    pub fn set_write_blocked(&mut self, attempt: u64, is_blocked: bool) {
        let Some(host) = self.client_streams.get(&attempt).map(|stream| stream.host) else { return };
        socket_of(&mut self.hosts[host], attempt).into_iter().for_each(|it| it.flow.is_write_blocked = is_blocked);
        self.client_sends(attempt, Vec::new(), false, 0);
    }
}

fn socket_of(host: &mut Host, attempt: u64) -> Option<&mut Socket> {
    let workers = host.process.as_mut()?.workers.iter_mut();
    workers.flat_map(|worker| worker.io.sockets.iter_mut().flatten()).find(|socket| socket.attempt == attempt)
}
