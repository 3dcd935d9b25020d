//! A connection gets its replicated session from the Raft log, and gives it back. A shard has such a client only in between.
//!
//! The Raft log is asked when no node has a session of the client in memory. So `handoff.rs` has ended an older connection before, if its
//! node can be reached. If not, the Raft log fences it.

use std::sync::Arc;

use consensus::codec::{self, Raw};
use mqtt::session::Inflight;
use mqtt::{Epoch, Now, Reason};

use super::Shard;
use crate::client::{Attaching, Client, SessionRequest, State};
use crate::effects::{Effects, Pressure};
use crate::mailbox::ANY_CLIENT;
use crate::pending_conn::{PendingConn, WaitingConn};
use crate::replicated::attachment::{Attachment, Unopened};
use crate::replicated::notice::{Answer, Attached, Mode};
use crate::replicated::request::{Address, Attach, Change, Facts, Probe, QueueRules, Request, Rules, Terms};
use crate::replicated::wait::{Release, Then};
use crate::routes::shared;
use crate::subscription::Options;

/// Milliseconds for which a CONNECT may take the session from a connection that it did not know of. After that the other one is
/// likely the newer, unless only a disk is slow.
const RETRY_MS: u64 = 1_000;

impl Client {
    pub(super) fn terms<'a>(&'a self, buffer: &'a mut Vec<u8>) -> Terms<'a> {
        let (info, zone) = (&self.info, &self.zone);
        let mut facts = Facts {
            level: info.version.level(),
            is_bridge: info.is_bridge,
            clean_start: info.clean_start,
            can_be_banned: zone.enable_ban,
            keepalive: info.keepalive,
            connected_at: info.connected_at,
            peer: info.peer.into(),
            listener: &info.listener.id,
            zone: &zone.name,
            username: self.username(),
            mount: self.mount(),
            window: match &self.state {
                State::Attaching(attaching) if zone.mqueue_priorities.is_empty() => attaching.window,
                _ => 0,
            },
            queue_bytes_max: 0,
            refuses_at: None,
            qos0_max: 0,
            restriction: match &self.state {
                State::Attaching(attaching) => attaching.restriction,
                _ => Default::default(),
            },
        };
        let mut rules =
            Rules { expiry: self.expiry, queue_max: 0, keeps_qos0: false, upgrades_qos: zone.upgrade_qos };
        QueueRules::of(zone).set_in(&mut rules, &mut facts);
        codec::put(buffer, &facts);
        Terms { id: &self.id, rules, facts: Raw(buffer) }
    }
}

impl Shard {
    /// True if the cluster has replicated sessions, or is about to.
    #[inline]
    pub fn has_log(&self) -> bool {
        self.outbox.mode != Mode::Off
    }

    /// False for a clean session that has no replicated one to end.
    #[inline]
    pub(super) fn needs_log(&self, pending: &PendingConn, fx: &impl Effects) -> bool {
        pending.expiry_secs() > 0
            || fx.pressure() >= Pressure::Admission
            || self.outbox.may_know(&pending.info.client_id)
    }

    /// Lets a connection wait for the Raft log. Its client is in the directory, without a session.
    pub(super) fn ask_log(&mut self, slot: u32, pending: PendingConn, now: Now, fx: &mut impl Effects) {
        fx.pause(pending.conn);
        self.clients.bind(pending.conn, slot);
        let client = &mut self.clients[slot];
        (client.info, client.zone) = (pending.info(fx.epoch()), Arc::clone(&pending.info.zone));
        (client.names, client.expiry) = (pending.names().map(Box::new), pending.expiry_secs());
        client.will = pending.will(client.mount(), fx.epoch()).map(Box::new);
        let probe = if fx.pressure() >= Pressure::Admission { Probe::Queue } else { Probe::Session };
        let (window, waiting) = (pending.inflight_max(), Some(WaitingConn { pending, since: client.stamp }));
        let restriction = client.restriction(self.settings.session_owner);
        client.state = State::Attaching(Box::new(Attaching {
            waiting,
            serial: 0,
            since: now,
            window,
            probe,
            restriction,
        }));
        if probe == Probe::Session && (self.outbox.wants(client) || self.outbox.is_released(&client.id)) {
            return self.attach(slot, now, fx);
        }
        let address = self.new_address(slot);
        self.outbox.probe(address, Arc::clone(&self.clients[slot].id), probe);
    }

    fn new_address(&mut self, slot: u32) -> Address {
        let serial = self.clients.next_serial();
        if let State::Attaching(attaching) = &mut self.clients[slot].state {
            attaching.serial = serial;
        }
        Address { shard: self.subscriptions.destination.number(), slot, serial }
    }

