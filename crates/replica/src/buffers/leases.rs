//! The status and the lease of a buffer, as one node sees them. Only nodes with a replica of its group take the lease.

use consensus::{Blob, NodeKey, Now, codec};
use model::timing::replica::{LEASE_MS, LEASE_OF_DOWN_MS, PREFERENCE_MS, RENEW_MS};
use mqtt::Epoch;

use super::BufferConsumer;
use crate::buffer_query::BufferStatus;
use crate::instance::{ProposalOrigin, Replica};
use crate::notice::ReplicaMode;
use crate::records::Buffer;
use crate::request::{BufferRequest, Extension};
use crate::sessions::buffers::{Inheritance, Lease};

impl Replica {
    /// Returns the status of a buffer, with the slot and the lease of the session that stores its records.
    pub(super) fn inspect_buffer(&self, buffer: &Buffer) -> (BufferStatus, Option<(u32, Lease)>) {
        if self.is_guest() {
            let status = self.consumers.sizes.as_ref().map(|sizes| sizes.status_of(buffer)).unwrap_or_default();
            return (BufferStatus { is_absent: status.is_absent && self.mode != ReplicaMode::Waiting, ..status }, None);
        }
        let sessions = self.sessions();
        let Some(slot) = sessions.find_buffer(&buffer.id) else {
            return (BufferStatus { is_absent: self.mode != ReplicaMode::Waiting, ..BufferStatus::default() }, None);
        };
        let (lease, queue) = (Lease::from_session(&sessions.table[slot]), sessions.table[slot].queue());
        let dead = sessions.find_buffer(&buffer.dead_id).map(|slot| sessions.table[slot].queue());
        let status = BufferStatus {
            is_absent: false,
            // Until a restarted node has caught up with the Raft log, it may show a lease that ended long ago.
            is_owner: lease.owner == Some(self.node) && self.group.has_caught_up_since_start(),
            is_reporter: match lease.owner {
                Some(owner) if self.can_send(owner) => owner == self.node,
                _ => self.is_preferred_for(&buffer.id),
            },
            is_owner_failing: lease.is_failing,
            records: queue.len(),
            dead_letters: dead.as_ref().map_or(0, |dead| dead.len()),
            bytes: queue.bytes(),
            letter_bytes: dead.as_ref().map_or(0, |dead| dead.bytes()),
            first_letter: dead.and_then(|dead| dead.iter(0).next()).map(|item| item.record_id()),
            oldest: queue.iter(0).find_map(|item| Some(Epoch(item.stored?.created))),
            has_inherited: lease.has_inherited(&sessions.table[slot]),
        };
        (status, Some((slot, lease)))
    }

    /// Renews this node's lease of a buffer, or takes over a lease that has ended. An empty buffer causes no Raft log
    /// entries.
    pub(super) fn renew_or_acquire_lease(
        &mut self,
        consumer: &mut BufferConsumer,
        lease: Lease,
        status: BufferStatus,
        now: Now,
    ) {
        debug_assert!(!self.is_guest(), "only a node with a replica takes a lease");
        let (id, reaches_sink) = (&consumer.buffer.id, consumer.poll.reaches_sink);
        let awaits_first =
            lease.inheritance == Some(Inheritance::AwaitsFirst) && !self.consumers.is_drained_in_first(id);
        if awaits_first || !self.can_send(self.node) {
            return consumer.watched = None;
        }
        let is_failing = reaches_sink == Some(false);
        let wait = match lease.owner {
            _ if status.is_owner && lease.is_failing != is_failing => 0,
            Some(owner) if !status.is_owner && !self.can_send(owner) => LEASE_OF_DOWN_MS,
            // Keep the lease owner's renewal timer running while the buffer is empty, because other nodes may already see
            // records that the owner does not see yet.
            Some(_) if status.is_owner => {
                if status.records > 0 {
                    RENEW_MS
                } else {
                    u64::MAX
                }
            }
            Some(_) if status.records == 0 => return consumer.watched = None,
            Some(_) if lease.is_failing && reaches_sink == Some(true) => 0,
            Some(_) => LEASE_MS,
            None if self.is_preferred_for(id) => 0,
            None => PREFERENCE_MS,
        };
        consumer.watched.take_if(|(watched, _)| *watched != lease);
        let (_, since) = *consumer.watched.get_or_insert((lease, now.at));
        if now.at.saturating_sub(since) >= wait && !std::mem::replace(&mut consumer.is_claiming, true) {
            let mut request = Vec::new();
            Extension::Buffer(id, BufferRequest::Claim { renewed: lease.renewed, is_failing })
                .encode_into(&mut request);
            self.group.propose(ProposalOrigin::Claim(id.clone()), request);
            self.consumers.needs_turn = true;
        }
    }

    /// True if rendezvous hashing assigns the buffer to this node. Without it, the Raft leader would win every lease.
    fn is_preferred_for(&self, id: &str) -> bool {
        let rank = |node: &NodeKey| {
            let mut bytes = Vec::new();
            codec::put(&mut bytes, &(id, node));
            if self.sessions().group.is_subgroup() {
                codec::put(&mut bytes, &self.sessions().group);
            }
            Blob::new(0, &bytes).sum
        };
        let mut rivals = self.running.iter().filter(|other| self.can_send(**other));
        self.can_send(self.node) && rivals.all(|other| rank(other) < rank(&self.node))
    }

    /// True if a node runs and has a replica with the records. In the undivided group every node has a replica.
    fn can_send(&self, node: NodeKey) -> bool {
        (node == self.node || self.running.contains(&node))
            && (!self.sessions().group.is_subgroup() || self.group.voter_nodes().any(|voter| voter == node))
    }
}
