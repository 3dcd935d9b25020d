//! Proposes the items of relay queues to their targets, and removes them at the source after the commit (decisions/replication.md#relay-queues).

mod waits;

use std::collections::BTreeMap;

use consensus::codec::Raw;
use model::routing::frame::HOPS_MAX;
use model::routing::groups::{GroupTargets, MemberSelector, group_tag, shared_key};
use model::{Destination, DropReason};
use mqtt::{Message, Now};
use replica::queues::item::Delivery;
use replica::relays::formats::{RelayNotice, RelayOffer, RelayRecipients, RelayRequest, history_of};
use replica::shortage::admission::ShortageRefusal;
use replica::{SessionGroup, SessionGroups};

use super::feed::{FetchRequester, fill_in_message};
use super::relay_state::{RelayTransfer, TransferStep};
use crate::routing::targets::Targets;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::relay_state::ShardRelays;
use crate::{Directory, Effects, Quorum, Shard};

/// Number of offers of the same items after which the shard stops waiting: an unreadable message counts as lost, and a shared one is
/// sent by the known routes. A deposed leader gets no further offer, so it drops nothing.
const ATTEMPTS_MAX: u32 = 6;

impl Shard {
    /// Continues the relays whose read or commit has finished, and ends the waits that have timed out.
    #[inline]
    pub(in crate::sessions) fn advance_relays(&mut self, now: Now, fx: &mut impl Effects) {
        if !self.sessions.relays.is_idle() {
            self.sessions.relays.lift_fences(&mut self.sessions.outbox);
            self.advance_transfers(fx);
            self.end_relay_waits(now, now, fx);
        }
    }

    fn advance_transfers(&mut self, fx: &mut impl Effects) {
        let mut due: Vec<_> = self.sessions.relays.transfers.keys().copied().collect();
        while let Some(key @ (source, target)) = due.pop() {
            let Some(RelayTransfer { step, head, next }) = self.sessions.relays.transfers.remove(&key) else {
                continue;
            };
            let step = match step {
                TransferStep::Loaded(offer) => self.propose_offer(source, &offer, fx),
                TransferStep::Proposed { position, .. } if self.sessions.outbox.is_lost(position) => None,
                step => Some(step),
            };
            let next = match step {
                Some(TransferStep::Proposed { position, end }) if self.sessions.outbox.is_committed(position) => {
                    if target != source {
                        self.sessions
                            .outbox
                            .push_relay_request(source, RelayRequest::Remove { target, history: head.0, end });
                    }
                    next.filter(|next| head_of(next) != Some(head))
                }
                Some(step) => {
                    self.sessions.relays.transfers.insert(key, RelayTransfer { step, head, next });
                    None
                }
                None => next,
            };
            if let Some(offer) = next {
                self.sessions.relays.begin_transfer(source, offer, &mut self.clients, &mut self.sessions.outbox);
                due.push(key);
            }
        }
    }

