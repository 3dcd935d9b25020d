//! The first packet of a connection: decodes the CONNECT, finds the client id and its home shard, and decides whether the client
//! may log in.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use auth::{ClientProfile, Decision, Denial, LoginRequest, SlowCheck, Sources};
use broker::ConnInfo;
use broker::access::AclSubject;
use mqtt::packet::{Connect, ConnectError, OwnedConnect, kind};
use mqtt::session::{OutputBuffer, packet_bytes_max, refuse_connect};
use mqtt::{Reason, Version, frame_for_version, tenant};

use super::message::home_shard_index;
use super::pending::{AcceptedLogin, Login, PendingConnection};
use super::{SharedNodeState, login_facts};
use crate::listener::Listener;

/// The outcome of the admission check for a client that is not refused.
pub enum Admitted {
    /// The client may log in now. The profile is used for ACL requests to back ends.
    Now(ConnInfo, Option<Arc<ClientProfile>>),
    /// Authentication is slow for this client, and has to run on another thread first.
    Later(SlowCheck),
    /// The login has got a qualified client id, and goes on in the home shard of that id.
    IntoTenant,
}

/// Largest CONNECT that a listener accepts.
pub fn connect_length_max(listener: &Listener) -> usize {
    listener.connect_bytes_max().min(packet_bytes_max(&listener.zone))
}

/// Decodes the first packet and finds the client id; `None` if the packet is incomplete. The answer to invalid input is written to
/// `out`, if the protocol has one. `server_name` is from the TLS handshake.
pub fn read_connect_packet(
    bytes: &[u8],
    server_name: Option<&str>,
    pending: &PendingConnection,
    listener: &Listener,
    shard: usize,
    shared: &SharedNodeState,
    out: &mut OutputBuffer,
) -> Result<Option<Box<Login>>, Reason> {
    let Some((connect, bytes)) = decode_first_packet(bytes, connect_length_max(listener), out)? else {
        return Ok(None);
    };
    let names = pending.names.as_deref();
    if names.is_some_and(|names| names.unusable) {
        refuse_connect(&connect, Reason::BadUserNameOrPassword, out);
        return Err(Reason::BadUserNameOrPassword);
    }
    // Names from the certificate have priority over those in the CONNECT.
    let username = names.and_then(|names| names.username.as_deref());
    let named =
        username.or(connect.username).filter(|_| listener.zone.use_username_as_clientid && pending.acts_as().is_none());
    let client_id = match named.or(names.and_then(|names| names.client_id.as_deref())) {
        None if connect.client_id.is_empty() => generate_client_id(None, listener, shard, shared),
        name => name.unwrap_or(connect.client_id).to_owned(),
    };
    let effective = Connect { client_id: &client_id, username: username.or(connect.username), ..connect };
    let Some(derived) = login_facts::run_expressions(&effective, server_name, pending, listener) else {
        refuse_connect(&connect, Reason::NotAuthorized, out);
        return Err(Reason::NotAuthorized);
    };
    // A gateway knows its clients by their own ids.
    let client_id = derived.client_id.filter(|_| pending.gateway.is_none()).unwrap_or(client_id);
    // Only the node qualifies a client id. So each stored id with the prefix is that of a tenant's client.
    if tenant::is_reserved(&client_id) {
        refuse_connect(&connect, Reason::ClientIdNotValid, out);
        return Err(Reason::ClientIdNotValid);
    }
    let (connect, username) = (OwnedConnect::new(&connect), username.map(str::to_owned));
    let home = home_shard_index(&client_id, shared.shards);
    Ok(Some(Box::new(Login {
        connect,
        bytes,
        client_id,
        home,
        username,
        attributes: derived.attributes,
        proof: None,
        membership: auth::Membership::default(),
        accepted: None,
        answer: None,
        waits_since: None,
        denial: None,
    })))
}

