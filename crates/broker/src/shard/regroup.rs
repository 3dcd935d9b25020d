//! Messages of shared groups whose member has gone or cannot be reached: they go to another member, or wait for one.

use model::routing::frame::{self, FrameHeader, FrameRecipients, HOPS_MAX};
use model::routing::groups::{CandidateDestination, GroupTargets, SelectionInput, choose_member, shared_key};
use model::{Destination, DropReason};
use mqtt::message::EncodedMessage;
use mqtt::session::EncodeCache;
use mqtt::{Message, MessageRef, Now, QoS};

use super::send_frames::RemotePicks;
use crate::clients::mailbox::QueuedMessage;
use crate::routing::group_backlog::GroupBacklog;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::ShardSessions;
use crate::{Directory, Effects, Shard};

impl Shard {
    /// Gives a message whose shared group member has gone to another member, if there is any. `hops_left` limits how often
    /// the message is redispatched if that member has gone too.
    pub(crate) fn redispatch_to_group(&mut self, key: &str, message: &Message, hops_left: u8, fx: &mut impl Effects) {
        let Some(mut group) = self.subscriptions.group_targets_by_key(key, fx.interest()) else { return };
        if self.is_stopping && group.candidates.iter().any(|c| c.destination.is_peer() && c.count.members > 0) {
            group.candidates.retain(|c| c.destination.is_peer());
        }
        let view = message.view();
        let publisher =
            SelectionInput { client: view.publisher, topic: view.topic.as_bytes(), token: self.rng.next_u64() };
        let Some((candidate, pick)) = choose_member(&group, &publisher, &mut Default::default(), &mut self.rng) else {
            return;
        };
        if candidate.is_absent {
            return self.group_backlog.keep_for_group(key, candidate.destination, message.clone(), fx);
        }
        let publication = self.publications.next_id();
        let head = FrameHeader {
            publication,
            reach: FrameRecipients::Picks(hops_left),
            retained: None,
            is_burst: false,
            is_ordered: false,
        };
        let mut cache = EncodeCache::with_message(message.clone());
        match candidate.own {
            Some(own) => {
                self.deliver_to_member(own, pick, &head, &view, &mut cache, fx);
            }
            None => {
                let picks = RemotePicks::from([(candidate.destination, 0, pick)]);
                self.send_frames((&view, &mut cache), head, &[], &[group], &picks, fx);
            }
        }
    }

    /// Gives a queued message of a shared group to another member, because the session that had it is gone. Returns false if
    /// the group is gone too.
    pub(crate) fn return_message_to_group(&mut self, queued: &QueuedMessage, fx: &mut impl Effects) -> bool {
        let group = self.subscriptions.group_key(queued, fx);
        if let Some(key) = &group {
            self.redispatch_to_group(key, &queued.message, HOPS_MAX, fx);
        }
        group.is_some()
    }

    /// Redispatches a session's queued messages to other members, for the shared groups that the session has left. A
    /// connected client keeps its inflight messages, as it is about to acknowledge them.
    pub(crate) fn redispatch_for_left_groups(&mut self, slot: u32, fx: &mut impl Effects) {
        let tags = self.subscriptions.group_tags(slot, &self.clients);
        let mut of_groups = self.clients[slot].group_messages();
        of_groups.retain(|queued| !tags.contains(&queued.group));
        let mut firsts: Vec<&QueuedMessage> = of_groups.iter().collect();
        firsts.sort_by_key(|queued| queued.group);
        firsts.dedup_by_key(|queued| queued.group);
        firsts.retain(|first| self.subscriptions.group_of(first, fx).is_some_and(|g| !g.candidates.is_empty()));
        let tags: Vec<u32> = firsts.iter().map(|queued| queued.group).collect();
        if tags.is_empty() {
            return;
        }
        self.clients[slot].remove_group_messages(&tags);
        for queued in of_groups.iter().filter(|queued| tags.contains(&queued.group)) {
            self.return_message_to_group(queued, fx);
        }
    }

    /// Handles a frame that a lost peer has not acknowledged. A QoS 1 message goes to other members of the shared groups
    /// that were picked there. Messages of QoS 0 or 2 do not, because the peer may have delivered them.
    pub fn redispatch_unacked_frame(&mut self, peer: Destination, bytes: &[u8], fx: &mut impl Effects) {
        let Some(frame) = frame::parse(bytes) else { return };
        let Ok(encoded) = EncodedMessage::check(frame.message) else { return };
        if encoded.message().qos == QoS::AtLeastOnce {
            for (name, filter, _) in frame.selected_members() {
                self.group_backlog.keep_for_group(&shared_key(name, filter), peer, encoded.message().to_message(), fx);
            }
        }
    }

