//! Connections from their first byte of MQTT until the login of their client.

use auth::{ClientProfile, Mechanism, SlowAnswer, SlowCheck};
use broker::{ConnInfo, Endpoint, EventKind};
use mqtt::Property;
use mqtt::session::{ClientCapabilities, refuse_connect_with};

use super::super::authentication;
use super::super::connect_packet::{self, Admitted};
use super::*;
use crate::control::message::RecordCommand;
use crate::shard::history::PastEventKind;

impl Worker {
    /// Decodes the packet that a pending connection waits for. Returns its length; 0 if nothing was consumed or the
    /// connection ended.
    pub(super) fn decode_login_packet(&mut self, at: u32, bytes: &[u8], now: Now) -> usize {
        let conn = &mut self.conns[at as usize];
        let bytes_max = conn.pending_bytes_max();
        let read = match conn.pending().map(|pending| &pending.step) {
            Some(PendingStep::Connect) => self.read_connect(at, bytes, now),
            Some(PendingStep::Auth(..)) => self.read_auth(at, bytes, now),
            _ => return 0,
        };
        if let Some((login, length)) = read {
            self.queue_login(at, login);
            return length;
        }
        if bytes.len() > bytes_max && !self.conns[at as usize].is_closing() {
            self.remove_connection(at, "frame_too_large");
        }
        0
    }

    fn read_connect(&mut self, at: u32, bytes: &[u8], now: Now) -> Option<(Box<Login>, usize)> {
        let Conn { phase: ConnectionPhase::Pending(pending), listener, stream, .. } = &mut self.conns[at as usize]
        else {
            return None;
        };
        let out = &mut self.effects.output(ConnId(at)).out;
        let server_name = stream.server_name();
        match connect_packet::read_connect_packet(bytes, server_name, pending, listener, self.number, &self.shared, out)
        {
            Ok(login) => {
                let length = login.as_ref()?.bytes;
                Some((login?, length))
            }
            Err(reason) => {
                disconnects::log_invalid_connect(pending.peer, &listener.id, bytes, reason);
                self.report_connect(at, bytes, None);
                self.report_invalid_connect(at, bytes, reason);
                self.close_refused(at, reason, now);
                None
            }
        }
    }

    fn read_auth(&mut self, at: u32, bytes: &[u8], now: Now) -> Option<(Box<Login>, usize)> {
        let conn = &mut self.conns[at as usize];
        let limit = connect_packet::connect_length_max(&conn.listener);
        let step = &mut conn.pending()?.step;
        let PendingStep::Auth(login, exchange) = step else { return None };
        let verified = authentication::verify_challenge_response(&login.effective_connect(), exchange, bytes, limit)
            .transpose()?;
        let (username, membership) = (std::mem::take(&mut exchange.username), std::mem::take(&mut exchange.membership));
        let mut login = step.take_login_if(|_| true)?;
        let (proof, length) = verified.map_err(|reason| self.deny_login(at, &login, reason, now)).ok()?;
        (login.username, login.proof, login.membership) = (Some(username), Some(proof.into()), membership);
        Some((login, length))
    }

    pub(super) fn queue_login(&mut self, at: u32, login: Box<Login>) {
        if let Some(pending) = self.conns[at as usize].pending() {
            pending.step = PendingStep::Queued(login);
            self.pending_conns.logins.push_back(at);
        }
    }

