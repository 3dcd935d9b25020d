//! Session snapshots for a handoff: taken on the old node, and restored on the new node.

use model::Options;
use model::assignment::is_marker;
use model::routing::routes::split_shared_filter;
use mqtt::session::InflightState;
use mqtt::topic::ParsedFilter;
use mqtt::{Epoch, Now};

use crate::clients::client::{DisconnectedSession, State};
use crate::clients::mailbox::RetainedReplay;
use crate::clients::will::{Will, WillPermission};
use crate::routing::publication_marks::PublicationMarks;
use crate::routing::subscriptions::Subscriptions;
use crate::sessions::handoff::dedup::MigrationDedup;
use crate::sessions::handoff::migration::MovingSession;
use crate::sessions::transit::Transit;
use crate::{Directory, Effects, Shard};

impl Shard {
    /// Restores a session from a snapshot, in the disconnected state. Returns its inflight window.
    pub(in crate::sessions) fn restore_session_snapshot(
        &mut self,
        slot: u32,
        session: MovingSession,
        now: Now,
        fx: &mut impl Effects,
    ) -> InflightState {
        let client = &mut self.clients[slot];
        (client.info.created_at, client.info.discards_older) = (session.created_at, session.discards_older);
        client.expiry = session.expiry_secs;
        client.will =
            session.will.map(|(message, delay)| Box::new(Will::from_parts(message, delay, WillPermission::Restored)));
        let kept = DisconnectedSession::starting_at(now, client.expiry, client.will.as_deref());
        client.state = State::Disconnected(Box::new(kept));
        self.sessions.outbox.has_unadopted |= self.sessions.outbox.should_replicate(client);
        self.clients.announce_owner(slot, &self.settings, fx);
        self.sessions.dedup.begin_handoff(slot, session.marks);
        self.sessions.dedup.track_all_publications(slot);
        self.sessions.dedup.track_publications(slot, session.received);
        self.sessions.dedup.track_publications(slot, session.messages.iter().map(|queued| queued.publication));
        let mut exclusive = Vec::new();
        let (markers, subscriptions): (Vec<_>, Vec<_>) =
            session.subscriptions.into_iter().partition(|(text, _)| is_marker(text));
        for (text, options) in subscriptions {
            let (group, filter) = match (split_shared_filter(&text), exclusive_filter(&text)) {
                (Some((group, filter)), _) => (Some(group), filter),
                (None, Some(filter)) => {
                    exclusive.push(filter.into());
                    (None, filter)
                }
                (None, None) => (None, text.as_str()),
            };
            let client = &mut self.clients[slot];
            self.subscriptions.add(slot, client, group, filter, Options::unpack(options), fx);
        }
        for (marker, _) in markers {
            self.subscriptions.restore_marker(slot, &self.clients[slot], &marker);
        }
        if let Some(arriving) = &mut self.clients[slot].arriving {
            arriving.resubscribed = false;
        }
        // Claim exclusive filters before the routes are announced: a node that knows a route must also know who holds its
        // filter.
        self.pending.reclaim_exclusive_filters(slot, exclusive, &self.clients, &mut self.subscriptions, fx);
        // Add the QoS 2 messages of an older local session that a lost node may already have delivered.
        let older = self.sessions.dedup.take_in_doubt(slot);
        let older = self.select_undelivered(slot, older, fx);
        let client = &mut self.clients[slot];
        for queued in older.into_iter().chain(session.messages) {
            client.mailbox.push_restored(queued, &client.zone);
        }
        if !session.replays.is_empty() {
            self.clients[slot].mailbox.replays_mut().extend(session.replays);
        }
        InflightState::decode(&session.inflight).unwrap_or_default()
    }
}

impl MigrationDedup {
    /// Returns a snapshot of the session of a disconnected client.
    pub(super) fn snapshot_session(
        &self,
        slot: u32,
        now: Epoch,
        clients: &Directory,
        subscriptions: &Subscriptions,
        publications: &PublicationMarks,
    ) -> MovingSession {
        let client = &clients[slot];
        let readers = subscriptions.streams.asked_by(slot).map(RetainedReplay::from_cursor);
        let allowed_will =
            client.will.as_ref().filter(|will| !will.lacks_consent() || will.permission == WillPermission::Provisional);
        let mut session = MovingSession {
            created_at: client.info.created_at,
            expiry_secs: client.expiry,
            messages: self.in_doubt_messages(slot).iter().cloned().chain(client.mailbox.copies()).collect(),
            will: allowed_will.map(|will| (will.message.clone(), will.delay)),
            replays: client.mailbox.replays().cloned().chain(readers).collect(),
            marks: publications.recent_marks(now.0 / 1000),
            received: self.received_publications(slot),
            discards_older: client.info.discards_older,
            ..MovingSession::default()
        };
        match (&client.state, client.state.transit()) {
            (State::Disconnected(kept), _) => kept.inflight.encode(&mut session.inflight),
            (_, Some(Transit::Leaving(leaving))) => leaving.kept.inflight.encode(&mut session.inflight),
            _ => {}
        }
        for subscription in client.subscriptions() {
            let text = subscriptions.filter_text(*subscription);
            let is_exclusive = subscription.group().is_none() && subscriptions.is_exclusive(slot, subscription.filter);
            let text = if is_exclusive { exclusive_key(&text) } else { text };
            session.subscriptions.push((text, subscription.options().pack()));
        }
        session.subscriptions.extend(subscriptions.markers(slot, client).map(|marker| (marker, 0)));
        session
    }
}

/// The text of an exclusive filter in a [`MovingSession`].
fn exclusive_key(filter: &str) -> String {
    format!("$exclusive/{filter}")
}

/// The inverse of [`exclusive_key`]: removes the `$exclusive/` prefix.
fn exclusive_filter(key: &str) -> Option<&str> {
    match ParsedFilter::parse(key, None) {
        Some(ParsedFilter::Exclusive(filter)) => Some(filter),
        _ => None,
    }
}
