//! One replica of `raft`: its settings, the times of its elections, and the order of its writes and messages.

use std::collections::VecDeque;

use bytes::Bytes;
use raft::eraftpb::{ConfChange, ConfChangeType, Entry, EntryType, Message, MessageType};
use raft::{Config, RawNode, StateRole};

use crate::archive::EntrySpan;
use crate::frame::{Frame, RaftMessage};
use crate::id::{GroupId, ReplicaId, SeededRng};
use crate::journal::{Journal, RaftRecord, SnapshotHead, StoredHardState};
use crate::ledger::ProposalLedger;
use crate::log::{Log, Replicas, span_entries_from};
use crate::plan::Change;
use crate::timing::{ELECTOR_MS, SILENT_TICKS, STUCK_MS, SUCCESSOR_MS, TICK_MS};
use crate::{Effect, NodeKey, codec};

/// The syncs of one election: the running sync and that of the vote, on the candidate and then on the voters.
const ELECTION_SYNCS: u64 = 4;
const COMMITTED_BYTES_MAX: usize = 16 << 20;

pub(crate) struct RaftEngine {
    pub group: GroupId,
    raw: RawNode<Log>,
    /// The index of the last fully applied entry, and the committed entries after it.
    pub applied: u64,
    pub committed: VecDeque<Entry>,
    /// Raft `Ready` rounds that wait for a disk sync: the sync address, the round number, and the messages to send after the
    /// sync.
    unsynced: VecDeque<(u64, u64, Vec<Message>)>,
    /// The sync addresses of the last write, and of the last write with a new term or vote.
    last_sync: u64,
    vote_sync: u64,
    /// The last term in which a leader was known.
    led_term: u64,
    /// Election timeout in milliseconds. It is chosen here, because the random numbers of `raft` are not reproducible.
    patience: u64,
    /// The successor of this leader, and the ticks for which the hand-over is renewed when Raft gives it up.
    hand_over: Option<(ReplicaId, u64)>,
}

impl RaftEngine {
    pub fn new(group: GroupId, id: ReplicaId, log: Log, applied: u64, heartbeat_tick: usize) -> RaftEngine {
        let config = Config {
            id: id.0,
            applied,
            heartbeat_tick,
            election_tick: SILENT_TICKS as usize,
            min_election_tick: usize::MAX - 1,
            max_election_tick: usize::MAX,
            check_quorum: true,
            pre_vote: true,
            max_size_per_msg: 256 << 10,
            max_inflight_msgs: 32,
            max_committed_size_per_ready: 1 << 20,
            // With `batch_append`, raft 0.7 counts entries as replicated that no follower has.
            batch_append: false,
            ..Config::default()
        };
        let led_term = log.state.term;
        let raw = RawNode::new(&config, log, &slog::Logger::root(slog::Discard, slog::o!()));
        let raw = raw.expect("the settings are valid, and Raft has made the list of replicas");
        RaftEngine {
            group,
            raw,
            applied,
            committed: VecDeque::new(),
            unsynced: VecDeque::new(),
            last_sync: 0,
            vote_sync: 0,
            led_term,
            patience: 0,
            hand_over: None,
        }
    }

    /// Holds back all Raft messages until the journal is synced up to `sync`: only then is the log on disk.
    pub fn wait_for_sync(&mut self, sync: u64) {
        (self.last_sync, self.vote_sync) = (sync, sync);
    }

    /// Returns an engine with the same log under a new replica id.
    pub fn with_replica_id(&self, id: ReplicaId) -> RaftEngine {
        let mut log = self.log().clone();
        log.state.commit = log.state.commit.max(self.applied);
        RaftEngine::new(self.group, id, log, self.applied, self.raw.raft.heartbeat_timeout())
    }

    pub fn id(&self) -> ReplicaId {
        ReplicaId(self.raw.raft.id)
    }

    pub fn log(&self) -> &Log {
        self.raw.store()
    }

    pub fn log_mut(&mut self) -> &mut Log {
        self.raw.mut_store()
    }

    pub fn term(&self) -> u64 {
        self.raw.raft.term
    }

    pub fn leader(&self) -> Option<ReplicaId> {
        Some(ReplicaId(self.raw.raft.leader_id)).filter(|id| id.0 != raft::INVALID_ID)
    }