/// Checks bans, memory and credentials. Returns the reason code if the client is refused. For an admitted client, the client
/// id and the final authentication data are moved out of `login`. With `needs_is_verified` the grant tells whether a source
/// has accepted the client.
pub fn admit_client(
    login: &mut Login,
    pending: &PendingConnection,
    listener: &Listener,
    sources: &Sources,
    needs_is_verified: bool,
    shared: &SharedNodeState,
) -> Result<Admitted, Reason> {
    check_node_state(&login.connect.as_connect(), shared)?;
    if let Some(accepted) = login.accepted.take() {
        return finish_login(login, *accepted, pending, listener, sources);
    }
    let earlier = login.answer.take();
    let (connect, peer, names) = (login.effective_connect(), pending.peer, pending.names.as_deref());
    if listener.zone.needs_username && connect.username.is_none_or(str::is_empty) {
        return Err(Reason::NotAuthorized);
    }
    // A certificate that only contains a client id does not authenticate a user name given in the CONNECT.
    let is_certified = listener.identity.is_login
        && names
            .is_some_and(|names| names.username.is_some() || (names.client_id.is_some() && connect.username.is_none()));
    let request = LoginRequest {
        client_id: pending.acts_as().map_or(login.client_id.as_str(), |id| id),
        username: connect.username,
        password: connect.password,
        peer,
        is_local: peer.ip().to_canonical().is_loopback(),
        listener_port: listener.address.port(),
        gateway: listener.endpoint.gateway.map(|gateway| gateway.kind),
        common_name: names.and_then(|names| names.common_name.as_deref()),
        subject: names.and_then(|names| names.subject.as_deref()),
        mountpoint: listener.zone.mountpoint.as_deref(),
        is_known: login.proof.is_some()
            || is_certified
            || names.is_some_and(|names| names.is_psk_login)
            || pending.gateway.as_ref().is_some_and(|gateway| gateway.is_authenticated),
        needs_is_verified,
        listener: &listener.id,
        zone: &listener.zone.name,
        attributes: &login.attributes,
        cert_pem: names.and_then(|names| names.pem.as_deref()),
        placeholders: listener.zone.placeholders,
        certificate_username: names.and_then(|names| names.username.as_deref()),
        certificate_client_id: names.and_then(|names| names.client_id.as_deref()),
        tenant_field: None,
    };
    let is_banned = |peer| sources.is_banned(&broker::ClientIdentity { client_id: "", username: None, peer });
    if listener.zone.enable_ban && pending.hidden_peer.is_some_and(is_banned) {
        return Err(Reason::Banned);
    }
    let mut grant = match sources.decide(&request, &listener.zone, earlier) {
        Decision::Allow(grant) => grant,
        Decision::Later(check) => return Ok(Admitted::Later(check)),
        Decision::Deny(denial) => return Err(reason_code(denial)),
    };
    if login.proof.is_some() && super::authentication::is_superuser(&connect, listener, sources) {
        Arc::make_mut(grant.get_or_insert_default()).is_superuser = true;
    }
    login.membership.add_to(&mut grant);
    if let Err(denial) = sources.choose_tenant(&mut grant, &request, &listener.zone) {
        return Err(reason_code(*login.denial.insert(denial)));
    }
    if let Some(id) = pending.acts_as() {
        Arc::make_mut(grant.get_or_insert_default()).acts_as = Some(id.clone());
    }
    if pending.gateway.is_some() && names.is_some() {
        Arc::make_mut(grant.get_or_insert_default()).has_own_key = true;
    }
    let client = AclSubject::new(request.client_id, request.username, peer);
    login_facts::complete_grant(&mut grant, client, &login.attributes, names, &listener.zone)?;
    // Keep a profile if there is a certificate: its names are not available later, when an ACL back end may be loaded.
    let profile = (sources.has_remote_acl() || names.is_some()).then(|| {
        let profile = request.profile();
        let granted = grant.as_ref().and_then(|grant| grant.mountpoint.clone());
        let is_verified = grant.as_ref().is_some_and(|grant| grant.is_verified);
        Arc::new(ClientProfile {
            is_verified,
            has_unproved_username: grant.as_ref().is_some_and(|grant| grant.has_unproved_username),
            tenant: grant.as_ref().and_then(|grant| grant.tenant.clone()),
            mountpoint: granted.or(profile.mountpoint),
            attributes: grant.as_ref().map(|grant| grant.attributes.clone()).unwrap_or_default(),
            cert_pem: profile.cert_pem.filter(|_| sources.acl_needs_cert_pem()),
            key_hash: names.and_then(|names| names.key_hash.clone()),
            ..profile
        })
    });
    if let Some(pem) = profile
        .as_ref()
        .and_then(|it| it.cert_pem.as_deref())
        .filter(|_| connect.will.is_some() || pending.gateway.is_some())
    {
        Arc::make_mut(grant.get_or_insert_default()).cert_pem = Some(pem.into());
    }
    if needs_is_verified && !grant.as_ref().is_some_and(|grant| grant.is_verified) && pending.gateway.is_none() {
        Arc::make_mut(grant.get_or_insert_default()).is_anonymous = true;
    }
    let accepted = AcceptedLogin { grant: grant.map(broker::access::Grant::into_shared), profile };
    match accepted.grant.as_ref().and_then(|grant| grant.tenant.clone()) {
        Some(tenant) => enter_tenant(&tenant, login, accepted, listener, shared),
        None => finish_login(login, accepted, pending, listener, sources),
    }
}

