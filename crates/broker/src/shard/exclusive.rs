//! Exclusive subscriptions (`$exclusive/…`) of the clients of a shard. The control thread decides which client gets a
//! filter: [`crate::routing::exclusive`].

use std::sync::Arc;

use mqtt::Properties;

use crate::clients::pending::{ExclusiveSubscribe, PendingAction, PendingAnswers};
use crate::routing::subscriptions::Subscriptions;
use crate::{Directory, Effects, Event, Profile, Shard, Ticket};

impl Shard {
    /// Ends the exclusive subscription that was granted with this ticket, because a client of another node turns out to have
    /// had the filter first.
    pub fn end_exclusive_subscription(&mut self, ticket: Ticket, filter: &str, fx: &mut impl Effects) {
        let Some((slot, key)) = self.subscriptions.revoke_exclusive(filter, ticket) else { return };
        self.end_subscription(slot, key, Properties::NONE, fx);
        fx.report_event(Event::ExclusiveLost { client: Profile(&self.clients[slot]), filter });
    }
}

impl PendingAnswers {
    /// Asks the control thread to grant the exclusive filters of a SUBSCRIBE.
    pub(super) fn request_exclusive_filters(
        &mut self,
        answer: ExclusiveSubscribe,
        clients: &Directory,
        fx: &mut impl Effects,
    ) {
        let ticket = self.next_ticket();
        let filters: Vec<Arc<str>> = answer.wanted.iter().map(|wanted| Arc::clone(&wanted.filter)).collect();
        fx.request_exclusive(&clients[answer.slot].id, &filters, ticket);
        self.add_suback(answer.serial);
        self.insert(ticket, PendingAction::Exclusive(Box::new(answer)));
    }

    /// Claims the exclusive filters of a session that came from a peer. The session is already subscribed to them.
    pub(crate) fn reclaim_exclusive_filters(
        &mut self,
        slot: u32,
        filters: Vec<Arc<str>>,
        clients: &Directory,
        subscriptions: &mut Subscriptions,
        fx: &mut impl Effects,
    ) {
        if filters.is_empty() {
            return;
        }
        let ticket = self.next_ticket();
        for filter in &filters {
            subscriptions.mark_exclusive(slot, filter, ticket);
        }
        fx.request_exclusive(&clients[slot].id, &filters, ticket);
        self.insert(ticket, PendingAction::KeepExclusive { filters });
    }
}

impl Subscriptions {
    /// The exclusive filters of this shard's sessions, with the client ids.
    pub fn exclusive_holders<'a>(&'a self, clients: &'a Directory) -> impl Iterator<Item = (&'a str, &'a str)> {
        self.exclusive_filters().map(|(filter, slot)| (filter, &*clients[slot].id))
    }
}
