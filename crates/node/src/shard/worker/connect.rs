//! Connections from their first byte of MQTT until the login of their client.

use mqtt::session::ClientCapabilities;

use super::super::authentication;
use super::super::connect_packet::{self, AcceptedConnect, ConnectOutcome, ConnectSource, DeniedClient};
use super::*;
use crate::control::message::RecordCommand;
use crate::shard::history::What;
use auth::{Mechanism, SlowAnswer, SlowCheck};

impl Worker {
    /// Handles the input of a client that has not logged in. Returns the length of its CONNECT once it has, and otherwise `None`:
    /// the bytes have to wait, or the connection is gone.
    pub(super) fn read_connect(&mut self, at: u32, bytes: &[u8], now: Now) -> Option<usize> {
        let conn = &mut self.conns[at as usize];
        let Phase::Pending(pending) = &mut conn.phase else { return None };
        if !self.inbox_is_drained && connect_packet::is_complete(bytes, &conn.listener) {
            // `handle_connect` calls this again.
            self.pending_conns.connects.push_back(at);
            pending.connect_is_complete = true;
            return None;
        }
        let mut out = OutputBuffer::default();
        let listener = conn.listener.clone();
        let earlier = if let LoginCheck::Done(answer) = &pending.check { Some(answer.clone()) } else { None };
        let (peer, names, exchange) = (pending.peer, pending.names.clone(), pending.exchange.clone());
        let source = ConnectSource {
            listener: &listener,
            peer,
            names: names.as_deref(),
            earlier,
            exchange: exchange.as_deref(),
            sources: &self.sources,
        };
        match connect_packet::read(bytes, source, self.number, &self.shared, &mut out) {
            ConnectOutcome::Incomplete if bytes.len() > listener.connect_bytes_max() => {
                self.remove(at, "frame_too_large");
            }
            ConnectOutcome::Incomplete => {}
            ConnectOutcome::OtherShard(home) => self.move_home(at, bytes.to_vec(), home),
            ConnectOutcome::Asked(exchange) => {
                pending.exchange = Some(exchange);
                self.effects.output(ConnId(at)).out = out;
                self.effects.send_output(ConnId(at));
            }
            ConnectOutcome::Check { capabilities, check } => {
                self.start_login_check(at, capabilities, check, now);
            }
            ConnectOutcome::Accepted(accepted) => return self.log_in(at, *accepted, bytes, now),
            ConnectOutcome::Invalid(reason) => {
                self.trace_connect(at, bytes, None);
                disconnects::refused_before_login(peer, &listener.id, bytes, reason);
                self.refuse(at, reason, out, now);
            }
            ConnectOutcome::Denied(denied) => {
                self.trace_connect(at, bytes, Some(&denied.client_id));
                self.report_denied(&denied, peer);
                self.refuse(at, denied.reason, out, now);
            }
        }
        None
    }

    /// Logs in the client of an accepted CONNECT and returns the length of the packet. A client that reconnects too often is
    /// refused instead.
    fn log_in(&mut self, at: u32, accepted: AcceptedConnect<'_>, bytes: &[u8], now: Now) -> Option<usize> {
        let AcceptedConnect { connect, info, length, profile } = accepted;
        self.trace_connect(at, bytes, Some(&info.client_id));
        let conn = &mut self.conns[at as usize];
        if let Some(policy) = conn.listener.flapping
            && self.flapping.is_too_often(&info.client_id, policy, now)
        {
            self.ban_flapping(&info.client_id, policy);
            self.effects.remember(&info.client_id, What::Refused(Reason::Banned), info.peer);
            let mut out = OutputBuffer::default();
            refuse(&connect, Reason::Banned, &mut out);
            self.refuse(at, Reason::Banned, out, now);
            return None;
        }
        for kind in conn.listener.weak_tls.due(conn.stream.weaknesses(), self.effects.epoch.0) {
            let (clientid, peer) = (&*info.client_id, info.peer);
            tracing::warn!(clientid, %peer, kind, "a client's TLS is out of date");
        }
        conn.phase = Phase::Open;
        conn.stream.logged_in();
        conn.version = connect.version;
        conn.rate_limiter = RateLimiter::new(&conn.listener.rate_limits);
        self.effects.output(ConnId(at)).quota = PublishQuota::new(&conn.listener.rate_limits);
        if let Some(mechanism) = authentication::method(&connect.properties)
            .and_then(Mechanism::parse)
            .filter(|_| info.proof.is_some())
        {
            let username = connect.username.unwrap_or_default().to_owned();
            let capabilities = ClientCapabilities::from(&connect);
            let client = Authenticated { mechanism, username, capabilities, exchange: None };
            self.authenticated.insert(at, client);
        }
        let is_persistent = connect.session_expiry().map_or(!connect.clean_start, |seconds| seconds > 0);
        let awaited = self.shard.awaited_changes();
        self.shard.connect(ConnId(at), &connect, info, now, &mut self.effects);
        if self.shard.awaited_changes() != awaited {
            // A clean start has ended a stored session, which must not come back.
            self.effects.hold_until_stored(ConnId(at));
        }
        if let Some(profile) = profile {
            self.remember_profile(at, profile);
        }
        if is_persistent {
            self.effects.hold_output(ConnId(at));
        }
        Some(length)
    }

