//! Dispatch: a message goes to sessions of this shard at once, to picked members of shared groups, and to other destinations in one
//! frame each.

use cluster::Stamp;
use model::routing::frame::{FrameHeader, FrameRecipients, HOPS_MAX};
use model::routing::groups::{SelectionInput, choose_member};
use model::{Destination, DropReason};
use mqtt::session::EncodeCache;
use mqtt::{Message, MessageRef, QoS, Reason};
use replica::SessionGroups;
use smallvec::SmallVec;

use super::deliver::MessageOrigin;
use super::events::report_forwarded;
use super::send_frames::RemotePicks;
use crate::routing::lookup::ShardTargetCache;
use crate::routing::subscriptions::Subscriptions;
use crate::routing::targets::{RouteCache, Targets};
use crate::shard::Buffers;
use crate::{Effects, NextHop, Shard};

/// Metadata that travels with a message through the dispatch.
#[derive(Clone, Copy, Default)]
pub(crate) struct DispatchMetadata {
    /// The timestamp of the message, if it is retained.
    pub(crate) retained: Option<Stamp>,
    pub(crate) is_will: bool,
}

/// The recipients of a message.
#[derive(Default)]
pub(crate) struct Recipients {
    /// The number of recipients: sessions of this shard, other destinations, and members of shared groups.
    pub(crate) count: usize,
    /// True if the publisher also subscribes to the topic. It gets its own message after the acknowledgement.
    pub(crate) include_publisher: bool,
    pub(crate) observed: ObserverOutcome,
}

/// The effect of the observers on the answer to a PUBLISH.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum ObserverOutcome {
    #[default]
    Done,
    /// The acknowledgement waits for an observer.
    Held,
    /// It waits for the retained messages that observers have derived.
    Retained,
    /// A sink buffer has refused the message's record, so no subscriber gets the message.
    Refused,
}

impl Recipients {
    /// The reason code for the PUBLISH. A PUBREC does not report missing subscribers, as it does not end the exchange.
    #[inline(always)]
    pub(crate) fn reason(&self, qos: QoS) -> Reason {
        let is_unwanted = self.count == 0 && qos == QoS::AtLeastOnce;
        if is_unwanted { Reason::NoMatchingSubscribers } else { Reason::Success }
    }
}

impl Shard {
    /// Gives a message to all subscribers of its topic except the publisher `from`, which gets it after the acknowledgement.
    #[inline(never)]
    pub(super) fn dispatch(
        &mut self,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        from: Option<u32>,
        marks: DispatchMetadata,
        routes: &mut RouteCache,
        fx: &mut impl Effects,
    ) -> Recipients {
        self.dispatch_inline(message, cache, from, marks, routes, fx)
    }

    /// [`Shard::dispatch`] without the cost of a call, for the PUBLISH of a client.
    #[inline(always)]
    pub(super) fn dispatch_inline(
        &mut self,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        from: Option<u32>,
        marks: DispatchMetadata,
        routes: &mut RouteCache,
        fx: &mut impl Effects,
    ) -> Recipients {
        let targets = &mut routes.targets;
        self.targets.look_up_targets(targets, message.topic, &self.subscriptions, fx);
        let mut observed = ObserverOutcome::Done;
        if targets.is_observed {
            let has_follow_ups;
            (observed, has_follow_ups) = self.observe_published(from, message, marks.retained.is_some(), fx);
            if observed == ObserverOutcome::Refused {
                return Recipients { observed, ..Recipients::default() };
            } else if has_follow_ups {
                self.targets.look_up_targets(targets, message.topic, &self.subscriptions, fx);
            }
        }
        if self.settings.clears_unseen && message.retain && message.payload.is_empty() {
            *targets = Targets::default();
            return Recipients { observed, ..Recipients::default() };
        }
        if targets.is_empty() || (message.qos == QoS::AtMostOnce && targets.are_all_unreachable()) {
            self.reporter().record_drop(from, message, DropReason::NoSubscribers, fx);
            return Recipients { observed, ..Recipients::default() };
        }
        Recipients { observed, ..self.dispatch_to(message, cache, from, marks, routes, fx) }
    }