    pub fn is_leader(&self) -> bool {
        self.raw.raft.state == StateRole::Leader
    }

    /// True for a leader that has applied all entries of earlier leaders and is not handing over.
    pub fn may_propose(&self) -> bool {
        let raft = &self.raw.raft;
        self.is_leader() && raft.apply_to_current_term() && raft.lead_transferee.is_none()
    }

    /// Term and index of the last entry.
    pub fn last_entry_id(&self) -> (u64, u64) {
        (self.raw.raft.raft_log.last_term(), self.raw.raft.raft_log.last_index())
    }

    /// Term and index of the last applied entry.
    pub fn last_applied(&self) -> (u64, u64) {
        (self.raw.raft.raft_log.term(self.applied).expect("the log goes back to the applied entry"), self.applied)
    }

    /// Bytes of the entries that are not applied yet.
    pub fn unapplied_bytes(&self) -> usize {
        self.log().entries_after(self.applied).map(|entry| entry.data.len()).sum()
    }

    pub fn has_work(&self) -> bool {
        self.raw.has_ready() || !self.committed.is_empty()
    }

    /// True if [`RaftEngine::process_ready`] has work to do.
    pub fn has_ready_work(&self, journal: &Journal) -> bool {
        self.has_work() || self.unsynced.front().is_some_and(|(sync, ..)| journal.is_synced(*sync))
    }

    /// True if everything is on disk, and everything committed is applied.
    pub fn is_idle(&self) -> bool {
        self.unsynced.is_empty() && !self.has_work()
    }

    /// The index of the last entry that the leader knows a replica to have (the match index of Raft).
    pub fn match_index(&self, replica: ReplicaId) -> u64 {
        self.raw.raft.prs().get(replica.0).map_or(0, |progress| progress.matched)
    }

    /// True if a replica needs entries that the leader does not have any more.
    pub fn needs_snapshot(&self, replica: ReplicaId) -> bool {
        let raft = &self.raw.raft;
        raft.prs().get(replica.0).is_some_and(|progress| progress.next_idx < raft.raft_log.first_index())
    }

    /// Advances the Raft timers by [`TICK_MS`], and starts an election if one is due. `sync_ms` is the time of a sync.
    pub fn tick(&mut self, sync_ms: u64, dice: &mut SeededRng) {
        self.raw.tick();
        self.hand_over = self.hand_over.and_then(|(to, ticks)| Some((to, ticks.checked_sub(1)?)));
        self.renew_hand_over();
        if self.leader().is_some() {
            (self.led_term, self.patience) = (self.term(), dice.next_in_range(TICK_MS..6 * TICK_MS));
            if self.raw.raft.election_elapsed as u64 > SILENT_TICKS {
                self.forget_leader();
            }
            return;
        }
        // A successor waits for the disks of the voters as long again as for its own, which may just have become slow.
        let is_successor = self.raw.raft.state == StateRole::Candidate && self.patience >= SUCCESSOR_MS;
        if is_successor && !self.unsynced.is_empty() {
            self.patience = (self.patience + TICK_MS).min(SUCCESSOR_MS + STUCK_MS);
        }
        // Pre-votes disturb no other replica, so they repeat quickly. An election that has begun gets the time for its syncs,
        // and a random part of that again. Each term without a leader also doubles the timeout, for disks that have just slowed.
        let terms = self.term().saturating_sub(self.led_term).min(5);
        let syncs = if terms > 0 { ELECTION_SYNCS + self.patience % ELECTION_SYNCS } else { 0 };
        let ticks = ((self.patience << terms) + syncs * sync_ms) / TICK_MS;
        if self.raw.raft.election_elapsed as u64 >= ticks && self.raw.raft.promotable() && self.is_idle() {
            (self.raw.raft.election_elapsed, self.patience) = (0, dice.next_in_range(2 * TICK_MS..6 * TICK_MS));
            let _ = self.raw.campaign();
        }
    }

    /// Lets a leader send its next heartbeat now, unless the last tick has done so.
    pub fn align_heartbeat(&mut self) {
        while self.is_leader() && self.raw.raft.heartbeat_elapsed() > 0 {
            self.raw.tick();
        }
        self.renew_hand_over();
    }

