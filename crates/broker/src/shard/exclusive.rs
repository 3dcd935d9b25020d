//! Exclusive subscriptions (`$exclusive/…`) of the clients of a shard. The control thread decides which client gets a
//! filter: [`crate::routing::exclusive`].

use std::sync::Arc;

use mqtt::{Now, Properties, Reason};

use super::Shard;
use super::subscribe::should_send_retained;
use crate::clients::pending::{ExclusiveSubscribe, PendingAction};
use crate::effects::{Effects, Ticket};
use crate::observers::event::{Event, Profile, SubscribeDetails};

impl Shard {
    /// Asks the control thread to grant the exclusive filters of a SUBSCRIBE.
    pub(crate) fn request_exclusive_filters(&mut self, answer: ExclusiveSubscribe, fx: &mut impl Effects) {
        let ticket = self.pending.next_ticket();
        let filters: Vec<Arc<str>> = answer.wanted.iter().map(|wanted| Arc::clone(&wanted.filter)).collect();
        fx.request_exclusive(&self.clients[answer.slot].id, &filters, ticket);
        self.pending.add_suback(answer.serial);
        self.pending.insert(ticket, PendingAction::Exclusive(Box::new(answer)));
    }

    /// Handles the answer to [`crate::PeerEffects::request_exclusive`]. `granted` tells for each filter whether it is granted.
    pub fn exclusive_answered(&mut self, ticket: Ticket, granted: &[bool], now: Now, fx: &mut impl Effects) {
        match self.pending.take(ticket) {
            Some(PendingAction::Exclusive(answer)) => self.subscribe_exclusive(*answer, ticket, granted, now, fx),
            Some(PendingAction::KeepExclusive { filters }) => {
                for (filter, _) in filters.iter().zip(granted).filter(|(_, granted)| !**granted) {
                    self.exclusive_ended(ticket, filter, fx);
                }
            }
            Some(
                PendingAction::Decline { .. }
                | PendingAction::Adopt { .. }
                | PendingAction::LiveCopies
                | PendingAction::Release(_)
                | PendingAction::Subscribe { .. }
                | PendingAction::Settle { .. }
                | PendingAction::SettleStored { .. },
            )
            | None => {}
        }
    }

    fn subscribe_exclusive(
        &mut self,
        mut answer: ExclusiveSubscribe,
        ticket: Ticket,
        granted: &[bool],
        now: Now,
        fx: &mut impl Effects,
    ) {
        let (slot, serial) = (answer.slot, answer.serial);
        let conn = self.clients.conn_with_serial(slot, serial);
        for (wanted, granted) in std::mem::take(&mut answer.wanted).into_iter().zip(granted) {
            if !granted {
                self.stats.packets_subscribe_error += 1;
                answer.codes[wanted.at] = Reason::QuotaExceeded.code();
                continue;
            }
            // During the wait, the client may have disconnected or lost its permission to subscribe.
            let is_allowed = conn.is_some() && {
                let filter = self.clients[slot].strip_mountpoint(&wanted.filter).to_owned();
                self.still_may_subscribe(slot, wanted.options.operation(), &filter, now, fx)
            };
            if !is_allowed {
                fx.release_exclusive(&wanted.filter, ticket);
                answer.codes[wanted.at] = Reason::NotAuthorized.code();
                continue;
            }
            let client = &mut self.clients[slot];
            let added = self.subscriptions.add(slot, client, None, &wanted.filter, wanted.options, fx);
            self.subscriptions.mark_exclusive(slot, &wanted.filter, ticket);
            let (retain_handling, properties) = (wanted.retain_handling, Properties::trusted(&wanted.properties));
            let request = SubscribeDetails { is_new: added.is_new, retain_handling, properties };
            self.announce_subscription(slot, None, &wanted.filter, wanted.options, request, fx);
            self.clients.mark_changed(slot);
            answer.is_announced |= added.is_announced;
            if should_send_retained(wanted.retain_handling, added) {
                self.schedule_retained_replay(slot, &wanted.filter, wanted.options);
            }
        }
        self.pending.remove_suback(serial);
        let Some(conn) = conn else { return };
        if self.delays_suback(&answer) {
            self.suback_when_routes_known(answer, now, fx);
        } else {
            self.resume_reading(slot, conn, fx);
            self.answer_subscribe(slot, conn, answer.packet_id, &answer.codes, fx);
            self.end_if_closing(slot, conn, now, fx);
        }
    }

    /// Ends the exclusive subscription that was granted with this ticket, because a client of another node turns out to have
    /// had the filter first.
    pub fn exclusive_ended(&mut self, ticket: Ticket, filter: &str, fx: &mut impl Effects) {
        let Some((slot, key)) = self.subscriptions.revoke_exclusive(filter, ticket) else { return };
        self.end_subscription(slot, key, Properties::NONE, fx);
        fx.report_event(Event::ExclusiveLost { client: Profile(&self.clients[slot]), filter });
        self.clients.mark_changed(slot);
    }

    /// Claims the exclusive filters of a session that came from a peer. The session is already subscribed to them.
    pub(crate) fn reclaim_exclusive_filters(&mut self, slot: u32, filters: Vec<Arc<str>>, fx: &mut impl Effects) {
        if filters.is_empty() {
            return;
        }
        let ticket = self.pending.next_ticket();
        for filter in &filters {
            self.subscriptions.mark_exclusive(slot, filter, ticket);
        }
        fx.request_exclusive(&self.clients[slot].id, &filters, ticket);
        self.pending.insert(ticket, PendingAction::KeepExclusive { filters });
    }

    /// The exclusive filters of this shard's sessions, with the client ids.
    pub fn exclusive_filters(&self) -> impl Iterator<Item = (&str, &str)> {
        self.subscriptions.exclusive_filters().map(|(filter, slot)| (filter, &*self.clients[slot].id))
    }
}
