//! The verdict on a will whose connection has ended. A will that needs an answer leaves its session, and waits in the shard.

use cluster::Stamp;
use model::Settings;
use model::access::{Verdict, WillDropCause, WillQueryKind};
use model::timing::shard::WILL_CHECK_LEAD_MS;
use mqtt::Now;
use replica::request::{Request, SessionUpdate};

use super::checks::{DueKey, DueWill};
use crate::clients::client::{Client, State};
use crate::clients::will::{Will, WillPermission};
use crate::permissions::Permissions;
use crate::sessions::header::SessionHeader;
use crate::sessions::quorum::outbox::WillCopyKey;
use crate::sessions::transit::SessionRequest;
use crate::sessions::will_rights::checks::WillChecks;
use crate::shard::access::AclCheck;
use crate::{Effects, OwnedProfile, Profile, Shard};

impl DueWill {
    fn new(will: Will, client: &Client, due_at: Now) -> DueWill {
        let mut owner = OwnedProfile::from_client(client);
        owner.0.stamp = client.stamp;
        DueWill {
            will,
            owner,
            due_at,
            ask_at: Some(due_at),
            is_in_log: false,
            copy: None,
            has_returned: false,
            request: None,
        }
    }
}

/// The end of a connection or session.
impl Shard {
    /// Takes the will of a client, and returns it if it may be published at `due_at`. Otherwise it is dropped, or waits for the
    /// back ends.
    #[inline]
    pub(in crate::sessions) fn take_allowed_will(
        &mut self,
        slot: u32,
        due_at: Now,
        now: Now,
        fx: &mut impl Effects,
    ) -> Option<Box<Will>> {
        let will = self.clients[slot].will.take()?;
        let can_wait = self.sessions.will_checks.can_wait_for(&self.clients[slot], self.is_stopping);
        let (client, settings, stats) = (&mut self.clients[slot], &self.settings, &mut self.stats);
        let needs_answer = settings.rechecks_publishers || will.permission == WillPermission::Provisional;
        let verdict = if needs_answer && can_wait && due_at <= now {
            self.permissions.judge_will(&will, client, settings, now, stats)
        } else {
            self.permissions.last_will_verdict(&will, client, settings, now, stats)
        };
        match cause_to_drop(&self.settings, &self.clients[slot], verdict, fx) {
            None => return Some(will),
            Some(WillDropCause::Unanswered) if can_wait => {
                let due = DueWill::new(Will::clone(&will), &self.clients[slot], due_at);
                self.clients[slot].will = Some(will);
                let copy = self.copy_waiting_will(slot, now, fx);
                self.clients[slot].will = None;
                self.sessions.will_checks.add_due_will(DueWill { copy, ..due });
            }
            Some(cause) => self.reporter().drop_will(Some(slot), &will.message, cause, fx),
        }
        None
    }

    /// Removes the will of a replicated session unless the Raft log may publish it.
    pub(in crate::sessions) fn judge_replicated_will(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        let client = &self.clients[slot];
        let Some(will) = client.will.as_ref().filter(|will| will.permission != WillPermission::Granted) else { return };
        let delay_ms = u64::from(will.delay.min(client.expiry)) * 1_000;
        let Some(mut will) = self.take_allowed_will(slot, now.plus(delay_ms), now, fx) else { return };
        will.permission = WillPermission::Granted;
        let client = &self.clients[slot];
        if delay_ms > 0
            && self.settings.rechecks_publishers
            && self.sessions.will_checks.can_wait_for(client, self.is_stopping)
        {
            let ask_at = Some(now.plus(delay_ms - WILL_CHECK_LEAD_MS.min(delay_ms / 4)));
            let due = DueWill::new(Will::clone(&will), client, now.plus(delay_ms));
            self.sessions.will_checks.add_due_will(DueWill { ask_at, is_in_log: true, ..due });
        }
        self.clients[slot].will = Some(will);
    }

    /// Takes a will without a verdict out of an absent session that is about to move. Only this node knows its login.
    pub(in crate::sessions) fn keep_open_will(&mut self, slot: u32, now: Now, fx: &mut impl Effects) {
        if let State::Disconnected(kept) = &self.clients[slot].state
            && let Some(due_at) = kept.will_at
            && self.acl().will_verdict(slot, now).is_none()
        {
            self.clients[slot].will = self.take_allowed_will(slot, due_at, now, fx);
        }
    }

    /// Publishes the wills of evicted clients that are due at `until`.
    pub(in crate::sessions) fn publish_held_wills(&mut self, until: Now, now: Now, fx: &mut impl Effects) {
        while let Some((client, held)) = self.sessions.held_wills.take_due(until) {
            let Some(mut header) = SessionHeader::decode(&held.header) else { continue };
            let Some((message, delay)) = header.will.take() else { continue };
            let owner = Client::from_stored_header(client.to_string(), &header, self.settings.zone(&header.zone));
            let due = DueWill::new(Will::from_parts(message, delay, WillPermission::Granted), &owner, now);
            if self.settings.rechecks_publishers && self.sessions.will_checks.can_wait_for(&owner, self.is_stopping) {
                self.sessions.will_checks.add_due_will(due);
            } else {
                self.settle_will(&due, Some(Verdict::Allow), now, fx);
            }
        }
    }
}

fn cause_to_drop(
    settings: &Settings,
    client: &Client,
    verdict: Option<Verdict>,
    fx: &impl Effects,
) -> Option<WillDropCause> {
    let is_banned = settings.rechecks_publishers && client.zone.enable_ban && fx.is_banned(Profile(client));
    match verdict {
        _ if is_banned => Some(WillDropCause::Banned),
        _ if fx.is_tenant_deleted_since(&client.id, client.info.connected_at) => Some(WillDropCause::Denied),
        Some(Verdict::Allow) => None,
        Some(Verdict::Deny) => Some(WillDropCause::Denied),
        None => Some(WillDropCause::Unanswered),
    }
}

