//! Queries about a [`Replica`] and its Raft group, and the small steps that several of its files share.

use consensus::{Effect, NodeKey, Now, codec};

use crate::instance::{ProposalOrigin, Replica};
use crate::notice::{Notice, ReplicaMode};
use crate::remote::wire::{GroupTotals, buffer_frame};
use crate::request::Request;
use crate::sessions::Sessions;

impl Replica {
    pub fn sessions(&self) -> &Sessions {
        self.group.machine()
    }

    /// True once an entry of the Raft log is applied. The empty state of a guest does not show that, but a subgroup always has a log.
    pub(crate) fn has_log(&self) -> bool {
        self.session_group.is_subgroup() || self.sessions().counters.machine_version > 0
    }

    /// True until an entry has ended the rules of a stored log from before version 5. Nothing outside `sessions/` knows those rules.
    pub(super) fn has_old_rules(&self) -> bool {
        let version = self.sessions().counters.machine_version;
        version < consensus::MACHINE_VERSION_MIN
            && (version > 0 || !self.session_group.is_subgroup())
            && !self.is_guest()
    }

    /// True if the Raft log takes the proposals of an [`crate::Import`] now.
    pub fn may_import(&self) -> bool {
        self.mode == ReplicaMode::Ready && !self.shortages.is_short() && !self.group.has_unapplied_salvage()
    }

    pub(crate) fn totals(&self) -> GroupTotals {
        let all @ &Sessions { queued, queued_bytes, .. } = self.sessions();
        let own = GroupTotals { sessions: (all.len() - all.buffers.len()) as u64, queued, queued_bytes };
        self.remote.guest.as_ref().map_or(own, |guest| guest.totals)
    }

    pub(crate) fn largest_queue_bytes(&self) -> u64 {
        self.sweep.survey.largest.first().map_or(0, |queue| queue.bytes)
    }

    pub(crate) fn propose(&mut self, request: &Request<'_>) {
        let mut bytes = Vec::new();
        codec::put(&mut bytes, request);
        self.group.propose(ProposalOrigin::Replica, bytes);
    }

    pub(super) fn notify_all_shards(&mut self, notice: impl Fn() -> Notice) {
        self.group.machine_mut().notify_all_shards(notice);
    }

    /// True while the shards get their notices from an upstream. [`Replica::sessions`] is then empty or out of date.
    pub fn is_guest(&self) -> bool {
        self.remote.guest.is_some() || self.group.is_served()
    }

    /// The node that serves this guest.
    pub fn upstream(&self) -> Option<NodeKey> {
        self.remote.guest.as_ref()?.link.as_ref().filter(|link| link.has_state()).map(|link| link.upstream)
    }

    /// Returns whether this node is the Raft leader; `None` if there is no leader.
    pub fn is_leader(&self, now: Now) -> Option<bool> {
        self.group.leader(now).map(|leader| leader == self.node)
    }

    /// The index of the last entry with a subscription or a barrier that the shards know of.
    pub(super) fn subscribed_in(&self) -> u64 {
        self.remote.guest.as_ref().map_or(self.sessions().counters.subscribed_in, |guest| guest.subscribed_in)
    }

    /// Sends bytes to [`Replica::receive_buffer_frame`] of another node. They may be lost.
    pub(crate) fn send_buffer_frame(&mut self, to: NodeKey, bytes: Vec<u8>) {
        self.remote.out.push(Effect::Send(to, buffer_frame(&bytes)));
    }
}
