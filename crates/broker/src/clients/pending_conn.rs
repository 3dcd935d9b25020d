//! The data of a CONNECT. It is copied from the packet, as the session may have to come from another node before the client
//! is answered.

use std::sync::Arc;

use cluster::Stamp;
use config::Zone;
use model::access::mountpoint::{check_percent_forms, fill_percent_forms};
use model::access::{AclSubject, Approval, Grant};
use model::ending::zone_expiry_secs;
use model::timing::shard::{CONNECT_AGE_MAX_MS, LOGIN_MS};
use model::{ConnId, Endpoint};
use mqtt::packet::{Connect, OwnedConnect};
use mqtt::session::{self, ConnackParams, InflightState, OutputBuffer, Session};
use mqtt::{Epoch, Now, Reason};

use crate::clients::client::{LatestConnection, LoginAttributes};
use crate::clients::counts::Counts;
use crate::clients::will::Will;

/// Facts about a connection that the driver knows when its CONNECT has come.
#[derive(Clone, Debug)]
pub struct ConnInfo {
    /// The client id: from the CONNECT, the user name where the zone says so, from the certificate, or made by
    /// [`crate::assigned_client_id`]. For the client of a tenant it is qualified, like the mountpoint in its grant.
    pub client_id: String,
    /// True if the CONNECT has no client id. The CONNACK then carries the id, wherever that id comes from [MQTT-3.2.2-16].
    pub assigned: bool,
    /// The client's address.
    pub peer: std::net::SocketAddr,
    /// The listener that has accepted the connection.
    pub listener: Arc<Endpoint>,
    /// The zone of the listener, which has the limits and rules for the client.
    pub zone: Arc<Zone>,
    /// Permissions and attributes from the client's authentication.
    pub grant: Option<Arc<Grant>>,
    /// The final authentication data for the CONNACK, if the client has authenticated with AUTH packets.
    pub proof: Option<Box<[u8]>>,
}

/// A connection with a valid CONNECT, and everything that its shard needs of the packet.
pub(crate) struct PendingConn {
    pub(crate) conn: ConnId,
    pub(crate) info: ConnInfo,
    pub(crate) clean_start: bool,
    arrived_at: Now,
    /// The filters of its session that a back end has denied to this login, without the mountpoint.
    pub(crate) denied_filters: Box<[String]>,
    /// Such filters that stay instead, as an operator may have subscribed them under release 0.4.
    pub(crate) assigned_filters: Box<[String]>,
    /// True if this login or an earlier one was denied a filter, so that its session may have messages that it must not get.
    pub(crate) is_reduced: bool,
    /// See [`model::ownership::Claimant::is_admitted_by_proof`].
    pub(crate) is_admitted_by_proof: bool,
    pub(crate) approval: Approval,
    /// The CONNECT packet without client id and password.
    connect: OwnedConnect,
}

/// A pending connection that waits for its session.
pub(crate) struct WaitingConn {
    pub(crate) pending: PendingConn,
    /// The arrival time of the connection. A node that has claimed the client id later has the newer connection.
    pub(crate) since: Stamp,
}

/// Checks a CONNECT against the rules of its zone.
pub fn validate_connect(connect: &Connect<'_>, info: &ConnInfo) -> Result<(), Reason> {
    let (zone, own_id) = (&info.zone, mqtt::tenant::device_name(&info.client_id));
    if own_id.is_empty() || own_id.chars().count() > zone.max_clientid_len {
        return Err(Reason::ClientIdNotValid);
    }
    let acts_as = info.grant.as_ref().and_then(|grant| grant.acts_as.as_deref());
    check_percent_forms(zone, acts_as.map_or(own_id, mqtt::tenant::device_name), connect.username)?;
    session::check_connect(connect, zone, info.proof.is_some())
}

/// Seconds that a session outlives its connection. In MQTT 3.x the zone sets this for all sessions that are not clean.
pub(crate) fn expiry_secs(connect: &Connect<'_>, zone: &Zone) -> u32 {
    if connect.version.is_v5() {
        return zone.granted_session_expiry(connect.session_expiry().unwrap_or(0));
    }
    if connect.clean_start {
        return 0;
    }
    zone_expiry_secs(zone)
}

impl PendingConn {
    pub(crate) fn new(conn: ConnId, connect: &Connect<'_>, info: ConnInfo, arrived_at: Now) -> PendingConn {
        let kept = OwnedConnect::new(&Connect { client_id: "", password: None, ..*connect });
        PendingConn {
            is_admitted_by_proof: false,
            conn,
            info,
            arrived_at,
            clean_start: connect.clean_start,
            denied_filters: Box::default(),
            assigned_filters: Box::default(),
            is_reduced: false,
            approval: Approval::Unknown,
            connect: kept,
        }
    }

    /// The milliseconds by which the CONNECT has waited longer than a login takes.
    pub(crate) fn overdue_ms(&self, now: Now) -> u64 {
        now.0.saturating_sub(self.arrived_at.0 + LOGIN_MS)
    }

    /// The time at which the CONNECT has arrived, by the wall clock that now shows `epoch`.
    pub(crate) fn arrival(&self, epoch: Epoch, now: Now) -> Epoch {
        Epoch(epoch.0.saturating_sub(now.since(self.arrived_at).min(CONNECT_AGE_MAX_MS)))
    }