    /// Continues a queued login until it has to wait again or is finished.
    pub(super) fn advance_login(&mut self, at: u32, now: Now) {
        // Apply the current settings first: the connection may have been on another thread while they changed.
        self.apply_settings_to_connection(at, now);
        if !self.effects.reviews.conns.is_empty() && self.awaits_previous_connection(at, now) {
            return;
        }
        if self.effects.observers.selection.wants_event_kind(EventKind::Connecting) {
            self.report_connecting(at);
        }
        // The slot may belong to another connection by now.
        let Some(Conn { phase: ConnectionPhase::Pending(pending), listener, .. }) = self.conns.get_mut(at as usize)
        else {
            return;
        };
        let Some(mut login) = pending.step.take_login_if(|step| matches!(step, PendingStep::Queued(_))) else {
            return;
        };
        if login.home != self.number {
            return self.move_to_home_shard(at, login);
        }
        if login.proof.is_none()
            && authentication::authentication_method(&login.connect.as_connect().properties).is_some()
        {
            let out = self.effects.out(ConnId(at));
            return match authentication::send_challenge(
                &login.effective_connect(),
                listener,
                &self.shared.access_control,
                out,
            ) {
                Ok(exchange) => pending.step = PendingStep::Auth(login, Box::new(exchange)),
                Err(reason) => self.deny_login(at, &login, reason, now),
            };
        }
        // For the client of a gateway `is_verified` also decides about its session, so an observer must not change it.
        let needs_is_verified = self.shard.settings().session_owner == config::SessionOwner::Username
            || (self.effects.observers.selection.wants_event_kind(EventKind::Authenticated)
                && pending.gateway.is_none());
        match connect_packet::admit_client(
            &mut login,
            pending,
            listener,
            &self.sources,
            needs_is_verified,
            &self.shared,
        ) {
            Ok(Admitted::Now(info, profile)) => self.log_in(at, &login, info, profile, now),
            Ok(Admitted::IntoTenant) if login.home == self.number => self.queue_login(at, login),
            Ok(Admitted::IntoTenant) => self.move_to_home_shard(at, login),
            Ok(Admitted::Later(check)) => self.start_login_check(at, login, check, now),
            Err(reason) => self.deny_login(at, &login, reason, now),
        }
    }

    /// Gives an admitted client its session, and handles the packets that follow its CONNECT. A client that reconnects too
    /// often is refused instead.
    fn log_in(&mut self, at: u32, login: &Login, mut info: ConnInfo, profile: Option<Arc<ClientProfile>>, now: Now) {
        let connect = login.effective_connect();
        self.report_login(at, login, &info.client_id);
        if self.effects.observers.selection.wants_event_kind(EventKind::Authenticated) {
            self.report_authenticated(at, login, &info.client_id, Reason::Success, info.grant.as_deref());
        }
        if let Some(policy) = self.conns[at as usize].listener.flapping
            && self.is_flapping(&info, connect.clean_start, policy, now)
        {
            self.ban_flapping(&info.client_id, policy);
            self.effects.record_client_history(&info.client_id, PastEventKind::Refused(Reason::Banned), info.peer);
            return self.send_connack_refusal(at, login, &info.client_id, Reason::Banned, now);
        }
        let conn = &mut self.conns[at as usize];
        for kind in conn.listener.weak_tls.take_due_warnings(conn.stream.tls_weaknesses(), self.effects.epoch.0) {
            let (clientid, peer) = (&*info.client_id, info.peer);
            tracing::warn!(clientid, %peer, kind, "a client's TLS is out of date");
        }
        if self.effects.observers.selection.wants_event_kind(EventKind::Connecting) && info.listener.gateway.is_none() {
            info.listener = Arc::new(Endpoint { address: conn.local_address(), ..(*info.listener).clone() });
        }
        let arrived_at = Now(now.0.saturating_sub(conn.stream.socket().map_or(0, |socket| socket.silence_ms())));
        conn.phase = ConnectionPhase::Open;
        conn.stream.mark_authenticated();
        conn.version = connect.version;
        conn.rate_limiter = RateLimiter::new(&conn.listener.rate_limits);
        self.effects.output(ConnId(at)).quota = PublishQuota::new(&conn.listener.rate_limits);
        if let Some(mechanism) = authentication::authentication_method(&connect.properties)
            .and_then(Mechanism::parse)
            .filter(|_| info.proof.is_some())
        {
            let username = connect.username.unwrap_or_default().to_owned();
            let capabilities = ClientCapabilities::from(&connect);
            let membership = login.membership.clone();
            let client = EnhancedAuthState { mechanism, username, membership, capabilities, exchange: None };
            self.authenticated.insert(at, client);
        }
        self.meter_login(at, &mut info);
        let is_persistent = connect.session_expiry().map_or(!connect.clean_start, |seconds| seconds > 0);
        self.shard.handle_connect(ConnId(at), &connect, info, arrived_at, now, &mut self.effects);
        if let Some(profile) = profile {
            self.remember_profile(at, profile);
        }
        if is_persistent {
            self.effects.hold_output(ConnId(at));
        }
        self.process_buffered_input(at, now);
    }

