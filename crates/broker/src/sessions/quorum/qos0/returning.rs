//! The Raft log queues QoS 0 for the sessions of a node that it counts as lost. Such a node gets direct messages again before it
//! learns that. So its connections hold them until a commit shows that they still have their sessions (decisions/replication.md#qos-0-bypasses-the-raft-log).

use std::collections::BTreeMap;

use model::timing::replica::{LAG_MS, SHORT_WAIT_MS};
use mqtt::Now;
use replica::SessionGroups;

use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::wait::{AfterCommit, CommitWait};
use crate::{Directory, Effects, Shard};

impl Shard {
    pub(in crate::sessions) fn release_direct_messages(&mut self, slots: &[u32], serial: u64, fx: &mut impl Effects) {
        for &slot in slots {
            if let Some(feed) = self.sessions.outbox.delivery_feed_mut(slot).filter(|it| it.held_by == Some(serial)) {
                feed.held_by = None;
                self.clients[slot].mailbox.set_has_two_paths(feed.overlap.is_some());
                self.feed_mailbox(slot, fx);
            }
        }
    }
}

impl RaftOutbox {
    /// The groups whose leader this node lacks, or has lacked a moment ago.
    pub(in crate::sessions) fn groups_out_of_touch(&self, now: Now) -> SessionGroups {
        self.groups().iter().filter(|group| self[*group].outage.1.is_none_or(|end| now.since(end) < LAG_MS)).collect()
    }

    /// Holds the direct messages of the sessions in these groups. The wait outlasts the time after which a node ends its
    /// connections if only its peers have a leader.
    pub(in crate::sessions) fn hold_direct_messages(
        &mut self,
        groups: SessionGroups,
        now: Now,
        clients: &mut Directory,
    ) {
        let mut held = BTreeMap::<_, (u64, Vec<u32>)>::new();
        for slot in clients.slots() {
            if let Some(group) = self.attachment_mut(slot).filter(|own| own.switch.is_none()).map(|own| own.group)
                && groups.contains(group)
                && clients[slot].zone.mqueue_store_qos0
                && !clients[slot].subscriptions().is_empty()
                && let Some(feed) = self.ensure_delivery_feed(slot)
            {
                let (serial, slots) = held.entry(group).or_insert_with(|| (clients.next_serial(), Vec::new()));
                feed.held_by = Some(*serial);
                slots.push(slot);
                clients[slot].mailbox.set_has_two_paths(true);
            }
        }
        for (group, (serial, slots)) in held {
            let (batch, until, then) = (self.next_batch(), now.plus(SHORT_WAIT_MS), AfterCommit::HeldQos0(slots));
            self.push_wait(group, CommitWait { batch, slot: 0, serial, since: now, until, is_patient: true, then });
        }
    }
}
