//! Events of sessions that no shard has. Every node applies an entry, and one reports its events. They change no replicated state.

use consensus::codec;
use mqtt::Version;

use super::Sessions;
use crate::replicated::item::Item;
use crate::replicated::notice::{Errand, Notice, SessionEvent, UNREAD_DROPS_MAX};
use crate::replicated::request::{Change, Facts};
use crate::replicated::session::Session;
use crate::{ClientIdentity, DropReason, Endpoint, OwnedProfile, SessionChange};

impl Sessions {
    /// Tells a shard of this node of a change. A session without an expiry is left out, as the shard of its connection reports it.
    pub(super) fn report_change(&mut self, shard: Option<u16>, slot: u32, change: SessionChange) {
        if let Some(shard) = shard.filter(|_| self.wanted.sessions && self.table[slot].rules.expiry > 0) {
            self.report(shard, slot, SessionEvent::Changed(change));
        }
    }

    /// The shard for events that no connection has caused, if this node is the one to report them.
    pub(super) fn reporter(&self) -> Option<u16> {
        self.at.is_author.then_some(0)
    }

    /// Reports the change that an operator is about to make to a session without a connection.
    pub(super) fn report_absent(&mut self, slot: u32, change: &Change<'_>) {
        let find = |filter: &str| self.table[slot].subscriptions.iter().find(|own| *own.filter == *filter);
        let event = match change {
            Change::Subscribe(new) => Some(SessionEvent::Subscribed {
                subscription: new.clone(),
                is_new: find(&new.filter).is_none(),
            }),
            Change::Unsubscribe(filter) => find(filter).cloned().map(SessionEvent::Unsubscribed),
            Change::End => {
                Some(SessionEvent::Changed(SessionChange::Terminated(crate::Cause::Kicked.word())))
            }
            _ => None,
        };
        if let Some(event) = event {
            self.report(0, slot, event);
        }
    }

    fn report(&mut self, shard: u16, slot: u32, event: SessionEvent) {
        if let Some(client) = profile(&self.table[slot]) {
            self.tell(shard, Notice::Event(client, Box::new(event)));
        }
    }

    /// The client for the events of its will.
    pub(super) fn will_owner(&self, session: &Session) -> Option<OwnedProfile> {
        (self.wanted.wills && self.at.is_author).then(|| profile(session)).flatten()
    }

    pub(super) fn reports_drops(&self) -> bool {
        self.wanted.drops && self.at.is_author
    }

    /// Reports the messages of a backlog that are about to be removed, as they have expired.
    pub(super) fn report_expired(&mut self, slot: u32) {
        if self.reports_drops() {
            let queue = self.table[slot].queue();
            let expired = queue.backlog.iter(0).filter(|item| item.expires_at() <= self.at.unix);
            let expired = expired.take(UNREAD_DROPS_MAX).collect();
            self.report_drops(slot, expired, DropReason::Expired);
        }
    }

    #[cold]
    pub(super) fn report_drops(&mut self, slot: u32, items: Vec<Item>, reason: DropReason) {
        for item in items {
            if let Some(client) = profile(&self.table[slot]) {
                self.send_errand(0, Errand::Dropped(client, reason), item.into());
            }
        }
    }
}

fn profile(session: &Session) -> Option<OwnedProfile> {
    let facts: Facts<'_> = codec::take(&mut &*session.facts)?;
    let identity = ClientIdentity { client_id: &session.id, username: facts.username, peer: facts.peer };
    let version = [Version::V31, Version::V311].into_iter().find(|version| version.level() == facts.level);
    let mut client = OwnedProfile::new(identity, version.unwrap_or(Version::V5), facts.mount);
    client.0.info.listener = Endpoint::named(facts.listener);
    Some(client)
}