    /// Counts a login and returns whether the client is flapping. If it is not yet known whether this user owns the client
    /// id, the login is counted only after that check. Otherwise another user could get the owner banned.
    fn is_flapping(&mut self, info: &ConnInfo, is_clean_start: bool, policy: FlappingPolicy, now: Now) -> bool {
        self.shard.take_checked_logins().iter().for_each(|id| self.flapping.adjust_count(id, 1));
        let is_too_often = self.flapping.count_connect_and_is_flapping(&info.client_id, policy, now);
        if self.shard.needs_owner_check(info, is_clean_start) {
            self.flapping.adjust_count(&info.client_id, -1);
        }
        is_too_often
    }

    /// Refuses, counts and logs a client that may not log in. Failed authentication is a warning, because it may be an
    /// attack or a misconfigured device. Bans and memory shortage are already reported elsewhere.
    fn deny_login(&mut self, at: u32, login: &Login, reason: Reason, now: Now) {
        let Some(peer) = self.conns[at as usize].pending().map(|pending| pending.peer) else { return };
        let (client_id, username) = (&login.client_id, login.effective_connect().username.unwrap_or("undefined"));
        let has_failed = matches!(reason, Reason::BadUserNameOrPassword | Reason::NotAuthorized);
        let advice = self.advice(at, login, reason);
        self.report_login(at, login, client_id);
        if has_failed && self.effects.observers.selection.wants_event_kind(EventKind::Authenticated) {
            self.report_authenticated(at, login, client_id, reason, None);
        }
        self.send_connack_refusal(at, login, client_id, reason, now);
        let resumes = has_failed && !login.effective_connect().clean_start;
        self.shard.count_denied_connect(reason, resumes.then_some(client_id.as_str()));
        let refusal = match login.denial {
            Some(auth::Denial::Tenant(fault)) => PastEventKind::RefusedForTenant(fault),
            _ => PastEventKind::Refused(reason),
        };
        self.effects.record_client_history(client_id, refusal, peer);
        if has_failed || advice.is_some() {
            tracing::warn!(clientid = client_id, username, %peer, reason = reason.name(), advice, "a login failed");
        } else {
            tracing::debug!(clientid = client_id, %peer, reason = reason.name(), "a client was refused");
        }
    }

