//! A node that joins or leaves a cluster deletes all its data.

use cluster::WipeReason;

use super::{Event, World};
use crate::control::{CLIENTS, RetainedStore, ShardMessage};
use crate::network::Role;

impl World {
    /// Deletes everything that a node has: the sessions and tables first, through their usual effects, then the rest.
    pub(super) fn wipe(&mut self, host: usize, why: &WipeReason) {
        self.disturb(format!("n{host} is wiped: {why:?}"));
        self.oracle.node_lost(host, self.now, true);
        self.oracle.retained.clear();
        self.oracle.wiped_at = self.now;
        let Some((process, now)) = self.process(host) else { return };
        for shard in 0..process.workers.len() {
            process.shard_input(shard, now, |shard, now, fx| shard.wipe(now, fx));
        }
        self.wipe_replica(host, why);
        while self.handle_control_messages(host) {}
        if let Some((process, _)) = self.process(host) {
            let control = &mut process.control;
            control.rounds.clear();
            control.exclusive.clear(&mut control.exclusive_effects);
        }
        self.exclusive_effects(host);
        let Some((process, now)) = self.process(host) else { return };
        for worker in &mut process.workers {
            worker.io.lanes_out.clear();
            worker.io.lanes_in.clear();
            worker.io.storing.clear();
        }
        let control = &mut process.control;
        // The id of a replicated session stays claimed until the Raft log has confirmed the end of its connection.
        let mut tables = control.own_tables.iter().filter(|(id, _)| **id != CLIENTS || process.replicated.is_none());
        assert!(tables.all(|(_, table)| table.is_empty()), "an empty node owns nothing: {:?}", control.own_tables);
        control.forget_peers();
        control.waiters.clear();
        control.sync_requests.clear();
        control.store = RetainedStore::default();
        process.node_input(now, |node, fx| node.finish_wipe(now, fx));
        for (key, value) in &process.control.own_tables[&CLIENTS] {
            process.node.record_table_change(CLIENTS, key, None, Some(value));
        }
        self.hosts[host].disk.retained.clear();
        let streams = self.streams_with(|end| end.host == host && !matches!(end.role, Role::Control(_)));
        self.break_streams(&streams);
    }

    /// Handles the messages of a node's shards to control, and drops all others inside the node, because they come from peers of
    /// the old cluster. Returns true if there were any.
    fn handle_control_messages(&mut self, host: usize) -> bool {
        let is_inside = |event: &Event| match event {
            Event::ToShard { message: ShardMessage::Notices(_), .. } => false,
            Event::ToControl { host: of, .. } | Event::ToShard { host: of, .. } | Event::Stored { host: of, .. } => {
                *of == host
            }
            _ => false,
        };
        let events: Vec<_> = self.events.extract_if(.., |_, event| is_inside(event)).map(|(_, event)| *event).collect();
        let Some(process) = &mut self.hosts[host].process else { return false };
        let mut new = Vec::new();
        for (shard, worker) in process.workers.iter_mut().enumerate() {
            new.extend(worker.io.to_control.drain(..).map(|message| (shard, message)));
            worker.io.to_siblings.clear();
        }
        let any = !events.is_empty() || !new.is_empty();
        for event in events {
            if let Event::ToControl { shard, messages, .. } = event {
                messages.into_iter().for_each(|message| self.control_message(host, shard, message));
            }
        }
        for (shard, message) in new {
            self.control_message(host, shard, message);
        }
        any
    }
}
