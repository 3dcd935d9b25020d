//! Exclusive subscriptions (`$exclusive/…`): only one client in the cluster may subscribe to such a filter. Each node has
//! one [`ExclusiveClaims`], which decides for all its shards. It holds the node's own claims and a copy of the peers'
//! claims.
//!
//! A claim is an entry of an owned table, and starts as *asked*. It becomes *held* once every serving peer knows it, and
//! this node knows all claims that the peers had by then. The client's node decides alone, and all nodes use the same
//! priority: a held claim beats an asked claim, then the earlier timestamp wins. Both nodes know two concurrent claims
//! before either decides, so only one becomes held. Two nodes can hold the same filter only during a network split. After
//! the split, the later claim ends.
//!
//! Inputs are methods; their results come out as [`Effect`]s, in order.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;

use cluster::Stamp;
use model::Destination;

use crate::Ticket;

/// The requester of an exclusive subscription: a shard of this node, and the ticket of its request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ClaimRequester {
    pub shard: u16,
    pub ticket: Ticket,
}

/// Identifies one round of synchronization of claims with all peers.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct RoundId(pub u64);

/// An action for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Effect {
    /// Changes this node's entry for the filter in the owned table from `was` to `is`.
    Entry { filter: Arc<str>, was: Option<Vec<u8>>, is: Option<Vec<u8>> },
    /// Waits until every serving peer knows all entries that this node has made so far, and until this node knows all
    /// entries that each peer had when it answered. Then calls [`ExclusiveClaims::finish_round`].
    Round(RoundId),
    /// Answers [`ExclusiveClaims::request_filters`]: for each filter, whether it is granted.
    Answer { asker: ClaimRequester, granted: Vec<bool> },
    /// Tells a shard that its claim has ended.
    End { asker: ClaimRequester, filter: Arc<str> },
}

/// The claims for exclusive subscriptions of a node and of its peers.
#[derive(Default)]
pub struct ExclusiveClaims {
    own: BTreeMap<Arc<str>, OwnClaim>,
    peers: BTreeMap<Arc<str>, Vec<(Destination, ClaimEntry)>>,
    /// The reachable peers. Only their claims take part in decisions.
    serving: BTreeSet<Destination>,
    rounds: BTreeMap<RoundId, SyncRound>,
    round: u64,
}

/// A claim as the peers see it.
#[derive(Clone, Debug, PartialEq, Eq)]
struct ClaimEntry {
    client: Arc<str>,
    /// True while the claim is only requested. A held claim has priority over a requested claim.
    is_asked: bool,
    stamp: Stamp,
}

struct OwnClaim {
    entry: ClaimEntry,
    /// The requests for this claim. There may be several, as the client may reconnect and ask again before the first answer.
    askers: Vec<ClaimRequester>,
    /// True while a synchronization with all peers is running to decide whether this claim must yield to a peer's claim.
    in_doubt: bool,
}

enum SyncRound {
    /// The requested filters, each with whether it is granted. `None` means that the synchronization with the peers decides.
    Ask { asker: ClaimRequester, filters: Vec<(Arc<str>, Option<bool>)> },
    /// A peer's claim to this filter seems to have priority over this node's claim.
    Doubt(Arc<str>),
}

const HELD: u8 = 1;
const ASKED: u8 = 2;

impl ClaimEntry {
    fn encode(&self) -> Vec<u8> {
        let state = if self.is_asked { ASKED } else { HELD };
        [&[state][..], &self.stamp.encode(), self.client.as_bytes()].concat()
    }

    /// `None`: the entry is malformed, or of a later version.
    fn decode(bytes: &[u8]) -> Option<ClaimEntry> {
        let (state, rest) = bytes.split_first()?;
        let (stamp, client) = rest.split_at_checked(16)?;
        let is_asked = match *state {
            HELD => false,
            ASKED => true,
            _ => return None,
        };
        let client = std::str::from_utf8(client).ok()?.into();
        Some(ClaimEntry { client, is_asked, stamp: Stamp::decode(stamp)? })
    }