    /// Sets the milliseconds before the next election.
    pub fn set_patience(&mut self, ms: u64) {
        self.patience = ms;
    }

    /// Postpones the next election if this message is part of a hand-over. With syncs that outlast the usual timeout, the
    /// successor would give up before its votes arrive, and the old leader would win again.
    pub fn allow_for_hand_over(&mut self, message: &Message, dice: &mut SeededRng) {
        match message.msg_type {
            MessageType::MsgTimeoutNow if message.term == self.term() => self.patience = SUCCESSOR_MS,
            MessageType::MsgRequestVote if message.term > self.term() && message.context == raft::CAMPAIGN_TRANSFER => {
                self.patience = dice.next_in_range(ELECTOR_MS);
            }
            _ => {}
        }
    }

    /// Commits an unapplied entry that another node knows to be committed. Returns false if the log lacks that entry.
    pub fn commit_entry(&mut self, (term, index): (u64, u64)) -> bool {
        let log = &mut self.raw.raft.raft_log;
        let has_it = term > 0 && index > self.applied && log.match_term(index, term);
        if has_it {
            log.maybe_commit(index, term);
        }
        has_it
    }

    /// Treats the leader as gone: this replica grants votes to others, and soon starts an election.
    pub fn forget_leader(&mut self) {
        if !self.is_leader() {
            (self.raw.raft.leader_id, self.raw.raft.election_elapsed) = (raft::INVALID_ID, 0);
        }
    }

    /// True if a Raft log that has an entry of `term` at `index` conflicts with the entries that this replica has applied.
    pub fn conflicts_with_applied(&self, term: u64, index: u64) -> bool {
        let (applied_term, applied) = self.last_applied();
        index <= applied && term > applied_term
    }

    /// True if this message shows that its leader's Raft log lacks entries that this replica has applied.
    pub fn is_contradicted_by(&self, message: &Message) -> bool {
        message.msg_type == MessageType::MsgAppend
            && message.index <= self.applied
            && message.term >= self.term()
            && (self.conflicts_with_applied(message.log_term, message.index)
                || message.entries.iter().any(|entry| self.conflicts_with_applied(entry.term, entry.index)))
    }

    /// True if a message has entries while too many already wait to be applied. The leader will send the entries again.
    pub fn would_overload(&self, message: &Message) -> bool {
        !message.entries.is_empty()
            && self.committed.iter().map(|entry| entry.data.len()).sum::<usize>() > COMMITTED_BYTES_MAX
    }

    /// Passes a message to Raft. Returns false if it shows that this replica has lost entries which it had confirmed.
    pub fn step(&mut self, message: Message) -> bool {
        let is_heartbeat = message.msg_type == MessageType::MsgHeartbeat && message.term >= self.term();
        if is_heartbeat && message.commit > self.last_entry_id().1 {
            return false;
        }
        if self.yields_to(&message) {
            self.raw.raft.become_follower(self.term(), raft::INVALID_ID);
        }
        // An error is harmless: the sender may have been removed from the group.
        let _ = self.raw.step(message);
        true
    }

    /// True if a rival asks for pre-votes at the same time, and has precedence. Both would get them, and then split the votes.
    fn yields_to(&self, message: &Message) -> bool {
        message.msg_type == MessageType::MsgRequestPreVote
            && self.raw.raft.state == StateRole::PreCandidate
            && self.raw.raft.election_elapsed == 0
            && message.term == self.term() + 1
            && ((message.log_term, message.index), message.from) > (self.last_entry_id(), self.id().0)
    }

    /// Advances the commit index to an entry that another replica has applied. A membership change must not wait for a
    /// leader, because the former voters may be unable to elect one. Vote requests carry the commit index too, but a replica
    /// that has given up its id sends no vote requests.
    pub fn learn_commit(&mut self, (term, index): (u64, u64)) {
        let is_change = |entry: &Entry| entry.index <= index && entry.entry_type != EntryType::EntryNormal;
        if self.leader().is_none()
            && term > 0
            && self.log().entries_after(self.applied).any(is_change)
            && self.raw.raft.raft_log.maybe_commit(index, term)
        {
            // Cancel a running election: votes must not be counted across a membership change.
            self.raw.raft.become_follower(self.term(), raft::INVALID_ID);
        }
    }

