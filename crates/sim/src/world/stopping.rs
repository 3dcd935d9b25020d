//! The orderly stop of a node with a replica, in the steps of `server/src/run/stopping.rs`. A node that leaves its cluster hands over
//! its vote in the same way.

use broker::EvictionOptions;
use broker::replica::Replicas;
use cluster::Command;

use super::{Event, Report, World};
use crate::process::Host;
use crate::replicated::{Stop, StopStep};
use crate::sink_task::SinkInput;

const STEP_MS: u64 = 10;
/// `node.stop_will_delay`.
const WILL_GRACE_SECS: u32 = 10;
/// Longest times for the clients and for the vote to go to other nodes.
const CLIENTS_MS: u64 = 5_000;
const VOTE_MS: u64 = 7_500;
/// Longest time for the replicas of a node that leaves a divided cluster to move.
const MOVES_MS: u64 = 120_000;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum AfterStop {
    Exit,
    Leave,
}

impl World {
    pub fn stop_in_steps(&mut self, host: usize, after: AfterStop) {
        let (since, is_leave) = (self.now, after == AfterStop::Leave);
        let Some(own) = self.hosts[host].replicated_mut().filter(|own| own.stop.is_none()) else { return };
        let step = if is_leave { StopStep::HandOverVote } else { StopStep::HandOverClients };
        own.stop = Some(Stop { step, since, is_leave });
        self.disturb(format!("n{host} begins to {}", if is_leave { "leave" } else { "stop" }));
        self.push(since, Event::StopStep { host, run: self.hosts[host].run });
    }

    pub(super) fn stop_step(&mut self, host: usize) {
        let now = self.log_clock(host);
        let Some(own) = self.hosts[host].replicated_mut() else { return };
        let Some(Stop { step, since, is_leave }) = own.stop else { return };
        let is_dispensable = own.replicas_mut().is_none_or(|replicas| match is_leave {
            true => replicas.set_leaving(true, now),
            false => replicas.set_stopping(true, now),
        });
        let limit = if is_leave && own.replicas().is_some_and(Replicas::is_divided) { MOVES_MS } else { VOTE_MS };
        let has_sent = is_leave || own.sink_task.as_ref().is_none_or(|task| task.consumer.is_closed());
        match step {
            StopStep::HandOverClients if self.hand_over_clients(host) || now.at >= since + CLIENTS_MS => {
                let stop = Stop { step: StopStep::HandOverVote, since: now.at, is_leave };
                self.hosts[host].replicated_mut().into_iter().for_each(|own| own.stop = Some(stop));
                self.sink_task_input(host, SinkInput::Close);
                self.begin_stop(host);
            }
            // One step passes in any case, so that the last requests of the shards reach the replica.
            StopStep::HandOverVote
                if (is_dispensable && has_sent && now.at > since + STEP_MS) || now.at >= since + limit =>
            {
                if is_leave {
                    self.command(host, Command::Leave);
                } else {
                    self.stop(host);
                    self.reports.push_back(Report::Stopped { host });
                }
                return;
            }
            StopStep::HandOverClients | StopStep::HandOverVote => self.drain(host),
        }
        self.push(now.at + STEP_MS, Event::StopStep { host, run: self.hosts[host].run });
    }

    /// Sends the clients and their wills to the nodes that stay. Returns true if there are none left, or no node stays.
    fn hand_over_clients(&mut self, host: usize) -> bool {
        let stays = |other: &&Host| other.replicated().is_some_and(|own| own.stop.is_none());
        let staying: Vec<_> =
            self.hosts.iter().filter(stays).flat_map(|other| &other.process).map(|p| p.identity().id).collect();
        let Some((process, now)) = self.process(host) else { return true };
        let peers = staying.iter().filter(|peer| process.control.node.is_running(**peer));
        let recipients: Vec<_> = peers.filter_map(|peer| process.control.destination_of(*peer)).collect();
        let eviction = EvictionOptions { is_stop: true, server_reference: None, will_grace_secs: WILL_GRACE_SECS };
        let left = (0..process.workers.len()).filter(|_| !recipients.is_empty()).map(|shard| {
            process.shard_input(shard, now, |shard, now, fx| {
                shard.evict_clients(usize::MAX, &eviction, now, fx);
                shard.pass_on_wills(&recipients, now, fx);
                let left = shard.remaining_client_counts();
                left.connections + left.sessions + left.wills
            })
        });
        left.sum::<u64>() == 0
    }
}