    /// Returns what a client and the operator can do about a refusal.
    fn advice(&self, at: u32, login: &Login, reason: Reason) -> Option<&'static str> {
        let (zone, id) = (&self.conns[at as usize].listener.zone, mqtt::tenant::device_name(&login.client_id));
        if matches!(reason, Reason::BadUserNameOrPassword | Reason::ClientIdNotValid)
            && broker::access::mountpoint::has_refused_slash(zone, id, login.effective_connect().username)
        {
            return Some(
                "A name with / cannot fill the mount point, unless the operator sets acl_placeholder_slashes = on",
            );
        }
        let has_failed = matches!(reason, Reason::BadUserNameOrPassword | Reason::NotAuthorized);
        self.sources.advice_for_refusal(zone).filter(|_| has_failed)
    }

    /// Starts a slow login check on another thread. [`Worker::resume_checked_login`] gets its answer.
    fn start_login_check(&mut self, at: u32, login: Box<Login>, check: SlowCheck, now: Now) {
        self.login_checks += 1;
        let of_back_end = check.queries_back_end().then(|| self.shared.access_control.back_end_time_limit());
        let limit = CHECK_LIMIT_MS + of_back_end.unwrap_or_default().as_millis() as u64;
        let (id, home) = (self.login_checks, self.effects.siblings[self.number].sender.clone());
        let done = move |answer| {
            home.send(ShardMessage::LoginChecked { connection: at, check: id, answer });
        };
        let conn = &mut self.conns[at as usize];
        let listener = conn.listener.clone();
        let Some(pending) = conn.pending() else { return };
        let (peer, is_wanted) = (pending.peer, Arc::new(()));
        let attempt = auth::LoginAttempt::new(peer, &login.client_id, login.effective_connect().username);
        if self.shared.access_control.start_check(check, attempt, Arc::downgrade(&is_wanted), done) {
            pending.step = PendingStep::Check { login, id, _cancels_on_drop: is_wanted };
            // Replace the CONNECT deadline: the client has sent its CONNECT, and now waits for the node.
            pending.deadline = now.plus(limit);
        } else {
            disconnects::log_closed_before_login(peer, &listener.id, "too many passwords wait to be compared");
            self.send_connack_refusal(at, &login, &login.client_id, Reason::ServerBusy, now);
        }
    }

    /// Queues a login again, with the answer of its check if it has waited for one.
    pub(super) fn resume_checked_login(&mut self, at: u32, check: u64, answer: Option<SlowAnswer>) {
        let is_awaited = |step: &PendingStep| matches!(step, PendingStep::Check { id, .. } if *id == check);
        if let Some(conn) = self.conns.get_mut(at as usize)
            && let Some(mut login) = conn.pending().and_then(|pending| pending.step.take_login_if(is_awaited))
        {
            if conn.input_deferred && !std::mem::replace(&mut conn.in_read_queue, true) {
                self.read_queue.push(at);
            }
            login.answer = answer.or(login.answer.take());
            self.queue_login(at, login);
        }
    }

    fn report_login(&mut self, at: u32, login: &Login, client_id: &str) {
        if self.effects.observers.watch_input || self.effects.observers.watch_output {
            let mut bytes = Vec::new();
            login.connect.as_connect().encode(&mut bytes);
            self.report_connect(at, &bytes, Some(client_id));
        }
    }

    /// Refuses a login with a CONNACK. `client_id` is a separate argument, because it may have been moved out of `login`.
    fn send_connack_refusal(&mut self, at: u32, login: &Login, client_id: &str, reason: Reason, now: Now) {
        self.report_refused(at, &mqtt::packet::Connect { client_id, ..login.effective_connect() }, reason);
        let reference = self.shared.service.read().server_reference().filter(|_| reason == Reason::UseAnotherServer);
        let property = reference
            .as_deref()
            .map(Property::ServerReference)
            .or(self.advice(at, login, reason).map(Property::ReasonString));
        refuse_connect_with(&login.effective_connect(), reason, property, self.effects.out(ConnId(at)));
        self.close_refused(at, reason, now);
    }

    /// Closes a pending connection once its output is sent.
    fn close_refused(&mut self, at: u32, reason: Reason, now: Now) {
        let conn = &mut self.conns[at as usize];
        self.effects.traffic.turned_away += u64::from(reason == Reason::ServerBusy);
        conn.partial = UnhandledInput::default();
        self.effects.refuse(ConnId(at), reason);
        conn.phase = Conn::closing_phase(now.plus(LINGER_MS));
        self.has_deadlines = true;
    }

    fn ban_flapping(&mut self, client_id: &str, policy: FlappingPolicy) {
        tracing::warn!(clientid = client_id, "a client connects too often and is banned for a while");
        let now = self.effects.epoch.0;
        let ban = Ban {
            by_tenant: false,
            keeps_sessions: true,
            by: "flapping detector".to_owned(),
            reason: "flapping is detected".to_owned(),
            at: now / 1_000,
            until: Some((now + policy.banned_for.as_millis() as u64).div_ceil(1_000)),
        };
        let key = Ban::key(Kind::ClientId, client_id);
        let Ok(value) = serde_json::to_vec(&ban) else { return };
        let records = vec![(key, Some(value))];
        drop(self.shared.control.ask(|reply| RecordCommand::Write { records, syncs: false, reply }));
    }
}