    /// Proposes the first items of an offer. `None` if not even one can go now; the leader offers them again later.
    fn propose_offer(
        &mut self,
        source: SessionGroup,
        offer: &RelayOffer,
        fx: &mut impl Effects,
    ) -> Option<TransferStep> {
        let (target, unknown) = (offer.target, self.sessions.outbox.resolve(fx.interest().knowledge().incomplete()));
        let (mut targets, mut end, mut weight, mut has_proposed) = (Targets::default(), None, 0, false);
        let is_one_message = |a: &Delivery, b: &Delivery| target != source && a.item.stored == b.item.stored;
        for items in offer.items.chunk_by(is_one_message) {
            let (first, last) = (&items[0], &items[items.len() - 1]);
            let is_overdue = offer.attempt >= ATTEMPTS_MAX && end.is_none();
            match &first.message {
                None if !is_overdue => break,
                None => {
                    self.reporter().record_group_drops("", 1, DropReason::Damaged, fx);
                    if target == source {
                        self.sessions.outbox.assign_first_item(source, first, Vec::new());
                        has_proposed = true;
                    }
                }
                Some(message) if target == source => {
                    self.targets.look_up_targets(&mut targets, message.view().topic, &self.subscriptions, fx);
                    if !self.assign_shared_message(source, first, &targets, (offer, unknown), fx) {
                        break;
                    }
                    has_proposed = true;
                }
                Some(message) => {
                    let topic = message.view().topic;
                    if items
                        .iter()
                        .any(|it| !matches!(RelayRecipients::from_item(&it.item), RelayRecipients::Subscribers { .. }))
                    {
                        self.targets.look_up_targets(&mut targets, topic, &self.subscriptions, fx);
                    }
                    let own = &self.sessions.outbox[target];
                    // The last routes of a group that is out of reach may lack new subscribers.
                    let wants_will = targets.logs.plain.union(unknown).contains(target) || !own.is_ready();
                    let items = items_to_deliver(items, &targets, wants_will);
                    if !items.is_empty() {
                        weight += own.fan_out_weight(topic);
                        let is_full = own.needs_backpressure() || matches!(own.scarcity, ShortageRefusal::All);
                        if is_full || (has_proposed && own.capacity_for(weight) == 0) {
                            break;
                        }
                        let (history, message) = (history_of(&first.item), Raw(message.as_bytes()));
                        self.sessions
                            .outbox
                            .push_relay_request(target, RelayRequest::Deliver { source, history, items, message });
                        has_proposed = true;
                    }
                }
            }
            end = Some(last.item.position + 1);
        }
        let position =
            if has_proposed { self.sessions.outbox.latest_position(target.into()) } else { Default::default() };
        Some(TransferStep::Proposed { position, end: end? })
    }

    /// Chooses session groups for a will, or for a message whose members in `source` have gone. Returns false if the message
    /// has to wait for routes.
    fn assign_shared_message(
        &mut self,
        source: SessionGroup,
        next: &Delivery,
        targets: &Targets,
        (offer, unknown): (&RelayOffer, SessionGroups),
        fx: &mut impl Effects,
    ) -> bool {
        let key_of = |group: &GroupTargets| shared_key(&group.name, &group.filter);
        let waits = !unknown.is_empty() && offer.attempt < ATTEMPTS_MAX;
        let picks = match RelayRecipients::from_item(&next.item) {
            RelayRecipients::Member { tag, pick, .. } => {
                let group = targets.groups.iter().find(|group| group_tag(&key_of(group)) == tag);
                let token = if let MemberSelector::Sticky(token) = pick { token } else { self.rng.next_u64() };
                match group.map(|group| (self.sessions.outbox.choose_session_group(group, token), key_of(group))) {
                    Some((Some(target), key)) => vec![(target, key)],
                    _ if waits => return false,
                    None if !unknown.is_empty() => {
                        let other = unknown.without(source.into()).iter().next();
                        let Some(target) = other else { return false };
                        let (history, position) = (history_of(&next.item), next.item.position);
                        self.sessions
                            .outbox
                            .push_relay_request(source, RelayRequest::ReturnOrRelay { history, position, target });
                        return true;
                    }
                    Some((None, key)) => {
                        next.message.iter().for_each(|message| self.redispatch_to_group(&key, message, HOPS_MAX, fx));
                        Vec::new()
                    }
                    None => {
                        let (history, position) = (history_of(&next.item), next.item.position);
                        self.sessions.outbox.push_relay_request(source, RelayRequest::Return { history, position });
                        return true;
                    }
                }
            }
            _ if waits => return false,
            _ => {
                let token = self.rng.next_u64();
                let pick = |group| Some((self.sessions.outbox.choose_session_group(group, token)?, key_of(group)));
                targets.groups.iter().filter_map(pick).collect()
            }
        };
        self.sessions.outbox.assign_first_item(source, next, picks);
        true
    }
}