    pub(super) fn attach(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        if self.outbox.is_full() {
            return self.give_up_attaching(slot, Reason::QuotaExceeded, fx);
        }
        let (address, will) = (self.new_address(slot), self.will_for_log(slot, now, fx));
        let (client, mut buffer) = (&self.clients[slot], Vec::new());
        let (clean_start, creates) = (client.info.clean_start, self.outbox.wants(client));
        self.outbox.request(&Request::Attach(Attach {
            address,
            terms: client.terms(&mut buffer),
            clean_start,
            creates,
            will,
        }));
        self.wait_for_log(slot, address.serial, Then::Attach, now);
    }

    /// The client that waits for the answer with this serial number.
    pub(super) fn attaching(&mut self, slot: u32, serial: u64) -> Option<&mut Attaching> {
        match &mut self.clients.get_mut(slot)?.state {
            State::Attaching(attaching) if attaching.serial == serial => Some(attaching),
            _ => None,
        }
    }

    /// True if connections wait for [`Shard::open_next`].
    pub fn has_unopened(&self) -> bool {
        !self.outbox.unopened.is_empty()
    }

    /// Gives one connection the session that the Raft log has attached for it. Returns false if none waits. One sync may confirm thousands
    /// of CONNECTs, so the driver decides how many of them a turn takes.
    pub fn open_next(&mut self, now: Now, fx: &mut impl Effects) -> bool {
        let Some(&serial) = self.outbox.unopened.keys().next() else { return false };
        self.open_now(serial, now, fx);
        true
    }

    pub(super) fn open_now(&mut self, serial: u64, now: Now, fx: &mut impl Effects) {
        if let Some(Unopened { slot, mut attached, items }) = self.outbox.unopened.remove(&serial) {
            // The items count as backlog until they are delivered. Otherwise live messages of QoS 0 would stop waiting for them.
            let backlog = attached.backlog;
            attached.backlog.len += items.len() as u64;
            self.log_answered(slot, serial, Answer::Attached(attached), now, fx);
            self.outbox
                .attachment(slot)
                .into_iter()
                .filter(|own| own.serial == serial)
                .for_each(|own| own.backlog = backlog);
            items.into_iter().for_each(|item| self.deliver_logged(slot, serial, item, fx));
            self.feed_touched(fx);
        }
    }

    pub(super) fn log_answered(
        &mut self,
        slot: u32,
        serial: u64,
        answer: Answer,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if let (&Answer::AskAgain { rival_at }, Some(&mut Attaching { waiting: Some(_), since, .. })) =
            (&answer, self.attaching(slot, serial))
            && (now.since(since) < RETRY_MS || self.is_still_newest(slot, since, rival_at, now))
        {
            return self.attach(slot, now, fx);
        }
        let mut attaching = self.attaching(slot, serial);
        if let (Answer::NoSession, Some(Attaching { probe: Probe::Queue, .. })) = (&answer, &attaching) {
            return self.give_up_attaching(slot, Reason::ServerBusy, fx);
        }
        if let (Answer::Foreign, Some(_)) = (&answer, &attaching) {
            return self.give_up_attaching(slot, super::ownership::REFUSAL, fx);
        }
        let waiting = attaching
            .as_mut()
            .and_then(|a| a.waiting.take_if(|_| !matches!(answer, Answer::AskAgain { .. })));
        let Some(WaitingConn { pending, .. }) = waiting else {
            if attaching.is_some() {
                self.give_up_attaching(slot, Reason::ServerUnavailable, fx);
            }
            if let Answer::Attached(attached) = answer {
                let detach = Change::Detach { sent: attached.sent, expiry: attached.expiry, will: None };
                self.outbox.request(&Request::Session(attached.handle, detach));
            }
            return;
        };
        fx.resume(pending.conn);
        let is_present = match answer {
            Answer::Attached(attached) => self.open_attached(slot, serial, &pending, *attached, now, fx),
            Answer::NoSession | Answer::AskAgain { .. } | Answer::Foreign => {
                self.open(slot, &pending, None, now, fx);
                false
            }
        };
        *if is_present { &mut self.stats.session_resumed } else { &mut self.stats.session_created } += 1;
        self.welcome(slot, &pending, is_present, now, fx);
    }

    /// True if this node has been in touch with the others since a CONNECT came. The claim of a newer one would have ended it.
    /// A node that is alone has lost the connections of the other one, so its own CONNECT is the only one. Otherwise the clocks
    /// decide, as they do between claims: `rival_at` is the time of the CONNECT that has got the session meanwhile.
    pub(super) fn is_still_newest(&self, slot: u32, since: Now, rival_at: Option<Epoch>, now: Now) -> bool {
        let may_wait = self.may_wait(self.clients[slot].zone.session_quorum_wait, since, now);
        let is_steady = self.outbox.mode == Mode::Ready && self.outbox.disturbed_at < since;
        let is_in_touch = is_steady && self.settings.registry && !self.registry.is_cut();
        let is_later = rival_at.is_some_and(|rival| rival.0 < self.clients[slot].info.connected_at);
        may_wait && (is_in_touch || self.outbox.patience.is_alone() || is_later)
    }