fn check_node_state(connect: &Connect<'_>, shared: &SharedNodeState) -> Result<(), Reason> {
    if shared.is_closed.load(Ordering::Acquire) {
        return Err(Reason::ServerUnavailable);
    }
    if let Some(reason) = shared.service.read().refusal_reason() {
        return Err(reason);
    }
    if control::memory::refuses_connect(shared.memory.pressure(), connect.clean_start) {
        return Err(Reason::ServerBusy);
    }
    Ok(())
}

/// Puts the prefix of a tenant before the client id and the mountpoint of an accepted login (decisions/tenants.md#a-tenant-is-a-prefix).
#[cold]
fn enter_tenant(
    name: &str,
    login: &mut Login,
    mut accepted: AcceptedLogin,
    listener: &Listener,
    shared: &SharedNodeState,
) -> Result<Admitted, Reason> {
    let grant = Arc::make_mut(accepted.grant.get_or_insert_default());
    let mount = tenant::qualify(name, grant.mountpoint.as_deref().unwrap_or_default());
    let mut client_id = tenant::qualify(name, &login.client_id);
    if client_id.len().max(mount.len()) > usize::from(u16::MAX) {
        return Err(Reason::ClientIdNotValid);
    }
    if let Some(id) = &mut grant.acts_as {
        *id = tenant::qualify(name, id).into();
        // Only the home shard of this id is told when it is banned.
        client_id = generate_client_id(Some(name), listener, home_shard_index(id, shared.shards), shared);
    }
    grant.mountpoint = Some(mount);
    login.home = home_shard_index(&client_id, shared.shards);
    (login.client_id, login.accepted) = (client_id, Some(Box::new(accepted)));
    Ok(Admitted::IntoTenant)
}

/// Makes the last checks in the home shard, so that a ban or a suspension either refuses the client or finds it there.
fn finish_login(
    login: &mut Login,
    AcceptedLogin { grant, profile }: AcceptedLogin,
    pending: &PendingConnection,
    listener: &Listener,
    sources: &Sources,
) -> Result<Admitted, Reason> {
    let (connect, peer) = (login.effective_connect(), pending.peer);
    let client_id = grant.as_ref().and_then(|grant| grant.acts_as.as_deref()).unwrap_or(&login.client_id);
    let client = broker::ClientIdentity { client_id, username: connect.username, peer };
    if let Err(denial) = sources.check_stored_id(&client, &listener.zone) {
        return Err(reason_code(*login.denial.insert(denial)));
    }
    if sources.poses_as_site(&client, grant.as_deref()) {
        if platform::log::admit_client_line(client_id) {
            tracing::warn!(clientid = client_id, %peer, "a client is refused: an id of mqtt.sites needs the login of that name");
        }
        return Err(Reason::NotAuthorized);
    }
    if listener.zone.enable_ban && profile.as_ref().is_some_and(|it| sources.is_revoked(it)) {
        return Err(reason_code(*login.denial.insert(Denial::Banned)));
    }
    let info = ConnInfo {
        assigned: connect.client_id.is_empty(),
        client_id: std::mem::take(&mut login.client_id),
        peer,
        listener: pending.endpoint(listener).clone(),
        zone: listener.zone.clone(),
        grant,
        proof: login.proof.take(),
    };
    Ok(Admitted::Now(info, profile))
}