    /// Appends an entry. [`RaftEngine::may_propose`] must be true.
    pub fn propose(&mut self, entry: Vec<u8>) {
        debug_assert!(self.may_propose(), "a leader appends only after it has applied the entries of earlier terms");
        self.raw.propose(Vec::new(), entry).expect("a leader that is not handing over takes entries");
    }

    pub fn has_pending_conf_change(&self) -> bool {
        self.raw.raft.has_pending_conf()
    }

    pub fn propose_change(&mut self, change: Change) {
        debug_assert!(!self.has_pending_conf_change(), "the leader makes one membership change at a time");
        // If Raft rejects the membership change, the next planning step proposes it again.
        let _ = self.raw.propose_conf_change(codec::encode(&change), conf_change(change));
    }

    pub fn apply_change(&mut self, change: Change) {
        // An error can be ignored, because all replicas refuse the same membership changes.
        if let Ok(state) = self.raw.apply_conf_change(&conf_change(change)) {
            self.raw.mut_store().replicas = Replicas::from_raft(&state);
        }
        // An earlier leader may have proposed to demote this leader to a learner. Raft would let it keep leading, so step
        // down.
        if self.is_leader() && !self.raw.raft.promotable() {
            self.raw.raft.become_follower(self.term(), raft::INVALID_ID);
        }
    }

    /// Hands the leadership to a replica, while syncs take this time. Raft gives up after a second, and appends entries again.
    /// A successor whose request for votes still waits for its disk would then lose the election.
    pub fn transfer_leadership(&mut self, to: ReplicaId, sync_ms: u64) {
        debug_assert!(self.is_leader() && to != self.id(), "a leader hands over to another replica");
        self.hand_over = Some((to, ELECTION_SYNCS * sync_ms / TICK_MS));
        self.raw.transfer_leader(to.0);
    }

    /// Lets Raft give up the hand-over to a successor that no longer answers.
    pub fn end_hand_over_if(&mut self, is_silent: impl FnOnce(NodeKey) -> bool) {
        self.hand_over.take_if(|(to, _)| is_silent(to.node()));
    }

    fn renew_hand_over(&mut self) {
        match self.hand_over {
            Some(_) if !self.is_leader() => self.hand_over = None,
            Some((to, _)) if self.raw.raft.lead_transferee.is_none() => self.raw.transfer_leader(to.0),
            _ => {}
        }
    }

    /// Passes a leader's snapshot to Raft. Returns true if it replaces the log: a checkpoint must then be written before the
    /// next round.
    pub fn restore_snapshot(&mut self, head: &SnapshotHead, leader: ReplicaId, term: u64) -> bool {
        // Raft panics on a snapshot that no leader can have made.
        if !head.replicas.are_valid() || ![head.index, head.term, term].iter().all(|n| (1..u64::MAX / 2).contains(n)) {
            return false;
        }
        let (msg_type, from, to) = (MessageType::MsgSnapshot, leader.0, self.id().0);
        let mut message = Message { msg_type, from, to, term, ..Message::default() };
        let metadata = message.mut_snapshot().mut_metadata();
        (metadata.index, metadata.term) = (head.index, head.term);
        metadata.set_conf_state(head.replicas.to_raft());
        let restored = |raw: &RawNode<Log>| raw.snap().map(|snapshot| snapshot.get_metadata().index);
        let before = restored(&self.raw);
        self.step(message);
        let is_taken = restored(&self.raw) != before;
        if is_taken {
            *self.raw.mut_store() = Log::empty_after(head.index, head.term, head.replicas.clone());
            self.raw.mut_store().state = self.raw.raft.hard_state();
            (self.applied, self.committed) = (head.index, VecDeque::new());
        }
        is_taken
    }

    /// The snapshot metadata for a state image that is taken now.
    pub fn snapshot_head(&self, ledger: &ProposalLedger) -> SnapshotHead {
        let ((term, index), replicas) = (self.last_applied(), self.log().replicas.clone());
        SnapshotHead { group: self.group, index, term, replicas, ledger: ledger.clone() }
    }

