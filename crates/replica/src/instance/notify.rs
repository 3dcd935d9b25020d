//! The notices that a replica sends to its shards in each turn, and after a snapshot.

use consensus::{Effect, Event, Machine, Now};

use crate::id_filter::IdFilter;
use crate::instance::Replica;
use crate::notice::{Notice, ReplicaMode};
use crate::request::Request;
use crate::sessions::Sessions;

impl Replica {
    /// Tells the shards if a snapshot or another Raft history has replaced the state. They must not get the entries after a
    /// snapshot without the entries before it.
    pub(super) fn handle_replaced_state(&mut self, effects: &[Effect], now: Now) {
        let events = || effects.iter().filter_map(|e| if let Effect::Event(event) = e { Some(event) } else { None });
        // A guest gets its notices from its upstream, so a new local state does not affect its shards. A divergence does: the
        // shards have then seen entries that the group lacks.
        let is_guest = self.remote.guest.is_some();
        let is_replaced = events().any(|event| match event {
            Event::Installed { is_sequel: false, .. } | Event::Discarded | Event::Outgrown => !is_guest,
            event => *event == Event::Diverged,
        });
        let has_snapshot = events().any(|event| matches!(event, Event::Installed { .. }));
        if let Some(guest) = self.remote.guest.as_mut().filter(|_| has_snapshot) {
            guest.snapshot_index = self.group.applied_index();
        }
        let is_installed = !is_guest && has_snapshot;
        if is_replaced {
            self.consumers.invalidate_cursors();
        }
        if is_replaced || self.has_lagged_too_long(now) {
            self.reset_connections();
        } else if is_installed && self.group.has_caught_up_since_start() {
            self.resync_connections();
        }
        if is_installed {
            self.rezoning.restart();
        }
    }

    /// Sends the shards the messages that were read from disk, and the backlog summaries of their connections.
    pub(super) fn notify_reads_and_backlogs(&mut self) {
        for (ticket, contents) in self.group.take_loaded() {
            self.copying.on_blobs_loaded(ticket, &contents);
            self.consumers.on_blobs_loaded(ticket, &contents);
            self.on_declared_loaded(ticket, &contents);
            self.finish_load_for_guest(ticket, &contents);
            self.scrubbing.take_if(|own| *own == ticket);
            if let Some((shard, number, _)) = self.fetches.remove(&ticket) {
                self.group.machine_mut().notify_shard(shard, Notice::Fetched(number, contents));
            }
        }
        if let denied @ 1.. = std::mem::take(&mut self.group.machine_mut().denied) {
            self.group.machine_mut().notify_shard(0, Notice::Denied(denied));
        }
        let own = self.remote.guest.is_none().then_some(self.node);
        self.group.machine_mut().notify_backlogs(own);
    }

    /// Tells the shards whether sessions move back into memory. Call it after [`Replica::notify_reads_and_backlogs`], as
    /// shards need the backlogs first.
    pub(super) fn notify_switch_back(&mut self, now: Now) {
        let is_unwanted = self.group.is_disabled_on_all_nodes(now) && self.mode == ReplicaMode::Ready;
        if std::mem::replace(&mut self.is_unwanted, is_unwanted) != is_unwanted {
            self.notify_all_shards(|| Notice::Unwanted(is_unwanted));
        }
        let members = self.copying.members.iter().copied().chain([self.node]);
        self.group.machine_mut().end_flushes(members, self.running.iter().copied().chain([self.node]));
    }

    /// Offers the work queues of shared groups to the shards, which take messages for members without replicated sessions.
    pub(super) fn offer_work_queues(&mut self, now: Now) {
        if self.mode != ReplicaMode::Ready || self.is_guest() {
            return;
        }
        let (is_leader, sessions) = (self.is_in_charge_of_queues(now), self.group.machine_mut());
        let waiting = sessions.work_queues.iter().filter(|(_, queue)| queue.backlog.len > 0);
        for key in Vec::from_iter(waiting.map(|(key, _)| key.clone())) {
            for (shard, notices) in sessions.notices.iter_mut().enumerate() {
                notices.push(Notice::Offer { key: key.clone(), is_in_charge: is_leader && shard == 0 });
            }
            sessions.notify_guests(|| Notice::Offer { key: key.clone(), is_in_charge: false });
        }
    }

    pub(super) fn publish_id_filters(&mut self, now: Now) {
        let Sessions { table, wills, .. } = self.sessions();
        let ids = match &self.remote.guest {
            Some(guest) => guest.ids.as_ref().map(|ids| [&ids.filter; 2]),
            None => Some([&table.known.filter, &wills.known.filter]),
        };
        let ids = ids.filter(|_| !self.is_incomplete(now));
        if ids != self.ids.as_ref().map(|both| both.each_ref()) {
            self.ids = ids.map(|both| both.map(IdFilter::clone));
            self.group.machine_mut().notify_all_shards(|| Notice::Ids(self.ids.clone()));
        }
    }

    pub(crate) fn reset_connections(&mut self) {
        self.notify_all_shards(|| Notice::Reset);
        // The snapshot may list sessions as attached to connections of this node that never got the attach answer.
        if self.is_guest() || self.sessions().has_clients(self.node) {
            self.propose(&Request::Reset);
        }
    }

    /// Sends the shards the current state of their sessions, so that their connections can go on after missed notices.
    pub(crate) fn resync_connections(&mut self) {
        let sessions = self.group.machine_mut();
        let all = sessions.sessions_for_resync(self.node);
        sessions.resync_shards(all);
    }
}
