//! The types that rows of endpoints name for their bodies and answers, with their schemas in the OpenAPI document.

use std::marker::PhantomData;

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde_json::{Map, Value, json};

use super::answer::{Done, PageMeta, SilentMeta};
use crate::rest::page::Listing;

/// The types of the request body and of the answer of an endpoint, and the names of its query parameters.
pub struct EndpointTypes {
    pub body: Option<fn(&mut SchemaGenerator) -> Schema>,
    pub content: fn(&mut SchemaGenerator) -> Value,
    pub has_pages: bool,
    pub query: &'static [&'static str],
}

impl EndpointTypes {
    pub const fn with_answer<T: AnswerSchema>() -> EndpointTypes {
        EndpointTypes { body: None, content: T::content, has_pages: T::HAS_PAGES, query: &[] }
    }

    pub const fn with_body<T: JsonSchema>(self) -> EndpointTypes {
        EndpointTypes { body: Some(SchemaGenerator::subschema_for::<T>), ..self }
    }

    /// Returns the names of the fields of an item, if the answer is a list.
    pub fn item_fields(&self) -> Option<Vec<String>> {
        let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
        let mut content = (self.content)(&mut settings.for_serialize().into_generator());
        let data = &success(&mut content)["properties"]["data"];
        (data["type"] == "array").then(|| schema_field_names(&data["items"]))
    }

    pub const fn with_query(self, query: &'static [&'static str]) -> EndpointTypes {
        EndpointTypes { query, ..self }
    }
}

/// Returns the field names of an object schema, including those of its `anyOf`, `oneOf` and `allOf` variants.
fn schema_field_names(schema: &Value) -> Vec<String> {
    let forms = ["anyOf", "oneOf", "allOf"].into_iter().filter_map(|word| schema[word].as_array()).flatten();
    let own = schema["properties"].as_object().into_iter().flat_map(Map::keys).cloned();
    own.chain(forms.flat_map(schema_field_names)).collect()
}

/// The answer type of an endpoint in the OpenAPI document. Every `JsonSchema` type implements it, as the type of `data`.
pub trait AnswerSchema {
    /// True if `_page` and `_limit` select a part of the list.
    const HAS_PAGES: bool = false;

    /// The schemas of the answer by its content type.
    fn content(schemas: &mut SchemaGenerator) -> Value;
}

impl<T: JsonSchema> AnswerSchema for T {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        data_content(schemas.subschema_for::<T>(), schemas)
    }
}

fn data_content(data: Schema, schemas: &mut SchemaGenerator) -> Value {
    let mut content = envelope_schema(json!({"data": data}));
    // `meta` is optional: it is present only if a member has not answered.
    success(&mut content)["properties"]["meta"] = schemas.subschema_for::<SilentMeta>().into();
    content
}

fn list_content(meta: Schema, item: Schema) -> Value {
    envelope_schema(json!({"data": {"type": "array", "items": item}, "meta": meta}))
}

/// Returns the schema of the JSON of a request that succeeds.
pub fn success(content: &mut Value) -> &mut Value {
    &mut content["application/json"]["schema"]["anyOf"][0]
}

impl AnswerSchema for Done {
    fn content(_: &mut SchemaGenerator) -> Value {
        envelope_schema(json!({}))
    }
}

impl<T: JsonSchema> AnswerSchema for Listing<T> {
    const HAS_PAGES: bool = true;

    fn content(schemas: &mut SchemaGenerator) -> Value {
        list_content(schemas.subschema_for::<PageMeta>(), schemas.subschema_for::<T>())
    }
}

/// An answer with items from all running nodes, and the names of the members that have not answered.
pub struct ClusterWideAnswer<T>(PhantomData<T>);

impl<T: JsonSchema> AnswerSchema for ClusterWideAnswer<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        list_content(schemas.subschema_for::<SilentMeta>(), schemas.subschema_for::<T>())
    }
}

/// An answer that always has `code`, and has `data` only for some requests.
pub struct OptionalData<T>(PhantomData<T>);

impl<T: JsonSchema> AnswerSchema for OptionalData<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        let mut content = T::content(schemas);
        success(&mut content)["required"] = json!(["code"]);
        content
    }
}

