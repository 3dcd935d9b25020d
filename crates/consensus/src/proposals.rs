//! The proposals of this node that are not applied yet. They are sent to the leader in order, and all again if the leader changes or
//! the first one takes too long. The user of the group limits their number.

use std::collections::VecDeque;

use bytes::Bytes;

use crate::id::GroupId;
use crate::timing::RESEND_MS;

/// Maximum number of bytes of proposals in flight to the leader.
const WINDOW_BYTES: usize = 4 << 20;

/// Implemented by the tag with which the user of a group identifies a proposal.
pub trait ProposalTag {
    /// True if the proposal comes from a client; false for maintenance that each Raft history does by itself. A history with
    /// only maintenance proposals need not be imported.
    fn is_for_client(&self, proposal: &[u8]) -> bool;
}

pub(crate) struct PendingProposal<T> {
    /// The caller's tag. `None` for the group's own proposals, such as the empty proposal that each process sends first.
    pub tag: Option<T>,
    pub seen: u64,
    pub bytes: Bytes,
    is_for_client: bool,
    /// The only Raft history in which the proposal holds. Any other one gets it without its bytes.
    only_in: Option<GroupId>,
}

impl<T> PendingProposal<T> {
    fn new(tag: Option<T>, seen: u64, bytes: Vec<u8>, is_for_client: bool) -> PendingProposal<T> {
        PendingProposal { tag, seen, bytes: bytes.into(), is_for_client, only_in: None }
    }
}

/// A leader, as the receiver of proposals. They are sent again when any of this changes.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) struct LeaderLink {
    /// Each history begins its terms anew.
    pub history: GroupId,
    pub term: u64,
    /// After a split, old frames name a leader before a link can take anything to it.
    pub is_up: bool,
}

pub(crate) struct Proposals<T> {
    pub waiting: VecDeque<PendingProposal<T>>,
    /// Tags of applied proposals that the user has not taken yet.
    pub confirmed: Vec<T>,
    /// The number of the last proposal that was applied.
    applied: u64,
    /// The leader that has got the first `sent` proposals.
    leader: Option<LeaderLink>,
    sent: usize,
    sent_bytes: usize,
    resend_at: u64,
    /// Proposals that [`crate::Machine::salvage`] has saved, until this node has joined the next Raft history. Afterwards
    /// `last_salvaged` is the sequence number of the last of them.
    pub salvaged: Vec<Vec<u8>>,
    last_salvaged: u64,
    /// State of [`Proposals::settled_time`]: its current result, its next result, and the number of applied proposals at
    /// which the next result becomes valid.
    settled: (u64, u64, u64),
}

impl<T> Proposals<T> {
    pub fn new(salvaged: Vec<Vec<u8>>) -> Proposals<T> {
        let waiting = [PendingProposal::new(None, 0, Vec::new(), false)].into();
        Proposals {
            waiting,
            confirmed: Vec::new(),
            applied: 0,
            leader: None,
            sent: 0,
            sent_bytes: 0,
            resend_at: 0,
            salvaged,
            last_salvaged: 0,
            settled: (0, 0, 0),
        }
    }

    pub fn push(&mut self, tag: Option<T>, seen: u64, bytes: Vec<u8>, is_for_client: bool) {
        self.waiting.push_back(PendingProposal::new(tag, seen, bytes, is_for_client));
    }

    pub fn push_for_history(&mut self, history: GroupId, tag: T, seen: u64, bytes: Vec<u8>) {
        let proposal = PendingProposal::new(Some(tag), seen, bytes, false);
        self.waiting.push_back(PendingProposal { only_in: Some(history), ..proposal });
    }

    pub fn has_client_proposals(&self) -> bool {
        self.waiting.iter().any(|waiting| waiting.is_for_client)
    }

    /// Queues the proposals saved from a replaced Raft history first, as the waiting proposals rely on their state.
    pub fn push_salvaged(&mut self) {
        if !self.salvaged.is_empty() {
            (self.sent, self.last_salvaged) = (0, self.applied + self.salvaged.len() as u64);
        }
        for bytes in self.salvaged.drain(..).rev() {
            self.waiting.push_front(PendingProposal::new(None, 0, bytes, true));
        }
    }

