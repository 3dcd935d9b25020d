//! Sessions as the entries of a log describe them.

use std::collections::{BTreeMap, VecDeque};
use std::net::SocketAddr;
use std::sync::Arc;

use cluster::Stamp;
use config::Zone;
use model::access::Grant;
use model::routing::frame::{ByteReader, PublicationId, put_bytes, put_text};
use model::{Endpoint, Options};
use mqtt::session::{InflightEntry, InflightState};
use mqtt::{Message, Version};

use super::record::*;
use crate::clients::client::{Client, LatestConnection, LoginAttributes, State};
use crate::clients::counts::Counts;
use crate::clients::mailbox::{QueuedMessage, RetainedReplay};
use crate::sessions::handoff::migration::MovingSession;

const DISCARDS_OLDER: u8 = 1;
const IS_BRIDGE: u8 = 2;
const CLEAN_START: u8 = 4;
const HAS_WILL: u8 = 8;
const HAS_USERNAME: u8 = 16;
const HAS_KNOWN_LOGIN: u8 = 32;
const IS_MOUNT_GRANTED: u8 = 64;
const WILL_LACKS_CONSENT: u8 = 128;

/// All data of a session except its subscriptions and messages. Times are milliseconds since 1970. Sessions that are offered
/// to other nodes use the same encoding.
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
    pub(in crate::sessions) fn from_stored_header(id: String, header: &SessionHeader, zone: Arc<Zone>) -> Client {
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
    encode_header_at(client, client.info.disconnected_at, out);
}

