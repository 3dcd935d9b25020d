//! Keeps the messages of a replicated publisher in order (decisions/replication.md#relay-queues). Its QoS 2 messages reach other session groups through relay
//! queues, while its other messages go there directly. This file also decides whether a relay queue admits a message.

use consensus::codec::{self, Raw};
use model::DropReason;
use model::routing::frame;
use model::routing::groups::shared_key;
use model::timing::replica::LAG_MS;
use mqtt::{MessageRef, Now, QoS};
use replica::relays::formats::{NO_PACKET_ID, RelayLimit, RelayRequest, queue_id};
use replica::relays::trail::RecentPublishes;
use replica::request::{Extension, Publisher, Request};
use replica::{Buffer, LogPosition, SessionGroup, SessionGroups};

use super::relay_state::{HeldMessage, RelayWait};
use super::staged_message::StagedMessage;
use crate::clients::client::State;
use crate::sessions::ShardSessions;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::sessions::quorum::relay_state::ShardRelays;
use crate::shard::events::PublishSource;
use crate::{Directory, Effects, Quorum, Ticket, Tickets};

impl Quorum<'_> {
    /// Stops reading from a client for two waits. First `targets` apply the items that the client's group has queued for them.
    /// Then all nodes apply the requests to the groups in `barriers`. Returns the first wait.
    pub(super) fn pause_until_relayed(
        &mut self,
        slot: u32,
        targets: SessionGroups,
        held: Option<Box<HeldMessage>>,
        barriers: SessionGroups,
        now: Now,
        fx: &mut impl Effects,
    ) -> Option<&mut RelayWait> {
        let client = &self.clients[slot];
        let (serial, source) = (client.serial, self.outbox.group_of(&client.id));
        if let State::Connected { conn, .. } = client.state {
            fx.pause(conn);
        }
        let until = now.plus(LAG_MS);
        let wait = RelayWait { slot, serial, source, until, will: None, held, barriers, ticket: None };
        let number = self.relays.await_relays(targets, wait, self.clients, self.outbox);
        self.outbox.pause(serial, source, number);
        self.relays.waits.get_mut(&number)
    }

    /// Stops reading from a publisher for a while if one of its relay queues is long.
    pub(super) fn slow_down_for_relays(
        &mut self,
        slot: u32,
        source: SessionGroup,
        targets: SessionGroups,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let is_long =
            |target: &SessionGroup| self.outbox[source].refusal_reason(RelayLimit::Long.filter(*target)).is_some();
        let long: SessionGroups = targets.iter().filter(is_long).collect();
        if !long.is_empty() {
            self.pause_until_relayed(slot, long, None, SessionGroups::NONE, now, fx);
        }
    }
}

impl ShardRelays {
    /// Tracks a client's message for the groups of a divided cluster. Returns true if it has QoS 0 and goes through the Raft
    /// logs to stay in order, and the targets of earlier relayed messages for which it has to wait.
    #[inline(never)]
    pub(in crate::sessions) fn track_divided_message(
        &mut self,
        slot: u32,
        message: &MessageRef<'_>,
        groups: SessionGroups,
        trail: &mut RecentPublishes,
        outbox: &mut RaftOutbox,
    ) -> (bool, SessionGroups) {
        let (groups, own) = (outbox.resolve(groups), outbox.attachment_mut(slot).map(|own| own.group));
        let relayed = if trail.may_have_topic(message.topic) { trail.relayed } else { SessionGroups::NONE };
        let is_ordered = outbox.needs_log_ordering(message, groups, trail);
        if let Some(source) = own.filter(|_| message.qos == QoS::ExactlyOnce) {
            trail.relayed = trail.relayed.union(groups.without(source.into()));
            self.fence_relays(source, groups, trail.direct_batch, outbox);
            return (false, SessionGroups::NONE);
        }
        trail.direct_batch = outbox.next_batch();
        let waits = (is_ordered || message.qos > QoS::AtMostOnce) && relayed.without(groups) != relayed;
        (is_ordered, if waits && own.is_some() { relayed } else { SessionGroups::NONE })
    }

    /// Sends a record through the group of its publisher to the group of its order key.
    pub(super) fn relay_record(
        &mut self,
        slot: u32,
        target: SessionGroup,
        buffer: &Buffer,
        record: &[u8],
        outbox: &mut RaftOutbox,
    ) {
        let Ok(record) = mqtt::message::decode(record) else { return };
        let Some(source) = self.begin_relaying(slot, target.into(), outbox) else { return };
        let message = MessageRef { publisher: buffer.id.as_bytes(), ..record }.to_message();
        outbox.push_relay_request(source, RelayRequest::Record { target, message: Raw(message.as_bytes()) });
    }

