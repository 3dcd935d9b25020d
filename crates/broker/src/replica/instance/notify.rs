//! The notices that a replica sends to its shards in each turn, and after a snapshot.

use consensus::{Machine, Now};

use crate::replica::id_filter::IdFilter;
use crate::replica::instance::Replica;
use crate::replica::notice::{Notice, ReplicaMode, ResyncedSession};
use crate::replica::request::{AttachmentToken, Request};
use crate::replica::session::SessionPresence;
use crate::replica::sessions::Sessions;

impl Replica {
    /// Sends the shards the messages that were read from disk, and the backlog summaries of their connections.
    pub(super) fn notify_reads_and_backlogs(&mut self) {
        let (loaded, sessions) = (self.group.take_loaded(), self.group.machine_mut());
        for (ticket, contents) in loaded {
            self.copying.on_blobs_loaded(ticket, &contents);
            self.consumers.on_blobs_loaded(ticket, &contents);
            self.scrubbing.take_if(|own| *own == ticket);
            if let Some((shard, number)) = self.fetches.remove(&ticket) {
                sessions.notify_shard(shard, Notice::Fetched(number, contents));
            }
        }
        while let Some(slot) = sessions.backlogs.pop_first() {
            if let Some(session) = sessions.table.pages.get(slot)
                && let Some(address) = session.local_conn_address(Some(self.node))
            {
                sessions.notify_shard(address.shard, Notice::Backlog(address, session.backlog_summary()));
            }
        }
    }

    /// Tells the shards whether sessions move back into memory. Call it after [`Replica::notify_reads_and_backlogs`], as
    /// shards need the backlogs first.
    pub(super) fn notify_switch_back(&mut self, now: Now) {
        let is_unwanted = self.group.is_disabled_on_all_nodes(now)
            && self.mode == ReplicaMode::Ready
            && self.sessions().has_rules_3();
        if std::mem::replace(&mut self.is_unwanted, is_unwanted) != is_unwanted {
            self.notify_all_shards(|| Notice::Unwanted(is_unwanted));
        }
        let members = self.copying.members.iter().copied().chain([self.node]);
        self.group.machine_mut().end_flushes(members);
    }

    /// Offers the work queues of shared groups to the shards, which take messages for members without replicated sessions.
    pub(super) fn offer_work_queues(&mut self, now: Now) {
        let is_leader = self.group.leader(now) == Some(self.node);
        let Sessions { work_queues, notices, .. } = self.group.machine_mut();
        for (shard, notices) in notices.iter_mut().enumerate().filter(|_| self.mode == ReplicaMode::Ready) {
            let is_in_charge = is_leader && shard == 0;
            notices.extend(work_queues.keys().map(|key| Notice::Offer { key: key.clone(), is_in_charge }));
        }
    }

    pub(super) fn publish_id_filters(&mut self, now: Now) {
        let Sessions { table, wills, .. } = self.sessions();
        let ids = Some([&table.known.filter, &wills.known.filter]).filter(|_| !self.is_incomplete(now));
        if ids != self.ids.as_ref().map(|both| both.each_ref()) {
            self.ids = ids.map(|both| both.map(IdFilter::clone));
            self.group.machine_mut().notify_all_shards(|| Notice::Ids(self.ids.clone()));
        }
    }

    pub(super) fn reset_connections(&mut self) {
        self.notify_all_shards(|| Notice::Reset);
        // The snapshot may list sessions as attached to connections of this node that never got the attach answer.
        if self.sessions().has_clients(self.node) {
            self.propose(&Request::Reset);
        }
    }

    /// Lets the connections continue with the state from a snapshot.
    pub(super) fn resync_connections(&mut self) {
        let sessions = self.group.machine_mut();
        let mut all: Vec<Vec<ResyncedSession>> = sessions.notices.iter().map(|_| Vec::new()).collect();
        for &(_, slot) in sessions.attached.range((self.node, 0)..=(self.node, u32::MAX)) {
            let (session, queue) = (&sessions.table[slot], sessions.table[slot].queue());
            if let SessionPresence::Attached { address, attachment } = session.presence
                && let Some(of_shard) = all.get_mut(usize::from(address.shard))
            {
                let items = queue.window.iter().copied().collect();
                sessions.backlogs.insert(slot);
                let (handle, expiry) = (AttachmentToken { slot, attachment }, session.rules.expiry);
                of_shard.push(ResyncedSession { address, handle, expiry, items });
            }
        }
        sessions.notices.iter_mut().zip(all).for_each(|(notices, held)| notices.push(Notice::Resync(held)));
    }
}
