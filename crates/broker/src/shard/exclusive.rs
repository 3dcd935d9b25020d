//! Exclusive subscriptions (`$exclusive/…`) of the clients of a shard. The control thread decides which client gets a
//! filter: [`crate::exclusive`].

use std::sync::Arc;

use mqtt::{Now, Properties, Reason};

use super::Shard;
use super::subscribe::is_owed_retained;
use crate::effects::{Effects, Ticket};
use crate::event::{Event, Profile, SubscribedBy};
use crate::pending::{ExclusiveSubscribe, Pending};

impl Shard {
    /// Asks for the exclusive filters of a SUBSCRIBE.
    pub(super) fn ask_exclusive(&mut self, answer: ExclusiveSubscribe, fx: &mut impl Effects) {
        let ticket = self.pending.ticket();
        let filters: Vec<Arc<str>> = answer.wanted.iter().map(|wanted| Arc::clone(&wanted.filter)).collect();
        fx.ask_exclusive(&self.clients[answer.slot].id, &filters, ticket);
        self.pending.add_suback(answer.serial);
        self.pending.insert(ticket, Pending::Exclusive(Box::new(answer)));
    }

    /// The answer to [`Effects::ask_exclusive`]: for each filter, whether it is granted.
    pub fn exclusive_answered(&mut self, ticket: Ticket, granted: &[bool], now: Now, fx: &mut impl Effects) {
        match self.pending.take(ticket) {
            Some(Pending::Exclusive(answer)) => self.subscribe_exclusive(*answer, ticket, granted, now, fx),
            Some(Pending::KeepExclusive { filters }) => {
                for (filter, _) in filters.iter().zip(granted).filter(|(_, granted)| !**granted) {
                    self.exclusive_ended(ticket, filter, fx);
                }
            }
            Some(
                Pending::Decline { .. }
                | Pending::Adopt { .. }
                | Pending::LiveCopies
                | Pending::Release(_)
                | Pending::Subscribe { .. }
                | Pending::Settle { .. }
                | Pending::SettleStored { .. },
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
        let conn = self.clients.still_connected(slot, serial);
        for (wanted, granted) in std::mem::take(&mut answer.wanted).into_iter().zip(granted) {
            if !granted {
                self.stats.packets_subscribe_error += 1;
                answer.codes[wanted.at] = Reason::QuotaExceeded.code();
                continue;
            }
            // The client may have gone, or lost permission.
            let is_allowed = conn.is_some() && {
                let filter = self.clients[slot].unmounted(&wanted.filter).to_owned();
                self.still_may_subscribe(slot, wanted.options.operation(), &filter, now, fx)
            };
            if !is_allowed {
                fx.give_back(&wanted.filter, ticket);
                answer.codes[wanted.at] = Reason::NotAuthorized.code();
                continue;
            }
            let client = &mut self.clients[slot];
            let added = self.subscriptions.add(slot, client, None, &wanted.filter, wanted.options, fx);
            self.subscriptions.hold_exclusive(slot, &wanted.filter, ticket);
            let (retain_handling, properties) =
                (wanted.retain_handling, Properties::trusted(&wanted.properties));
            let request = SubscribedBy { is_new: added.is_new, retain_handling, properties };
            self.subscribed(slot, None, &wanted.filter, wanted.options, request, fx);
            self.clients.note_change(slot);
            answer.is_announced |= added.is_announced;
            if is_owed_retained(wanted.retain_handling, added) {
                self.owe_retained(slot, &wanted.filter, wanted.options);
            }
        }
        self.pending.remove_suback(serial);
        let Some(conn) = conn else { return };
        if self.delays_suback(&answer) {
            self.answer_when_routes_in(answer, now, fx);
        } else {
            self.resume_reading(slot, conn, fx);
            self.answer_subscribe(slot, conn, answer.packet_id, &answer.codes, fx);
            self.end_if_closing(slot, conn, now, fx);
        }
    }

    /// Ends the subscription to a filter that was granted with this ticket: a client of another node had the filter before,
    /// which this node did not know.
    pub fn exclusive_ended(&mut self, ticket: Ticket, filter: &str, fx: &mut impl Effects) {
        let Some((slot, key)) = self.subscriptions.lose_exclusive(filter, ticket) else { return };
        self.end_subscription(slot, key, Properties::NONE, fx);
        fx.event(Event::ExclusiveLost { client: Profile(&self.clients[slot]), filter });
        self.clients.note_change(slot);
    }

    /// Claims the exclusive filters of a session that came from a peer. It has subscribed them already.
    pub(super) fn keep_exclusive(&mut self, slot: u32, filters: Vec<Arc<str>>, fx: &mut impl Effects) {
        if filters.is_empty() {
            return;
        }
        let ticket = self.pending.ticket();
        for filter in &filters {
            self.subscriptions.hold_exclusive(slot, filter, ticket);
        }
        fx.ask_exclusive(&self.clients[slot].id, &filters, ticket);
        self.pending.insert(ticket, Pending::KeepExclusive { filters });
    }

    /// The exclusive filters of this shard's sessions, with the client ids.
    pub fn exclusive(&self) -> impl Iterator<Item = (&str, &str)> {
        self.subscriptions.exclusive().map(|(filter, slot)| (filter, &*self.clients[slot].id))
    }
}