/// An answer that may have `warnings` beside its data.
pub struct WithWarnings<T>(PhantomData<T>);

impl<T: AnswerSchema> AnswerSchema for WithWarnings<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        let mut content = T::content(schemas);
        let properties = &mut success(&mut content)["properties"];
        let done = json!({"type": "object", "properties": {"result": {"type": "string"}}, "required": ["result"]});
        properties["data"] = match properties["data"].take() {
            Value::Null => done,
            data => json!({"anyOf": [data, done]}),
        };
        content
    }
}

/// JSON, or plain text if the request asks for it.
pub struct JsonOrText<T>(PhantomData<T>);

impl<T: JsonSchema> AnswerSchema for JsonOrText<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        let mut content = T::content(schemas);
        content["text/plain"] = Text::content(schemas)["text/plain"].take();
        content
    }
}

/// JSON, or CSV if the request asks for it.
pub struct JsonOrCsv<T>(PhantomData<T>);

impl<T: AnswerSchema> AnswerSchema for JsonOrCsv<T> {
    const HAS_PAGES: bool = T::HAS_PAGES;

    fn content(schemas: &mut SchemaGenerator) -> Value {
        let mut content = T::content(schemas);
        content["text/csv"] = Text::content(schemas)["text/plain"].take();
        content
    }
}

/// An answer that is not wrapped in `code` and `data`, or an error.
pub struct WithoutEnvelope<T>(PhantomData<T>);

impl<T: JsonSchema> AnswerSchema for WithoutEnvelope<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        json!({"application/json": {"schema": {"anyOf": [schemas.subschema_for::<T>(), {"$ref": "#/components/schemas/Refusal"}]}}})
    }
}

/// An answer in plain text.
pub enum Text {}

impl AnswerSchema for Text {
    fn content(_: &mut SchemaGenerator) -> Value {
        json!({"text/plain": {"schema": {"type": "string"}}})
    }
}

/// A file, or a refusal. Common generators of clients know a file only as `application/octet-stream`.
fn download(media_type: &str) -> Value {
    let bytes = json!({"schema": {"type": "string", "format": "binary"}});
    let refusal = json!({"schema": {"$ref": "#/components/schemas/Refusal"}});
    json!({media_type: bytes, "application/octet-stream": bytes, "application/json": refusal})
}

/// A ZIP archive.
pub enum Archive {}

impl AnswerSchema for Archive {
    fn content(_: &mut SchemaGenerator) -> Value {
        download("application/zip")
    }
}

/// A tar file, compressed by Zstandard.
pub enum ZstdArchive {}

impl AnswerSchema for ZstdArchive {
    fn content(_: &mut SchemaGenerator) -> Value {
        download("application/zstd")
    }
}

/// A stream with one JSON object in each line.
pub enum JsonLines {}

impl AnswerSchema for JsonLines {
    fn content(_: &mut SchemaGenerator) -> Value {
        download("application/x-ndjson")
    }
}

/// One item, or a list of them.
#[derive(JsonSchema)]
#[schemars(untagged, inline, description = "")]
#[expect(dead_code, reason = "it only describes JSON")]
pub enum OneOrMore<T> {
    One(T),
    More(Vec<T>),
}

/// The schema of an answer that is an object, or `{}` if the requested object does not exist.
#[derive(JsonSchema)]
#[schemars(untagged, inline, description = "")]
#[expect(dead_code, reason = "it only describes JSON")]
pub enum ObjectOrEmpty<T> {
    Object(T),
    #[schemars(extend("maxProperties" = 0))]
    Empty {},
}

/// Returns the schema of an answer that is either the envelope with these fields or an error. Both have the status 200.
pub fn envelope_schema(fields: Value) -> Value {
    let mut properties = json!({"code": {"type": "integer", "const": 0}});
    for (name, schema) in fields.as_object().into_iter().flatten() {
        properties[name] = schema.clone();
    }
    let required: Vec<String> = properties.as_object().into_iter().flat_map(Map::keys).cloned().collect();
    properties["warnings"] = json!({"type": "array", "items": {"type": "string"}});
    let done = json!({"type": "object", "required": required, "properties": properties});
    json!({"application/json": {"schema": {"anyOf": [done, {"$ref": "#/components/schemas/Refusal"}]}}})
}
