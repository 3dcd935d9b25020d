//! Ends the flushes for which resumed connections and stand-ins wait, and confirms those of other shards.

use std::collections::btree_map::Entry;

use mqtt::Now;

use super::state::FlushWaiter;
use crate::effects::Effects;
use crate::replica::SessionGroup;
use crate::replica::request::Extension;
use crate::shard::Shard;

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
                FlushWaiter::Connection { slot, serial } => self.request_direct_path(slot, serial),
                FlushWaiter::StandIn(slot) => {
                    if now < flush.give_up_at {
                        self.queue_missed_messages(slot, now);
                    }
                    self.end_stand_in(slot, now, fx);
                }
            }
        }
        if !flush.next.is_empty() {
            self.await_flush(group, flush.next, now);
        }
    }

    /// Confirms a flush at once, unless this shard has just confirmed one. One answer then serves all flushes until the next
    /// sweep, so that many CONNECTs do not cost a request of each shard.
    pub(in crate::sessions) fn confirm_flush(&mut self, group: SessionGroup, index: u64, shards: u16) {
        let (outbox, shard) = (&mut self.sessions.outbox, self.subscriptions.destination.number());
        if outbox.paths.confirmed.entry(group).and_modify(|next| *next = Some((index, shards))).or_default().is_none() {
            outbox.push_extension(group, &Extension::Flushed { index, shard, shards });
        }
    }

    pub(in crate::sessions) fn sweep_path_changes(&mut self, now: Now, fx: &mut impl Effects) {
        for (group, next) in std::mem::take(&mut self.sessions.outbox.paths.confirmed) {
            next.into_iter().for_each(|(index, shards)| self.confirm_flush(group, index, shards));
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
