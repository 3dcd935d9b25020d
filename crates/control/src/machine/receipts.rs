//! Receipts for records of the replicated maps (decisions/sessions.md#receipts-for-retained-messages-and-access-changes). A peer gets the records in
//! a request, and answers when it has synced them. A retained message needs one receipt. An operator's deletion of it, and a change of users, rights
//! or bans, need a majority. This node runs one sync at a time, and all that arrives meanwhile shares the next one.

use std::collections::BTreeMap;
use std::time::Duration;

use broker::Ticket;
use broker::replica::{long_wait_ms, member_states, short_wait_ms};
use cluster::{IncomingRequest, MapId, NodeId, NodeName, Now, RequestId};
use consensus::{CommitOutlook, MemberState};
use mqtt::Reason;

use super::{Control, Driver, Effect};
use crate::messages::ShardInput;
use crate::wire_ids::REQUEST_RECEIPT;

/// Milliseconds for which retained messages wait for the receipt of one peer, before all peers are asked.
const PARTNER_MS: u64 = 50;
/// Maximum number of requests of peers that wait for this node's disk. Further ones get no answer.
const OWED_MAX: usize = 10_000;

type Reply = Box<dyn FnOnce(Vec<NodeName>) + Send>;

#[derive(Default)]
pub(super) struct Receipts {
    /// See [`broker::replica::Replicas::quorum`].
    pub quorum: Option<(CommitOutlook, usize)>,
    /// The requests of peers in this turn, with their records.
    pub arrived: Vec<(IncomingRequest, Vec<u8>)>,
    /// False without other nodes, and while one has release 0.6.
    are_needed: bool,
    /// The numbers of syncs that have begun, and that have ended.
    begun: u64,
    ended: u64,
    rounds: Vec<Round>,
    /// The requests of peers, each with the sync that it waits for.
    owed: Vec<(u64, IncomingRequest)>,
    /// The callers that wait for the rounds of operators up to a sync, and the time since when.
    operators: Vec<(u64, u64, Reply)>,
    /// The peer that has given the last receipt.
    partner: Option<NodeId>,
}

/// The records of one map that share a sync.
struct Round {
    map: MapId,
    /// True for the changes of operators. Their round lasts until it has its majority, so a repeated command fails again.
    needs_majority: bool,
    keys: Vec<Box<[u8]>>,
    sync: u64,
    since: u64,
    /// `session_quorum_wait`.
    wait: Option<Duration>,
    tickets: Vec<(usize, Ticket)>,
    /// For each peer the number of keys that it has synced, and the open request with the number of its keys.
    copies: BTreeMap<NodeId, (usize, Option<(RequestId, usize)>)>,
}

impl Round {
    fn is_on(&self, peer: NodeId) -> bool {
        self.copies.get(&peer).is_some_and(|(synced, _)| *synced == self.keys.len())
    }
}

impl Receipts {
    pub fn receive_answer(&mut self, request: RequestId, is_receipt: bool) {
        for (peer, (synced, open)) in self.rounds.iter_mut().flat_map(|round| &mut round.copies) {
            if let Some((_, count)) = open.take_if(|(id, _)| *id == request).filter(|_| is_receipt) {
                (*synced, self.partner) = (*synced + count, Some(*peer));
            }
        }
    }

    pub fn wake_at(&self, now: u64) -> Option<u64> {
        (!self.rounds.is_empty()).then_some(now + PARTNER_MS)
    }
}

impl<D: Driver> Control<D> {
    /// Takes a record that an operator has changed to a majority.
    pub fn secure_record(&mut self, map: MapId, key: &[u8]) {
        if self.fx.receipts.are_needed {
            self.add_to_round((map, true), key.into(), None);
        }
    }

    /// Answers with no name once a majority has all earlier records of [`Control::secure_record`], or else with the nodes that lack some.
    pub fn await_majority(&mut self, reply: Reply) {
        self.fx.receipts.operators.push((self.fx.receipts.begun + 1, self.fx.now().0, reply));
    }

    /// The answer to [`Effect::SyncRecords`].
    pub fn on_records_synced(&mut self) {
        self.fx.receipts.ended = self.fx.receipts.begun;
    }

    /// Adds a key to the round of the next sync, and returns the tickets of that round.
    pub(super) fn add_to_round(
        &mut self,
        (map, needs_majority): (MapId, bool),
        key: Box<[u8]>,
        wait: Option<Duration>,
    ) -> &mut Vec<(usize, Ticket)> {
        let (rounds, sync) = (&mut self.fx.receipts.rounds, self.fx.receipts.begun + 1);
        let fits = |it: &Round| (it.map, it.needs_majority, it.sync, it.wait) == (map, needs_majority, sync, wait);
        let at = rounds.iter().rposition(fits).unwrap_or_else(|| {
            let (since, (keys, tickets, copies)) = (self.fx.driver.now().at, Default::default());
            rounds.push(Round { map, needs_majority, keys, sync, since, wait, tickets, copies });
            rounds.len() - 1
        });
        rounds[at].keys.push(key);
        &mut rounds[at].tickets
    }

    pub(super) fn update_need_of_receipts(&mut self) {
        let are_needed = self.count_others(|state| state != MemberState::Gone) > 0 && !self.node.has_old_member();
        if std::mem::replace(&mut self.fx.receipts.are_needed, are_needed) != are_needed {
            self.fx.tell_shards(&ShardInput::ReceiptsNeeded(are_needed));
        }
    }