    /// Gives a message to targets that were already looked up. There must be at least one target.
    #[inline(always)]
    pub(super) fn dispatch_to(
        &mut self,
        message: &MessageRef<'_>,
        cache: &mut EncodeCache,
        from: Option<u32>,
        DispatchMetadata { retained, is_will }: DispatchMetadata,
        routes: &mut RouteCache,
        fx: &mut impl Effects,
    ) -> Recipients {
        if routes.targets.has_log() && self.sessions.may_miss_groups(&routes.targets) {
            self.track_missed_groups(message, &routes.targets, fx);
        }
        let (is_ordered, behind) = match from {
            Some(slot) if routes.targets.has_log() => {
                self.sessions.track_logged_message(slot, message, routes.targets.logs.any, &mut routes.trail)
            }
            Some(_) => (false, SessionGroups::NONE),
            None => (is_will && self.sessions.is_will_ordered(message, routes.targets.logs.any), SessionGroups::NONE),
        };
        let targets = &routes.targets;
        let publication = self.publications.next_id();
        cache.expect_receivers(targets.own.len());
        // Only QoS 1 and 2 messages are buffered for unreachable destinations.
        let absent = if message.qos > QoS::AtMostOnce { targets.absent.len() } else { 0 };
        let count = targets.own.len() + targets.destinations.len() + absent;
        let mut recipients = Recipients { count, ..Recipients::default() };
        let origin = MessageOrigin { publication, from, is_observed: targets.is_observed, is_ordered };
        for target in self.fan_out(&targets.own, message, cache, origin, fx) {
            if from.is_some_and(|slot| target.is_session(slot)) {
                recipients.include_publisher = true;
            } else {
                self.deliver(*target, message, cache, origin, fx);
            }
        }
        // Remember whether the message is ordered through the Raft log, because the publisher gets its own copy later.
        routes.trail.is_last_ordered = is_ordered;
        if !targets.destinations.is_empty() || !targets.groups.is_empty() || absent > 0 || is_ordered {
            let head =
                FrameHeader { publication, reach: FrameRecipients::Everyone, retained, is_burst: false, is_ordered };
            let mark = self.sessions.publish_mark();
            recipients.count += self.dispatch_groups_and_remote(message, head, cache, routes, fx);
            if !behind.is_empty() && self.sessions.publish_mark() != mark {
                self.sessions.hold_behind_relays(behind, &mut routes.trail);
            }
        }
        recipients
    }