    /// Counts and logs a client that may not log in. A failed login is a warning, as it can be an attack or a device that somebody
    /// misses. Bans and a shortage of memory are known already.
    fn report_denied(&mut self, denied: &DeniedClient, peer: std::net::SocketAddr) {
        self.shard.was_denied(denied.reason);
        let DeniedClient { client_id, username, reason } = denied;
        self.effects.remember(client_id, What::Refused(*reason), peer);
        let username = username.as_deref().unwrap_or("undefined");
        if matches!(reason, Reason::BadUserNameOrPassword | Reason::NotAuthorized) {
            tracing::warn!(clientid = client_id, username, %peer, reason = reason.name(), "a login failed");
        } else {
            tracing::debug!(clientid = client_id, %peer, reason = reason.name(), "a client was refused");
        }
    }

    /// Starts a login check that takes time. [`Worker::login_checked`] gets its answer.
    fn start_login_check(&mut self, at: u32, capabilities: ClientCapabilities, check: SlowCheck, now: Now) {
        self.login_checks += 1;
        let of_back_end = check.is_asked().then(|| self.shared.access_control.back_end_time_limit());
        let limit = CHECK_LIMIT_MS + of_back_end.unwrap_or_default().as_millis() as u64;
        let (id, home) = (self.login_checks, self.effects.siblings[self.number].sender.clone());
        let done = move |answer| {
            home.send(ShardMessage::LoginChecked { connection: at, check: id, answer });
        };
        let conn = &mut self.conns[at as usize];
        let listener = conn.listener.clone();
        let Some(pending) = conn.pending() else { return };
        let (peer, is_wanted) = (pending.peer, Arc::new(()));
        if self.shared.access_control.start_check(check, peer.ip(), Arc::downgrade(&is_wanted), done) {
            pending.check = LoginCheck::Running { id, _cancels_on_drop: is_wanted };
            // The time limit for the client's CONNECT no longer applies: the node is taking the time now.
            pending.deadline = now.plus(limit);
        } else {
            disconnects::ended_before_login(peer, &listener.id, "too many passwords wait to be compared");
            let mut out = OutputBuffer::default();
            refuse(capabilities, Reason::ServerBusy, &mut out);
            self.refuse(at, Reason::ServerBusy, out, now);
        }
    }

    /// Stores the answer of a login check, and lets the CONNECT be handled again.
    pub(super) fn login_checked(&mut self, at: u32, check: u64, answer: SlowAnswer) {
        if let Some(conn) = self.conns.get_mut(at as usize)
            && let Some(pending) = conn.pending()
            && matches!(pending.check, LoginCheck::Running { id, .. } if id == check)
        {
            pending.check = LoginCheck::Done(answer);
            pending.connect_is_complete = true;
            self.pending_conns.connects.push_back(at);
            if conn.input_deferred && !std::mem::replace(&mut conn.in_read_queue, true) {
                self.read_queue.push(at);
            }
        }
    }

    /// Sends the answer in `out` and closes a connection whose client has not logged in.
    fn refuse(&mut self, at: u32, reason: Reason, out: OutputBuffer, now: Now) {
        let conn = &mut self.conns[at as usize];
        self.effects.traffic.turned_away += u64::from(reason == Reason::ServerBusy);
        self.effects.output(ConnId(at)).out = out;
        self.effects.refuse(ConnId(at), reason);
        conn.phase = Conn::closing(now.plus(LINGER_MS));
        self.has_deadlines = true;
    }

    fn ban_flapping(&mut self, client_id: &str, policy: FlappingPolicy) {
        tracing::warn!(clientid = client_id, "a client connects too often and is banned for a while");
        let now = self.effects.epoch.0;
        let ban = Ban {
            by: "flapping detector".to_owned(),
            reason: "flapping is detected".to_owned(),
            at: now / 1_000,
            until: Some((now + policy.banned_for.as_millis() as u64).div_ceil(1_000)),
        };
        let key = Ban::key(Kind::ClientId, client_id);
        let Ok(value) = serde_json::to_vec(&ban) else { return };
        let records = vec![(key, Some(value))];
        drop(self.shared.control.ask(|reply| RecordCommand::WriteAccess { records, reply }));
    }
}