    /// True if the other claim has priority over this claim. Claims of the same client do not conflict: its session may be
    /// moving from one node to another.
    fn yields_to(&self, other: &ClaimEntry) -> bool {
        self.client != other.client && (other.is_asked, other.stamp) < (self.is_asked, self.stamp)
    }
}

impl ExclusiveClaims {
    /// Handles a shard's request for exclusive filters of a client. `stamp` must be a new timestamp.
    pub fn request_filters(
        &mut self,
        asker: ClaimRequester,
        client: &Arc<str>,
        filters: Vec<Arc<str>>,
        stamp: Stamp,
        out: &mut Vec<Effect>,
    ) {
        let mut asked = Vec::with_capacity(filters.len());
        for filter in filters {
            let is_taken = self.claims_of_peers(&filter).any(|entry| entry.client != *client);
            // If the same client holds the exclusive filter on another node, the claim counts here, as its session is
            // moving.
            let held_by_peer = self.claims_of_peers(&filter).find(|entry| !entry.is_asked).cloned();
            let verdict = match self.own.get_mut(&filter) {
                Some(claim) if claim.entry.client == *client => {
                    claim.askers.push(asker);
                    (!claim.entry.is_asked).then_some(true)
                }
                Some(_) => Some(false),
                None if is_taken => Some(false),
                None => {
                    let new = || ClaimEntry { client: Arc::clone(client), is_asked: true, stamp };
                    let entry = held_by_peer.unwrap_or_else(new);
                    let verdict = (!entry.is_asked).then_some(true);
                    let is = Some(entry.encode());
                    out.push(Effect::Entry { filter: Arc::clone(&filter), was: None, is });
                    let claim = OwnClaim { entry, askers: vec![asker], in_doubt: false };
                    self.own.insert(Arc::clone(&filter), claim);
                    verdict
                }
            };
            asked.push((filter, verdict));
        }
        self.begin_sync_round(SyncRound::Ask { asker, filters: asked }, out);
    }

    /// Finishes the sync that [`Effect::Round`] began. `is_sure` is true if every serving peer has answered in time.
    pub fn finish_round(&mut self, round: RoundId, is_sure: bool, out: &mut Vec<Effect>) {
        match self.rounds.remove(&round) {
            Some(SyncRound::Ask { asker, filters }) => {
                let mut granted = Vec::with_capacity(filters.len());
                for (filter, verdict) in filters {
                    granted.push(verdict.unwrap_or_else(|| self.decide_claim(asker, &filter, is_sure, out)));
                }
                out.push(Effect::Answer { asker, granted });
            }
            Some(SyncRound::Doubt(filter)) => {
                let yields = self.loses_to_peer(&filter);
                let Some(claim) = self.own.get_mut(&filter) else { return };
                claim.in_doubt = false;
                if yields && is_sure && !claim.entry.is_asked {
                    self.end_claim(&filter, out);
                } else {
                    self.check_for_conflict(&filter, out);
                }
            }
            None => {}
        }
    }

    /// Decides a claim to an exclusive filter after the sync with the peers. Returns true if the requester gets the filter.
    fn decide_claim(&mut self, asker: ClaimRequester, filter: &Arc<str>, is_sure: bool, out: &mut Vec<Effect>) -> bool {
        let yields = self.loses_to_peer(filter);
        // The shard may have released the filter meanwhile.
        let Some(claim) = self.own.get_mut(filter).filter(|claim| claim.askers.contains(&asker)) else {
            return false;
        };
        if !claim.entry.is_asked {
            return true;
        }
        let was = Some(claim.entry.encode());
        if yields || !is_sure {
            self.own.remove(filter);
            out.push(Effect::Entry { filter: Arc::clone(filter), was, is: None });
            return false;
        }
        claim.entry.is_asked = false;
        let is = Some(claim.entry.encode());
        out.push(Effect::Entry { filter: Arc::clone(filter), was, is });
        true
    }