    /// Dates a new stamp back by the overdue time, so that the claims which were made meanwhile are later.
    pub(crate) fn backdate(&self, stamp: Stamp, epoch: Epoch, now: Now) -> Stamp {
        // Stamps stand still while they are ahead of the wall clock, so they do not show the wait.
        if stamp.unix_millis() > epoch.0 + LOGIN_MS {
            return stamp;
        }
        Stamp { time: stamp.time.saturating_sub(self.overdue_ms(now) << 16), ..stamp }
    }

    pub(crate) fn username(&self) -> Option<&str> {
        self.connect.as_connect().username
    }

    /// The CONNECT without user name, password and will, for the protocol state.
    fn connect_for_session(&self) -> Connect<'_> {
        Connect {
            client_id: &self.info.client_id,
            username: None,
            password: None,
            will: None,
            ..self.connect.as_connect()
        }
    }

    /// The CONNECT without client id and password.
    pub(crate) fn connect_packet(&self) -> Connect<'_> {
        self.connect.as_connect()
    }

    pub(crate) fn inflight_max(&self) -> u16 {
        session::inflight_max(&self.connect_for_session(), &self.info.zone)
    }

    /// Creates the protocol state. `inflight` is the inflight window that an earlier connection has left.
    pub(crate) fn open_session(&self, inflight: InflightState, now: Now) -> Box<Session> {
        let mut session = Box::new(Session::open(&self.connect_for_session(), &self.info.zone, inflight, now));
        if let Some(gateway) = &self.info.listener.gateway {
            session.configure_for_gateway(gateway.publish_qos);
        }
        session
    }

    /// Answers the CONNECT. `expiry`: seconds that the session will outlive the connection.
    pub(crate) fn write_connack(&self, session: &mut Session, is_present: bool, expiry: u32, out: &mut OutputBuffer) {
        let names = self.info.listener.gateway.and_then(|_| self.login_attributes());
        let mut mount = names.and_then(|names| names.mount);
        // A gateway takes the tenant from this text, and uses the rest only to tell mountpoints apart.
        if let Some(text) = mount.as_mut().filter(|it| mqtt::tenant::of(it) != mqtt::tenant::of(&self.info.client_id)) {
            *text = format!("#{text}").into();
        }
        let welcome = ConnackParams {
            mountpoint: mount.as_deref(),
            session_present: is_present,
            assigned_id: self.info.assigned.then(|| mqtt::tenant::device_name(&self.info.client_id)),
            expiry,
            proof: self.info.proof.as_deref(),
        };
        session.send_connack(&self.connect_for_session(), &self.info.zone, welcome, out);
    }

    pub(crate) fn expiry_secs(&self) -> u32 {
        expiry_secs(&self.connect.as_connect(), &self.info.zone)
    }

    pub(crate) fn login_attributes(&self) -> Option<LoginAttributes> {
        let granted = self.info.grant.as_ref().and_then(|grant| grant.mountpoint.as_deref()).map(Into::into);
        let acts_as = self.info.grant.as_ref().and_then(|grant| grant.acts_as.as_deref());
        // The driver fills in `${…}`, because that may refuse the client, and passes the result in the grant.
        let mount = granted.or_else(|| {
            let mount = self.info.zone.mountpoint.as_deref().filter(|mount| !mount.is_empty())?;
            if !self.info.zone.placeholders.has_percent_forms {
                return Some(mount.into());
            }
            let client = AclSubject::new(acts_as.unwrap_or(&self.info.client_id), self.username(), self.info.peer);
            Some(fill_percent_forms(mount, &client).into())
        });
        let grant = self.info.grant.clone();
        let is_mount_granted = grant.as_ref().is_some_and(|grant| grant.mountpoint.is_some());
        let is_some = mount.is_some() || self.username().is_some() || grant.is_some();
        is_some.then(|| LoginAttributes { username: self.username().map(Into::into), mount, is_mount_granted, grant })
    }

    /// The connection details that operators see, for a session that begins at `epoch`.
    pub(crate) fn latest_connection(&self, epoch: Epoch) -> LatestConnection {
        let Connect { version, bridge, keep_alive, .. } = self.connect.as_connect();
        let is_imposed = version.is_v5() && self.info.listener.gateway.is_none();
        LatestConnection {
            version,
            is_bridge: bridge,
            peer: self.info.peer.into(),
            listener: Arc::clone(&self.info.listener),
            clean_start: self.clean_start,
            discards_older: self.clean_start,
            approval: self.approval,
            keepalive: if is_imposed { self.info.zone.granted_keepalive(keep_alive) } else { keep_alive },
            created_at: epoch.0,
            connected_at: epoch.0,
            disconnected_at: 0,
            counts: Counts::for_new_connection(),
            answers: 1,
        }
    }

    /// The will as a message, with the client's mountpoint before its topic.
    pub(crate) fn will(&self, mount: &str, created: Epoch) -> Option<Will> {
        let will = self.connect.as_connect().will?;
        Some(Will::new(&will, mount, &self.info.client_id, created))
    }
}
