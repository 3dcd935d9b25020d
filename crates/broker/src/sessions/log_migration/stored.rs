//! Sessions as the entries of a session log describe them.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use cluster::ByteReader;
use model::access::Grant;
use model::routing::frame::PublicationId;
use mqtt::Message;
use mqtt::session::{InflightEntry, InflightState};

use super::record::*;
use crate::ClientInfo;
use crate::clients::mailbox::QueuedMessage;
use crate::sessions::handoff::migration::MovingSession;
use crate::sessions::header::SessionHeader;
use crate::sessions::quorum::adopt::requests::PART_BYTES;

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

    /// Reduces the session to what a replicated session of its client may lack. Returns false if that is nothing.
    /// `is_repeated`: an earlier start has begun this migration.
    pub fn yield_to(&mut self, replicated: &ClientInfo, is_repeated: bool) -> bool {
        let Some(header) = &mut self.header else { return false };
        header.will = None;
        self.subscriptions.clear();
        if replicated.connected_at != header.connected_at {
            return replicated.connected_at < header.connected_at || !replicated.clean_start;
        }
        // It is this session. The Raft log recognizes a queued message that comes again, but would deliver an inflight one twice.
        self.messages.retain(|message| matches!(message, StoredMessage::Waiting(_)));
        let bytes = self.messages.iter().filter_map(StoredMessage::message).map(|message| message.as_bytes().len());
        !is_repeated || bytes.sum::<usize>() >= PART_BYTES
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

#[cfg(test)]
impl crate::Shard {
    /// Returns the persistent sessions as a session log would have them.
    pub(crate) fn as_stored_sessions(&self) -> Vec<StoredSession> {
        use crate::clients::client::State;

        let stored = |client: &crate::clients::client::Client| {
            let mut header = Vec::new();
            crate::sessions::header::encode_header(client, &mut header);
            let grant = Grant::decode(&client.encode_login()).map(Arc::new);
            let subscriptions = client.subscriptions().iter();
            let subscriptions = subscriptions.map(|it| (self.subscriptions.filter_text(*it), it.options().pack()));
            let inflight: Vec<_> = match &client.state {
                State::Connected { session, .. } => session.inflight_entries().cloned().collect(),
                State::Disconnected(kept) => kept.inflight.entries().cloned().collect(),
                State::InTransit(_) => Vec::new(),
            };
            let queued = client.mailbox.iter().cloned().map(StoredMessage::Waiting);
            StoredSession {
                id: client.id.to_string(),
                header: SessionHeader::decode(&header).map(|header| SessionHeader { grant, ..header }),
                subscriptions: (0..).zip(subscriptions).collect(),
                messages: inflight.into_iter().map(StoredMessage::Unacknowledged).chain(queued).collect(),
            }
        };
        self.clients.iter().filter(|(_, client)| client.expiry > 0).map(|(_, client)| stored(client)).collect()
    }
}
