//! When each device was last seen (decisions/rules.md#last-seen-devices-and-replays). Its *record* is a retained message, which the shard of the
//! client publishes.

mod keeper;

use std::borrow::Cow;
use std::net::IpAddr;

use broker::access::Grant;
use broker::device_records::PREFIX;
use broker::retained::RetainedSearch;
use mqtt::{Epoch, Message, MessageRef, Properties, QoS, tenant};
use node::Node;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

pub use keeper::start;

/// A longer client id gets no record.
const ID_BYTES_MAX: usize = 1_024;
/// An id is one level of a topic. All that is not ASCII is encoded too.
const ENCODED: &AsciiSet = &CONTROLS.add(b'/').add(b'+').add(b'#').add(b'%');
/// The records that a scan takes under one lock.
const SCAN_STEP: usize = 2_000;

/// Times are milliseconds since 1970.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
pub struct DeviceRecord<'a> {
    pub online: bool,
    pub since: u64,
    /// The cause of the end of its connection.
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<Cow<'a, str>>,
    #[serde(borrow)]
    pub node: Cow<'a, str>,
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    pub username: Option<Cow<'a, str>>,
    pub address: IpAddr,
    /// The name of its certificate in a ban.
    #[serde(borrow, default, skip_serializing_if = "Option::is_none")]
    pub cert_key: Option<Cow<'a, str>>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub cert_ends_at: Option<u64>,
}

impl<'a> DeviceRecord<'a> {
    /// Returns `None` for a message that no node has published.
    pub fn of(message: &'a Message) -> Option<DeviceRecord<'a>> {
        serde_json::from_slice(message.payload()).ok().filter(|_| message.view().publisher.is_empty())
    }

    /// Returns the time at which the device of a record has left. This is much quicker than to read all of it.
    pub fn left_at(message: &Message) -> Option<u64> {
        message.payload().starts_with(br#"{"online":false"#).then(|| message.view().created.0)
    }

    fn online(node: &'a str, username: Option<&'a str>, address: IpAddr, grant: Option<&'a Grant>, since: u64) -> Self {
        let certificate = grant.and_then(|it| it.key_and_end.as_ref());
        DeviceRecord {
            online: true,
            since,
            reason: None,
            node: node.into(),
            username: username.map(Into::into),
            address: address.to_canonical(),
            cert_key: certificate.map(|(key, _)| (**key).into()),
            cert_ends_at: certificate.map(|(_, end)| *end),
        }
    }

    fn into_offline(self, reason: &'static str, Epoch(since): Epoch) -> Self {
        DeviceRecord { online: false, since, reason: Some(reason.into()), ..self }
    }

    fn to_message(&self, topic: &str, created: Epoch) -> Message {
        let (payload, properties) = (&serde_json::to_vec(self).unwrap_or_default(), Properties::NONE);
        let (qos, publisher) = (QoS::AtLeastOnce, b"");
        MessageRef { topic, payload, properties, qos, retain: true, created, expiry: None, publisher }.to_message()
    }
}

/// Returns the topic for the stored id of a client, unless it gets no record.
pub fn topic_of(id: &str, grant: Option<&Grant>) -> Option<String> {
    // Each connection with a shared id has a random one of its own.
    let has_record = id.len() <= ID_BYTES_MAX && grant.is_none_or(|it| it.acts_as.is_none());
    let name = tenant::device_name(id);
    has_record.then(|| format!("{}{PREFIX}{}", &id[..id.len() - name.len()], utf8_percent_encode(name, ENCODED)))
}

/// The reverse of [`topic_of`].
pub fn client_id_of(record: &Message) -> String {
    let (owner, name) = record.view().topic.split_once(PREFIX).unwrap_or_default();
    owner.to_owned() + &percent_decode_str(name).decode_utf8_lossy()
}

/// Visits the records of a tenant, or all of them, in the order of their topics. Other tasks run in between.
pub async fn scan(node: &Node, only: Option<&str>, mut visit: impl FnMut(&Message)) {
    let of_platform = only.is_none().then(|| format!("{PREFIX}+"));
    for filter in of_platform.into_iter().chain([tenant::qualify(only.unwrap_or("+"), &format!("{PREFIX}+"))]) {
        let (mut after, mut has_more, mut found) = (None, true, Vec::new());
        while has_more {
            let mut search = RetainedSearch { filter: &filter, after, messages_left: SCAN_STEP, looks_left: SCAN_STEP };
            has_more = node.retained().matches(&mut search, Clock::epoch(), &mut found);
            after = search.after;
            found.drain(..).for_each(|record| visit(&record));
            tokio::task::yield_now().await;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_client_id_has_its_own_valid_topic() {
        let record = DeviceRecord::online("n", None, [10, 0, 0, 1].into(), None, 5);
        for id in ["pump", "a/b", "a%2Fb", "+", "#", "größe\u{1}\u{9f}", "$SYS/devices/x", "$tenants/acme/a/b"] {
            let topic = topic_of(id, None).unwrap();
            assert!(
                mqtt::topic::valid_name(&topic, None) && !mqtt::topic::has_discouraged_characters(&topic),
                "{topic}"
            );
            assert!(mqtt::topic::matches("$SYS/devices/+", tenant::device_name(&topic)), "{topic}");
            assert_eq!(client_id_of(&record.to_message(&topic, Epoch(5))), id);
        }
        assert_eq!(topic_of(&"x".repeat(ID_BYTES_MAX + 1), None), None);
    }
}