    /// Releases a filter that a shard holds or has requested.
    pub fn release_filter(&mut self, asker: ClaimRequester, filter: &str, out: &mut Vec<Effect>) {
        let Some(claim) = self.own.get_mut(filter) else { return };
        claim.askers.retain(|known| *known != asker);
        if claim.askers.is_empty()
            && let Some((filter, claim)) = self.own.remove_entry(filter)
        {
            out.push(Effect::Entry { filter, was: Some(claim.entry.encode()), is: None });
        }
    }

    /// Updates the copy of a peer's claim; a `value` of `None` removes it.
    pub fn update_peer_claim(
        &mut self,
        peer: Destination,
        filter: &Arc<str>,
        value: Option<&[u8]>,
        out: &mut Vec<Effect>,
    ) {
        let claims = self.peers.entry(Arc::clone(filter)).or_default();
        claims.retain(|(of, _)| *of != peer);
        claims.extend(value.and_then(ClaimEntry::decode).map(|entry| (peer, entry)));
        if claims.is_empty() {
            self.peers.remove(filter);
        }
        self.check_for_conflict(filter, out);
    }

    /// Marks a peer as unreachable, so that its claims are ignored.
    pub fn mark_unreachable(&mut self, peer: Destination) {
        self.serving.remove(&peer);
    }

    /// Marks a peer as reachable again. The copy of its claims may be outdated, so a new sync decides conflicts.
    pub fn mark_reachable(&mut self, peer: Destination, out: &mut Vec<Effect>) {
        self.serving.insert(peer);
        let filters: Vec<Arc<str>> = self.own.keys().map(Arc::clone).collect();
        for filter in filters {
            self.check_for_conflict(&filter, out);
        }
    }

    /// Removes the claims of a peer that has left the cluster.
    pub fn remove_peer(&mut self, peer: Destination) {
        self.serving.remove(&peer);
        self.peers.retain(|_, claims| {
            claims.retain(|(of, _)| *of != peer);
            !claims.is_empty()
        });
    }

    /// Ends all claims of this node to exclusive filters, and refuses the open requests.
    pub fn clear(&mut self, out: &mut Vec<Effect>) {
        for filter in self.own.keys().map(Arc::clone).collect::<Vec<_>>() {
            self.end_claim(&filter, out);
        }
        for round in std::mem::take(&mut self.rounds).into_values() {
            if let SyncRound::Ask { asker, filters } = round {
                out.push(Effect::Answer { asker, granted: vec![false; filters.len()] });
            }
        }
    }

    /// Visits this node's entries in ascending order of filters, starting after `after`.
    pub fn visit_own_entries(&self, after: Option<&str>, visit: &mut dyn FnMut(&[u8], &[u8]) -> bool) {
        let range = (after.map_or(Unbounded, Excluded), Unbounded);
        let _ = self.own.range::<str, _>(range).all(|(key, claim)| visit(key.as_bytes(), &claim.entry.encode()));
    }

    /// The held claims of this node: filter and client id.
    pub fn held_claims(&self) -> impl Iterator<Item = (&str, &str)> {
        let held = self.own.iter().filter(|(_, claim)| !claim.entry.is_asked);
        held.map(|(filter, claim)| (&**filter, &*claim.entry.client))
    }

    /// The number of synchronization rounds in progress.
    pub fn open_round_count(&self) -> usize {
        self.rounds.len()
    }

    fn claims_of_peers(&self, filter: &str) -> impl Iterator<Item = &ClaimEntry> {
        let all = self.peers.get(filter).into_iter().flatten();
        all.filter(|(peer, _)| self.serving.contains(peer)).map(|(_, entry)| entry)
    }

    /// True if a peer's claim to the filter has priority over this node's claim.
    fn loses_to_peer(&self, filter: &str) -> bool {
        let Some(claim) = self.own.get(filter) else { return false };
        self.claims_of_peers(filter).any(|entry| claim.entry.yields_to(entry))
    }