    /// Returns whether the session existed before.
    fn open_attached(
        &mut self,
        slot: u32,
        serial: u64,
        pending: &PendingConn,
        attached: Attached,
        now: Now,
        fx: &mut impl Effects,
    ) -> bool {
        let Attached {
            handle,
            is_present,
            created_at,
            subscriptions,
            awaiting_rel,
            doubtful,
            sent,
            window,
            backlog,
            late_until,
            ..
        } = attached;
        let inflight = Inflight::from_parts(Default::default(), awaiting_rel);
        self.open(slot, pending, Some(inflight), now, fx);
        let attachment = Attachment {
            handle,
            serial,
            received: sent,
            sent,
            awaits_retained: false,
            has_lost_permission: false,
            spared: 0,
            feed: None,
            backlog,
            is_member: false,
            has_qos0: false,
            switch: None,
            doubtful,
            last_published: Default::default(),
        };
        self.outbox.set_attachment(slot, Some(attachment));
        if late_until > 0
            && let Some(feed) = self.outbox.open_feed(slot)
        {
            // After the loss of a node the whole window counts as sent, although only its beginning can have been.
            feed.tried_until =
                window.get(usize::from(pending.inflight_max())).map_or(sent, |item| item.position);
            feed.has_pubrels = window.iter().any(|item| item.stored.is_none());
            (feed.repeats_until, feed.late_until) = (sent, late_until);
            feed.unread = window.into_iter().map(Into::into).collect();
        }
        let client = &mut self.clients[slot];
        (client.is_replicated, client.info.created_at) = (true, created_at);
        // Any message of the backlog may be a will. It also has the QoS 0 of the absence, so new ones wait for it in any case if they are many.
        if backlog.len > 0 && client.zone.mqueue_store_qos0 {
            client.mailbox.note_logged_will(ANY_CLIENT, sent..backlog.end);
            client.mailbox.set_elsewhere(backlog.len as usize, false);
        }
        let mut is_announced = false;
        for s in &subscriptions {
            let (group, filter) =
                shared(&s.filter).map_or((None, &*s.filter), |(group, filter)| (Some(group), filter));
            is_announced |= self
                .subscriptions
                .add(slot, client, group, filter, Options::unpack(s.options), fx)
                .is_announced;
        }
        self.keep_exclusive(
            slot,
            subscriptions.into_iter().filter(|s| s.is_exclusive).map(|s| s.filter).collect(),
            fx,
        );
        if is_announced {
            // Messages of QoS 0 that are published after the CONNACK need the routes.
            fx.hold_until_routed(pending.conn);
        }
        is_present
    }

    /// Refuses the connection that waits for the Raft log, and forgets its client.
    pub(super) fn give_up_attaching(&mut self, slot: u32, reason: Reason, fx: &mut impl Effects) {
        let mut client = self.remove_client(slot, fx);
        self.claim(&client.id, None, fx);
        if let Some(waiting) = client.waiting_mut().and_then(Option::take) {
            self.refuse_waiting(waiting, reason, fx);
        }
    }

    /// Gives the session of a client back whose connection has ended.
    pub(super) fn detach(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let (will, expiry) = (self.will_for_log(slot, now, fx), self.clients[slot].expiry);
        if let Some(Attachment { handle, sent, .. }) = self.outbox.set_attachment(slot, None) {
            self.outbox.request(&Request::Session(handle, Change::Detach { sent, expiry, will }));
        }
        self.leave_to_log(slot, now, fx);
    }

    /// Forgets a client whose session is in the Raft log. Its id stays claimed until the Raft log has all requests so far:
    /// otherwise a CONNECT on another node could overtake its acknowledgements and its DISCONNECT.
    pub(super) fn leave_to_log(&mut self, slot: u32, now: Now, fx: &mut impl Effects) -> Client {
        let (id, serial) = (Arc::clone(&self.clients[slot].id), self.clients.next_serial());
        let release = self.outbox.releasing.entry(Arc::clone(&id)).or_default();
        (release.serial, release.asks_log) = (serial, true);
        self.wait_for_log(slot, serial, Then::Release(id), now);
        self.remove_client(slot, fx)
    }

    /// Tells a node that there is no session in memory, when the Raft log knows what this shard knew of it.
    pub(super) fn refuse_session(&mut self, client: &str, request: SessionRequest, fx: &mut impl Effects) {
        // The new connection has to wait for the end of an election anyway.
        let expects_commit = self.outbox.is_ready() || self.outbox.patience.reaches_quorum();
        match self.outbox.releasing.get_mut(client) {
            Some(release) if expects_commit => release.requests.push(request),
            _ => request.refuse(client, fx),
        }
    }

    pub(super) fn release_claim(&mut self, id: &Arc<str>, serial: u64, fx: &mut impl Effects) {
        let Some(Release { serial: last, requests, .. }) = self.outbox.releasing.get_mut(id) else { return };
        requests.drain(..).for_each(|request| request.refuse(id, fx));
        if *last == serial && self.outbox.releasing.remove(id).is_some() && self.clients.find(id).is_none() {
            self.claim(id, None, fx);
        }
    }
}
