//! Calls that need only one client: its timers, its subscriptions, and its messages of shared groups.

use cluster::earlier;
use config::QueueLimit;
use model::routing::groups::Group;
use model::routing::subscription::{Subscription, Target};
use mqtt::Now;
use mqtt::session::InflightState;

use crate::Effects;
use crate::clients::client::{Client, State, unacknowledged_messages};
use crate::clients::mailbox::QueuedMessage;
use crate::clients::pending_conn::WaitingConn;
use crate::sessions::durability::Durability;
use crate::sessions::handoff::holders::{ClientIdHash, HolderChange, SessionLifetime};
use crate::sessions::transit::Transit;

impl Client {
    /// The earliest time at which a timer of the client is due.
    pub(crate) fn wake_at(&self) -> Option<Now> {
        // A session in transit to or from another node may be overfull until it has arrived.
        if self.is_here() && self.is_overfull() {
            return Some(Now(0));
        }
        let state = match &self.state {
            State::Connected { session, .. } => earlier(session.next_deadline(), self.login_deadline()),
            State::Disconnected(kept) => earlier(kept.ends_at, kept.will_at),
            moving @ State::InTransit(_) => moving.transit().and_then(Transit::deadline),
        };
        earlier(state, self.arriving.as_ref().map(|a| a.give_up_at))
    }

    /// The field for a connection that waits for this client's session. `None` if the session is not in transit.
    pub(crate) fn waiting_conn_mut(&mut self) -> Option<&mut Option<WaitingConn>> {
        Some(match self.state.transit_mut()? {
            Transit::Fetching(fetching) => &mut fetching.waiting,
            Transit::Leaving(leaving) => &mut leaving.next,
            Transit::Attaching(attaching) => &mut attaching.waiting,
            Transit::Adopting(adopting) => &mut adopting.waiting,
        })
    }

    /// False while the subscriptions of the session are still to come from the Raft log.
    pub(crate) fn accepts_subscriptions(&self) -> bool {
        !matches!(self.state.transit(), Some(Transit::Attaching(_)))
    }

    /// Records a change of the subscriptions. A handoff then matches its late messages again.
    pub(crate) fn mark_resubscribed(&mut self) {
        if let Some(arriving) = &mut self.arriving {
            arriving.resubscribed = true;
        }
    }

    /// Adds the session to a shared group. Returns true if the member is new.
    pub(crate) fn join_group(&self, group: &mut Group, member: Target) -> bool {
        match self.durability.0 {
            Durability::Memory => group.insert(member, self.is_connected()),
            Durability::Quorum { .. } => group.insert_replicated(member.session()),
        }
    }

    /// True if peers have to keep the messages for this subscription while this node is unreachable.
    pub(crate) fn needs_persistent_route(&self, subscription: &Subscription) -> bool {
        self.is_kept_here() && subscription.options().qos > 0
    }

    /// True if this plain subscription gets all QoS 1 and 2 messages from the Raft log, and needs no direct copies.
    #[inline]
    pub(crate) fn is_served_by_log(&self, subscription: &Subscription) -> bool {
        self.durability.0 == (Durability::Quorum { wants_copies: false }) && subscription.options().qos > 0
    }

    /// Tells the other nodes how long a persistent session lives, or that it has no subscriptions any more.
    #[inline]
    pub(crate) fn announce_lifetime(&self, fx: &mut impl Effects) {
        if self.is_kept_here() {
            let lifetime = SessionLifetime { expiry_secs: self.expiry, is_connected: self.is_connected() };
            let lifetime = self.subscriptions.is_some().then_some(lifetime);
            fx.holders_changed(HolderChange::Entry(ClientIdHash::from_client_id(&self.id).session_key(), lifetime));
        }
    }

    /// Messages of shared groups that another member may get instead: queued QoS 1 and 2 messages, and inflight QoS 1
    /// messages of a disconnected session. QoS 2 messages that were sent stay with the client [MQTT-4.8.2-5].
    pub(crate) fn group_messages(&self) -> Vec<QueuedMessage> {
        // The Raft log itself returns the messages of a replicated session. A session that is leaving has given them away.
        if self.is_replicated() || !self.is_here() {
            return Vec::new();
        }
        let inflight = if let State::Disconnected(kept) = &self.state { Some(&kept.inflight) } else { None };
        let window = inflight.into_iter().flat_map(unacknowledged_messages);
        let held = self.arriving.iter().flat_map(|arriving| &arriving.held);
        let waiting = self.mailbox.iter().chain(held).filter(|q| q.group != 0 && q.options().qos > 0);
        window.filter(|queued| queued.group != 0).chain(waiting.cloned()).collect()
    }

    /// Removes the messages of [`Client::group_messages`] whose group tag is in `tags`.
    pub(crate) fn remove_group_messages(&mut self, tags: &[u32]) {
        let is_removed = |queued: &QueuedMessage| queued.options().qos > 0 && tags.contains(&queued.group);
        if let State::Disconnected(kept) = &mut self.state {
            kept.inflight.remove_qos1(tags);
        }
        self.mailbox.extract(is_removed);
        if let Some(arriving) = &mut self.arriving {
            arriving.held.retain(|queued| !is_removed(queued));
        }
    }

    pub(crate) fn outlives_its_node(&self) -> bool {
        self.is_replicated()
    }

    /// See [`model::ClientListFields::waiting`].
    pub(crate) fn waiting_count(&self) -> usize {
        let queued = self.mailbox.total_queued();
        match &self.state {
            _ if self.expiry == 0 => 0,
            State::Connected { session, .. }
                if self.is_replicated() && self.subscriptions().iter().any(|it| it.group().is_some()) =>
            {
                let sent = session.inflight_entries().filter(|entry| entry.options().tag == 0).count();
                sent + queued - self.mailbox.iter().filter(|queued| queued.group != 0).count()
            }
            State::Connected { session, .. } => queued + session.inflight_count(),
            State::Disconnected(kept) => queued + kept.inflight.len(),
            State::InTransit(_) => queued,
        }
    }

    /// Total bytes of the queued and inflight messages of the client.
    pub(in crate::sessions) fn kept_bytes(&self) -> usize {
        let bytes = |inflight: &InflightState| inflight.messages().map(|m| m.as_bytes().len()).sum::<usize>();
        let window = match &self.state {
            State::Connected { session, .. } => session.inflight_bytes(),
            State::Disconnected(kept) => bytes(&kept.inflight),
            moving @ State::InTransit(_) => moving.transit().and_then(Transit::inflight).map_or(0, bytes),
        };
        let replays = self.mailbox.replays().map(|replay| size_of_val(replay) + replay.filter.len()).sum::<usize>();
        self.mailbox.bytes() + replays + window
    }

    /// True if more messages are queued for the client than its zone allows. A replicated session is exempt: its mailbox is
    /// only a view of its queue in the Raft log, and is filled at once when the client reconnects.
    pub(in crate::sessions) fn is_overfull(&self) -> bool {
        let QueueLimit { messages, bytes } = self.zone.force_shutdown_policy;
        let is_above = messages.is_some_and(|max| self.mailbox.len() - self.mailbox.queued_behind_wills().0 > max)
            || bytes.is_some_and(|max| self.mailbox.bytes() - self.mailbox.queued_behind_wills().1 > max);
        is_above && !self.is_replicated()
    }
}
