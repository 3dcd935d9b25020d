//! The first packet of a connection: decodes the CONNECT, finds the client id and its home shard, and decides whether the client
//! may log in.

use std::net::SocketAddr;
use std::sync::atomic::Ordering;
use std::sync::{Arc, OnceLock};

use broker::access::{Operation, Verdict};
use broker::{ConnInfo, Pressure, Zone};
use mqtt::packet::{Connect, ConnectError, kind};
use mqtt::session::{ClientCapabilities, OutputBuffer, packet_bytes_max, refuse};
use mqtt::{Reason, Version, frame_of};

use super::Shared;
use super::authentication::{self, Progress};
use super::message::home;
use crate::listener::Listener;
use auth::{
    AccessControl, AclRequest, ClientProfile, Decision, Denial, Exchange, Grant, LoginRequest, SlowAnswer,
    SlowCheck, Sources,
};
use net::tls::identity::Names;

/// The next step for a connection whose client has not logged in.
pub enum ConnectOutcome<'a> {
    /// The CONNECT is incomplete.
    Incomplete,
    /// Another shard is the home of the client id.
    OtherShard(usize),
    /// The client authenticates by AUTH packets. It has to answer the one in the output.
    Asked(Arc<Exchange>),
    /// The login check takes time and has to run on another thread first.
    Check { capabilities: ClientCapabilities, check: SlowCheck },
    /// The client may log in.
    Accepted(Box<AcceptedConnect<'a>>),
    /// The input is no valid CONNECT. The answer is in the output, if the protocol has one.
    Invalid(Reason),
    /// The client may not log in. The answer is in the output.
    Denied(Box<DeniedClient>),
}

/// A client that may not log in.
pub struct DeniedClient {
    pub reason: Reason,
    pub client_id: String,
    pub username: Option<String>,
}

/// A client that may log in on this shard.
pub struct AcceptedConnect<'a> {
    pub connect: Connect<'a>,
    pub info: ConnInfo,
    /// Length of the CONNECT.
    pub length: usize,
    /// For questions about rights; `None`: no back end is asked about them.
    pub profile: Option<Arc<ClientProfile>>,
}

/// The connection that has sent the CONNECT.
#[derive(Clone)]
pub struct ConnectSource<'a, 's> {
    pub listener: &'a Listener,
    pub peer: SocketAddr,
    /// Client id and user name from the client's certificate, if the listener uses them.
    pub names: Option<&'a Names>,
    /// Answer of an earlier [`ConnectOutcome::Check`].
    pub earlier: Option<SlowAnswer>,
    /// State of an earlier [`ConnectOutcome::Asked`].
    pub exchange: Option<&'a Exchange>,
    /// The sources of logins and rights of its shard.
    pub sources: &'s Sources,
}

/// Largest CONNECT that a listener accepts.
fn length_max(listener: &Listener) -> usize {
    listener.connect_bytes_max().min(packet_bytes_max(&listener.zone))
}

/// Returns whether the input begins with a complete CONNECT.
pub fn is_complete(bytes: &[u8], listener: &Listener) -> bool {
    let is_connect = bytes.first().is_some_and(|first| first >> 4 == kind::CONNECT);
    is_connect && matches!(frame_of(Version::V31, bytes, length_max(listener)), Ok(Some(_)))
}

