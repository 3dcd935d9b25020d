//! The definition of a schema, and the compiled schemas of a cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use mqtt::tenant;
use serde::{Deserialize, Serialize};

use crate::compile::compile;
use crate::messages::Messages;

/// Its JSON is the value of a replicated record.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Definition {
    pub format: Format,
    /// The text of each `.proto` file, by its name.
    pub files: BTreeMap<String, String>,
    /// The type of a payload. A schema with only one type needs none.
    pub message: Option<String>,
    /// The topics whose payloads are shown by it, without the prefix of its tenant.
    pub topic: Option<String>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Format {
    Protobuf,
    Cbor,
}

#[derive(Debug)]
pub struct Schema {
    pub definition: Definition,
    pub messages: Messages,
    usual: Option<usize>,
}

/// The way in which one payload is decoded and encoded.
#[derive(Clone, Copy, Debug)]
pub enum Codec<'a> {
    Protobuf(&'a Messages, usize),
    Cbor,
}

impl Schema {
    /// An error has the field of the definition, and the cause.
    pub fn compile(definition: Definition) -> Result<Schema, (&'static str, String)> {
        if definition.topic.as_ref().is_some_and(|it| !mqtt::topic::valid_filter(it, None) || it.len() > 1_024) {
            return Err(("topic", "topic must be a topic filter of up to 1024 bytes, such as dev/+/data".into()));
        }
        if definition.format == Format::Cbor {
            let is_plain = definition.files.is_empty() && definition.message.is_none();
            let schema = Schema { definition, messages: Messages::default(), usual: None };
            return is_plain.then_some(schema).ok_or(("type", "CBOR needs neither files nor a message".into()));
        }
        let messages = compile(&definition.files).map_err(|why| ("files", why))?;
        let usual = match (&definition.message, &messages.own[..]) {
            (_, []) => return Err(("files", "the files define no message".into())),
            (Some(name), _) => Some(messages.find(name).map_err(|why| ("message", why))?),
            (None, [only]) => Some(*only),
            (None, _) if definition.topic.is_none() => None,
            (None, _) => return Err(("message", format!("a topic needs its message: {}", messages.first_names()))),
        };
        Ok(Schema { definition, messages, usual })
    }

    #[inline]
    pub fn codec(&self, message: Option<&str>) -> Result<Codec<'_>, String> {
        let at = match message {
            _ if self.definition.format == Format::Cbor => return Ok(Codec::Cbor),
            Some(name) if message != self.definition.message.as_deref() => self.messages.find(name)?,
            _ => self.usual.ok_or_else(|| format!("name one of the messages {}", self.messages.first_names()))?,
        };
        Ok(Codec::Protobuf(&self.messages, at))
    }
}

/// The schemas by their qualified names.
#[derive(Clone, Debug, Default)]
pub struct Registry(pub BTreeMap<String, Arc<Schema>>);

impl Registry {
    /// The schema that a rule means for a message of this topic: that of the platform, or else that of the topic's tenant.
    #[inline]
    pub fn named(&self, name: &str, topic: &str) -> Option<&Schema> {
        let of_tenant = || self.0.get(&tenant::qualify(tenant::of(topic)?, name));
        self.0.get(name).or_else(of_tenant).filter(|_| !tenant::is_reserved(name)).map(|it| &**it)
    }

    /// The first schema by name whose filter matches. The schemas of the topic's tenant come before the platform's.
    pub fn for_topic(&self, topic: &str) -> Option<&Schema> {
        let find = |owner: Option<&str>, topic: &str| {
            let mut own = self.0.iter().filter(|(name, _)| tenant::of(name) == owner).map(|(_, it)| &**it);
            own.find(|it| it.definition.topic.as_ref().is_some_and(|filter| mqtt::topic::matches(filter, topic)))
        };
        tenant::split(topic).and_then(|(owner, own)| find(Some(owner), own)).or_else(|| find(None, topic))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_schema_of_a_tenant_sees_only_its_topics() {
        let schema = |(name, topic): (String, &str)| {
            let definition =
                Definition { format: Format::Cbor, files: BTreeMap::new(), message: None, topic: Some(topic.into()) };
            (name, Arc::new(Schema::compile(definition).unwrap()))
        };
        let (own, foreign) = (tenant::qualify("acme", "t"), tenant::qualify("beta", "t"));
        let all = [(tenant::qualify("acme", "a"), "#"), (tenant::qualify("acme", "b"), "x"), ("b".into(), "t")];
        let registry = Registry(all.into_iter().map(schema).collect());
        let topic_of = |found: Option<&Schema>| found.and_then(|it| it.definition.topic.clone());
        assert_eq!(
            [&own, &foreign, "t"].map(|it| topic_of(registry.for_topic(it))),
            [Some("#".into()), None, Some("t".into())]
        );
        assert_eq!([&own, &foreign, "t"].map(|it| registry.named("a", it).is_some()), [true, false, false]);
        assert_eq!(topic_of(registry.named("b", &own)), Some("t".into()));
        assert!(registry.named(&tenant::qualify("acme", "a"), &foreign).is_none());
    }
}