    /// Delivers the backlog of shared groups that have a member again. A group without members keeps its backlog while a
    /// node is unreachable: a client of that node may be about to subscribe on another node.
    pub(crate) fn serve_group_backlog(&mut self, now: Now, fx: &mut impl Effects) {
        for key in self.group_backlog.begin_member_search(now) {
            let has_member = self.subscriptions.has_reachable_member(&key, fx);
            if !has_member && fx.interest().has_unreachable_peer() {
                continue;
            }
            let Some((destination, messages)) = self.group_backlog.take(&key, self.is_stopping || !has_member) else {
                continue;
            };
            if has_member {
                messages.iter().for_each(|message| self.redispatch_to_group(&key, message, HOPS_MAX, fx));
            } else if destination.is_peer() {
                fx.report_dropped_for_peer(destination, DropReason::NodeGone, messages.len() as u64);
            }
        }
    }

    /// True if messages of shared groups are about to be redispatched to other members. A stopping node waits for that.
    pub fn has_pending_redispatch(&self, fx: &impl Effects) -> bool {
        self.group_backlog.keys().any(|key| self.subscriptions.has_reachable_member(key, fx))
    }

    /// Drops and reports the messages that still wait for shared groups when the node has stopped.
    pub fn abandon_group_backlog(&mut self, fx: &mut impl Effects) {
        for key in self.group_backlog.keys().cloned().collect::<Vec<_>>() {
            let count = self.group_backlog.take(&key, true).map_or(0, |(_, messages)| messages.len());
            self.reporter().record_group_drops(&key, count, DropReason::NodeStopped, fx);
        }
    }
}

impl Subscriptions {
    pub(crate) fn group_key(&self, queued: &QueuedMessage, fx: &impl Effects) -> Option<String> {
        self.group_of(queued, fx).map(|group| shared_key(&group.name, &group.filter))
    }

    /// Returns the shared group of a queued QoS 1 or 2 message, if the group has members. The group is found by its hash
    /// tag, because the session may have left it.
    fn group_of(&self, queued: &QueuedMessage, fx: &impl Effects) -> Option<GroupTargets> {
        let tag = if queued.options().qos == 0 { 0 } else { queued.group };
        self.group_with_tag(tag, queued.message.view().topic, fx)
    }

    /// The tags of the shared groups that a session is a member of.
    pub(crate) fn group_tags(&self, slot: u32, clients: &Directory) -> Vec<u32> {
        clients[slot].groups().iter().filter_map(|n| Some(self.groups.group(*n)?.tag)).collect()
    }

    fn has_reachable_member(&self, key: &str, fx: &impl Effects) -> bool {
        let group = self.group_targets_by_key(key, fx.interest());
        group.is_some_and(|group| group.candidates.iter().any(|c| !c.is_absent))
    }
}

impl GroupBacklog {
    /// Queues a new message in the backlog of its shared group if the picked member is unreachable, or if earlier messages
    /// wait there. Returns false if the message can go to the member.
    #[cold]
    pub(super) fn hold_for_group_if_needed(
        &mut self,
        group: &GroupTargets,
        member: &CandidateDestination,
        message: &MessageRef<'_>,
        sessions: &mut ShardSessions,
        fx: &mut impl Effects,
    ) -> bool {
        let (key, destination) = (shared_key(&group.name, &group.filter), member.destination);
        let is_behind = self.contains(&key) && !destination.is_log();
        let waits = message.qos > QoS::AtMostOnce && (member.is_absent || is_behind);
        if waits {
            self.keep_for_group(&key, destination, message.to_message(), fx);
        }
        if member.is_absent {
            sessions.count_buffered_for_peer(destination, message, fx);
        }
        waits
    }

    /// Keeps a message of QoS 1 or 2 until its group has a member that can be reached.
    pub(super) fn keep_for_group(
        &mut self,
        key: &str,
        destination: Destination,
        message: Message,
        fx: &mut impl Effects,
    ) {
        if message.view().qos == QoS::AtMostOnce {
            return;
        }
        self.push(key, destination, message);
        while let Some(destination) = self.drop_excess(key) {
            fx.report_dropped_for_peer(destination, DropReason::NodeQueueFull, 1);
        }
    }
}
