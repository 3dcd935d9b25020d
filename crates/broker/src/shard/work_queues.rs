//! Messages of shared groups that leave the Raft log for members without replicated sessions (ADR 0035).

use super::Shard;
use super::deliver::granted;
use crate::drops::DropReason;
use crate::effects::{Effects, Pressure};
use crate::event::Event;
use crate::frame::HOPS_MAX;
use crate::mailbox::QueuedMessage;
use crate::replicated::feed::Reader;
use crate::replicated::item::Delivery;
use crate::replicated::notice::{Errand, UNREAD_DROPS_MAX};
use crate::replicated::request::{Change, Extension, Request};
use crate::routes::shared;
use crate::subscription::Target;

impl Shard {
    pub(super) fn take_errand(&mut self, errand: Errand, next: Delivery, fx: &mut impl Effects) {
        if self.outbox.fetches.errands.is_empty() && next.missing().is_none() {
            return self.run_errand(errand, next, fx);
        }
        self.queue_errand(errand, next);
        self.start_fetches();
    }

    /// Lets an errand wait for the next read of the disk.
    pub(super) fn queue_errand(&mut self, errand: Errand, next: Delivery) {
        let fetches = &mut self.outbox.fetches;
        if fetches.errands.is_empty() {
            fetches.waiting.push_back(Reader::Errands);
        }
        if fetches.errands.len() < UNREAD_DROPS_MAX || !matches!(errand, Errand::Dropped(..)) {
            fetches.errands.push_back((errand, next));
        }
    }

    pub(super) fn run_errand(&mut self, errand: Errand, next: Delivery, fx: &mut impl Effects) {
        let Some(queued) = next.into_queued() else {
            let count = usize::from(!matches!(errand, Errand::Dropped(..)));
            return self.dropped_for_group("", count, DropReason::Damaged, fx);
        };
        match errand {
            Errand::Orphan { key, hops } => self.give_to_another(&key, &queued.message, hops, fx),
            Errand::Yielded(key) => match self.idlest_member(&key) {
                Some((member, _)) => {
                    let (view, mut options) = (queued.message.view(), member.options());
                    options.qos = granted(options.qos, view.qos, &self.clients[member.session()].zone);
                    options.retain_as_published &= view.retain;
                    self.stats.messages_delivered += 1;
                    self.accept_waited(
                        member.session(),
                        QueuedMessage::new(queued.message, options, queued.group),
                        fx,
                    );
                }
                None => self.give_to_another(&key, &queued.message, HOPS_MAX, fx),
            },
            Errand::Dropped(client, reason) => fx.event(Event::DroppedOnDisk {
                client: client.view(),
                message: &queued.message.view(),
                reason,
            }),
            Errand::Stray => _ = self.give_back_to_group(&queued, fx),
            Errand::Left(id) => {
                if let Some(key) = self.group_key(&queued, fx) {
                    self.outbox.request(&Request::Absent(&id, Change::Unsubscribe(&key)));
                }
            }
        }
    }

    /// Asks for messages of a work queue if a member without a replicated session has sent all that it had.
    pub(super) fn take_work(&mut self, key: &str, fx: &impl Effects) {
        let (last, next) = (self.outbox.last_yield, self.outbox.next_batch());
        let has_work =
            self.outbox.fetches.errands.iter().any(|(errand, _)| !matches!(errand, Errand::Dropped(..)));
        let is_idle = !has_work && (last == next || self.outbox.is_confirmed(last));
        if is_idle && fx.pressure() == Pressure::None && matches!(self.idlest_member(key), Some((.., 0))) {
            self.outbox.extension(&Extension::Yield(key, self.subscriptions.destination.number()));
            self.outbox.last_yield = next;
        }
    }

    /// The connected member of a group here with the fewest waiting messages, and their number.
    fn idlest_member(&self, key: &str) -> Option<(Target, usize)> {
        let group = shared(key).and_then(|(name, filter)| self.subscriptions.groups.find(name, filter))?;
        let members = self.subscriptions.groups.group(group)?.connected().iter();
        members
            .map(|member| (*member, self.clients[member.session()].mailbox.len()))
            .min_by_key(|(_, waiting)| *waiting)
    }

    pub(super) fn end_orphaned_work(&mut self, key: &str, fx: &impl Effects) {
        if self.subscriptions.group(key, fx.interest()).is_some_and(|group| group.candidates.is_empty()) {
            self.outbox.extension(&Extension::Abandon(key));
        }
    }
}
