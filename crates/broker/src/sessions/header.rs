//! The header of a session, as an offer, a held will and a stored session log have it.

use std::net::SocketAddr;
use std::sync::Arc;

use cluster::{ByteReader, Stamp};
use config::Zone;
use model::access::Grant;
use model::routing::frame::{put_bytes, put_text};
use model::{Endpoint, Options};
use mqtt::{Message, Version};

use crate::clients::client::{Client, LatestConnection, LoginAttributes, State};
use crate::clients::counts::Counts;
use crate::clients::mailbox::RetainedReplay;

const DISCARDS_OLDER: u8 = 1;
const IS_BRIDGE: u8 = 2;
const CLEAN_START: u8 = 4;
const HAS_WILL: u8 = 8;
const HAS_USERNAME: u8 = 16;
const HAS_KNOWN_LOGIN: u8 = 32;
const IS_MOUNT_GRANTED: u8 = 64;
const WILL_LACKS_CONSENT: u8 = 128;

/// All data of a session except its subscriptions and messages. Times are milliseconds since 1970.
#[derive(Clone, Debug)]
pub(crate) struct SessionHeader {
    pub stamp: Stamp,
    pub created_at: u64,
    pub connected_at: u64,
    /// The time of the disconnect; 0 if the client was still connected.
    pub disconnected_at: u64,
    pub expiry_secs: u32,
    pub discards_older: bool,
    pub is_bridge: bool,
    pub clean_start: bool,
    /// True if the user name and the zone decide about the client's rights.
    pub has_known_login: bool,
    /// A login that has more than names. It is stored in a record of its own, outside the header.
    pub grant: Option<Arc<Grant>>,
    pub is_mount_granted: bool,
    /// See [`crate::clients::will::Will::lacks_consent`].
    pub will_lacks_consent: bool,
    pub version: Version,
    pub peer: SocketAddr,
    pub listener: String,
    pub zone: String,
    pub username: Option<String>,
    pub mount: String,
    pub will: Option<(Message, u32)>,
    pub awaiting_rel: Vec<u16>,
    pub replays: Vec<RetainedReplay>,
}

impl Client {
    /// Creates the client of a stored session, without its subscriptions and messages.
    pub(super) fn from_stored_header(id: String, header: &SessionHeader, zone: Arc<Zone>) -> Client {
        let (username, mount) = (header.username.as_deref(), Some(&*header.mount).filter(|m| !m.is_empty()));
        let grant = header.grant.clone().or_else(|| header.has_known_login.then(Arc::default));
        let grant = grant.filter(|_| zone.name == header.zone);
        let names = (username.is_some() || mount.is_some() || grant.is_some()).then(|| {
            Box::new(LoginAttributes {
                username: username.map(Into::into),
                mount: mount.map(Into::into),
                is_mount_granted: header.is_mount_granted,
                grant,
            })
        });
        let info = LatestConnection {
            version: header.version,
            is_bridge: header.is_bridge,
            peer: header.peer.into(),
            listener: Endpoint::from_listener_id(&header.listener),
            clean_start: header.clean_start,
            discards_older: header.discards_older,
            approval: header.grant.as_ref().map(|grant| grant.stored_approval).unwrap_or_default(),
            keepalive: 0,
            created_at: header.created_at,
            connected_at: header.connected_at,
            disconnected_at: header.disconnected_at,
            counts: Counts::default(),
            answers: 0,
        };
        let state = State::Disconnected(Box::default());
        let bare = Client::from_parts(id.into(), header.stamp, zone, state, info);
        Client { expiry: header.expiry_secs, names, ..bare }
    }
}

