//! The types that rows of endpoints name for their bodies and answers, with their schemas in the OpenAPI document.

use std::borrow::Cow;
use std::marker::PhantomData;

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde_json::{Map, Value, json};

use super::answer::{Done, PageMeta, SilentMeta};
use super::page::Listing;

/// The types of the body and of the answer of an endpoint, and the fields of its query.
pub struct Types {
    pub body: Option<fn(&mut SchemaGenerator) -> Schema>,
    pub content: fn(&mut SchemaGenerator) -> Value,
    pub has_pages: bool,
    pub query: &'static [&'static str],
}

impl Types {
    pub const fn of<T: Reply>() -> Types {
        Types { body: None, content: T::content, has_pages: T::HAS_PAGES, query: &[] }
    }

    pub const fn body<T: JsonSchema>(self) -> Types {
        Types { body: Some(SchemaGenerator::subschema_for::<T>), ..self }
    }

    /// Returns the names of the fields of an item, if the answer is a list.
    pub fn item_fields(&self) -> Option<Vec<String>> {
        let settings = SchemaSettings::draft2020_12().with(|settings| settings.inline_subschemas = true);
        let content = (self.content)(&mut settings.for_serialize().into_generator());
        let data = &content["application/json"]["schema"]["anyOf"][0]["properties"]["data"];
        (data["type"] == "array").then(|| fields_of(&data["items"]))
    }

    pub const fn query(self, query: &'static [&'static str]) -> Types {
        Types { query, ..self }
    }
}

/// Returns the fields of an object, in any of its forms.
fn fields_of(schema: &Value) -> Vec<String> {
    let forms = ["anyOf", "oneOf", "allOf"].into_iter().filter_map(|word| schema[word].as_array()).flatten();
    let own = schema["properties"].as_object().into_iter().flat_map(Map::keys).cloned();
    own.chain(forms.flat_map(fields_of)).collect()
}

/// The type of an answer. Types of `data` have this trait by their schema.
pub trait Reply {
    /// True if `_page` and `_limit` select a part of the list.
    const HAS_PAGES: bool = false;

    /// The schemas of the answer by its content type.
    fn content(schemas: &mut SchemaGenerator) -> Value;
}

impl<T: JsonSchema> Reply for T {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        let mut content = enveloped(json!({"data": schemas.subschema_for::<T>()}));
        // It is there only if the part of a member is missing.
        content["application/json"]["schema"]["anyOf"][0]["properties"]["meta"] =
            json!(schemas.subschema_for::<SilentMeta<'static>>());
        content
    }
}

impl Reply for Done {
    fn content(_: &mut SchemaGenerator) -> Value {
        enveloped(json!({}))
    }
}

impl<T: JsonSchema> Reply for Listing<T> {
    const HAS_PAGES: bool = true;

    fn content(schemas: &mut SchemaGenerator) -> Value {
        let meta = schemas.subschema_for::<PageMeta<'static>>();
        enveloped(json!({"data": schemas.subschema_for::<Vec<T>>(), "meta": meta}))
    }
}

/// Items of all running nodes, with the names of the silent members.
pub struct OfCluster<T>(PhantomData<T>);

impl<T: JsonSchema> Reply for OfCluster<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        let meta = schemas.subschema_for::<SilentMeta<'static>>();
        enveloped(json!({"data": schemas.subschema_for::<Vec<T>>(), "meta": meta}))
    }
}

/// `code` and, after some requests, `data`.
pub struct OrDone<T>(PhantomData<T>);

impl<T: JsonSchema> Reply for OrDone<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        let mut content = T::content(schemas);
        content["application/json"]["schema"]["anyOf"][0]["required"] = json!(["code"]);
        content
    }
}

/// An answer that may have `warnings` beside its data.
pub struct Warned<T>(PhantomData<T>);

impl<T: Reply> Reply for Warned<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        let mut content = T::content(schemas);
        let properties = &mut content["application/json"]["schema"]["anyOf"][0]["properties"];
        let done =
            json!({"type": "object", "properties": {"result": {"type": "string"}}, "required": ["result"]});
        properties["data"] = match properties["data"].take() {
            Value::Null => done,
            data => json!({"anyOf": [data, done]}),
        };
        content
    }
}

/// JSON, or plain text if the request asks for it.
pub struct OrText<T>(PhantomData<T>);

impl<T: JsonSchema> Reply for OrText<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        let mut content = T::content(schemas);
        content["text/plain"] = Text::content(schemas)["text/plain"].take();
        content
    }
}

/// An answer without `code` and `data`, or a refusal.
pub struct Bare<T>(PhantomData<T>);

impl<T: JsonSchema> Reply for Bare<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        json!({"application/json": {"schema": {"anyOf": [schemas.subschema_for::<T>(), {"$ref": "#/components/schemas/Refusal"}]}}})
    }
}

/// An answer in plain text.
pub enum Text {}

impl Reply for Text {
    fn content(_: &mut SchemaGenerator) -> Value {
        json!({"text/plain": {"schema": {"type": "string"}}})
    }
}

/// A ZIP archive.
pub enum Archive {}

impl Reply for Archive {
    fn content(_: &mut SchemaGenerator) -> Value {
        json!({"application/zip": {}})
    }
}

/// One item, or a list of them.
pub struct OneOrMore<T>(PhantomData<T>);

impl<T: JsonSchema> JsonSchema for OneOrMore<T> {
    fn schema_name() -> Cow<'static, str> {
        format!("OneOrMore_{}", T::schema_name()).into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(schemas: &mut SchemaGenerator) -> Schema {
        let (one, more) = (schemas.subschema_for::<T>(), schemas.subschema_for::<Vec<T>>());
        json_schema!({"anyOf": [one, more]})
    }
}

/// An object, or `{}` if there is none of that name.
pub struct OrNothing<T>(PhantomData<T>);

impl<T: JsonSchema> JsonSchema for OrNothing<T> {
    fn schema_name() -> Cow<'static, str> {
        format!("OrNothing_{}", T::schema_name()).into()
    }

    fn inline_schema() -> bool {
        true
    }

    fn json_schema(schemas: &mut SchemaGenerator) -> Schema {
        json_schema!({"anyOf": [schemas.subschema_for::<T>(), {"type": "object", "maxProperties": 0}]})
    }
}

/// The envelope with these fields, or a refusal: both have the status 200.
pub fn enveloped(fields: Value) -> Value {
    let mut properties = json!({"code": {"type": "integer", "const": 0}});
    for (name, schema) in fields.as_object().into_iter().flatten() {
        properties[name] = schema.clone();
    }
    let required: Vec<String> = properties.as_object().into_iter().flat_map(Map::keys).cloned().collect();
    properties["warnings"] = json!({"type": "array", "items": {"type": "string"}});
    let done = json!({"type": "object", "required": required, "properties": properties});
    json!({"application/json": {"schema": {"anyOf": [done, {"$ref": "#/components/schemas/Refusal"}]}}})
}