    /// Stores and confirms the records of peers, begins the next sync, and goes on with the rounds.
    pub(super) fn advance_receipts(&mut self, now: Now) {
        for (request, body) in std::mem::take(&mut self.fx.receipts.arrived) {
            if self.node.merge_map_records(&body, &mut self.fx).is_some() && self.fx.receipts.owed.len() < OWED_MAX {
                self.fx.receipts.owed.push((self.fx.receipts.begun + 1, request));
            }
        }
        let Receipts { begun, ended, rounds, owed, .. } = &mut self.fx.receipts;
        for (_, request) in owed.extract_if(.., |(sync, _)| *sync <= *ended) {
            self.node.respond(request, Ok(&[]));
        }
        if *begun == *ended && (!owed.is_empty() || rounds.last().is_some_and(|round| round.sync > *begun)) {
            *begun += 1;
            self.fx.driver.execute(Effect::SyncRecords);
        }
        let mut rounds = std::mem::take(rounds);
        rounds.retain_mut(|round| self.advance_round(round, now));
        for (sync, since, reply) in std::mem::take(&mut self.fx.receipts.operators) {
            match rounds.iter().rfind(|round| round.needs_majority && round.sync <= sync) {
                None => reply(Vec::new()),
                Some(round) if self.is_overdue(round, since, now) => reply(self.nodes_without(round)),
                Some(_) => self.fx.receipts.operators.push((sync, since, reply)),
            }
        }
        self.fx.receipts.rounds = rounds;
    }

    /// Returns false if the round has ended.
    fn advance_round(&mut self, round: &mut Round, now: Now) -> bool {
        let is_copied = round.copies.keys().filter(|peer| round.is_on(**peer)).count() >= self.receipts_needed(round);
        let is_safe = is_copied && round.sync <= self.fx.receipts.ended;
        if is_safe || (!round.needs_majority && self.is_overdue(round, round.since, now)) {
            let reason = if is_safe { Reason::Success } else { Reason::QuotaExceeded };
            for run in round.tickets.chunk_by(|a, b| a.0 == b.0) {
                self.fx.tell_shard(run[0].0, ShardInput::Retained(run.iter().map(|it| it.1).collect(), reason));
            }
            return false;
        }
        if !is_copied && round.sync <= self.fx.receipts.begun {
            self.ask_for_receipts(round, now);
        }
        true
    }

    fn ask_for_receipts(&mut self, round: &mut Round, now: Now) {
        let running = member_states(&self.node).filter(|(_, state)| *state == MemberState::Running);
        let mut peers: Vec<NodeId> = running.map(|(member, _)| member.id).collect();
        if !round.needs_majority && now.at < round.since + PARTNER_MS {
            peers.sort_by_key(|peer| (!round.copies.contains_key(peer), Some(*peer) != self.fx.receipts.partner));
            peers.truncate(1);
        }
        let limit = Duration::from_millis(long_wait_ms(round.wait));
        for peer in peers {
            let (synced, open) = round.copies.entry(peer).or_default();
            let keys = &round.keys[*synced..];
            if open.is_none()
                && !keys.is_empty()
                && let Some((body, count)) = self.node.encode_map_records(peer, round.map, keys, &mut self.fx)
            {
                *open = self.node.request(peer, REQUEST_RECEIPT, &body, limit, now).ok().map(|id| (id, count));
            }
        }
    }

    /// The number of peers that must have the records of a round.
    fn receipts_needed(&self, round: &Round) -> usize {
        let members = self.count_others(MemberState::is_member);
        let others = match self.fx.receipts.quorum {
            _ if !self.fx.receipts.are_needed => 0,
            Some((CommitOutlook::Alone, _)) => 0,
            Some((CommitOutlook::Reachable, retiring)) => members.saturating_sub(retiring).max(1),
            // The members that autoclean has removed may run behind a split.
            Some(_) => self.count_others(|state| state != MemberState::Gone),
            // Without a Raft log, one of two nodes is alone as soon as the other is down.
            None if members == 1 => self.count_others(|state| state == MemberState::Running),
            None => members,
        };
        if round.needs_majority { others.div_ceil(2) } else { others.min(1) }
    }

    /// True if a wait has lasted as long as one for the Raft log may. That is longer while only disks are slow.
    fn is_overdue(&self, round: &Round, since: u64, now: Now) -> bool {
        let may_succeed = || {
            matches!(self.fx.receipts.quorum, Some((CommitOutlook::GoingAlone, _)))
                || self.count_others(|state| state == MemberState::Running) >= self.receipts_needed(round)
        };
        now.at >= since + short_wait_ms(round.wait) && (now.at >= since + long_wait_ms(round.wait) || !may_succeed())
    }

    fn nodes_without(&self, round: &Round) -> Vec<NodeName> {
        let others = member_states(&self.node).filter(|(it, state)| *state != MemberState::Gone && !round.is_on(it.id));
        let own = (round.sync > self.fx.receipts.ended).then(|| self.node.identity().name);
        others.map(|(member, _)| member.name.clone()).chain(own).collect()
    }

    fn count_others(&self, counts: fn(MemberState) -> bool) -> usize {
        member_states(&self.node).filter(|(_, state)| counts(*state)).count()
    }
}
