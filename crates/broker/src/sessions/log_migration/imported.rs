//! Sessions of another broker, encoded as the entries of a session log.

use std::collections::BTreeMap;
use std::sync::Arc;

use cluster::Stamp;
use config::Zone;
use model::Options;
use mqtt::session::{InflightEntry, InflightState};
use mqtt::{Epoch, Message, Version};

use super::record::LogEntryWriter;
use crate::clients::client::{Client, DisconnectedSession, State};
use crate::sessions::header::SessionHeader;

/// Size at which an entry is full. Its last record may exceed this size.
const ENTRY_BYTES: usize = 16 << 20;

/// The persistent session of an absent client. Its topics and filters include the mountpoint.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ImportedSession {
    pub client_id: String,
    pub username: Option<String>,
    /// The id of the client's listener, such as `mqtt:tcp:external`.
    pub listener: String,
    pub zone: String,
    pub mountpoint: String,
    /// True if the user name and the zone are surely those of the client, so that their ACL may keep messages out of its queue.
    pub has_known_login: bool,
    /// Seconds until the session ends. `None`: the zone decides, as for a client of MQTT 3.1.1.
    pub expiry_secs: Option<u32>,
    pub subscriptions: Vec<(String, Options)>,
    /// Messages that the client may have got, in the order of sending. Their packet identifiers differ.
    pub inflight: Vec<InflightEntry>,
    /// Messages that were not sent yet. `qos` and `retain_as_published` of their options are those of the delivery.
    pub queued: Vec<(Message, Options)>,
    /// Distinct packet identifiers of QoS 2 messages that the client has published and not released.
    pub awaiting_rel: Vec<u16>,
}

impl ImportedSession {
    /// Returns the number of messages that the client has yet to get or to acknowledge.
    pub fn message_count(&self) -> usize {
        self.queued.len() + self.inflight.iter().filter_map(InflightEntry::message).count()
    }

    /// Encodes the sessions as one session log, and passes each entry to `write`.
    ///
    /// # Errors
    /// The first error of `write`.
    pub fn encode_all<E>(
        sessions: &[ImportedSession],
        now: Epoch,
        mut write: impl FnMut(Vec<u8>) -> Result<(), E>,
    ) -> Result<(), E> {
        let (mut writer, mut zones) = (LogEntryWriter::default(), BTreeMap::new());
        let mut write_if_full = |writer: &mut LogEntryWriter| {
            if writer.len() < ENTRY_BYTES { Ok(()) } else { std::mem::take(writer).finish().map_or(Ok(()), &mut write) }
        };
        for (session, slot) in sessions.iter().zip(0..) {
            // A header has only the name of its zone.
            let named = || Arc::new(Zone { name: session.zone.clone(), ..Zone::default() });
            let client = session.to_client(Arc::clone(zones.entry(&session.zone).or_insert_with(named)), now);
            writer.begin_session(slot, &client);
            for ((filter, options), key) in session.subscriptions.iter().zip(0..) {
                writer.subscribe(slot, key, *options, filter);
            }
            write_if_full(&mut writer)?;
            for entry in &session.inflight {
                writer.append_inflight(slot, entry);
                write_if_full(&mut writer)?;
            }
            for (message, options) in &session.queued {
                writer.append_queued(slot, message, *options);
                write_if_full(&mut writer)?;
            }
        }
        writer.finish().map_or(Ok(()), write)
    }

    pub(crate) fn to_client(&self, zone: Arc<Zone>, now: Epoch) -> Client {
        let header = SessionHeader {
            stamp: Stamp { time: now.0 << 16, node: 0 },
            // The session may have been resumed, which equal times would deny.
            created_at: now.0.saturating_sub(1),
            connected_at: now.0,
            disconnected_at: now.0,
            expiry_secs: self.expiry_secs.unwrap_or(u32::MAX),
            discards_older: false,
            is_bridge: false,
            clean_start: false,
            has_known_login: self.has_known_login,
            grant: None,
            is_mount_granted: false,
            will_lacks_consent: false,
            version: if self.expiry_secs.is_some() { Version::V5 } else { Version::V311 },
            peer: ([0; 4], 0).into(),
            listener: self.listener.clone(),
            zone: self.zone.clone(),
            username: self.username.clone(),
            mount: self.mountpoint.clone(),
            will: None,
            awaiting_rel: Vec::new(),
            replays: Vec::new(),
        };
        let inflight = InflightState::from_parts([].into(), self.awaiting_rel.clone());
        let mut client = Client::from_stored_header(self.client_id.clone(), &header, zone);
        client.state =
            State::Disconnected(Box::new(DisconnectedSession { inflight, ..DisconnectedSession::default() }));
        client
    }
}

#[cfg(test)]
mod tests {
    use mqtt::session::DeliveryOptions;
    use mqtt::{MessageRef, Properties, QoS};

    use super::*;
    use crate::StoredSessions;

    #[test]
    fn a_session_that_spans_entries_is_restored_whole() {
        let message = |byte, length| {
            let (payload, properties, created) = (&vec![byte; length], Properties::NONE, Epoch(5));
            let qos = QoS::ExactlyOnce;
            MessageRef { topic: "m/t", payload, properties, qos, retain: false, created, expiry: None, publisher: b"p" }
                .to_message()
        };
        let options = Options { qos: 2, identifier: 7, ..Options::default() };
        let delivery = DeliveryOptions { qos: QoS::ExactlyOnce, retain: false, subscription_ids: &[7], tag: 0 };
        let session = ImportedSession {
            has_known_login: true,
            client_id: "a".into(),
            username: Some("u".into()),
            listener: "mqtt:tcp:z".into(),
            zone: "z".into(),
            mountpoint: "m/".into(),
            expiry_secs: Some(60),
            subscriptions: vec![("m/#".into(), options)],
            inflight: vec![
                InflightEntry::new(8, None, &delivery),
                InflightEntry::new(9, Some(message(0, 1)), &delivery),
            ],
            queued: vec![(message(1, ENTRY_BYTES), options), (message(2, 1), options)],
            awaiting_rel: vec![3],
        };
        let (mut log, mut entries) = (StoredSessions::default(), 0);
        let applied = ImportedSession::encode_all(std::slice::from_ref(&session), Epoch(9), |entry| {
            entries += 1;
            log.apply(&entry).then_some(()).ok_or(())
        });
        assert_eq!((applied, entries), (Ok(()), 2));
        let (id, header, restored) = log.into_sessions().next().unwrap().into_parts().unwrap();
        assert_eq!((&*id, &*header.zone, &*header.mount, header.expiry_secs), ("a", "z", "m/", 60));
        assert!(header.has_known_login);
        assert_eq!(restored.subscriptions, [("m/#".to_owned(), options.pack())]);
        assert!(restored.messages.iter().map(|it| (it.message.clone(), it.options())).eq(session.queued));
        assert_eq!(
            InflightState::decode(&restored.inflight),
            Some(InflightState::from_parts(session.inflight.into(), vec![3]))
        );
    }
}