    /// Queues the saved proposals last, because the waiting ones already have their numbers in the current Raft history.
    pub fn append_salvaged(&mut self) {
        for bytes in std::mem::take(&mut self.salvaged) {
            self.push(None, 0, bytes, true);
            self.last_salvaged = self.applied + self.waiting.len() as u64;
        }
    }

    pub fn has_unapplied_salvage(&self) -> bool {
        !self.salvaged.is_empty() || self.applied < self.last_salvaged
    }

    /// The next proposal for a leader, with its number. At most `count_max` are in flight.
    pub fn next_to_send(
        &mut self,
        leader: LeaderLink,
        count_max: usize,
        now: u64,
    ) -> Option<(u64, &PendingProposal<T>)> {
        if self.sent == 0 || self.leader != Some(leader) || now >= self.resend_at {
            (self.leader, self.sent, self.sent_bytes, self.resend_at) = (Some(leader), 0, 0, now + RESEND_MS);
        }
        let next =
            self.waiting.get_mut(self.sent).filter(|_| self.sent_bytes < WINDOW_BYTES && self.sent < count_max)?;
        if next.only_in.is_some_and(|history| history != leader.history) {
            next.bytes = Bytes::new();
        }
        self.sent += 1;
        self.sent_bytes += next.bytes.len();
        Some((self.applied + self.sent as u64, next))
    }

    pub fn resend(&mut self) {
        self.resend_at = 0;
    }

    /// Sets the number of applied proposals. It is lower than before if another Raft history has replaced that of this node.
    pub fn confirm(&mut self, applied: u64, now: u64) {
        if applied < self.applied {
            (self.sent, self.last_salvaged) = (0, self.last_salvaged.saturating_sub(self.applied - applied));
            self.push(None, 0, Vec::new(), false);
        }
        let count = applied.saturating_sub(self.applied).min(self.waiting.len() as u64);
        for done in self.waiting.drain(..count as usize) {
            self.confirmed.extend(done.tag);
            self.sent = self.sent.saturating_sub(1);
            self.sent_bytes = self.sent_bytes.saturating_sub(done.bytes.len());
            self.resend_at = now + RESEND_MS;
        }
        self.applied = applied;
    }

    /// Returns a time such that all proposals made before it are applied.
    pub fn settled_time(&mut self, now: u64) -> u64 {
        let (_, next, count) = self.settled;
        if self.waiting.is_empty() || self.applied >= count {
            let settled = if self.waiting.is_empty() { now } else { next };
            self.settled = (settled, now, self.applied + self.waiting.len() as u64);
        }
        self.settled.0
    }

    /// True once the first proposal of this process is applied.
    pub fn is_first_proposal_applied(&self) -> bool {
        self.applied > 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::NodeKey;

    fn history(generation: u32) -> GroupId {
        GroupId { generation, founded_at: Default::default(), founder: NodeKey::NONE }
    }

    #[test]
    fn a_proposal_for_one_history_is_empty_in_the_next() {
        let mut proposals = Proposals::new(Vec::new());
        proposals.confirm(1, 0);
        proposals.push_for_history(history(1), (), 0, vec![7]);
        proposals.push(None, 0, vec![8], true);
        for (generation, first) in [(1, vec![7]), (2, vec![])] {
            let leader = LeaderLink { history: history(generation), term: 2, is_up: true };
            let mut next = || proposals.next_to_send(leader, usize::MAX, 0).map(|(n, it)| (n, it.bytes.to_vec()));
            assert_eq!([next(), next()], [Some((2, first)), Some((3, vec![8]))]);
        }
    }

    #[test]
    fn proposals_are_repeated_for_a_new_history_with_the_same_term_and_for_a_new_link() {
        let mut proposals = Proposals::<()>::new(Vec::new());
        for (generation, is_up) in [(1, false), (1, true), (2, true)] {
            let leader = LeaderLink { history: history(generation), term: 2, is_up };
            let mut next = || proposals.next_to_send(leader, usize::MAX, 0).map(|(number, _)| number);
            assert_eq!([next(), next()], [Some(1), None]);
        }
    }
}