    /// Makes a connection relay all its later records and follow-ups, behind those that went directly. The acknowledgement waits
    /// for the `awaited` targets. Returns the group of the connection.
    fn begin_relaying(&mut self, slot: u32, awaited: SessionGroups, outbox: &mut RaftOutbox) -> Option<SessionGroup> {
        let own = outbox.attachment_mut(slot)?;
        let (source, all) = (own.group, own.record_targets.unwrap_or_default().union(awaited));
        if own.record_targets.replace(all).is_none() {
            let LogPosition { groups, batch } = outbox.latest_position(SessionGroups::SUBGROUPS);
            self.fence_relays(source, groups, batch, outbox);
        }
        Some(source)
    }

    /// Makes the next items from `source` wait until each target has committed a batch of this shard.
    fn fence_relays(&mut self, source: SessionGroup, targets: SessionGroups, batch: u64, outbox: &mut RaftOutbox) {
        let shard = outbox.shard;
        for target in targets.without(source.into()).iter().filter(|target| target.is_subgroup() && batch > 0) {
            let is_open = !outbox.is_committed(LogPosition { groups: target.into(), batch });
            if is_open && outbox[target].is_ready() && self.fences.insert((target, batch, source)) {
                outbox.push_relay_request(source, RelayRequest::Fence { target, shard, batch });
            }
        }
    }

    pub(super) fn lift_fences(&mut self, outbox: &mut RaftOutbox) {
        let shard = outbox.shard;
        let is_over = |&(target, batch, _): &(SessionGroup, u64, _)| {
            let position = LogPosition { groups: target.into(), batch };
            outbox.is_committed(position) || outbox.is_lost(position)
        };
        for (target, batch, source) in self.fences.extract_if(.., is_over).collect::<Vec<_>>() {
            outbox.push_relay_request(source, RelayRequest::Lift { target, shard, batch });
        }
    }

    /// Holds back the staged message until the groups `behind` have its publisher's relayed messages. The wait begins at the end
    /// of the PUBLISH, in `pause_after_publish`.
    pub(in crate::sessions) fn hold_staged_message(
        &mut self,
        behind: SessionGroups,
        trail: &mut RecentPublishes,
        outbox: &mut RaftOutbox,
    ) {
        let staged = outbox.staged();
        if staged.groups().is_empty() || outbox.refusal_of_staged().is_some() {
            return;
        }
        let payload = staged.large_payload().unwrap_or_default();
        let frames = staged.frames().map(|(groups, frame)| (groups, [frame, payload].concat())).collect();
        outbox.discard_staged();
        let ends_ordering = std::mem::replace(&mut trail.has_ended, true);
        trail.relayed = SessionGroups::NONE;
        self.held = Some(Box::new(HeldMessage { frames, behind, ends_ordering, answer: None }));
    }

    /// Returns the number of the wait.
    fn await_relays(
        &mut self,
        targets: SessionGroups,
        wait: RelayWait,
        clients: &mut Directory,
        outbox: &mut RaftOutbox,
    ) -> u64 {
        let (shard, number) = (outbox.shard, clients.next_serial());
        outbox.push_relay_request(wait.source, RelayRequest::Await { targets, shard, number });
        self.waits.insert(number, wait);
        number
    }
}

impl ShardSessions {
    /// Keeps the will of a replicated session behind its client's messages that other groups have not committed yet.
    pub(in crate::sessions) fn fence_will(&mut self, slot: u32, clients: &Directory) {
        let trail = clients[slot].publisher.as_ref().map(|publisher| &publisher.routes.trail);
        let direct = trail.filter(|trail| trail.direct_batch > 0).map(|trail| (trail.groups, trail.direct_batch));
        if let Some((groups, batch)) = direct
            && let Some(source) = self.outbox.attachment_mut(slot).map(|own| own.group)
        {
            self.relays.fence_relays(source, groups, batch, &mut self.outbox);
        }
    }