impl Quorum<'_> {
    pub(super) fn on_relay_notice(&mut self, source: SessionGroup, notice: RelayNotice, fx: &mut impl Effects) {
        match notice {
            RelayNotice::Offer(offer) => match self.relays.transfers.get_mut(&(source, offer.target)) {
                Some(transfer) => transfer.next = Some(offer),
                None => self.relays.begin_transfer(source, offer, self.clients, self.outbox),
            },
            RelayNotice::LastMemberLeft { key, id, options } => {
                let is_elsewhere =
                    |group: GroupTargets| group.candidates.iter().any(|c| c.destination != Destination::log(source));
                if !self.subscriptions.group_targets_by_key(&key, fx.interest()).is_some_and(is_elsewhere) {
                    self.outbox.push_relay_request(source, RelayRequest::Keep { key: &key, id: &id, options });
                }
            }
        }
    }
}

impl ShardRelays {
    pub(super) fn on_relay_read(&mut self, source: SessionGroup, number: u64, read: &BTreeMap<u64, Option<Message>>) {
        let transfers = &mut self.transfers;
        let is_it = |key: &(SessionGroup, _), it: &mut RelayTransfer| {
            key.0 == source && matches!(it.step, TransferStep::Reading(own, _) if own == number)
        };
        let Some((key, mut transfer)) = transfers.extract_if(.., is_it).next() else { return };
        if let TransferStep::Reading(_, mut offer) = transfer.step {
            offer.items.iter_mut().for_each(|next| _ = fill_in_message(next, read));
            transfer.step = TransferStep::Loaded(offer);
            transfers.insert(key, transfer);
        }
    }

    fn begin_transfer(
        &mut self,
        source: SessionGroup,
        offer: RelayOffer,
        clients: &mut Directory,
        outbox: &mut RaftOutbox,
    ) {
        let Some(head) = head_of(&offer) else { return };
        let (target, mut blobs) = (offer.target, Vec::from_iter(offer.items.iter().filter_map(Delivery::missing_blob)));
        blobs.dedup_by_key(|blob| blob.address);
        let step = if blobs.is_empty() {
            TransferStep::Loaded(offer)
        } else {
            let number = clients.next_serial();
            outbox.request_journal_read(source, FetchRequester::Relay(number), Some(offer.slot), blobs);
            TransferStep::Reading(number, offer)
        };
        self.transfers.insert((source, target), RelayTransfer { step, head, next: None });
    }
}

impl RaftOutbox {
    fn assign_first_item(&mut self, source: SessionGroup, next: &Delivery, picks: Vec<(SessionGroup, String)>) {
        let (history, position) = (history_of(&next.item), next.item.position);
        self.push_relay_request(source, RelayRequest::Assign { history, position, picks });
    }

    /// Chooses among the subgroups that have members of a shared group. It prefers those with a leader, then those with connected
    /// members.
    pub(super) fn choose_session_group(&self, group: &GroupTargets, token: u64) -> Option<SessionGroup> {
        let subgroups = group.candidates.iter().filter_map(|candidate| {
            let subgroup = candidate.destination.session_group().filter(|subgroup| subgroup.is_subgroup())?;
            Some(((self[subgroup].is_ready(), candidate.count.online > 0), subgroup))
        });
        let best = subgroups.clone().map(|(rank, _)| rank).max()?;
        let mut equals = subgroups.filter(|(rank, _)| *rank == best).map(|(_, subgroup)| subgroup);
        equals.nth((token % equals.clone().count() as u64) as usize)
    }
}

fn head_of(offer: &RelayOffer) -> Option<(u32, u64)> {
    offer.items.first().map(|first| (history_of(&first.item), first.item.position))
}

/// Selects the items of one message that the target has to get. Each has the key of its shared group, if the routes know it.
fn items_to_deliver(
    items: &[Delivery],
    targets: &Targets,
    wants_will: bool,
) -> Vec<(u64, RelayRecipients, Option<String>)> {
    let keys = || targets.groups.iter().map(|group| shared_key(&group.name, &group.filter));
    let describe = |Delivery { item, .. }: &Delivery| match RelayRecipients::from_item(item) {
        RelayRecipients::Will if !wants_will => None,
        member @ RelayRecipients::Member { tag, .. } => {
            Some((item.position, member, keys().find(|key| group_tag(key) == tag)))
        }
        recipients => Some((item.position, recipients, None)),
    };
    items.iter().filter_map(describe).collect()
}