    /// Starts a synchronization with the peers if a peer's claim has priority over a claim that this node holds. The peer's
    /// claim may have ended while the peer was unreachable, so only the state after the synchronization decides.
    fn check_for_conflict(&mut self, filter: &Arc<str>, out: &mut Vec<Effect>) {
        let yields = self.loses_to_peer(filter);
        if let Some(claim) = self.own.get_mut(filter)
            && yields
            && !claim.entry.is_asked
            && !std::mem::replace(&mut claim.in_doubt, true)
        {
            self.begin_sync_round(SyncRound::Doubt(Arc::clone(filter)), out);
        }
    }

    fn end_claim(&mut self, filter: &Arc<str>, out: &mut Vec<Effect>) {
        let Some(claim) = self.own.remove(filter) else { return };
        let was = Some(claim.entry.encode());
        out.push(Effect::Entry { filter: Arc::clone(filter), was, is: None });
        out.extend(claim.askers.into_iter().map(|asker| Effect::End { asker, filter: Arc::clone(filter) }));
    }

    /// Starts a synchronization of claims with all peers. It ends at once if there is no peer to ask, or nothing to decide.
    fn begin_sync_round(&mut self, round: SyncRound, out: &mut Vec<Effect>) {
        self.round += 1;
        let id = RoundId(self.round);
        let is_open = match &round {
            SyncRound::Ask { filters, .. } => filters.iter().any(|(_, verdict)| verdict.is_none()),
            SyncRound::Doubt(_) => true,
        };
        self.rounds.insert(id, round);
        if is_open && !self.serving.is_empty() {
            out.push(Effect::Round(id));
        } else {
            self.finish_round(id, true, out);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An entry in transit to another node.
    type SentEntry = (Arc<str>, Option<Vec<u8>>);

    /// Nodes whose entries and rounds move when the test says so.
    struct Harness {
        nodes: Vec<ExclusiveClaims>,
        /// Entries in transit, by sender and receiver.
        sent: BTreeMap<(usize, usize), Vec<SentEntry>>,
        rounds: Vec<(usize, RoundId)>,
        answers: Vec<(usize, u64, Vec<bool>)>,
        ended: Vec<(usize, u64, Arc<str>)>,
    }

    fn asker(ticket: u64) -> ClaimRequester {
        ClaimRequester { shard: 0, ticket: Ticket(ticket) }
    }

    fn stamp(time: u64) -> Stamp {
        Stamp { time, node: time }
    }

    impl Harness {
        fn new(count: usize) -> Harness {
            let mut harness = Harness {
                nodes: (0..count).map(|_| ExclusiveClaims::default()).collect(),
                sent: BTreeMap::new(),
                rounds: Vec::new(),
                answers: Vec::new(),
                ended: Vec::new(),
            };
            for (a, b) in (0..count).flat_map(|a| (0..count).map(move |b| (a, b))).filter(|(a, b)| a != b) {
                harness.nodes[a].mark_reachable(Destination::peer(b as u16), &mut Vec::new());
            }
            harness
        }

        fn input(&mut self, node: usize, input: impl FnOnce(&mut ExclusiveClaims, &mut Vec<Effect>)) {
            let mut out = Vec::new();
            input(&mut self.nodes[node], &mut out);
            for effect in out {
                match effect {
                    Effect::Entry { filter, is, .. } => {
                        for other in (0..self.nodes.len()).filter(|other| *other != node) {
                            let sent = self.sent.entry((node, other)).or_default();
                            sent.push((Arc::clone(&filter), is.clone()));
                        }
                    }
                    Effect::Round(round) => self.rounds.push((node, round)),
                    Effect::Answer { asker, granted } => self.answers.push((node, asker.ticket.0, granted)),
                    Effect::End { asker, filter } => self.ended.push((node, asker.ticket.0, filter)),
                }
            }
        }

        fn ask(&mut self, node: usize, ticket: u64, client: &str, filter: &str, time: u64) {
            let (client, filters) = (client.into(), vec![filter.into()]);
            self.input(node, |exclusive, out| {
                exclusive.request_filters(asker(ticket), &client, filters, stamp(time), out)
            });
        }

        /// Delivers all entries that one node has sent to another.
        fn deliver(&mut self, from: usize, to: usize) {
            for (filter, value) in self.sent.remove(&(from, to)).unwrap_or_default() {
                let peer = Destination::peer(from as u16);
                self.input(to, |exclusive, out| exclusive.update_peer_claim(peer, &filter, value.as_deref(), out));
            }
        }

        /// Ends a round: its node and the others exchange all entries.
        fn end_round(&mut self) {
            let (node, round) = self.rounds.remove(0);
            for other in (0..self.nodes.len()).filter(|other| *other != node) {
                if self.nodes[node].serving.contains(&Destination::peer(other as u16)) {
                    self.deliver(node, other);
                    self.deliver(other, node);
                }
            }
            self.input(node, |exclusive, out| exclusive.finish_round(round, true, out));
        }

        fn settle(&mut self) {
            while !self.rounds.is_empty() {
                self.end_round();
            }
            for (from, to) in self.sent.keys().copied().collect::<Vec<_>>() {
                self.deliver(from, to);
            }
        }

        fn answers(&mut self) -> Vec<(u64, bool)> {
            let mut answers: Vec<_> = self.answers.drain(..).map(|(_, ticket, granted)| (ticket, granted[0])).collect();
            answers.sort_unstable();
            answers
        }

        fn holders(&self) -> Vec<(usize, &str)> {
            self.nodes.iter().enumerate().flat_map(|(n, node)| node.held_claims().map(move |(_, c)| (n, c))).collect()
        }

        fn split(&mut self, a: usize, b: usize) {
            self.nodes[a].mark_unreachable(Destination::peer(b as u16));
            self.nodes[b].mark_unreachable(Destination::peer(a as u16));
        }

        fn heal(&mut self, a: usize, b: usize) {
            self.input(a, |exclusive, out| exclusive.mark_reachable(Destination::peer(b as u16), out));
            self.input(b, |exclusive, out| exclusive.mark_reachable(Destination::peer(a as u16), out));
        }
    }

    #[test]
    fn a_single_node_decides_at_once() {
        let mut harness = Harness::new(1);
        harness.ask(0, 1, "a", "t", 1);
        harness.ask(0, 2, "b", "t", 2);
        harness.ask(0, 3, "b", "u", 3);
        harness.ask(0, 4, "a", "t", 4);
        assert_eq!(harness.answers(), [(1, true), (2, false), (3, true), (4, true)]);
        // The same client has asked twice: the filter is free when both claims are released.
        harness.input(0, |exclusive, out| exclusive.release_filter(asker(1), "t", out));
        harness.ask(0, 5, "b", "t", 5);
        harness.input(0, |exclusive, out| exclusive.release_filter(asker(4), "t", out));
        harness.ask(0, 6, "b", "t", 6);
        assert_eq!(harness.answers(), [(5, false), (6, true)]);
        assert_eq!(harness.rounds.len(), 0);
    }

    #[test]
    fn one_of_several_concurrent_claims_is_granted_in_any_order_of_arrival() {
        for first in 0..3 {
            for delivered in 0..8 {
                let mut harness = Harness::new(3);
                for node in 0..3 {
                    // The stamps have another order than the requests.
                    let time = [20, 10, 30][(node + first) % 3];
                    harness.ask(node, node as u64, ["a", "b", "c"][node], "t", time);
                    if delivered >> node & 1 == 1 {
                        harness.deliver(node, (node + 1) % 3);
                    }
                }
                let rounds = harness.rounds.len();
                harness.rounds.rotate_left(first % rounds.max(1));
                harness.settle();
                let granted = harness.answers().iter().filter(|(_, granted)| *granted).count();
                assert_eq!((granted, harness.holders().len()), (1, 1), "{first} {delivered}");
                assert!(harness.ended.is_empty());
            }
        }
    }

    #[test]
    fn a_held_claim_is_not_lost_to_an_earlier_stamp_of_a_slow_clock() {
        let mut harness = Harness::new(2);
        harness.ask(0, 1, "a", "t", 1_000);
        harness.settle();
        // Node 1 has restarted and does not know the claim yet.
        harness.nodes[1] = ExclusiveClaims::default();
        harness.input(1, |exclusive, out| exclusive.mark_reachable(Destination::peer(0), out));
        harness.ask(1, 2, "b", "t", 5);
        harness.deliver(1, 0);
        assert_eq!(harness.holders(), [(0, "a")]);
        harness.input(0, |_, out| {
            let is = ClaimEntry { client: "a".into(), is_asked: false, stamp: stamp(1_000) }.encode();
            out.push(Effect::Entry { filter: "t".into(), was: None, is: Some(is) });
        });
        harness.settle();
        assert_eq!(harness.answers(), [(1, true), (2, false)]);
        assert!(harness.ended.is_empty());
    }

    #[test]
    fn a_claim_is_refused_if_a_serving_peer_does_not_answer() {
        let mut harness = Harness::new(2);
        harness.ask(0, 1, "a", "t", 1);
        let (node, round) = harness.rounds.remove(0);
        harness.input(node, |exclusive, out| exclusive.finish_round(round, false, out));
        assert_eq!(harness.answers(), [(1, false)]);
        assert!(harness.nodes[0].own.is_empty());
    }

    #[test]
    fn after_a_network_split_the_later_claim_ends_and_outdated_entries_change_nothing() {
        let mut harness = Harness::new(2);
        harness.ask(0, 1, "a", "u", 1);
        harness.settle();
        harness.split(0, 1);
        harness.ask(0, 2, "a", "t", 20);
        harness.ask(1, 3, "b", "t", 10);
        harness.ask(1, 4, "b", "u", 11);
        // Node 1 learns of the release only after the split.
        harness.input(0, |exclusive, out| exclusive.release_filter(asker(1), "u", out));
        assert_eq!(harness.answers(), [(1, true), (2, true), (3, true), (4, true)]);
        harness.heal(0, 1);
        harness.settle();
        assert_eq!(harness.holders(), [(1, "b"), (1, "b")]);
        assert_eq!(harness.ended, [(0, 2, "t".into())]);
    }

    #[test]
    fn a_client_keeps_its_claim_when_it_moves_to_another_node() {
        let mut harness = Harness::new(3);
        harness.ask(0, 1, "a", "t", 10);
        harness.settle();
        // A late claim of another client, from the other side of a network split.
        harness.split(1, 2);
        harness.split(0, 2);
        harness.ask(2, 2, "c", "t", 20);
        harness.ask(1, 3, "a", "t", 30);
        assert_eq!(harness.answers(), [(1, true), (2, true), (3, true)]);
        harness.input(0, |exclusive, out| exclusive.release_filter(asker(1), "t", out));
        harness.heal(0, 2);
        harness.heal(1, 2);
        harness.settle();
        assert_eq!((harness.holders(), harness.ended.len()), (vec![(1, "a")], 1));
    }

    #[test]
    fn claims_of_a_lost_peer_do_not_count() {
        let mut harness = Harness::new(2);
        harness.ask(0, 1, "a", "t", 1);
        harness.settle();
        harness.nodes[1].mark_unreachable(Destination::peer(0));
        harness.ask(1, 2, "b", "t", 2);
        harness.nodes[1].remove_peer(Destination::peer(0));
        assert!(harness.nodes[1].peers.is_empty());
        harness.input(1, |exclusive, out| exclusive.clear(out));
        assert_eq!(harness.answers(), [(1, true), (2, true)]);
        assert_eq!((harness.nodes[1].own.len(), harness.nodes[1].open_round_count()), (0, 0));
    }

    #[test]
    fn a_decoded_entry_equals_the_encoded_one_and_unknown_bytes_are_refused() {
        for is_asked in [true, false] {
            let entry = ClaimEntry { client: "client".into(), is_asked, stamp: stamp(7) };
            assert_eq!(ClaimEntry::decode(&entry.encode()), Some(entry.clone()));
            assert_eq!(ClaimEntry::decode(&entry.encode()[..16]), None);
        }
        assert_eq!(ClaimEntry::decode(&[9; 30]), None);
        assert_eq!(ClaimEntry::decode(&[]), None);
    }
}
