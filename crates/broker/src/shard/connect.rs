//! Opens a connection and sends its CONNACK, once [`crate::sessions`] has found its session.

use std::sync::Arc;

use model::SessionChange;
use model::access::{Attributes, SessionRights};
use model::collections::timers;
use model::routing::groups::PassStep;
use mqtt::session::InflightState;
use mqtt::{Now, Reason};

use super::events::report_connack;
use crate::clients::client::{LatestConnection, State};
use crate::clients::pending_conn::PendingConn;
use crate::routing::subscriptions::Subscriptions;
use crate::shard::events::Reporter;
use crate::{Directory, Effects, Event, EventKind, Profile, Shard};

impl Shard {
    /// Sends the CONNACK and all messages that wait for the client.
    pub(crate) fn complete_connect(
        &mut self,
        slot: u32,
        pending: &PendingConn,
        is_present: bool,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let (conn, epoch) = (pending.conn, fx.epoch());
        let serial = self.clients.next_serial();
        let client = &mut self.clients[slot];
        let last_serial = std::mem::replace(&mut client.serial, serial);
        // User name and address may have changed since the last connection.
        let before = std::mem::replace(&mut client.names, pending.login_attributes().map(Box::new));
        self.clients.tag(slot);
        let client = &mut self.clients[slot];
        client.names.iter_mut().for_each(|names| names.start_expiry(now, epoch));
        client.verdicts = Default::default();
        client.acl_cache = None;
        client.will = pending.will(client.mountpoint(), epoch).map(Box::new);
        let has_other_login = is_present && {
            let grant = before.as_ref().and_then(|names| names.grant.as_deref());
            grant.map_or(Attributes::NONE, |grant| &grant.attributes) != client.acl_subject().attributes
                || before.as_ref().and_then(|names| names.username.as_deref()) != client.username()
        };
        if client.will.is_some() {
            self.drop_will_denied_by_attributes(slot, now, fx);
        }
        let secs = pending.expiry_secs();
        self.sessions.set_expiry(slot, secs, &mut self.clients, &mut self.subscriptions, &self.settings, fx);
        let subscriptions = self.clients[slot].subscriptions().len();
        if is_present {
            self.end_barred_subscriptions(slot, fx);
        }
        let has_other_login = (is_present
            && self.subscriptions.end_foreign_assignments(slot, &mut self.clients, &mut self.sessions))
            || has_other_login;
        let mut is_cut_off = false;
        if (is_present && last_serial == 0) || has_other_login || !pending.denied_filters.is_empty() {
            // Check the subscriptions again: the session came from another node, whose ACL rules may differ, or from a login
            // with other permissions.
            let ended = self.recheck_client(slot, &pending.denied_filters, now, fx);
            is_cut_off = ended.is_none();
            for filter in ended.unwrap_or_default() {
                fx.log_resume(&self.clients[slot].id, Some(&filter), "a subscription ends, as the ACL denies it");
            }
        }
        if is_present && !pending.assigned_filters.is_empty() {
            let filters = &pending.assigned_filters;
            self.subscriptions.assign_filters(slot, filters, &mut self.clients, &mut self.sessions, fx);
        }
        let is_whole = self.clients[slot].subscriptions().len() == subscriptions;
        let rights = if is_whole { SessionRights::Kept } else { SessionRights::Reduced };
        if subscriptions > 0 {
            let streams = &mut self.subscriptions.streams;
            streams.seeks.resume(slot, streams.cursors_of(slot, &self.clients[slot]), epoch);
            self.begin_early_readers(slot, now, fx);
        }
        let withheld = if is_present { self.acl().check_resumed_queue(slot, rights, fx) } else { Vec::new() };
        let client = &mut self.clients[slot];
        let mount = client.names.as_ref().and_then(|names| names.mount.as_deref()).unwrap_or_default();
        let State::Connected { session, .. } = &mut client.state else { return };
        session.set_mountpoint(mount);
        pending.write_connack(session, is_present, client.expiry, fx.out(conn));
        if is_cut_off {
            // The ACL has closed while the login waited for its session.
            session.close(Reason::NotAuthorized, fx.out(conn));
        } else {
            session.resend_inflight(epoch, fx.out(conn));
        }
        self.subscriptions.set_connected(slot, &client.groups(), true, fx);
        if let State::Connected { session, .. } = &mut self.clients[slot].state {
            self.tickets.move_to_new_connection(last_serial, serial, session);
        }
        self.clients.connected += 1;
        self.session_opened(slot, now, fx);
        self.reporter().count_accepted(pending);
        self.clients.report_connected(slot, pending, is_present, &self.subscriptions, fx);
        withheld.iter().for_each(|(queued, reason)| self.withhold(slot, queued, *reason, PassStep::default(), fx));
        self.send_queued(slot, fx);
        self.clients[slot].armed = timers::NEVER;
        self.clients.arm_timer(slot);
        // The CONNACK may be larger than the client accepts.
        self.end_if_closing(slot, conn, now, fx);
        if self.subscriptions.wants_event(EventKind::Subscribing)
            && self.clients.conn_with_serial(slot, serial).is_some()
        {
            self.subscribe_at_connect(slot, conn, now, fx);
        }
    }
}

impl Directory {
    /// Connects a client that is in the directory. `inflight` is the inflight window of its session, or `None` for a new
    /// session.
    pub(crate) fn open_connection(
        &mut self,
        slot: u32,
        pending: &PendingConn,
        inflight: Option<InflightState>,
        now: Now,
        fx: &mut impl Effects,
    ) {
        let client = &mut self[slot];
        let new = pending.latest_connection(fx.epoch());
        let session = if inflight.is_some() { &client.info } else { &new };
        let (created_at, discards_older) = (session.created_at, session.discards_older);
        client.info = LatestConnection { created_at, discards_older, ..new };
        let session = pending.open_session(inflight.unwrap_or_default(), now);
        client.state = State::Connected { conn: pending.conn, session };
        client.zone = Arc::clone(&pending.info.zone);
        self.bind_conn(pending.conn, slot);
    }

    fn report_connected(
        &self,
        slot: u32,
        pending: &PendingConn,
        is_present: bool,
        subscriptions: &Subscriptions,
        fx: &mut impl Effects,
    ) {
        let change = if is_present { SessionChange::Resumed } else { SessionChange::Created };
        fx.count_login(pending.conn, self[slot].expiry, change);
        self.report_session(slot, change, subscriptions, fx);
        let connect = pending.connect_packet();
        fx.report_event(Event::Connected { client: Profile(&self[slot]), properties: connect.properties });
        if subscriptions.wants_event(EventKind::Connack) {
            report_connack(&connect, &pending.info, Reason::Success, fx);
        }
        if subscriptions.wants_event(EventKind::Delivered) {
            self.report_resent(slot, usize::MAX, fx);
        }
    }
}

impl Reporter<'_> {
    fn count_accepted(&mut self, pending: &PendingConn) {
        self.stats.client_connected += 1;
        self.stats.client_connack += 1;
        self.stats.client_auth_anonymous += u64::from(pending.username().is_none());
        self.stats.client_auth_success += 1;
        self.stats.packets_connack_sent += 1;
        self.stats.packets_sent += 1;
    }
}
