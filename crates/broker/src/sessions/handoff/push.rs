//! Push: a session moves to another node while its client is absent (decisions/sessions.md#sessions-move-without-their-clients).
//!
//! The old node only *offers* the session. A recipient that takes the offer begins an ordinary handoff (`handoff.rs`), like one whose
//! connection has closed meanwhile. So a session is untouched until a recipient asks for it.

use std::sync::Arc;

use model::Destination;
use model::access::Grant;
use model::timing::shard::FETCH_LIMIT_MS;
use mqtt::Now;

use crate::clients::client::{Client, DisconnectedSession, State};
use crate::clients::will::WillPermission;
use crate::sessions::claims::claim;
use crate::sessions::handoff::migration::{HandoffMessage, SessionOffer};
use crate::sessions::handoff::pushes::SessionMoveCounts;
use crate::sessions::handoff::registry::{ClaimRegistry, claim_for_pushed_session};
use crate::sessions::header::{SessionHeader, encode_header};
use crate::sessions::transit::{FetchingSession, Transit};
use crate::{Directory, Effects, Handoff, Shard};

/// Maximum number of client slots that are examined in one step of moving offline sessions to other nodes.
const SLOTS_A_STEP: usize = 4_096;

/// Moving offline sessions to other nodes: the side of the node that gives the sessions away.
impl Shard {
    /// Offers up to `batch` more offline sessions to other nodes. Returns the attempts that have ended since the last call,
    /// or `None` when the move is over.
    pub fn continue_session_push(
        &mut self,
        batch: usize,
        now: Now,
        fx: &mut impl Effects,
    ) -> Option<SessionMoveCounts> {
        if self.sessions.pushes.is_over() {
            return None;
        }
        let ended = self.sessions.pushes.take_ended(&self.clients, now);
        let (mut offers, mut slots) = (0, 0);
        while offers < batch
            && slots < SLOTS_A_STEP
            && let Some(slot) = self.sessions.pushes.next_slot(self.clients.slot_end())
        {
            slots += 1;
            if self.clients.get(slot).is_some_and(|client| self.sessions.registry.is_movable(client)) {
                self.offer_session(slot, now, fx);
                offers += 1;
            }
        }
        Some(ended)
    }

    fn offer_session(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        self.keep_open_will(slot, now, fx);
        let is_will_allowed = self.acl().is_will_allowed(slot, now);
        let client = &self.clients[slot];
        let State::Disconnected(kept) = &client.state else { return };
        let (bytes, mut header) = (client.kept_bytes(), Vec::with_capacity(128));
        encode_header(client, &mut header);
        let offer = SessionOffer {
            ends_in_ms: kept.ends_at.map(|at| at.since(now)),
            will_in_ms: kept.will_at.filter(|_| is_will_allowed).map(|at| at.since(now)),
            bytes: bytes as u64,
            keepalive: client.info.keepalive,
            is_stored: self.sessions.stored.contains(&client.id),
            header: &header,
            grant: &client.encode_login(),
        };
        let to = self.sessions.pushes.add_attempt(slot, Arc::clone(&client.id), bytes, self.rng.next_u64(), now);
        HandoffMessage::Offer(offer).send(to, &client.id, 0, fx);
    }
}

impl Handoff<'_> {
    /// Begins to move up to `count` offline sessions, each to a random recipient. Earlier attempts are no longer counted.
    pub fn begin_session_push(&mut self, count: usize, recipients: Vec<Destination>) {
        self.pushes.begin(count, recipients, self.clients.slot_end());
    }
}

/// Moving offline sessions between nodes: the side of the node that receives the sessions.
impl Handoff<'_> {
    pub(in crate::sessions) fn can_accept_offer(&self, bytes: u64, fx: &impl Effects) -> bool {
        self.settings.registry && !self.is_stopping && fx.accepts_offer(bytes)
    }

    /// Handles the offer of a session: claims the client id and requests the session (handoff steps 1 and 2), or declines.
    pub(super) fn session_offered(
        &mut self,
        from: Destination,
        id: &str,
        offer: SessionOffer<'_>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let Some(mut header) = SessionHeader::decode(offer.header) else {
            self.stats.frames_bad += 1;
            return;
        };
        header.grant = Grant::decode(offer.grant).map(Arc::new);
        let zone = fx.limited_zone(id, self.settings.zone(&header.zone));
        let mut client = Client::from_stored_header(id.to_owned(), &header, zone);
        let is_contested = self.clients.find(id).is_some()
            || self.registry.owner(id).is_some_and(|(_, claimed)| claimed > header.stamp);
        let outbox = self.outbox;
        let can_store = outbox.should_replicate(&client) && outbox.can_adopt_now(id);
        if is_contested || !self.can_accept_offer(offer.bytes, fx) || (offer.is_stored && !can_store) {
            return HandoffMessage::OfferDeclined.send(from, id, 0, fx);
        }
        let [ends_at, will_at] = [offer.ends_in_ms, offer.will_in_ms].map(|ms| ms.map(|ms| now.plus(ms)));
        // The time in the header is by the clock of the other node, so it counts only for a session that does not expire.
        let absent_ms = match offer.ends_in_ms {
            Some(left) => (u64::from(header.expiry_secs) * 1_000).saturating_sub(left),
            None => fx.epoch().0.saturating_sub(header.disconnected_at),
        };
        let absent_since = if header.disconnected_at == 0 { 0 } else { fx.steady_epoch().0.saturating_sub(absent_ms) };
        let stamp = claim_for_pushed_session(header.stamp);
        let fetching = FetchingSession {
            from,
            request: self.rng.next_u64(),
            stamp,
            discard: false,
            may_be_stored: offer.is_stored,
            waiting: None,
            give_up_at: now.plus(FETCH_LIMIT_MS),
            next: None,
            asked: vec![(from, header.stamp)],
            offered: Some(DisconnectedSession { absent_since, ends_at, will_at, ..DisconnectedSession::default() }),
        };
        claim(self.settings, &client.id, Some(stamp), fx);
        fetching.send_request(id, fx);
        // The expiry interval arrives with the session.
        (client.stamp, client.expiry, client.info.keepalive) = (stamp, 0, offer.keepalive);
        client.state = Transit::Fetching(fetching).into_state();
        let slot = self.clients.add(client);
        self.clients.arm_timer(slot);
    }
}

impl Directory {
    /// True if a session is in transit between this node and another one.
    pub fn has_handoffs(&self) -> bool {
        let is_moving =
            |client: &Client| matches!(client.state.transit(), Some(Transit::Fetching(_) | Transit::Leaving(_)));
        self.iter().any(|(_, client)| client.arriving.is_some() || is_moving(client))
    }

    /// The number of persistent sessions that are not replicated.
    pub fn sessions_in_memory(&self) -> usize {
        self.iter().filter(|(_, client)| client.is_here() && client.is_kept_here()).count()
    }
}

impl ClaimRegistry {
    fn is_movable(&self, client: &Client) -> bool {
        matches!(client.state, State::Disconnected(_))
            && client.arriving.is_none()
            && self.owner(&client.id).is_none_or(|(_, claimed)| claimed < client.stamp)
    }
}

impl Client {
    /// Sets the expiry and will timers of an offline session that has moved here. The old node has already authorized the
    /// will, because only that node knew the client's login.
    pub(super) fn continue_timers(&mut self, timers: DisconnectedSession) {
        self.will.take_if(|_| timers.will_at.is_none());
        if let Some(will) = &mut self.will {
            will.permission = WillPermission::Granted;
        }
        self.state = State::Disconnected(Box::new(timers));
    }
}