pub(crate) fn encode_header(client: &Client, out: &mut Vec<u8>) {
    let (info, username) = (&client.info, client.username());
    let is_stored_whole = |grant: &Grant| grant.has_only_names() && grant.certificate.is_none();
    let flags = [
        (info.discards_older, DISCARDS_OLDER),
        (info.is_bridge, IS_BRIDGE),
        (info.clean_start, CLEAN_START),
        (client.will.is_some(), HAS_WILL),
        (username.is_some(), HAS_USERNAME),
        (client.has_known_login() && client.grant().is_none_or(is_stored_whole), HAS_KNOWN_LOGIN),
        (client.is_mount_granted(), IS_MOUNT_GRANTED),
        (client.will.as_ref().is_some_and(|will| will.lacks_consent()), WILL_LACKS_CONSENT),
    ];
    out.extend_from_slice(&client.stamp.encode());
    for time in [info.created_at, info.connected_at, info.disconnected_at] {
        out.extend_from_slice(&time.to_be_bytes());
    }
    out.extend_from_slice(&client.expiry.to_be_bytes());
    out.push(flags.into_iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| flag).sum());
    out.push(info.version.level());
    put_text(out, &SocketAddr::from(info.peer).to_string());
    put_text(out, &info.listener.id);
    put_text(out, &client.zone.name);
    if let Some(username) = username {
        put_text(out, username);
    }
    put_text(out, client.mountpoint());
    if let Some(will) = &client.will {
        put_bytes(out, will.message.as_bytes());
        out.extend_from_slice(&will.delay.to_be_bytes());
    }
    let awaiting_rel = awaiting_pubrel_ids(client);
    out.extend_from_slice(&(awaiting_rel.len() as u16).to_be_bytes());
    for id in awaiting_rel {
        out.extend_from_slice(&id.to_be_bytes());
    }
    for RetainedReplay { filter, options, after } in client.mailbox.replays() {
        put_text(out, filter);
        out.extend_from_slice(&options.pack().to_be_bytes());
        // An empty text stands for `None`, as no topic is empty.
        put_text(out, after.as_deref().unwrap_or_default());
    }
}

impl SessionHeader {
    pub(crate) fn decode(bytes: &[u8]) -> Option<SessionHeader> {
        let reader = &mut ByteReader(bytes);
        let stamp = Stamp::decode(reader.take(16)?)?;
        let (created_at, connected_at, disconnected_at) = (reader.u64()?, reader.u64()?, reader.u64()?);
        let (expiry_secs, flags) = (reader.u32()?, reader.byte()?);
        let level = reader.byte()?;
        let version = [Version::V31, Version::V311, Version::V5].into_iter().find(|v| v.level() == level)?;
        let peer = reader.text()?.parse().ok()?;
        let (listener, zone) = (reader.text()?.to_owned(), reader.text()?.to_owned());
        let username = if flags & HAS_USERNAME != 0 { Some(reader.text()?.to_owned()) } else { None };
        let mount = reader.text()?.to_owned();
        let will = match flags & HAS_WILL {
            0 => None,
            _ => Some((Message::from_bytes(reader.bytes()?).ok()?, reader.u32()?)),
        };
        let awaiting_rel = (0..reader.u16()?).map(|_| reader.u16()).collect::<Option<_>>()?;
        let mut replays = Vec::new();
        while !reader.0.is_empty() {
            let (filter, options) = (reader.text()?.into(), Options::unpack(reader.u32()?));
            let after = Some(reader.text()?).filter(|after| !after.is_empty());
            replays.push(RetainedReplay { filter, options, after: after.map(Into::into) });
        }
        Some(SessionHeader {
            stamp,
            created_at,
            connected_at,
            disconnected_at,
            expiry_secs,
            discards_older: flags & DISCARDS_OLDER != 0,
            is_bridge: flags & IS_BRIDGE != 0,
            clean_start: flags & CLEAN_START != 0,
            has_known_login: flags & HAS_KNOWN_LOGIN != 0,
            grant: None,
            is_mount_granted: flags & IS_MOUNT_GRANTED != 0,
            will_lacks_consent: flags & WILL_LACKS_CONSENT != 0,
            version,
            peer,
            listener,
            zone,
            username,
            mount,
            will,
            awaiting_rel,
            replays,
        })
    }
}

/// Packet identifiers of QoS 2 messages from the client that wait for PUBREL.
fn awaiting_pubrel_ids(client: &Client) -> Vec<u16> {
    match &client.state {
        State::Connected { session, .. } => session.awaiting_rel_ids(),
        State::Disconnected(kept) => kept.inflight.awaiting_rel().to_vec(),
        State::InTransit(_) => Vec::new(),
    }
}
