//! Ends the flushes for which resumed connections and stand-ins wait, and confirms those of other shards.

use std::collections::btree_map::Entry;

use mqtt::Now;
use replica::SessionGroup;
use replica::relays::formats::RelayRequest;
use replica::request::Extension;

use super::state::{FlushWaiter, RelayedFlush};
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::{Directory, Effects, Shard};

impl Shard {
    pub(in crate::sessions) fn on_paths_flushed(
        &mut self,
        group: SessionGroup,
        round: u64,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Entry::Occupied(entry) = self.sessions.outbox.paths.flushes.entry(group) else { return };
        if entry.get().round != round {
            return;
        }
        let flush = entry.remove();
        for waiter in flush.waiters {
            match waiter {
                FlushWaiter::Adoption { slot, serial } => self.on_adoption_flushed(slot, serial, now, fx),
                FlushWaiter::Connection { slot, serial } => self.sessions.outbox.request_direct_path(slot, serial, now),
                FlushWaiter::StandIn(slot) => {
                    if now < flush.give_up_at {
                        let registry = &self.sessions.registry;
                        self.sessions.outbox.queue_missed_messages(slot, now, &mut self.clients, registry);
                    }
                    self.end_stand_in(slot, now, fx);
                }
            }
        }
        if !flush.next.is_empty() {
            self.sessions.outbox.await_flush(group, flush.next, now, &mut self.clients);
        }
    }

    pub(in crate::sessions) fn sweep_path_changes(&mut self, now: Now, fx: &mut impl Effects) {
        for (group, next) in std::mem::take(&mut self.sessions.outbox.paths.confirmed) {
            next.into_iter().for_each(|(index, shards)| {
                self.sessions.outbox.confirm_flush(group, index, shards, &mut self.clients)
            });
        }
        let paths = &self.sessions.outbox.paths;
        let stand_ins =
            Vec::from_iter(paths.stand_ins.iter().filter(|(_, it)| it.give_up_at <= now).map(|(slot, _)| *slot));
        let flushes =
            Vec::from_iter(paths.flushes.iter().filter(|(_, it)| it.give_up_at <= now).map(|(of, it)| (*of, it.round)));
        stand_ins.into_iter().for_each(|slot| self.end_stand_in(slot, now, fx));
        flushes.into_iter().for_each(|(group, round)| self.on_paths_flushed(group, round, now, fx));
    }
}

impl RaftOutbox {
    /// Confirms a flush behind the messages of this shard, also the relayed ones. One answer serves all further flushes until the
    /// next sweep, so that many CONNECTs do not cost a request of each shard.
    pub(in crate::sessions) fn confirm_flush(
        &mut self,
        group: SessionGroup,
        index: u64,
        shards: u16,
        clients: &mut Directory,
    ) {
        let shard = self.shard;
        if self.paths.confirmed.entry(group).and_modify(|next| *next = Some((index, shards))).or_default().is_some() {
            return;
        }
        let mut waits = false;
        for source in self.groups().iter() {
            let is_open = self.paths.relayed[source.index()].contains(group)
                || self.paths.relay_waits.values().any(|it| (it.source, it.target) == (source, group));
            if is_open && self[source].is_ready() {
                let (targets, number) = (group.into(), clients.next_serial());
                self.push_extension(source, &Extension::Relay(RelayRequest::Await { targets, shard, number }));
                self.paths.relayed[source.index()].remove(group);
                self.paths.relay_waits.insert(number, RelayedFlush { source, target: group, index, shards });
                waits = true;
            }
        }
        if !waits {
            self.push_extension(group, &Extension::Flushed { index, shard, shards });
        }
    }

    /// Ends a wait for a relay queue, and the earlier ones whose notices are lost.
    pub(in crate::sessions) fn confirm_relayed_flush(&mut self, number: u64) {
        let shard = self.shard;
        let waits = &mut self.paths.relay_waits;
        let Some(&RelayedFlush { source, target, index, shards }) = waits.get(&number) else { return };
        waits.retain(|other, it| *other > number || (it.source, it.target) != (source, target));
        if waits.values().all(|it| (it.target, it.index) != (target, index)) {
            self.push_extension(target, &Extension::Flushed { index, shard, shards });
        }
    }
}
