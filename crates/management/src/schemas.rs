//! The schemas of payloads as the REST API, manifests and exports have them (decisions/rules.md#binary-payloads-and-schemas).

pub mod draft;
pub mod export;

use std::collections::BTreeMap;

use ::schemas::{Definition, Format, Registry, Schema};
use integration::schemas::Schemas;
use mqtt::tenant;
use node::RecordMap;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::refusal::Mistake;

const NAME_BYTES_MAX: usize = 64;

/// Checks the name of a schema, a stream or a queue.
pub(crate) fn check_entry_name(name: &str) -> Result<(), Mistake> {
    let is_plain = name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte));
    let is_valid = is_plain && name.starts_with(|c: char| c.is_ascii_alphanumeric()) && name.len() <= NAME_BYTES_MAX;
    let why = "letters, digits, -, _ and ., and begins with a letter or digit";
    is_valid.then_some(()).ok_or_else(|| ("name", format!("a name has up to {NAME_BYTES_MAX} {why}")))
}

#[derive(Clone, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(default, deny_unknown_fields)]
pub struct SchemaEntry {
    /// Up to 64 letters, digits, `-`, `_` and `.`.
    pub name: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    #[serde(rename = "type")]
    pub kind: SchemaType,
    /// The text of each `.proto` file, by the name with which it is imported.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub files: BTreeMap<String, String>,
    /// The message type of a payload. It may be left out if there is only one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub message: Option<String>,
    /// The payloads of this topic filter are shown as JSON.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub topic: Option<String>,
}

#[derive(Serialize, JsonSchema)]
pub struct ListedSchema {
    #[serde(flatten)]
    pub entry: SchemaEntry,
    /// The reason why it has no effect on this node.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub error: Option<String>,
}

#[derive(Clone, Copy, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum SchemaType {
    #[default]
    Protobuf,
    Cbor,
}

impl SchemaEntry {
    pub fn new(stored_name: &str, Definition { format, files, message, topic }: Definition) -> SchemaEntry {
        let (name, tenant) = (tenant::device_name(stored_name).to_owned(), tenant::of(stored_name).map(str::to_owned));
        let kind = if format == Format::Cbor { SchemaType::Cbor } else { SchemaType::Protobuf };
        SchemaEntry { name, tenant, kind, files, message, topic }
    }

    /// Returns the qualified name, and the compiled schema. This blocks.
    pub fn compile(self) -> Result<(String, Schema), Mistake> {
        let SchemaEntry { name, tenant, kind, files, message, topic } = self;
        check_entry_name(&name)?;
        if tenant.as_deref().is_some_and(|name| !tenant::is_valid_name(name)) {
            return Err(("tenant", "no tenant can have this name".to_owned()));
        }
        let format = if kind == SchemaType::Cbor { Format::Cbor } else { Format::Protobuf };
        let schema = Schema::compile(Definition { format, files, message, topic })?;
        Ok((tenant::stored_name(tenant.as_deref(), &name).into_owned(), schema))
    }
}

/// Decodes records, and returns each with its qualified name.
pub fn entries(all: &RecordMap) -> impl Iterator<Item = (&str, SchemaEntry)> {
    all.iter().filter_map(|(name, value)| Some((&**name, SchemaEntry::new(name, serde_json::from_slice(value).ok()?))))
}

/// Says so unless the platform or a tenant has a schema of this name, and whether one has a similar name.
pub fn missing<'a>(name: &str, all: impl Iterator<Item = &'a str>) -> Option<(String, bool)> {
    let (names, why) = (Vec::from_iter(all.map(tenant::device_name)), format!("there is no schema {name:.64}"));
    (!names.contains(&name)).then(|| match config::nearest_word(name, names.iter().copied()) {
        Some(near) => (format!("{why}; did you mean `{near}`?"), true),
        None => (why, false),
    })
}

/// Warns of each schema and message type that a statement names in vain.
pub fn rule_warnings(registry: &Registry, sql: &str, dialect: rules::Dialect) -> Vec<String> {
    let statement = sql.contains("schema_").then(|| rules::Statement::compile_in(dialect, sql).ok()).flatten();
    let fault = |(name, message): &(String, Option<String>)| match registry.0.get(name) {
        Some(schema) => schema.codec(message.as_deref()).err(),
        None => missing(name, registry.0.keys().map(String::as_str)).map(|(why, _)| why),
    };
    statement.iter().flat_map(|it| it.schemas()).filter_map(fault).collect()
}

/// A payload as a view shows it beside its bytes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Decoded {
    /// The payload as JSON text, if its topic has a schema or is one of Sparkplug. It is cut like the payload.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub json: Option<String>,
    /// The reason why such a payload does not decode.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub json_error: Option<String>,
}

impl Decoded {
    pub fn new(
        schemas: &Schemas,
        stored_topic: &str,
        payload: &[u8],
        received: mqtt::Epoch,
        bytes_max: usize,
    ) -> Decoded {
        match schemas.as_json(stored_topic, payload, received) {
            None => Decoded::default(),
            Some(Err(why)) => Decoded { json: None, json_error: Some(why) },
            Some(Ok(mut json)) => {
                json.truncate(json.floor_char_boundary(bytes_max));
                Decoded { json: Some(json), json_error: None }
            }
        }
    }
}