    /// Processes one Raft `Ready`: writes its entries and sends its messages. Returns false if there was nothing to do.
    pub fn process_ready(&mut self, journal: &mut Journal, now: u64, out: &mut Vec<Effect>) -> bool {
        debug_assert!(self.vote_sync <= self.last_sync, "the sync of the last write covers the last vote");
        while let Some((_, round, messages)) = self.unsynced.pop_front_if(|(sync, ..)| journal.is_synced(*sync)) {
            self.raw.on_persist_ready(round);
            self.send(messages, out);
        }
        // The applied index may be ahead of the persisted index, because a snapshot is applied before it is on disk.
        if self.applied <= self.raw.raft.raft_log.persisted {
            self.raw.advance_apply_to(self.applied);
        }
        if !self.raw.has_ready() {
            return false;
        }
        let mut ready = self.raw.ready();
        if ready.must_sync() {
            let (state, written) = (self.raw.raft.hard_state(), &self.log().state);
            let is_vote = (state.term, state.vote) != (written.term, written.vote);
            let locations = journal.append_raft_record(StoredHardState::new(self.id(), &state), ready.entries(), out);
            self.last_sync = journal.sync(now, out);
            if is_vote {
                self.vote_sync = self.last_sync;
            }
            let log = self.raw.mut_store();
            log.state = state;
            for (entry, at) in ready.take_entries().into_iter().zip(locations) {
                assert!(log.append(entry, at), "Raft leaves no gap in its log");
            }
        }
        let mut later = ready.take_persisted_messages();
        // Send heartbeat responses at once: they confirm no entry, and a wait for a slow sync would cost the leader its
        // quorum.
        self.send(later.extract_if(.., |m| m.msg_type == MessageType::MsgHeartbeatResponse).collect(), out);
        // A leader sends entries while it still writes them, but only once its term is on disk: after a crash, a single
        // voter could otherwise reuse that term.
        if journal.is_synced(self.vote_sync) {
            self.send(ready.take_messages(), out);
        } else {
            later.extend(ready.take_messages().into_iter().filter(|m| m.msg_type != MessageType::MsgHeartbeat));
        }
        self.committed.extend(ready.take_committed_entries());
        self.unsynced.push_back((self.last_sync, ready.number(), later));
        self.raw.advance_append_async(ready);
        true
    }

    /// True if the applied index is ahead of the commit index in the journal.
    pub fn has_unwritten_commit(&self) -> bool {
        self.applied > self.log().state.commit
    }

    /// Raises the commit index to the applied index, and returns the hard state to write. The write needs no sync; it lets a
    /// node that starts without a quorum apply these entries.
    pub fn record_commit_index(&mut self) -> StoredHardState {
        debug_assert!(self.applied <= self.log().last(), "the journal has each applied entry");
        self.raw.mut_store().state.commit = self.applied.max(self.log().state.commit);
        StoredHardState::new(self.id(), &self.log().state)
    }

    /// Drops applied entries from the archive, at most up to `index`, while it has more than `kept` bytes.
    pub fn trim_archive(&mut self, index: u64, kept: u64) {
        let applied = self.raw.raft.raft_log.applied;
        self.log_mut().archive.trim(index.min(applied), kept);
    }

    /// Drops applied entries from memory while there are more bytes than `kept`.
    pub fn unload_entries(&mut self, kept: u64) {
        let applied = self.raw.raft.raft_log.applied;
        self.log_mut().unload(applied, kept);
    }

    /// Sends entries that were read from disk to lagging replicas. Returns the entry ranges to read next, each with
    /// about `ahead` further bytes.
    pub fn send_archived_entries(&mut self, follows: impl Fn(NodeKey) -> bool, ahead: u64) -> Vec<EntrySpan> {
        let next_of = |raw: &RawNode<Log>, id: ReplicaId| raw.raft.prs().get(id.0).map_or(0, |own| own.next_idx);
        let is_behind = |id: &ReplicaId| self.log().is_unloaded(next_of(&self.raw, *id)) && follows(id.node());
        let mut wanted = Vec::new();
        for id in self.log().replicas.all().filter(is_behind).collect::<Vec<_>>() {
            let mut next = 0;
            while next < next_of(&self.raw, id) {
                next = next_of(&self.raw, id);
                if self.log().restored_from(next).is_some() {
                    self.raw.raft.send_append(id.0);
                }
            }
            wanted.push(next);
        }
        let log = self.log_mut();
        log.restored.retain(|span| wanted.iter().any(|next| span_entries_from(span, *next).is_some()));
        wanted.retain(|next| log.is_unloaded(*next) && log.restored_from(*next).is_none());
        wanted.into_iter().filter_map(|next| log.archive.span_of(next, ahead)).collect()
    }