/// Handles the input of a connection until its client has logged in. Answers to refused clients are written to `out`.
pub fn read<'a>(
    bytes: &'a [u8],
    source: ConnectSource<'a, '_>,
    shard: usize,
    shared: &Shared,
    out: &mut OutputBuffer,
) -> ConnectOutcome<'a> {
    let ConnectSource { listener, peer, names, sources, .. } = source;
    let (mut connect, mut length) = match decode(bytes, length_max(listener), out) {
        Ok(Some(decoded)) => decoded,
        Ok(None) => return ConnectOutcome::Incomplete,
        Err(reason) => return ConnectOutcome::Invalid(reason),
    };
    if names.is_some_and(|names| names.unusable) {
        refuse(&connect, Reason::BadUserNameOrPassword, out);
        return ConnectOutcome::Invalid(Reason::BadUserNameOrPassword);
    }
    // Names from the certificate have priority over those in the CONNECT.
    connect.username = names.and_then(|names| names.username.as_deref()).or(connect.username);
    let certified = names.and_then(|names| names.client_id.as_deref());
    let named = if listener.zone.use_username_as_clientid { connect.username } else { None };
    let client_id = match named.or(certified) {
        None if connect.client_id.is_empty() => assigned_id(shard, shared),
        name => name.unwrap_or(connect.client_id).to_owned(),
    };
    let home = home(&client_id, shared.shards);
    if home != shard {
        return ConnectOutcome::OtherShard(home);
    }
    let mut proof = None;
    if authentication::method(&connect.properties).is_some() {
        let (rest, access) = (&bytes[length..], &shared.access_control);
        match authentication::log_in(&connect, rest, length_max(listener), source.exchange, access, out) {
            Ok(Progress::Incomplete) => return ConnectOutcome::Incomplete,
            Ok(Progress::Asked(exchange)) => return ConnectOutcome::Asked(exchange),
            Ok(Progress::Proved { data, length: more }) => {
                connect.username = source.exchange.map(|exchange| &*exchange.username);
                (length, proof) = (length + more, Some(data.into_boxed_slice()));
            }
            Err(reason) => return denied(&connect, reason, client_id, out),
        }
    }
    // A user name in the CONNECT is not proved by a client id in the certificate.
    let is_certified = listener.identity.is_login
        && names.is_some_and(|names| {
            names.username.is_some() || (names.client_id.is_some() && connect.username.is_none())
        });
    let request = LoginRequest {
        client_id: &client_id,
        username: connect.username,
        password: connect.password,
        peer,
        listener_port: listener.address.port(),
        common_name: names.and_then(|names| names.common_name.as_deref()),
        subject: names.and_then(|names| names.subject.as_deref()),
        mountpoint: listener.zone.mountpoint.as_deref(),
        is_known: proof.is_some() || is_certified,
        certificate_username: names.and_then(|names| names.username.as_deref()),
        certificate_client_id: names.and_then(|names| names.client_id.as_deref()),
    };
    let grant = match admit(&request, &connect, listener, source.earlier, sources, shared) {
        Ok(Admitted::Now(grant)) => grant,
        Ok(Admitted::Later(check)) => {
            return ConnectOutcome::Check { capabilities: ClientCapabilities::from(&connect), check };
        }
        Err(reason) => return denied(&connect, reason, client_id, out),
    };
    // The names of a certificate cannot be had later, when a back end is loaded.
    let profile = (sources.has_remote_acl() || names.is_some()).then(|| {
        let profile = request.profile();
        let granted = grant.as_ref().and_then(|grant| grant.mountpoint.clone());
        Arc::new(ClientProfile { mountpoint: granted.or(profile.mountpoint.clone()), ..profile })
    });
    let will_right = profile.as_ref().filter(|_| sources.has_remote_acl()).and_then(|client| {
        ask_about_will(&connect, client, grant.as_deref(), &listener.zone, &shared.access_control)
    });
    let info = ConnInfo {
        client_id,
        assigned: connect.client_id.is_empty(),
        peer,
        listener: listener.id.clone(),
        zone: listener.zone.clone(),
        grant,
        proof,
        will_right,
    };
    ConnectOutcome::Accepted(Box::new(AcceptedConnect { connect, info, length, profile }))
}

/// Asks back ends whether the will may be published: when that is due, nobody can wait for them. `None`: they do not decide.
fn ask_about_will(
    connect: &Connect<'_>,
    client: &Arc<ClientProfile>,
    grant: Option<&Grant>,
    zone: &Arc<Zone>,
    access: &Arc<AccessControl>,
) -> Option<Arc<OnceLock<Verdict>>> {
    let will = connect.will.as_ref()?;
    if !zone.enable_acl || grant.is_some_and(|grant| grant.is_superuser || grant.rights.is_some()) {
        return None;
    }
    let topics = [Some(will.topic), broker::delayed_target(will.topic)].into_iter().flatten();
    let operation = Operation::Publish { qos: will.qos, retain: will.retain };
    let wanted = topics.map(|topic| (operation, topic.to_owned())).collect();
    let right = Arc::new(OnceLock::new());
    let answer = right.clone();
    access.request_acl(AclRequest { client: client.clone(), zone: zone.clone(), wanted }, move |answers| {
        let is_allowed = answers.iter().all(|answer| answer.verdict == Verdict::Allow);
        let _ = answer.set(if is_allowed { Verdict::Allow } else { Verdict::Deny });
    });
    Some(right)
}

