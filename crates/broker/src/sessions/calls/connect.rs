//! The call for a new connection: it gets the session of its client id, wherever that is, or a new one.

use model::access::AclSubject;
use model::{ConnId, LoginCondition};
use mqtt::packet::Connect;
use mqtt::{Now, Reason};

use crate::clients::pending_conn::PendingConn;
use crate::sessions::handoff::registry::ClaimRegistry;
use crate::sessions::quorum::outbox::RaftOutbox;
use crate::{ConnInfo, Directory, Effects, Pressure, Shard};

impl Shard {
    /// Finds the session for a valid CONNECT. Ends in [`Shard::complete_connect`] or in a refusal, at once or after a wait.
    #[inline]
    pub(crate) fn find_session(
        &mut self,
        conn: ConnId,
        connect: &Connect<'_>,
        info: ConnInfo,
        arrived_at: Now,
        now: Now,
        fx: &mut impl Effects,
    ) {
        if fx.pressure() >= Pressure::Admission
            && !self.sessions.outbox.may_have_queue(&info.client_id, &self.clients, &self.sessions.registry)
        {
            return self.reporter().refuse_connect(conn, connect, &info, Reason::ServerBusy, fx);
        }
        let checks_owner =
            self.needs_owner_check(&info, connect.clean_start) || fx.login_condition(conn) != LoginCondition::None;
        let who =
            AclSubject::new(&info.client_id, connect.username, info.peer).logged_in(&info.zone, info.grant.as_deref());
        let approval = self.permissions.approval(&who, &info.zone);
        let mut pending = PendingConn::new(conn, connect, info, arrived_at);
        pending.approval = approval;
        if checks_owner { self.check_owner(pending, now, fx) } else { self.take_client_id(pending, now, fx) }
    }
}

impl RaftOutbox {
    /// True if the client may have queued messages. While memory is short only such clients are admitted, as they free
    /// memory by reading.
    #[cold]
    fn may_have_queue(&self, client_id: &str, clients: &Directory, registry: &ClaimRegistry) -> bool {
        match clients.find(client_id).map(|slot| &clients[slot]) {
            Some(client) if client.is_here() && !client.is_replicated() => client.kept_bytes() > 0,
            Some(_) => true,
            None => self.has_raft_log() || registry.owner(client_id).is_some(),
        }
    }
}