    /// Accepts the journal records of an entry range that was read from disk. If a record is damaged, the replicas that need
    /// it get a snapshot instead.
    pub fn restore_span(&mut self, span: &EntrySpan, records: &[Bytes]) {
        let (archive, mut entries) = (&self.log().archive, Vec::new());
        let mut next = span.entries.start.max(archive.base + 1);
        for entry in records.iter().filter_map(|record| RaftRecord::decode(record)).flat_map(|(turn, _)| turn.entries) {
            if next < span.entries.end && (entry.index, entry.term) == (next, archive.term(next)) {
                entries.push(Entry::from(&entry));
                next += 1;
            }
        }
        if next < span.entries.end {
            return self.trim_archive(span.entries.end - 1, 0);
        }
        self.log_mut().restored.push(entries);
    }

    /// The lowest match index of all replicas, on a leader. If a confirmation was lost, replication resumes after that
    /// index.
    pub fn lowest_match_index(&self) -> u64 {
        let all = self.raw.raft.prs().iter().filter(|_| self.is_leader());
        all.map(|(_, progress)| progress.matched).min().unwrap_or(u64::MAX)
    }

    fn send(&self, messages: Vec<Message>, out: &mut Vec<Effect>) {
        out.extend(messages.iter().filter_map(|message| {
            let frame = Frame::Raft(self.group, RaftMessage::new(message)?);
            Some(Effect::Send(ReplicaId(message.to).node(), codec::encode(&frame)))
        }));
    }
}

fn conf_change(change: Change) -> ConfChange {
    let (change_type, replica) = match change {
        Change::Learner(replica) => (ConfChangeType::AddLearnerNode, replica),
        Change::Voter(replica) => (ConfChangeType::AddNode, replica),
        Change::Remove(replica) => (ConfChangeType::RemoveNode, replica),
    };
    ConfChange { change_type, node_id: replica.0, ..ConfChange::default() }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LEADER: ReplicaId = ReplicaId(1);
    const OWN: ReplicaId = ReplicaId(2);

    fn follower() -> RaftEngine {
        let group = GroupId { generation: 1, founded_at: Default::default(), founder: NodeKey::NONE };
        let log = Log::empty_after(1, 1, Replicas { voters: vec![LEADER, OWN], learners: Vec::new() });
        RaftEngine::new(group, OWN, log, 1, 1)
    }

    #[test]
    fn entries_without_a_term_are_not_appended() {
        for (index, log_term, term, last) in [(1, 1, 1, 2), (9, 0, 1, 1), (1, 1, 0, 1)] {
            let (msg_type, from, to, mut engine) = (MessageType::MsgAppend, LEADER.0, OWN.0, follower());
            let entries = vec![Entry { index: index + 1, term, ..Entry::default() }].into();
            let sent =
                Message { msg_type, from, to, term: 1, index, log_term, commit: 99, entries, ..Message::default() };
            if let Some(message) = RaftMessage::new(&sent).unwrap().to_message(&Bytes::new()) {
                engine.step(message);
            }
            assert_eq!(engine.last_entry_id(), (1, last));
        }
    }

    #[test]
    fn a_snapshot_without_a_term_or_with_invalid_replicas_is_refused() {
        let is_taken = |term, voters: &[ReplicaId]| {
            let (mut engine, replicas) = (follower(), Replicas { voters: voters.to_vec(), learners: vec![OWN] });
            let head = SnapshotHead { index: 9, term, replicas, ..engine.snapshot_head(&ProposalLedger::default()) };
            engine.restore_snapshot(&head, LEADER, 1)
        };
        assert!(is_taken(1, &[LEADER]));
        assert!(!is_taken(0, &[LEADER]));
        for voters in [&[][..], &[LEADER, OWN], &[LEADER, ReplicaId(0)]] {
            assert!(!is_taken(1, voters), "{voters:?}");
        }
    }
}
