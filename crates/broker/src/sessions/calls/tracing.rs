//! Steps of a message trace that a shard finds: refusals of the Raft log, and messages that end in a queue (decisions/management.md#message-traces).

use model::{DropReason, QueueStep, QueueStepKind, SessionChange};
use mqtt::{MessageRef, QoS};
use replica::SessionGroups;
use replica::notice::FetchPurpose;
use replica::queues::item::QueueItem;

use crate::clients::client::{Client, State};
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::ShardSessions;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::{Directory, Effects, Event, EventKind};

/// Maximum number of queued messages that an ending session reports. They are the last ones of its mailbox.
const ENDED_MESSAGES_MAX: usize = 1_000;

impl Subscriptions {
    #[cold]
    #[inline(never)]
    pub(in crate::sessions) fn trace_refusal(
        &self,
        message: &MessageRef<'_>,
        reason: DropReason,
        fx: &mut impl Effects,
    ) {
        if self.wants_event(EventKind::QueueStep) {
            fx.report_event(Event::QueueStep {
                message,
                step: &QueueStep::new(QueueStepKind::Refused(reason), None, None),
            });
        }
    }
}

impl RaftOutbox {
    #[cold]
    #[inline(never)]
    pub(in crate::sessions) fn trace_refusal_of_staged(
        &self,
        reason: DropReason,
        subscriptions: &Subscriptions,
        fx: &mut impl Effects,
    ) {
        let staged = self.staged();
        if let Some(message) = staged.message() {
            let payload = staged.large_payload().unwrap_or(message.payload);
            subscriptions.trace_refusal(&MessageRef { payload, ..message }, reason, fx);
        }
    }

    #[cold]
    #[inline(never)]
    fn trace_refusal_in(
        &self,
        message: &MessageRef<'_>,
        groups: SessionGroups,
        subscriptions: &Subscriptions,
        fx: &mut impl Effects,
    ) {
        let crowding = self.needs_backpressure(groups).then_some(DropReason::NoCapacity);
        if let Some(reason) = self.refusal_reason(groups, message.topic).or(crowding) {
            subscriptions.trace_refusal(message, reason, fx);
        }
    }

    /// Reports a message that has expired before its connection has read it from the disk.
    #[cold]
    #[inline(never)]
    pub(in crate::sessions) fn trace_expired_item(
        &mut self,
        slot: u32,
        item: QueueItem,
        clients: &Directory,
        subscriptions: &Subscriptions,
    ) {
        if subscriptions.wants_event(EventKind::QueueStep) {
            let id = &clients[slot].id;
            let step = QueueStep::new(QueueStepKind::Dropped(DropReason::Expired), Some(&**id), None);
            let group = self.group_of(id);
            self.queue_fetch_task(group, FetchPurpose::Traced(Box::new(step)), item.into());
        }
    }
}

impl ShardSessions {
    /// Reports a QoS 0 message that one of these groups is about to refuse. The outbox itself only counts such messages.
    #[inline]
    pub(crate) fn trace_qos0_refusal(
        &self,
        message: &MessageRef<'_>,
        groups: SessionGroups,
        subscriptions: &Subscriptions,
        fx: &mut impl Effects,
    ) {
        if subscriptions.wants_event(EventKind::QueueStep) && message.qos == QoS::AtMostOnce {
            self.outbox.trace_refusal_in(message, groups, subscriptions, fx);
        }
    }
}

/// Reports the messages that end with a session in memory, unless they return to a shared group.
#[cold]
#[inline(never)]
pub(super) fn trace_ended_session(client: &Client, end: SessionChange, fx: &mut impl Effects) {
    let (State::Disconnected(kept), false) = (&client.state, client.is_replicated()) else { return };
    let kind = match end {
        SessionChange::Discarded => QueueStepKind::SessionDiscarded,
        _ if end == SessionChange::EXPIRED => QueueStepKind::SessionExpired,
        _ => QueueStepKind::SessionEnded,
    };
    let step = &QueueStep::new(kind, Some(&*client.id), None);
    let sent =
        kept.inflight.entries().filter(|entry| entry.options().tag == 0 || entry.options().qos == QoS::ExactlyOnce);
    let waiting = client.mailbox.iter().skip(client.mailbox.len().saturating_sub(ENDED_MESSAGES_MAX));
    let waiting = waiting.filter(|queued| queued.group == 0 || queued.options().qos == 0).map(|queued| &queued.message);
    for message in sent.filter_map(|entry| entry.message()).chain(waiting) {
        fx.report_event(Event::QueueStep { message: &message.view(), step });
    }
}
