//! A shared group passes over the members that may not receive a message (decisions/access.md#the-acl-at-delivery). Only the home shard of a member knows its
//! permissions, so the message visits the destinations of the group in one order, and its selector has the step that it has reached.

use std::ops::Range;

use model::DropReason;
use model::routing::frame::{FrameHeader, FrameRecipients};
use model::routing::groups::{CandidateDestination, GroupTargets, PassStep, group_tag, shared_key};
use model::routing::subscription::Target;
use mqtt::session::EncodeCache;
use mqtt::{MessageRef, QoS};
use smallvec::SmallVec;

use super::deliver::delivery_qos;
use super::send_frames::RemotePicks;
use crate::routing::assignments::Via;
use crate::routing::subscriptions::Subscriptions;
use crate::routing::targets::Targets;
use crate::shard::access::AclCheck;
use crate::{Effects, Shard};

impl Shard {
    /// Returns a member on this shard that may receive the message in place of `denied`. If there is none, the message goes
    /// on to the members from `step` on.
    #[inline(never)]
    pub(super) fn pass_over_member(
        &mut self,
        (number, denied): (u32, Target),
        step: PassStep,
        message: &MessageRef<'_>,
        fx: &mut impl Effects,
    ) -> Option<Target> {
        let connected_first = self.subscriptions.rules().connected_first
            && message.qos > QoS::AtMostOnce
            && !PassStep(step.0.saturating_sub(1)).includes_absent();
        let others = self.subscriptions.groups.group(number)?.members_after(denied.session(), connected_first);
        let others: SmallVec<Target, 16> = others.collect();
        // A random start spreads the messages evenly over the members that may receive them.
        let (earlier, later) = others.split_at(self.rng.below(others.len().max(1) as u64) as usize);
        let reader = later.iter().chain(earlier).copied().find(|other| !self.acl().denies_member(*other, message, fx));
        if reader.is_none() {
            let key = self.subscriptions.groups.group(number)?.key();
            let group = self.subscriptions.group_targets_by_key(&key, fx.interest())?;
            self.pass_to_next_members(Some(denied.session()), group, step, message, fx);
        }
        reader
    }

    /// Gives a message that the client in `slot` may not receive to the next destination of its group, or drops it after the
    /// last. Each attempt has a higher step, so the search ends even if the nodes disagree about the members.
    pub(super) fn pass_to_next_members(
        &mut self,
        slot: Option<u32>,
        group: GroupTargets,
        first: PassStep,
        message: &MessageRef<'_>,
        fx: &mut impl Effects,
    ) {
        let next = next_destination(&group, first)
            .filter(|_| !slot.is_some_and(|it| self.subscriptions.is_only_member(it, &group)));
        let Some((candidate, pick)) = next.and_then(|(it, step, index)| Some((it, step.to_selector(index)?))) else {
            return self.reporter().record_drop(slot, message, DropReason::DeliveryNotAuthorized, fx);
        };
        // The message counts as a new one, so the limits of the member's queue apply.
        let (publication, reach) = (self.publications.next_id(), FrameRecipients::Picks(0));
        let head = FrameHeader { publication, reach, retained: None, is_burst: false, is_ordered: false };
        let mut cache = EncodeCache::with_message(message.to_message());
        match candidate.own {
            Some(own) => self.deliver_to_member(own, pick, &head, message, &mut cache, fx),
            None => {
                let picks = RemotePicks::from([(candidate.destination, 0, pick)]);
                self.send_frames((message, &mut cache), head, &[], &[group], &picks, fx);
            }
        }
    }
}

impl AclCheck<'_> {
    /// True if a member of a shared group may not receive a message.
    #[inline(always)]
    pub(crate) fn denies_member(&mut self, member: Target, message: &MessageRef<'_>, fx: &impl Effects) -> bool {
        let client = self.clients.get(member.session()).filter(|client| !client.verdicts.reads_all);
        let qos = client.map(|client| delivery_qos(member.options().qos, message.qos, &client.zone));
        qos.is_some_and(|qos| self.denies_delivery(member.session(), message.topic, qos, Via::Shared, fx))
    }
}

impl Subscriptions {
    /// Returns the shared group that has this tag and matches the topic, if it has members. The tag 0 stands for no group.
    pub(crate) fn group_with_tag(&self, tag: u32, topic: &str, fx: &impl Effects) -> Option<GroupTargets> {
        if tag == 0 {
            return None;
        }
        let mut targets = Targets::default();
        self.look_up(&mut targets, topic, fx.interest());
        let is_it = |group: &GroupTargets| group_tag(&shared_key(&group.name, &group.filter)) == tag;
        targets.groups.into_iter().find(|group| !group.candidates.is_empty() && is_it(group))
    }

    fn is_only_member(&self, slot: u32, group: &GroupTargets) -> bool {
        let own = || self.groups.group(self.groups.find(&group.name, &group.filter)?);
        matches!(&group.candidates[..], [only] if only.count.members == 1)
            && own().is_some_and(|own| own.sessions().eq([slot]))
    }
}

/// Returns the destination that has the member `first`, the step of this attempt, and the index of that member on a peer.
/// All nodes count alike: the members in memory by node and shard, the replicated ones, and the absent ones in memory.
/// Then each session group tries the members that these counts lack. A second round follows if the first was too short.
fn next_destination(group: &GroupTargets, first: PassStep) -> Option<(CandidateDestination, PassStep, u32)> {
    let can_try = |it: &CandidateDestination| !it.is_absent;
    let mut all: SmallVec<_, 8> = group.eligible_destinations().filter(|(it, _)| can_try(it)).collect();
    all.sort_by_key(|(it, _)| it.destination.is_log());
    let absent = group.destinations_of_absent().filter(|(it, _)| can_try(it)).collect();
    let lists = [all, absent];
    let sizes = lists.each_ref().map(|list| list.iter().map(|(_, count)| count).sum::<u64>());
    let first = if first.is_far_beyond(sizes[0] + sizes[1]) { PassStep::default() } else { first };
    let [short, long] = PassStep::ROUNDS;
    let has_second_round = short.iter().zip(sizes).any(|(steps, size)| size > steps.len() as u64);
    let in_round =
        |round: [Range<u32>; 2]| lists.iter().zip(round).find_map(|(list, steps)| find_step(list, steps, first));
    let step_of = |log: &CandidateDestination| Some((*log, first.next_by_log(log.destination.session_group()?)?, 0));
    let by_log =
        || group.candidates.iter().filter(|it| can_try(it)).filter_map(step_of).min_by_key(|(_, step, _)| step.0);
    in_round(short).or_else(by_log).or_else(|| in_round(long).filter(|_| has_second_round))
}

/// Numbers the members of some destinations with `steps`, and finds the one at `first` or behind it.
fn find_step(
    destinations: &[(&CandidateDestination, u64)],
    steps: Range<u32>,
    first: PassStep,
) -> Option<(CandidateDestination, PassStep, u32)> {
    let (first, mut start) = (first.0.max(steps.start), steps.start);
    for &(candidate, count) in destinations {
        let end = start.saturating_add(count as u32).min(steps.end);
        if first < end {
            // A shard tries all its members in one step.
            let step = PassStep(if candidate.own.is_some() { end - 1 } else { first });
            let is_node = candidate.destination.is_peer() && !candidate.destination.is_log();
            return Some((*candidate, step, if is_node { first - start } else { 0 }));
        }
        start = end;
    }
    None
}
