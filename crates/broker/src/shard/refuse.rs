//! Refuses a CONNECT, at once or after it has waited for its session.

use model::{ConnId, ConnectionEndCause};
use mqtt::Reason;
use mqtt::packet::Connect;
use mqtt::session::refuse_connect;

use super::events::report_connack;
use crate::clients::pending_conn::WaitingConn;
use crate::shard::events::Reporter;
use crate::{ConnInfo, Effects, Shard};

impl Shard {
    /// Counts a client that the driver has refused for this reason. `resumed` is the client id of a failed login without a clean start.
    pub fn count_denied_connect(&mut self, reason: Reason, resumed: Option<&str>) {
        if let Some(id) = resumed {
            self.sessions.hold_session(id);
        }
        self.reporter().count_connect();
        self.reporter().count_refused();
        if matches!(reason, Reason::BadUserNameOrPassword | Reason::NotAuthorized | Reason::Banned) {
            self.stats.client_auth_failure += 1;
            self.stats.packets_connack_auth_error += 1;
        }
    }
}

impl Reporter<'_> {
    pub(crate) fn refuse_connect(
        &mut self,
        conn: ConnId,
        connect: &Connect<'_>,
        info: &ConnInfo,
        reason: Reason,
        fx: &mut impl Effects,
    ) {
        refuse_connect(connect, reason, fx.out(conn));
        self.count_refused();
        fx.close(conn, ConnectionEndCause::Refused(reason));
        report_connack(connect, info, reason, fx);
    }

    /// Refuses a connection that has waited for its session.
    pub(crate) fn refuse_waiting(&mut self, waiting: WaitingConn, reason: Reason, fx: &mut impl Effects) {
        let pending = waiting.pending;
        self.clients.unbind_conn(pending.conn);
        self.refuse_connect(pending.conn, &pending.connect_packet(), &pending.info, reason, fx);
    }

    /// Refuses a waiting connection that a newer connection of the same client has replaced.
    pub(crate) fn refuse_replaced(&mut self, waiting: Option<WaitingConn>, fx: &mut impl Effects) {
        if let Some(waiting) = waiting {
            // A CONNACK has no code for a session that was taken over.
            self.refuse_waiting(waiting, Reason::Unspecified, fx);
        }
    }

    pub(super) fn count_connect(&mut self) {
        self.stats.packets_received += 1;
        self.stats.packets_connect_received += 1;
        self.stats.client_connect += 1;
    }

    fn count_refused(&mut self) {
        self.stats.client_connack += 1;
        self.stats.packets_sent += 1;
        self.stats.packets_connack_sent += 1;
        self.stats.packets_connack_error += 1;
    }
}