fn denied<'a>(
    connect: &Connect<'_>,
    reason: Reason,
    client_id: String,
    out: &mut OutputBuffer,
) -> ConnectOutcome<'a> {
    refuse(connect, reason, out);
    let username = connect.username.map(str::to_owned);
    ConnectOutcome::Denied(Box::new(DeniedClient { reason, client_id, username }))
}

/// Decodes a CONNECT and returns it with its length; `None` if it is incomplete. The answer to an invalid one is written to `out`,
/// if the protocol has one.
fn decode<'a>(
    bytes: &'a [u8],
    limit: usize,
    out: &mut OutputBuffer,
) -> Result<Option<(Connect<'a>, usize)>, Reason> {
    let is_connect = bytes.first().is_some_and(|first| first >> 4 == kind::CONNECT);
    let loosest = if is_connect { Version::V31 } else { Version::V5 };
    let frame = match frame_of(loosest, bytes, limit) {
        // Any other packet is refused at its first byte.
        Ok(None) if !is_connect && !bytes.is_empty() => return Err(Reason::ProtocolError),
        Ok(None) => return Ok(None),
        Ok(Some(frame)) => frame,
        Err(error) => {
            if error.0 == Reason::PacketTooLarge && is_v5_connect(bytes) {
                refuse(Version::V5, Reason::PacketTooLarge, out);
            }
            return Err(error.0);
        }
    };
    if !is_connect {
        return Err(Reason::ProtocolError);
    }
    let connect = Connect::decode(frame.body).and_then(|connect| {
        // The version was unknown before, so the fixed header was checked only by the loose rules of 3.1.
        let version = Some(connect.version);
        let error = |reason| ConnectError { reason, version };
        frame_of(connect.version, bytes, limit).map(|_| connect).map_err(|why| error(why.0))
    });
    connect.map(|connect| Some((connect, frame.length))).map_err(|error| {
        // 3.x has a code only for an unknown version. For other errors the connection is just closed [MQTT-3.1.4-1].
        if let Some(version) = error.version
            && (version.is_v5() || error.reason == Reason::UnsupportedProtocolVersion)
        {
            refuse(version, error.reason, out);
        }
        error.reason
    })
}

/// A client that is not refused.
enum Admitted {
    /// It may connect, with these facts.
    Now(Option<Arc<Grant>>),
    /// Its login takes time.
    Later(SlowCheck),
}

/// Checks whether a client may connect now. Returns the reason if it is refused.
fn admit(
    request: &LoginRequest<'_>,
    connect: &Connect<'_>,
    listener: &Listener,
    earlier: Option<SlowAnswer>,
    sources: &Sources,
    shared: &Shared,
) -> Result<Admitted, Reason> {
    if shared.is_closed.load(Ordering::Acquire) {
        return Err(Reason::ServerUnavailable);
    }
    // Another client may come for its queue, which frees memory. Its shard decides.
    if connect.clean_start && shared.memory.pressure() >= Pressure::Admission {
        return Err(Reason::ServerBusy);
    }
    match sources.decide(request, &listener.zone, earlier) {
        Decision::Allow(grant) => Ok(Admitted::Now(grant)),
        Decision::Later(check) => Ok(Admitted::Later(check)),
        Decision::Deny(denial) => Err(match denial {
            Denial::Banned => Reason::Banned,
            Denial::NotAuthorized => Reason::NotAuthorized,
            Denial::BadUserNameOrPassword => Reason::BadUserNameOrPassword,
            Denial::ServerUnavailable => Reason::ServerUnavailable,
            Denial::ServerBusy => Reason::ServerBusy,
        }),
    }
}

/// Returns whether the bytes are the beginning of a CONNECT of 5.0.
fn is_v5_connect(bytes: &[u8]) -> bool {
    let body = bytes.iter().skip(1).position(|b| b & 0x80 == 0).map(|at| &bytes[at + 2..]);
    body.is_some_and(|body| body.starts_with(b"\0\x04MQTT\x05"))
}

/// Returns a random client id whose home is this shard.
fn assigned_id(shard: usize, shared: &Shared) -> String {
    loop {
        let id = broker::assigned_client_id(u128::from_ne_bytes(platform::random::bytes()));
        if home(&id, shared.shards) == shard {
            return id;
        }
    }
}
