//! One question to a back end, and the values of its placeholders: `${username}` in named sources, `%u` in plugins.

use std::borrow::Cow;

use config::template::{self, Part, Placeholder};
use model::access::Operation;
use model::endpoint::Protocol;
use serde_json::Value;

use super::ClientProfile;

/// A client and its request.
#[derive(Clone, Copy)]
pub struct Question<'a> {
    pub client: &'a ClientProfile,
    pub password: Option<&'a [u8]>,
    /// `None` for a login.
    pub acl: Option<(Operation, &'a str)>,
}

impl<'a> Question<'a> {
    pub fn of_login(client: &'a ClientProfile, password: Option<&'a [u8]>) -> Question<'a> {
        Question { client, password, acl: None }
    }

    pub fn of_acl(client: &'a ClientProfile, operation: Operation, topic: &'a str) -> Question<'a> {
        Question { client, password: None, acl: Some((operation, topic)) }
    }

    pub fn is_publish(&self) -> bool {
        self.acl.is_some_and(|(operation, _)| operation.is_publish())
    }

    /// Returns the value of a placeholder, or `None` if there is none. The password need not be a text, so it is left out.
    fn value(&self, placeholder: Placeholder<'_>) -> Option<Cow<'a, str>> {
        let client = self.client;
        Some(Cow::Borrowed(match placeholder {
            Placeholder::Password => return None,
            Placeholder::PeerHost => return Some(client.peer.ip().to_canonical().to_string().into()),
            Placeholder::Username => client.username.as_deref()?,
            Placeholder::ClientId => &client.client_id,
            Placeholder::CertCommonName => client.common_name.as_deref()?,
            Placeholder::CertSubject => client.subject.as_deref()?,
            Placeholder::CertPem => client.cert_pem.as_deref()?,
            Placeholder::Zone => &client.zone,
            Placeholder::Attribute(name) => client.attributes.get(name)?,
            Placeholder::Mountpoint => client.mountpoint.as_deref()?,
            Placeholder::ProtoName => Protocol::lowercase_name(client.gateway),
            Placeholder::Topic => self.acl?.1,
            Placeholder::Action if self.acl?.0.is_publish() => "publish",
            Placeholder::Action => "subscribe",
            Placeholder::Access if self.acl?.0.is_publish() => "2",
            Placeholder::Access => "1",
            Placeholder::Qos => ["0", "1", "2"][self.acl?.0.qos() as usize],
            Placeholder::Retain if matches!(self.acl?.0, Operation::Publish { retain: true, .. }) => "true",
            Placeholder::Retain => "false",
        }))
    }

    /// Like [`Question::value`], for the letter behind the `%` of a plugin. Each plugin knows only some of these letters.
    pub fn value_of_letter(&self, letter: char) -> Option<Cow<'a, str>> {
        self.value(match letter {
            'u' => Placeholder::Username,
            'c' => Placeholder::ClientId,
            'a' => Placeholder::PeerHost,
            'C' => Placeholder::CertCommonName,
            'd' => Placeholder::CertSubject,
            'm' => Placeholder::Mountpoint,
            'r' => Placeholder::ProtoName,
            't' => Placeholder::Topic,
            'A' => Placeholder::Access,
            'Q' => Placeholder::Qos,
            'R' => return Some(if self.value(Placeholder::Retain)? == "true" { "1" } else { "0" }.into()),
            'p' => return Some(self.client.listener_port.to_string().into()),
            _ => return None,
        })
    }

    /// Fills in the `${…}` in one pass. `escape` appends a value in the form that its place needs. A value that the client lacks
    /// is empty. A placeholder that is not for this kind of question stays as text.
    pub fn fill(&self, text: &str, escape: impl Fn(&[u8], &mut Vec<u8>)) -> Vec<u8> {
        use Placeholder::{Access, Action, Mountpoint, Password, ProtoName, Qos, Retain, Topic};
        let (mut filled, is_login) = (Vec::with_capacity(text.len()), self.acl.is_none());
        for part in template::parts(text) {
            match part {
                Part::Value(Password, _) if is_login => escape(self.password.unwrap_or_default(), &mut filled),
                Part::Value(Access | Action | Mountpoint | ProtoName | Qos | Retain | Topic, text) if is_login => {
                    filled.extend(text.as_bytes());
                }
                Part::Text(text) | Part::Unknown(text) | Part::Value(Password, text) => filled.extend(text.as_bytes()),
                Part::Value(name, _) => escape(self.value(name).unwrap_or_default().as_bytes(), &mut filled),
            }
        }
        filled
    }

    /// Fills in the placeholders of a text that is sent as one value.
    pub fn bytes(&self, text: &str) -> Vec<u8> {
        self.fill(text, |value, filled| filled.extend(value))
    }

    /// Like [`Question::bytes`]. Returns `None` if the text takes a password that is not UTF-8.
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

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_value_is_filled_in_once_and_only_where_the_request_has_it() {
        let mut client = ClientProfile::new("${username}\"".into(), None, "[::ffff:10.0.0.1]:1".parse().unwrap());
        client.attributes.insert("site", "7").unwrap();
        let text = "${clientid}|${username}|${password}|${topic}|${peerhost}|${client_attrs.site}|${$}{zone}|${x}";
        let login = Question::of_login(&client, Some(b"p"));
        assert_eq!(login.text(text).unwrap(), "${username}\"||p|${topic}|10.0.0.1|7|${zone}|${x}");
        let acl = Question::of_acl(&client, Operation::PUBLISH, "t");
        assert_eq!(
            acl.text("${password} ${topic} ${action} ${access} ${retain}").unwrap(),
            "${password} t publish 2 false"
        );
        assert_eq!(login.json(&json!({"a": ["${clientid}", 1]})), Some(json!({"a": ["${username}\"", 1]})));
        assert_eq!(Question::of_login(&client, Some(b"\xff")).text("${password}"), None);
    }
}