/// The wait for the verdict.
impl Shard {
    pub(in crate::sessions) fn ask_about_due_wills(&mut self, now: Now, fx: &mut impl Effects) {
        while let Some((mut due, key)) = self.sessions.will_checks.take_next(now) {
            match self.permissions.judge_will(&due.will, &mut due.owner.0, &self.settings, now, &mut self.stats) {
                None => self.sessions.will_checks.ask_about_due_will(key, due, &self.settings, &self.permissions, fx),
                verdict => self.settle_will(&due, verdict, now, fx),
            }
        }
    }

    /// Ends all waits with the last known verdicts, as the node stops serving.
    pub(in crate::sessions) fn settle_due_wills(&mut self, now: Now, fx: &mut impl Effects) {
        for ((id, _), mut due) in self.sessions.will_checks.take_all() {
            let verdict =
                self.permissions.last_will_verdict(&due.will, &mut due.owner.0, &self.settings, now, &mut self.stats);
            self.settle_will(&due, verdict, now, fx);
            due.request.into_iter().for_each(|request| request.refuse(&id, fx));
        }
    }

    /// Publishes or drops a will. Without a verdict it is dropped.
    pub(super) fn settle_will(&mut self, due: &DueWill, verdict: Option<Verdict>, now: Now, fx: &mut impl Effects) {
        let (will, client, staged) = (&due.will, &*due.owner.0, self.sessions.outbox.staged_count);
        match (cause_to_drop(&self.settings, client, verdict, fx), due.is_in_log) {
            (None, false) => {
                let owner = self.subscriptions.will_owner_for_events(will, client);
                self.publish_will(will, (&client.id, client.stamp), owner, now, fx);
            }
            (Some(cause), false) => self.reporter().drop_will(None, &will.message, cause, fx),
            (Some(WillDropCause::Denied), true) if now < due.due_at => {
                let group = self.sessions.outbox.group_of(&client.id);
                self.sessions.outbox.push_request(group, &Request::Absent(&client.id, SessionUpdate::Will(None)));
                self.reporter().drop_will(None, &will.message, WillDropCause::Denied, fx);
            }
            // A ban withdraws the will itself, when it ends the session.
            (_, true) => {}
        }
        if let Some(stamp) = due.copy {
            self.sessions.outbox.remove_will_copy_after(staged, WillCopyKey { id: client.id.clone(), stamp }, None);
            self.sessions.outbox.remove_ended_will_copies(self.is_stopping);
        }
    }
}

impl WillChecks {
    fn add_due_will(&mut self, due: DueWill) {
        let key = (due.owner.0.id.clone(), self.next_number());
        self.insert(key, due);
    }

    fn ask_about_due_will(
        &mut self,
        key: DueKey,
        due: DueWill,
        settings: &Settings,
        permissions: &Permissions,
        fx: &mut impl Effects,
    ) {
        let wanted = permissions.remote_checks_of(&due.will, &due.owner.0, settings);
        let query = self.begin_query(key.clone(), WillQueryKind::Due);
        fx.ask_about_will(query, due.owner.view(), wanted);
        self.insert(key, DueWill { ask_at: None, ..due });
    }

    /// Handles a new connection with the claim `stamp`. It cancels a will whose delay has not passed [MQTT-3.1.3-9]. For any
    /// other will, the back ends are queried at once and for the last time.
    #[inline]
    pub(in crate::sessions) fn hurry_due_wills(
        &mut self,
        id: &str,
        stamp: Stamp,
        now: Now,
        settings: &Settings,
        permissions: &Permissions,
        fx: &mut impl Effects,
    ) {
        if !self.has_due_wills() {
            return;
        }
        let older = self.of_client(id.into()).filter(|(_, due)| due.owner.0.stamp.time < stamp.time);
        for key in older.map(|(key, _)| key.clone()).collect::<Vec<_>>() {
            let due = self.take(&key).filter(|due| !due.is_in_log && due.due_at <= now);
            match due.map(|due| DueWill { has_returned: true, ..due }) {
                Some(due) if due.ask_at.is_some() => self.ask_about_due_will(key, due, settings, permissions, fx),
                Some(due) => self.insert(key, due),
                None => {}
            }
        }
    }

    /// Keeps a peer's request for a session until the will of its client is settled. Returns false if no will waits.
    pub(in crate::sessions) fn defer_for_due_will(
        &mut self,
        id: &str,
        request: SessionRequest,
        now: Now,
        settings: &Settings,
        permissions: &Permissions,
        fx: &mut impl Effects,
    ) -> bool {
        if !self.has_due_wills() {
            return false;
        }
        self.hurry_due_wills(id, request.stamp, now, settings, permissions, fx);
        let mut wills = self.of_client(id.into());
        let Some((_, due)) = wills.find(|(_, due)| due.has_returned && due.request.is_none()) else { return false };
        due.request = Some(request);
        true
    }

    fn can_wait_for(&self, client: &Client, is_stopping: bool) -> bool {
        client.has_known_login() && !is_stopping && !self.is_full()
    }
}

impl AclCheck<'_> {
    /// Keeps the shard from publishing an allowed will itself, as the Raft log may have done so already.
    pub(in crate::sessions) fn leave_will_to_log(&mut self, slot: u32, now: Now, fx: &impl Effects) {
        let verdict = self.will_verdict(slot, now);
        if cause_to_drop(self.settings, &self.clients[slot], verdict, fx).is_none() {
            self.clients[slot].will.iter_mut().for_each(|will| will.permission = WillPermission::Granted);
        }
    }
}
