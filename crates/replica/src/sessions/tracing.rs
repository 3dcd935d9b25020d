//! Reports the steps of traced messages (decisions/management.md#message-traces). Every replica follows them, so that a new leader can go on, but only the
//! author of an entry reports. Nothing here changes the replicated state or spends the work budget.

use std::sync::Arc;

use model::queue_step::TraceScope;
use model::routing::subscription::Target;
use model::{QueueStep, QueueStepKind};

use super::Sessions;
use crate::notice::{FetchPurpose, WantedEvents};
use crate::queues::item::{ArrivingMessage, Delivery, QueueItem};
use crate::views::trace::ReplicaTrace;

/// Maximum number of subscribers that one session group names for a message.
const NAMED_MAX: usize = 20;
/// Maximum number of steps for the items that leave a queue together.
const BULK_STEPS_MAX: usize = 1_000;
/// Number of items at the end of a long queue among which traced messages are looked for.
const SEARCHED_MAX: u64 = 10_000;

/// The receiver of a step: the slot of a session, the key of a shared group, or both for a member.
pub(super) type Receiver<'a> = (Option<u32>, Option<&'a str>);

/// The number of items at the start of a queue of this length that are not searched for traced messages.
pub(super) fn unsearched(len: u64) -> usize {
    len.saturating_sub(SEARCHED_MAX) as usize
}

impl Sessions {
    #[inline]
    pub(crate) fn set_wanted_events(&mut self, wanted: WantedEvents, traced: Option<&Arc<TraceScope>>) {
        self.wanted = wanted;
        if self.trace.as_ref().map(|trace| &trace.scope) != traced {
            self.replace_trace(traced);
        }
    }

    #[cold]
    fn replace_trace(&mut self, traced: Option<&Arc<TraceScope>>) {
        self.trace = traced.map(|scope| Box::new(ReplicaTrace::new(Arc::clone(scope))));
    }

    /// Reports a step if a trace wants it. The first step of a new message comes after that of its commit.
    #[inline(always)]
    pub(super) fn trace_step(&mut self, arrival: &ArrivingMessage<'_>, to: Receiver<'_>, kind: QueueStepKind) {
        if self.trace.is_some() {
            self.report_step(arrival, to, kind);
        }
    }

    /// Reports the same step for the traced ones among these items.
    #[inline]
    pub(super) fn trace_items(
        &mut self,
        items: impl IntoIterator<Item = QueueItem>,
        to: Receiver<'_>,
        kind: QueueStepKind,
    ) {
        if self.trace.is_some() {
            self.report_items(&mut items.into_iter(), to, kind);
        }
    }

    /// Reports the messages of a session that is about to end, except those that return to their shared groups.
    pub(super) fn trace_session_end(&mut self, slot: u32, kind: QueueStepKind) {
        if self.trace.is_some() && self.at.is_author {
            let queue = self.table[slot].queue();
            let lost = queue.iter(unsearched(queue.len())).filter(|item| item.group == 0 || item.qos() == 0);
            let lost = Vec::from_iter(lost);
            self.trace_items(lost.into_iter().rev(), (Some(slot), None), kind);
        }
    }

    /// Reports a fan-out before it begins. `step_of` tells its result for one subscriber.
    pub(super) fn report_fan_out(
        &mut self,
        messages: &[ArrivingMessage<'_>],
        targets: &[Target],
        step_of: impl Fn(&Sessions, Target) -> Option<QueueStepKind>,
    ) {
        let Some((trace, head)) = self.trace.as_ref().zip(messages.first().and_then(ArrivingMessage::head)) else {
            return;
        };
        let is_selected = trace.scope.has_message(head);
        let slots = Vec::from_iter(trace.scope.clients.iter().filter_map(|id| self.table.find(id)));
        if !is_selected && slots.is_empty() {
            return;
        }
        let named = targets.iter().filter(|target| is_selected || slots.contains(&target.session())).take(NAMED_MAX);
        let mut steps = Vec::from_iter(named.filter_map(|it| Some((Some(it.session()), step_of(self, *it)?))));
        if is_selected && targets.len() > NAMED_MAX {
            steps.push((None, QueueStepKind::Unlisted(targets.len() - NAMED_MAX)));
        }
        for arrival in messages {
            self.report_commit(arrival, None);
            for (slot, kind) in &steps {
                self.report_step(arrival, (*slot, None), *kind);
            }
        }
    }

    #[cold]
    #[inline(never)]
    fn report_items(&mut self, items: &mut dyn Iterator<Item = QueueItem>, to: Receiver<'_>, kind: QueueStepKind) {
        let reported = items.filter_map(|item| item.stored).filter(|it| self.report_step(&(*it).into(), to, kind));
        reported.take(BULK_STEPS_MAX).for_each(drop);
    }

    fn report_commit(&mut self, arrival: &ArrivingMessage<'_>, slot: Option<u32>) {
        let client = slot.map(|slot| &*self.table[slot].id);
        let commit = self.trace.as_mut().and_then(|trace| trace.follow(arrival, client, self.group));
        if let Some(commit) = commit.filter(|_| self.at.is_author) {
            self.send_step(arrival, commit);
        }
    }

    /// Returns true if the step was reported.
    #[cold]
    #[inline(never)]
    fn report_step(&mut self, arrival: &ArrivingMessage<'_>, (slot, group): Receiver<'_>, kind: QueueStepKind) -> bool {
        self.report_commit(arrival, slot);
        let session = slot.map(|slot| &self.table[slot]);
        let client = session.map(|session| &*session.id);
        let is_wanted = self.at.is_author
            && self.trace.as_mut().is_some_and(|trace| trace.admit_step(arrival.stored.blob.sum, client));
        if is_wanted {
            let is_for_absent = kind == QueueStepKind::Queued && session.is_some_and(|session| !session.is_attached());
            let step = QueueStep::new(if is_for_absent { QueueStepKind::QueuedForAbsent } else { kind }, client, group);
            self.send_step(arrival, step);
        }
        is_wanted
    }

    fn send_step(&mut self, arrival: &ArrivingMessage<'_>, step: QueueStep) {
        let message = arrival.message().or_else(|| self.trace.as_ref()?.kept_message(arrival.stored.blob.sum));
        let item = QueueItem { stored: Some(arrival.stored), ..QueueItem::default() };
        self.give_read_task(0, FetchPurpose::Traced(Box::new(step)), Delivery { item, message });
    }
}