    /// Gives a message to one member of each shared group, and to other destinations. Returns how many members get it.
    fn dispatch_groups_and_remote(
        &mut self,
        message: &MessageRef<'_>,
        head: FrameHeader,
        cache: &mut EncodeCache,
        routes: &mut RouteCache,
        fx: &mut impl Effects,
    ) -> usize {
        let RouteCache { targets, picks: last_picks, token, .. } = routes;
        let Targets { absent, groups, is_observed, logs, .. } = &*targets;
        let destinations = targets.destinations_for(|| {
            self.sessions.skips_qos0_routes(message, head.retained.is_some(), &self.subscriptions)
        });
        let (mut picks, mut members) = (RemotePicks::new(), 0);
        for (n, group) in groups.iter().enumerate() {
            let publisher =
                SelectionInput { client: message.publisher, topic: message.topic.as_bytes(), token: *token };
            let Some((candidate, pick)) = choose_member(group, &publisher, last_picks, &mut self.rng) else {
                continue;
            };
            if candidate.is_absent && message.qos == QoS::AtMostOnce {
                continue;
            }
            members += 1;
            if (candidate.is_absent || !self.group_backlog.is_empty())
                && self.group_backlog.hold_for_group_if_needed(group, &candidate, message, &mut self.sessions, fx)
            {
                if *is_observed {
                    let hop = if candidate.is_absent { NextHop::AbsentPeer } else { NextHop::Peer };
                    report_forwarded(message, &[candidate.destination], hop, fx);
                }
                continue;
            }
            match candidate.own {
                Some(own) => self.deliver_to_member(own, pick, &head, message, cache, fx),
                None => picks.push((candidate.destination, n, pick)),
            }
        }
        if *is_observed {
            report_forwarded(message, destinations, NextHop::Peer, fx);
            if message.qos > QoS::AtMostOnce {
                report_forwarded(message, absent, NextHop::AbsentPeer, fx);
            }
            picks.iter().for_each(|(to, ..)| report_forwarded(message, &[*to], NextHop::Peer, fx));
            self.sessions.trace_qos0_refusal(
                message,
                if head.is_ordered { logs.plain } else { logs.with_qos0 },
                &self.subscriptions,
                fx,
            );
        }
        let logs = if message.qos == QoS::AtMostOnce && !head.is_ordered { logs.with_qos0 } else { logs.plain };
        let with_absent: SmallVec<Destination, 8>;
        let destinations = if absent.is_empty() || (message.qos == QoS::AtMostOnce && !head.is_ordered) {
            destinations
        } else {
            let kept = absent.iter().filter(|destination| message.qos > QoS::AtMostOnce || destination.is_log());
            with_absent = destinations.iter().chain(kept).copied().collect();
            &with_absent
        };
        self.send_and_stage((message, cache), head, (destinations, logs), groups, &picks, fx);
        if message.qos > QoS::AtMostOnce {
            for destination in absent.iter().filter(|destination| !destination.is_log()) {
                self.sessions.count_buffered_for_peer(*destination, message, fx);
            }
        }
        members
    }

    /// Prepares the dispatch of a message on a node that lacks subscriptions, or has lacked some a moment ago.
    #[cold]
    #[inline(never)]
    fn track_missed_groups(&mut self, message: &MessageRef<'_>, targets: &Targets, fx: &mut impl Effects) {
        let earlier = self.sessions.missed_before(message, targets);
        self.deliver_missed(earlier, fx);
        self.sessions.keep_for_missed_groups(message, targets);
    }

    /// Gives each message to the shared group with its key, which this node did not know at the time of the PUBLISH.
    pub(crate) fn deliver_missed(&mut self, deliveries: Vec<(String, Message)>, fx: &mut impl Effects) {
        for (key, message) in deliveries {
            self.redispatch_to_group(&key, &message, HOPS_MAX, fx);
            self.sessions.finish_staging();
        }
    }

    /// The other destinations to which a message of this topic may be sent.
    pub fn destinations_of(&mut self, topic: &str, fx: &impl Effects) -> SmallVec<Destination, 8> {
        let mut routes = self.targets.relayed.take().unwrap_or_default();
        self.targets.look_up_targets(&mut routes.targets, topic, &self.subscriptions, fx);
        let Targets { destinations, groups, .. } = &routes.targets;
        let of_groups = groups.iter().flat_map(|group| &group.candidates).map(|member| member.destination);
        let all = destinations.iter().copied().chain(of_groups).collect();
        self.targets.relayed = Some(routes);
        all
    }
}

impl ShardTargetCache {
    /// Updates `targets` to the targets of `topic`, unless they are already up to date.
    #[inline(always)]
    pub(crate) fn look_up_targets(
        &mut self,
        targets: &mut Targets,
        topic: &str,
        subscriptions: &Subscriptions,
        fx: &impl Effects,
    ) {
        self.refresh(targets, topic, subscriptions, fx.interest());
    }
}

impl Buffers {
    /// Takes the encode cache for the next message. The caller puts it back after the deliveries.
    #[inline(always)]
    pub(crate) fn take_encode_cache(&mut self) -> Box<EncodeCache> {
        let mut cache = self.encode_cache.take().unwrap_or_default();
        cache.begin_message();
        cache
    }

    /// An assignment would call the destructor of the empty place.
    #[inline(always)]
    pub(crate) fn return_encode_cache(&mut self, cache: Box<EncodeCache>) {
        if let Some(of_nested_message) = self.encode_cache.replace(cache) {
            drop(of_nested_message);
        }
    }
}
