//! Messages that a sibling shard or a peer node has forwarded. They go to the sessions of this shard and, if they come from
//! a peer, to sibling shards, but never to another node.

use model::Destination;
use model::routing::frame::{self, Frame, FrameRecipients, HOPS_MAX};
use model::routing::groups::{CandidateDestination, GroupTargets, MemberSelector, PassStep, nth_member, shared_key};
use model::will_time::is_will_stamp;
use mqtt::message::EncodedMessage;
use mqtt::session::EncodeCache;
use mqtt::{Message, MessageRef, QoS};
use smallvec::SmallVec;

use super::deliver::MessageOrigin;
use super::retained_wills::is_outdated_will;
use super::send_frames::RemotePicks;
use crate::routing::lookup::ShardTargetCache;
use crate::{Effects, EventKind, Shard};

impl Shard {
    /// Handles a message frame from a sibling shard or a peer.
    pub fn handle_forwarded(&mut self, from: Destination, bytes: &[u8], fx: &mut impl Effects) {
        self.handle_forwarded_frame(from, frame::parse(bytes), None, fx);
    }

    /// Handles a forwarded frame that is given as `head` and `message`. The subscribers share the buffer of `message`.
    pub fn handle_forwarded_by_ref(
        &mut self,
        from: Destination,
        head: &[u8],
        message: &Message,
        fx: &mut impl Effects,
    ) {
        let mut frame = frame::parse(head);
        frame.iter_mut().for_each(|frame| frame.message = message.as_bytes());
        self.handle_forwarded_frame(from, frame, Some(message), fx);
    }

    #[inline(always)]
    fn handle_forwarded_frame(
        &mut self,
        from: Destination,
        frame: Option<Frame<'_>>,
        shared: Option<&Message>,
        fx: &mut impl Effects,
    ) {
        let parsed = frame.and_then(|frame| EncodedMessage::check(frame.message).ok().map(|message| (frame, message)));
        let Some((frame, canonical)) = parsed else {
            self.stats.frames_bad += 1;
            return;
        };
        let message = *canonical.message();
        if frame.head.is_burst {
            self.on_forwarded_burst(from, &frame, &message, fx);
            return;
        }
        if let Some(stamp) = frame.head.retained
            && is_will_stamp(stamp)
            && from.is_peer()
            && !frame.has_selected_members()
            && is_outdated_will(&message, stamp, fx)
        {
            return;
        }
        if self.subscriptions.wants_event(EventKind::Arrived) || self.subscriptions.wants_event(EventKind::Matched) {
            self.clients.report_arrived(from, &message, &self.subscriptions, fx);
        }
        let mut cache = self.buffers.take_encode_cache();
        if let Some(shared) = shared {
            cache.set_message(shared.clone());
        }
        let publication = frame.head.publication;
        self.publications.record_arrival(publication, fx.epoch().0 / 1000);
        let mut siblings: SmallVec<Destination, 8> = SmallVec::new();
        if frame.head.reach == FrameRecipients::Everyone {
            let mut routes = self.targets.relayed.take().unwrap_or_default();
            self.targets.look_up_targets(&mut routes.targets, message.topic, &self.subscriptions, fx);
            let own = &routes.targets.own;
            cache.expect_receivers(own.len());
            if message.qos > QoS::AtMostOnce && own.first().is_some_and(|t| t.options().qos > 0) {
                cache.shared_message_from(&canonical);
            }
            if from.is_peer() {
                let wanted = routes
                    .targets
                    .destinations_for(|| self.sessions.skips_qos0_routes(&message, false, &self.subscriptions));
                siblings.extend(wanted.iter().copied().filter(|p| !p.is_peer()));
                // Record the retained message, so that a new subscription does not get an older one afterwards
                // [MQTT-4.6.0-6]. Skip this if there are no local subscribers: the message may come from a cluster that this
                // node has just left. A lane may outlast a split: until its node counts as back, a will would take the message
                // for the last one of a dead node, and replace it (decisions/sessions.md#late-input-in-a-split).
                if let Some(stamp) = frame.head.retained
                    && !(own.is_empty() && routes.targets.destinations.iter().all(|p| p.is_peer()))
                    && !self.sessions.is_out_of_reach(from)
                {
                    fx.retained_by_peer(cache.shared_message_from(&canonical), stamp);
                }
            }
            let (is_observed, is_ordered) = (routes.targets.is_observed, frame.head.is_ordered);
            let origin = MessageOrigin { publication, from: None, is_observed, is_ordered };
            for target in self.fan_out(own, &message, &mut cache, origin, fx) {
                self.deliver(*target, &message, &mut cache, origin, fx);
            }
            self.targets.relayed = Some(routes);
        }
        if frame.has_selected_members() || !siblings.is_empty() {
            self.relay_within_node(from, &frame, &message, &mut cache, &siblings, fx);
        }
        self.buffers.return_encode_cache(cache);
    }