pub(super) fn encode_header_at(client: &Client, disconnected_at: u64, out: &mut Vec<u8>) {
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
    for time in [info.created_at, info.connected_at, disconnected_at] {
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
    let awaiting_rel = super::awaiting_pubrel_ids(client);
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

/// A session that was stored.
#[derive(Debug, Default)]
pub struct StoredSession {
    id: String,
    header: Option<SessionHeader>,
    /// The filter and the options of each subscription, by its key.
    subscriptions: BTreeMap<u64, (String, u32)>,
    messages: VecDeque<StoredMessage>,
}

#[derive(Debug)]
enum StoredMessage {
    Waiting(QueuedMessage),
    Unacknowledged(InflightEntry),
}

/// The sessions of one log.
#[derive(Debug, Default)]
pub struct StoredSessions(BTreeMap<u32, StoredSession>);

impl StoredSessions {
    /// Applies the next entry of the session log. Returns false if a part of it is invalid, and was skipped.
    pub fn apply(&mut self, entry: &[u8]) -> bool {
        let mut reader = ByteReader(entry);
        if reader.byte() != Some(VERSION) {
            return false;
        }
        let (mut messages, mut is_whole, mut last_tag) = (Vec::new(), true, 0);
        while let Some(tag) = reader.byte() {
            match self.apply_record([std::mem::replace(&mut last_tag, tag), tag], &mut reader, &mut messages) {
                Some(is_known) => is_whole &= is_known,
                // The record is malformed, so its length is unknown and the rest of the entry cannot be read.
                None => return false,
            }
        }
        is_whole
    }

    /// Applies one record. Returns `None` if it is malformed, and false if it does not fit the known sessions.
    fn apply_record(
        &mut self,
        [last_tag, tag]: [u8; 2],
        reader: &mut ByteReader<'_>,
        messages: &mut Vec<Message>,
    ) -> Option<bool> {
        if tag == MESSAGE {
            messages.push(Message::from_bytes(reader.bytes()?).ok()?);
            return Some(true);
        }
        let slot = reader.u32()?;
        let number = |number: u32| messages.get(number as usize).cloned();
        match tag {
            BEGIN => {
                let id = reader.text()?.to_owned();
                self.0.insert(slot, StoredSession { id, ..StoredSession::default() });
                return Some(true);
            }
            END => return Some(self.0.remove(&slot).is_some()),
            _ => {}
        }
        let mut unknown = StoredSession::default();
        let known = self.0.get_mut(&slot);
        let is_known = known.is_some();
        let session = known.unwrap_or(&mut unknown);
        let is_applied = match tag {
            HEADER => {
                let login = messages.last().filter(|_| last_tag == MESSAGE);
                let grant = login.and_then(|it| Grant::decode(it.view().payload)).map(Arc::new);
                session.header = Some(SessionHeader { grant, ..SessionHeader::decode(reader.bytes()?)? });
                true
            }
            SUBSCRIBE => {
                let (key, options) = (reader.u64()?, reader.u32()?);
                session.subscriptions.insert(key, (reader.text()?.to_owned(), options));
                true
            }
            UNSUBSCRIBE => session.subscriptions.remove(&reader.u64()?).is_some(),
            WAITING => {
                let message = number(reader.u32()?)?;
                let publication = PublicationId(reader.u64()?);
                let (options, group) = (reader.u32()?, reader.u32()?);
                let queued = QueuedMessage { publication, message, options, group };
                session.messages.push_back(StoredMessage::Waiting(queued));
                true
            }
            UNACKNOWLEDGED => {
                let message = number(reader.u32()?);
                let entry = InflightEntry::from_head(reader.bytes()?, message)?;
                session.messages.push_back(StoredMessage::Unacknowledged(entry));
                true
            }
            SENT => {
                let (at, head) = (reader.u32()? as usize, reader.bytes()?);
                match session.messages.get_mut(at) {
                    Some(stored) => {
                        *stored = StoredMessage::Unacknowledged(InflightEntry::from_head(head, stored.message())?);
                        true
                    }
                    None => false,
                }
            }
            REMOVE => {
                let (at, count) = (reader.u32()? as usize, reader.u32()? as usize);
                let end = at.saturating_add(count);
                let is_there = end <= session.messages.len();
                if is_there {
                    session.messages.drain(at..end);
                }
                is_there
            }
            _ => return None,
        };
        Some(is_applied && is_known)
    }

    /// Returns all sessions.
    pub fn into_sessions(self) -> impl Iterator<Item = StoredSession> {
        self.0.into_values().filter(|session| session.header.is_some())
    }

    #[cfg(debug_assertions)]
    pub(super) fn get(&self, slot: u32) -> Option<&StoredSession> {
        self.0.get(&slot)
    }
}

impl StoredMessage {
    fn message(&self) -> Option<Message> {
        match self {
            StoredMessage::Waiting(queued) => Some(queued.message.clone()),
            StoredMessage::Unacknowledged(entry) => entry.message().cloned(),
        }
    }
}

impl StoredSession {
    /// Subtracts `ms` milliseconds from the time for which the client has been offline.
    pub fn discount_offline_time(&mut self, ms: u64) {
        if let Some(header) = self.header.as_mut().filter(|header| header.disconnected_at > 0) {
            header.disconnected_at += ms;
        }
    }

    pub fn client_id(&self) -> &str {
        &self.id
    }

    /// Forgets the client's QoS 2 ids that await PUBREL, if it was connected when the node ended. A message may then be
    /// published twice.
    pub fn forget_awaiting_pubrel_ids(&mut self) {
        if let Some(header) = self.header.as_mut().filter(|header| header.disconnected_at == 0) {
            header.awaiting_rel.clear();
        }
    }

    /// Forgets the messages that were sent to the client and not acknowledged.
    pub fn forget_inflight(&mut self) {
        self.messages.retain(|message| matches!(message, StoredMessage::Waiting(_)));
    }

    /// Returns the name of the session's zone.
    pub fn zone(&self) -> &str {
        self.header.as_ref().map_or("", |header| &header.zone)
    }

    /// Returns the client id, the header, and the session as it would come from another node.
    pub(crate) fn into_parts(self) -> Option<(String, SessionHeader, MovingSession)> {
        let mut header = self.header?;
        let (mut entries, mut messages) = (VecDeque::new(), Vec::new());
        for message in self.messages {
            match message {
                StoredMessage::Unacknowledged(entry) => entries.push_back(entry),
                StoredMessage::Waiting(queued) => messages.push(queued),
            }
        }
        let inflight = InflightState::from_parts(entries, std::mem::take(&mut header.awaiting_rel));
        let mut session = MovingSession {
            created_at: header.created_at,
            expiry_secs: header.expiry_secs,
            subscriptions: self.subscriptions.into_values().collect(),
            messages,
            will: header.will.take(),
            replays: std::mem::take(&mut header.replays),
            discards_older: header.discards_older,
            ..MovingSession::default()
        };
        inflight.encode(&mut session.inflight);
        Some((self.id, header, session))
    }
}
