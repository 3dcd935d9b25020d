//! The values of the `${…}` placeholders in one request to a named source.

use std::borrow::Cow;

use config::template::{self, Part, Placeholder};
use model::access::Operation;
use serde_json::{Map, Value};

use crate::back_end::ClientProfile;
use crate::methods::http::{access_param, qos_param};

/// A client and its request.
#[derive(Clone, Copy)]
pub(super) struct Values<'a> {
    pub client: &'a ClientProfile,
    pub password: Option<&'a [u8]>,
    /// `None` for a login.
    pub acl: Option<(Operation, &'a str)>,
}

impl<'a> Values<'a> {
    pub fn of_login(client: &'a ClientProfile, password: Option<&'a [u8]>) -> Values<'a> {
        Values { client, password, acl: None }
    }

    pub fn of_acl(client: &'a ClientProfile, operation: Operation, topic: &'a str) -> Values<'a> {
        Values { client, password: None, acl: Some((operation, topic)) }
    }

    /// Returns the value of a placeholder, which is empty if the client lacks it. `None`: this kind of request has no such
    /// value, and the placeholder stays as text.
    pub fn value(&self, placeholder: Placeholder<'_>) -> Option<Cow<'a, [u8]>> {
        let client = self.client;
        let text = match (placeholder, self.acl) {
            (Placeholder::Password, None) => return Some(self.password.unwrap_or_default().into()),
            (Placeholder::PeerHost, _) => return Some(client.peer.ip().to_canonical().to_string().into_bytes().into()),
            (Placeholder::Username, _) => client.username.as_deref(),
            (Placeholder::ClientId, _) => Some(client.client_id.as_str()),
            (Placeholder::CertCommonName, _) => client.common_name.as_deref(),
            (Placeholder::CertSubject, _) => client.subject.as_deref(),
            (Placeholder::CertPem, _) => client.cert_pem.as_deref(),
            (Placeholder::Zone, _) => Some(client.zone.as_str()),
            (Placeholder::Attribute(name), _) => client.attributes.get(name),
            (Placeholder::Password, Some(_)) | (_, None) => return None,
            (Placeholder::Mountpoint, _) => client.mountpoint.as_deref(),
            (Placeholder::ProtoName, _) => Some(model::endpoint::Protocol::lowercase_name(client.gateway)),
            (Placeholder::Topic, Some((_, topic))) => Some(topic),
            (Placeholder::Action, Some((it, _))) => Some(if it.is_publish() { "publish" } else { "subscribe" }),
            (Placeholder::Access, Some((it, _))) => Some(access_param(it)),
            (Placeholder::Qos, Some((it, _))) => Some(qos_param(it)),
            (Placeholder::Retain, Some((Operation::Publish { retain: true, .. }, _))) => Some("true"),
            (Placeholder::Retain, _) => Some("false"),
        };
        Some(text.unwrap_or_default().as_bytes().into())
    }

    /// Fills in the placeholders in one pass. `escape` appends a value in the form that its place needs.
    pub fn fill(&self, text: &str, escape: impl Fn(&[u8], &mut Vec<u8>)) -> Vec<u8> {
        let mut filled = Vec::with_capacity(text.len());
        for part in template::parts(text) {
            match part {
                Part::Text(text) | Part::Unknown(text) => filled.extend(text.as_bytes()),
                Part::Value(name, written) => match self.value(name) {
                    Some(value) => escape(&value, &mut filled),
                    None => filled.extend(written.as_bytes()),
                },
            }
        }
        filled
    }

    /// Fills in the placeholders of a text that is sent as one value.
    pub fn bytes(&self, text: &str) -> Vec<u8> {
        self.fill(text, |value, filled| filled.extend(value))
    }

    /// Like [`Values::bytes`]. Returns `None` if the text takes a password that is not UTF-8.
    pub fn text(&self, text: &str) -> Option<String> {
        String::from_utf8(self.bytes(text)).ok()
    }

    /// Fills in all texts and names of a JSON value.
    pub fn json(&self, template: &Value) -> Option<Value> {
        Some(match template {
            Value::String(text) => self.text(text)?.into(),
            Value::Array(items) => items.iter().map(|item| self.json(item)).collect::<Option<_>>()?,
            Value::Object(members) => {
                let member = |(name, value): (&String, &Value)| Some((self.text(name)?, self.json(value)?));
                Value::Object(members.iter().map(member).collect::<Option<_>>()?)
            }
            other => other.clone(),
        })
    }
}

/// Parses a setting that is a JSON object. The error does not quote it.
pub(super) fn json_object(setting: &str, text: Option<&str>) -> Result<Map<String, Value>, String> {
    let Some(text) = text.filter(|text| !text.is_empty()) else { return Ok(Map::new()) };
    serde_json::from_str(text).map_err(|_| format!("{setting} must be a JSON object"))
}

/// Returns a text as it is, and any other value as JSON.
pub(super) fn plain_text(value: &Value) -> Cow<'_, str> {
    value.as_str().map_or_else(|| value.to_string().into(), Cow::Borrowed)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_value_is_filled_in_once_and_only_where_the_request_has_it() {
        let mut client = ClientProfile::new("${username}\"".into(), None, "[::ffff:10.0.0.1]:1".parse().unwrap());
        client.attributes.insert("site", "7").unwrap();
        let text = "${clientid}|${username}|${password}|${topic}|${peerhost}|${client_attrs.site}|${$}{zone}|${x}";
        let login = Values::of_login(&client, Some(b"p"));
        assert_eq!(login.text(text).unwrap(), "${username}\"||p|${topic}|10.0.0.1|7|${zone}|${x}");
        let acl = Values::of_acl(&client, Operation::PUBLISH, "t");
        assert_eq!(
            acl.text("${password} ${topic} ${action} ${access} ${retain}").unwrap(),
            "${password} t publish 2 false"
        );
        assert_eq!(login.json(&json!({"a": ["${clientid}", 1]})), Some(json!({"a": ["${username}\"", 1]})));
        assert_eq!(Values::of_login(&client, Some(b"\xff")).text("${password}"), None);
    }
}