    /// Passes the message of a frame to the shared group members that were picked on this node, and to sibling shards.
    fn relay_within_node(
        &mut self,
        from: Destination,
        frame: &Frame<'_>,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        siblings: &[Destination],
        fx: &mut impl Effects,
    ) {
        let mut groups: Vec<GroupTargets> = Vec::new();
        let mut picks = RemotePicks::new();
        for (name, filter, pick) in frame.selected_members() {
            let here = self.subscriptions.local_group_targets(name, filter, fx.interest());
            let Some((candidate, pick)) = self.targets.resolve_selected_member(&here, pick, from) else {
                self.stats.shared_missed += 1;
                // The last member of the shared group on this node has just left.
                let hops = if let FrameRecipients::Picks(left) = frame.head.reach { left } else { HOPS_MAX };
                let (key, message) = (shared_key(name, filter), message.to_message());
                match hops.checked_sub(1) {
                    Some(hops_left) => self.redispatch_to_group(&key, &message, hops_left, fx),
                    // The message may not be forwarded again, as other nodes still route to group members that have just
                    // left. Keep it here until their routes are updated.
                    None => self.group_backlog.keep_for_group(&key, self.subscriptions.destination, message, fx),
                }
                continue;
            };
            match candidate.own {
                Some(group) => self.deliver_to_member(group, pick, &frame.head, message, cache, fx),
                None => {
                    picks.push((candidate.destination, groups.len(), pick));
                    groups.push(here);
                }
            }
        }
        self.send_frames((message, cache), frame.head, siblings, &groups, &picks, fx);
    }
}

impl ShardTargetCache {
    /// Returns the shard of the shared group member that the sender chose, and the member's selector within that shard. An
    /// index from a sibling shard refers to this shard; an index from a peer counts through the members of all shards.
    fn resolve_selected_member(
        &mut self,
        here: &GroupTargets,
        pick: MemberSelector,
        from: Destination,
    ) -> Option<(CandidateDestination, MemberSelector)> {
        if !from.is_peer() {
            return here.candidates.iter().find(|c| c.own.is_some()).map(|own| (*own, pick));
        }
        let token = match pick {
            MemberSelector::Index(index) => {
                let (candidate, index) = nth_member(here.eligible_destinations(), |count| u64::from(index) % count)?;
                return Some((candidate, MemberSelector::Index(index)));
            }
            MemberSelector::Sticky(token) => token,
        };
        if let Some((step, index)) = PassStep::from_selector(pick) {
            let nth = |count: u64| u64::from(index) % count;
            let absent = nth_member(here.destinations_of_absent(), nth).filter(|_| step.includes_absent());
            return Some((absent.or_else(|| nth_member(here.eligible_destinations(), nth))?.0, pick));
        }
        if let Some(candidate) = self.sticky_destination(here, token) {
            return Some((candidate, pick));
        }
        let (candidate, _) = nth_member(here.eligible_destinations(), |count| token % count)?;
        self.remember_sticky(here, token, candidate.destination);
        Some((candidate, pick))
    }
}