fn reason_code(denial: Denial) -> Reason {
    match denial {
        Denial::Banned => Reason::Banned,
        Denial::NotAuthorized | Denial::Tenant(_) => Reason::NotAuthorized,
        Denial::BadUserNameOrPassword => Reason::BadUserNameOrPassword,
        Denial::ServerUnavailable => Reason::ServerUnavailable,
        Denial::ServerBusy => Reason::ServerBusy,
    }
}

/// Decodes a CONNECT and returns it with its length; `None` if it is incomplete. For an invalid CONNECT, the refusal is
/// written to `out` if the protocol version has one.
fn decode_first_packet<'a>(
    bytes: &'a [u8],
    limit: usize,
    out: &mut OutputBuffer,
) -> Result<Option<(Connect<'a>, usize)>, Reason> {
    let is_connect = bytes.first().is_some_and(|first| first >> 4 == kind::CONNECT);
    let loosest = if is_connect { Version::V31 } else { Version::V5 };
    let frame = match frame_for_version(loosest, bytes, limit) {
        // A packet other than CONNECT is refused as soon as its first byte arrives.
        Ok(None) if !is_connect && !bytes.is_empty() => return Err(Reason::ProtocolError),
        Ok(None) => return Ok(None),
        Ok(Some(frame)) => frame,
        Err(error) => {
            if error.0 == Reason::PacketTooLarge && is_v5_connect(bytes) {
                refuse_connect(Version::V5, Reason::PacketTooLarge, out);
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
        frame_for_version(connect.version, bytes, limit).map(|_| connect).map_err(|why| error(why.0))
    });
    connect.map(|connect| Some((connect, frame.length))).map_err(|error| {
        // 3.x has a code only for an unknown version. For other errors the connection is just closed [MQTT-3.1.4-1].
        if let Some(version) = error.version
            && (version.is_v5() || error.reason == Reason::UnsupportedProtocolVersion)
        {
            refuse_connect(version, error.reason, out);
        }
        error.reason
    })
}

/// Returns whether the bytes are the beginning of a CONNECT of 5.0.
fn is_v5_connect(bytes: &[u8]) -> bool {
    let body = bytes.iter().skip(1).position(|b| b & 0x80 == 0).map(|at| &bytes[at + 2..]);
    body.is_some_and(|body| body.starts_with(b"\0\x04MQTT\x05"))
}

/// Returns a random client id whose home is this shard.
fn generate_client_id(owner: Option<&str>, listener: &Listener, shard: usize, shared: &SharedNodeState) -> String {
    let length = listener.endpoint.gateway.and_then(|gateway| gateway.kind.properties().assigned_id_length);
    loop {
        let id = if let Some(length) = length {
            let character = |byte: u8| char::from_digit(u32::from(byte) % 36, 36);
            let random = platform::random::bytes::<{ u8::MAX as usize }>();
            random.into_iter().take(length.into()).filter_map(character).collect()
        } else {
            broker::assigned_client_id(u128::from_ne_bytes(platform::random::bytes()))
        };
        let id = owner.map(|name| tenant::qualify(name, &id)).unwrap_or(id);
        if home_shard_index(&id, shared.shards) == shard {
            return id;
        }
    }
}
