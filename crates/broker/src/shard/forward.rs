//! Messages from other destinations: a sibling shard or a peer node. They go to own sessions and, from a peer, to sibling shards, but
//! never to another node.

use mqtt::message::EncodedMessage;
use mqtt::session::EncodeCache;
use mqtt::{Message, MessageRef, QoS};
use smallvec::SmallVec;

use super::Shard;
use super::deliver::Origin;
use super::dispatch::RemotePicks;
use crate::effects::Effects;
use crate::event::EventKind;
use crate::frame::{self, Frame, HOPS_MAX, Reach};
use crate::groups::{Candidate, GroupTargets, Pick, nth_member, shared_key};
use crate::routes::Destination;
use crate::will::is_of_will;

impl Shard {
    /// Takes a frame that the destination `from` has sent.
    pub fn forwarded(&mut self, from: Destination, bytes: &[u8], fx: &mut impl Effects) {
        self.take_frame(from, frame::parse(bytes), None, fx);
    }

    /// The same for the frame that consists of `head` and a message. Its subscribers get that buffer.
    pub fn forwarded_shared(
        &mut self,
        from: Destination,
        head: &[u8],
        message: &Message,
        fx: &mut impl Effects,
    ) {
        let mut frame = frame::parse(head);
        frame.iter_mut().for_each(|frame| frame.message = message.as_bytes());
        self.take_frame(from, frame, Some(message), fx);
    }

    #[inline(always)]
    fn take_frame(
        &mut self,
        from: Destination,
        frame: Option<Frame<'_>>,
        shared: Option<&Message>,
        fx: &mut impl Effects,
    ) {
        let parsed =
            frame.and_then(|frame| EncodedMessage::check(frame.message).ok().map(|message| (frame, message)));
        let Some((frame, canonical)) = parsed else {
            self.stats.frames_bad += 1;
            return;
        };
        let message = *canonical.message();
        if frame.head.is_burst {
            self.burst_forwarded(from, &frame, &message, fx);
            return;
        }
        if let Some(stamp) = frame.head.retained
            && is_of_will(stamp)
            && from.is_peer()
            && !frame.has_picks()
            && Shard::is_outdated_will(&message, stamp, fx)
        {
            return;
        }
        if self.wants(EventKind::Arrived) || self.wants(EventKind::Matched) {
            self.report_arrived(from, &message, fx);
        }
        let mut cache = self.take_cache();
        if let Some(shared) = shared {
            cache.set_message(shared.clone());
        }
        let publication = frame.head.publication;
        self.publications.note(publication, fx.epoch().0 / 1000);
        let mut siblings: SmallVec<[Destination; 8]> = SmallVec::new();
        if frame.head.reach == Reach::Everyone {
            let mut routes = self.targets.relayed.take().unwrap_or_default();
            self.look_up(&mut routes.targets, message.topic, fx);
            let own = &routes.targets.own;
            cache.expect_receivers(own.len());
            if message.qos > QoS::AtMostOnce && own.first().is_some_and(|t| t.options().qos > 0) {
                cache.shared_message_from(&canonical);
            }
            if from.is_peer() {
                siblings.extend(routes.targets.destinations.iter().copied().filter(|p| !p.is_peer()));
                // A client that gets this message must not get an older one for a new subscription [MQTT-4.6.0-6]. A message
                // without subscribers here may come from a cluster that this node has just left.
                if let Some(stamp) = frame.head.retained
                    && !(own.is_empty() && siblings.is_empty())
                {
                    fx.retained_by_peer(cache.shared_message_from(&canonical), stamp);
                }
            }
            let (is_observed, is_ordered) = (routes.targets.is_observed, frame.head.is_ordered);
            let origin = Origin { publication, from: None, is_observed, is_ordered };
            for target in own {
                self.deliver(*target, &message, &mut cache, origin, fx);
            }
            self.targets.relayed = Some(routes);
        }
        if frame.has_picks() || !siblings.is_empty() {
            self.hand_on(from, &frame, &message, &mut cache, &siblings, fx);
        }
        self.buffers.encode_cache = Some(cache);
    }

    /// Gives the message of a frame to the members of groups that were picked on this node, and to sibling shards.
    fn hand_on(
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
        for (name, filter, pick) in frame.picks() {
            let here = self.subscriptions.group_here(name, filter, fx.interest());
            let Some((candidate, pick)) = self.resolve(&here, pick, from) else {
                self.stats.shared_missed += 1;
                // The last member here has just gone.
                let hops = if let Reach::Picks(left) = frame.head.reach { left } else { HOPS_MAX };
                let (key, message) = (shared_key(name, filter), message.to_message());
                match hops.checked_sub(1) {
                    Some(hops_left) => self.give_to_another(&key, &message, hops_left, fx),
                    // The destinations count on members that have just gone. In a moment they know better.
                    None => self.keep_for_group(&key, self.subscriptions.destination, message, fx),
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

    /// The shard that has the member which another destination has picked, and the pick there. A sibling has picked within this shard
    /// already. A peer counts through the shards of this node in their order.
    fn resolve(&mut self, here: &GroupTargets, pick: Pick, from: Destination) -> Option<(Candidate, Pick)> {
        if !from.is_peer() {
            return here.candidates.iter().find(|c| c.own.is_some()).map(|own| (*own, pick));
        }
        let token = match pick {
            Pick::Index(index) => {
                let (candidate, index) = nth_member(here.eligible(), |count| u64::from(index) % count)?;
                return Some((candidate, Pick::Index(index)));
            }
            Pick::Sticky(token) => token,
        };
        if let Some(candidate) = self.targets.sticky_destination(here, token) {
            return Some((candidate, pick));
        }
        let (candidate, _) = nth_member(here.eligible(), |count| token % count)?;
        self.targets.remember_sticky(here, token, candidate.destination);
        Some((candidate, pick))
    }
}