    /// Relays the follow-up that was staged after the mark through the publisher's group. The PUBLISH, which has `qos`, fails if
    /// a subscriber's queue or a relay queue refuses the follow-up.
    pub(in crate::sessions) fn relay_follow_up(
        &mut self,
        slot: u32,
        qos: QoS,
        mark: u64,
        clients: &Directory,
        origin: &mut PublishSource,
    ) {
        let (serial, outbox) = (clients[slot].serial, &mut self.outbox);
        let Some((source, handle)) = outbox.attachment_mut(slot).map(|own| (own.group, own.handle)) else { return };
        let (staged, by) = (outbox.staged(), Publisher::Once(serial, handle, NO_PACKET_ID));
        let targets = staged.groups().without(source.into());
        if staged.number <= mark || targets.is_empty() || staged.message().is_none_or(|it| it.qos == QoS::AtMostOnce) {
            return;
        }
        let is_full = |target| {
            outbox[source].refusal_reason(RelayLimit::Full.filter(target)).is_some()
                || outbox[source].scarcity.refuses_buffer(queue_id(target))
        };
        if let Some(reason) =
            outbox.refusal_of_staged().or(targets.iter().any(is_full).then_some(DropReason::NoCapacity))
        {
            // Send the follow-up directly only if the PUBLISH cannot be refused. A crash could lose it and keep the packet
            // identifier, and the repeated PUBLISH would then run no rule.
            if qos > QoS::AtMostOnce {
                outbox.discard_staged();
                outbox.missed.forget_since(mark);
                origin.recording.failure = Some(reason);
            }
            return;
        }
        // The fences precede the follow-up, and must not flush it.
        let staged = std::mem::take(&mut outbox.staged);
        self.relays.begin_relaying(
            slot,
            if qos == QoS::AtLeastOnce { targets } else { SessionGroups::NONE },
            &mut self.outbox,
        );
        self.outbox.staged = staged;
        let is_taken = self.outbox.publish_in(source, mark, |out, all| encode_publish_once(out, by, source, all));
        if is_taken && qos == QoS::ExactlyOnce {
            self.relays.follow_up_targets = self.relays.follow_up_targets.union(targets);
        }
    }

    /// Delays an acknowledgement until the relayed records of its message have arrived, so that no later record of another
    /// publisher overtakes them.
    pub(super) fn await_relayed_records(
        &mut self,
        slot: u32,
        ticket: &mut Option<Ticket>,
        now: Now,
        clients: &mut Directory,
        tickets: &mut Tickets,
    ) {
        let Some(own) = self.outbox.attachment_mut(slot) else { return };
        let Some(targets) = own.record_targets.as_mut().map(std::mem::take).filter(|it| !it.is_empty()) else { return };
        let (source, serial, until) = (own.group, clients[slot].serial, now.plus(LAG_MS));
        *ticket = Some(tickets.add_hold(*ticket));
        let (barriers, ticket) = (SessionGroups::NONE, *ticket);
        let wait = RelayWait { slot, serial, source, until, will: None, held: None, barriers, ticket };
        self.relays.await_relays(targets, wait, clients, &mut self.outbox);
    }
}

impl RaftOutbox {
    /// The reason why `source` does not take a message for the relay queues to these targets.
    pub(super) fn relay_refusal(&self, source: SessionGroup, targets: SessionGroups, now: Now) -> Option<DropReason> {
        targets.iter().find_map(|target| match self[source].refusal_reason(RelayLimit::Full.filter(target)) {
            _ if !self[target].quorum_timeout.may_wait_longer(now, now) => Some(DropReason::NoQuorum),
            Some(_) => Some(DropReason::NoCapacity),
            None => self[source].scarcity.refuses_buffer(queue_id(target)).then_some(DropReason::NoCapacity),
        })
    }

    /// Refuses a staged QoS 2 message that is not relayed, if only some of its groups could commit it. Such groups would get
    /// the message again with each attempt of its publisher.
    pub(super) fn refusal_of_partial_commit(&self, now: Now) -> Option<DropReason> {
        let (outbox, groups) = (self, self.staged().groups().iter());
        let lacks_quorum = |group| !outbox[group].quorum_timeout.may_wait_longer(now, now);
        (groups.clone().nth(1).is_some() && groups.clone().any(lacks_quorum)).then_some(DropReason::NoQuorum)
    }

    pub(super) fn push_relay_request(&mut self, group: SessionGroup, request: RelayRequest<'_>) {
        self.push_extension(group, &Extension::Relay(request));
    }
}

/// Encodes the one request that takes a QoS 2 message and its packet identifier into the group of its publisher.
pub(super) fn encode_publish_once(out: &mut Vec<u8>, by: Publisher, source: SessionGroup, staged: &StagedMessage) {
    let Some((_, first)) = staged.frames().next() else {
        return codec::put(out, &Request::Publish { by, frame: Raw(&[]) });
    };
    let (Publisher::Once(_, handle, packet_id), false) = (by, staged.groups() == source.into()) else {
        return staged.encode_publish(first, by, out);
    };
    let mut picks = Vec::new();
    for (groups, frame) in staged.frames().filter_map(|(groups, bytes)| Some((groups, frame::parse(bytes)?))) {
        for (name, filter, pick) in frame.selected_members() {
            picks.extend(groups.iter().next().map(|target| (target, shared_key(name, filter), pick)));
        }
    }
    let head = frame::parse(first).map_or(&[][..], |frame| frame.message);
    let message = [head, staged.large_payload().unwrap_or_default()].concat();
    let (token, groups) = ((handle.slot, handle.attachment), staged.groups());
    Extension::Relay(RelayRequest::Publish { token, packet_id, groups, picks, message: Raw(&message) })
        .encode_for(by, out);
}
