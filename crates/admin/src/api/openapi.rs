//! The list of all paths, and the OpenAPI document that is made from the tables of endpoints and the types in them.
//!
//! The document describes the answers on the ports. Some answers on the Unix socket say more.

use std::borrow::Cow;
use std::marker::PhantomData;
use std::sync::Arc;

use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, Schema, SchemaGenerator, json_schema};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::answer::{Answer, Done, Gathered, GatheredMeta, PageMeta};
use super::endpoint::{Endpoint, endpoint_table};
use super::page::Listing;
use super::refusal::Result;
use super::request::Request;
use super::{Node, endpoints as all_endpoints};
use crate::http;

pub(super) fn endpoints<N: Node>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4" index, "Lists all paths." -> Vec<IndexRow>;
        GET "/api/v4/openapi.json" document, "Returns the OpenAPI document of these paths." -> Bare<Map<String, Value>>;
    }
}

/// `GET /`, with the names of 4.4.
#[derive(Serialize, JsonSchema)]
struct IndexRow {
    name: String,
    /// Below `/api/v4`. Its parameters are written as `:node`.
    path: String,
    method: String,
    descr: &'static str,
}

/// The types of the body and of the answer of an endpoint, and the fields of its query.
pub struct Types {
    body: Option<fn(&mut SchemaGenerator) -> Schema>,
    content: fn(&mut SchemaGenerator) -> Value,
    pub(super) has_pages: bool,
    pub(super) query: &'static [&'static str],
}

impl Types {
    pub fn of<T: Reply>() -> Types {
        Types { body: None, content: T::content, has_pages: T::HAS_PAGES, query: &[] }
    }

    pub fn body<T: JsonSchema>(self) -> Types {
        Types { body: Some(SchemaGenerator::subschema_for::<T>), ..self }
    }

    pub fn query(self, query: &'static [&'static str]) -> Types {
        Types { query, ..self }
    }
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
            json!(schemas.subschema_for::<GatheredMeta<'static>>());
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

impl<T: JsonSchema> Reply for Gathered<T> {
    fn content(schemas: &mut SchemaGenerator) -> Value {
        let meta = schemas.subschema_for::<GatheredMeta<'static>>();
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
fn enveloped(fields: Value) -> Value {
    let mut properties = json!({"code": {"type": "integer", "const": 0}});
    for (name, schema) in fields.as_object().into_iter().flatten() {
        properties[name] = schema.clone();
    }
    let required: Vec<&String> = properties.as_object().into_iter().flat_map(Map::keys).collect();
    let done = json!({"type": "object", "required": required, "properties": properties});
    json!({"application/json": {"schema": {"anyOf": [done, {"$ref": "#/components/schemas/Refusal"}]}}})
}

async fn index<N: Node>(_: Arc<N>, _: Request) -> Result<Answer> {
    let rows = all_endpoints::<N>().into_iter().filter_map(|row| {
        let path = row.path.strip_prefix("/api/v4").filter(|path| !path.is_empty())?;
        let path = path.replace('{', ":").replace('}', "");
        Some(IndexRow { name: name(&row)?, path, method: row.method.to_string(), descr: row.description })
    });
    Answer::data(&rows.collect::<Vec<_>>())
}

/// The name of an endpoint in 4.4, or else its id in the OpenAPI document.
fn name<N>(row: &Endpoint<N>) -> Option<String> {
    let start = format!("{} {} ", row.method, row.path);
    let classic = include_str!("names-of-4.4.txt").lines().find_map(|line| line.strip_prefix(&start));
    classic.map(str::to_owned).or_else(|| operation_id(row))
}

fn operation_id<N>(row: &Endpoint<N>) -> Option<String> {
    let words = row.path.strip_prefix("/api/v4")?.split(|c: char| !c.is_ascii_alphanumeric());
    let words = words.filter(|word| !word.is_empty()).map(|word| format!("_{word}")).collect::<String>();
    Some(format!("{}{words}", row.method.as_str().to_ascii_lowercase()))
}

async fn document<N: Node>(_: Arc<N>, request: Request) -> Result<Answer> {
    let is_here = |path| request.port.is_none_or(|kind| http::has_path(kind, path));
    let rows: Vec<_> = all_endpoints::<N>().into_iter().filter(|row| is_here(row.path)).collect();
    let mut document = describe(&rows);
    if request.port == Some(auth::AccountKind::User) {
        document["paths"]["/api/v4/auth"] = login_operations();
    }
    Ok(Answer::Json(document.to_string().into_bytes()))
}

/// The login of the dashboard. It belongs to the port, and is in no table of endpoints.
fn login_operations() -> Value {
    let text = json!({"type": "string"});
    let user = json!({"data": {"type": ["object", "null"], "properties": {"username": text, "role": text}}});
    let mut all = json!({});
    for (method, description, fields) in [
        ("post", "Checks the password of a user, and sets the cookie of a session.", user.clone()),
        ("get", "Returns the user of the cookie's session, or null.", user),
        ("delete", "Ends the cookie's session on all nodes.", json!({})),
    ] {
        all[method] = json!({
            "tags": ["accounts"],
            "operationId": format!("{method}_auth"),
            "description": description,
            "security": [],
            "responses": {"200": {"description": "The answer.", "content": enveloped(fields)}},
        });
    }
    let fields = json!({"username": text, "password": text});
    let body = json!({"type": "object", "required": ["username", "password"], "properties": fields});
    all["post"]["requestBody"] = json!({"required": true, "content": {"application/json": {"schema": body}}});
    all
}

fn describe<N>(rows: &[Endpoint<N>]) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut answers = settings.clone().for_serialize().into_generator();
    // A type may have more fields in an answer than a body needs. So bodies have schemas of their own.
    let in_place = settings.with(|settings| settings.inline_subschemas = true);
    let mut bodies = in_place.for_deserialize().into_generator();
    let mut paths = json!({});
    for row in rows {
        paths[row.path][row.method.as_str().to_ascii_lowercase()] = operation(row, &mut answers, &mut bodies);
    }
    let mut schemas = answers.take_definitions(true);
    schemas.insert("Refusal".to_owned(), json!({
        "type": "object",
        "description": "A refused request. Few refusals have a number; those of traces have a word in its place.",
        "required": ["message"],
        "properties": {"code": {"type": ["integer", "string"]}, "message": {"type": "string"}},
    }));
    json!({
        "openapi": "3.1.0",
        "info": {
            "title": "FlockMQ REST API",
            "version": env!("CARGO_PKG_VERSION"),
            "description": "The paths of EMQ X 4.4, and more. On the Unix socket some answers have further fields.",
        },
        "security": [{"basic": []}],
        "paths": paths,
        "components": {
            "schemas": schemas,
            "securitySchemes": {"basic": {"type": "http", "scheme": "basic"}},
            "responses": {"Unauthorized": {"description": "The login is missing or wrong."}},
        },
    })
}

/// The description of one endpoint. Its tag is the name of the file that has it.
fn operation<N>(row: &Endpoint<N>, answers: &mut SchemaGenerator, bodies: &mut SchemaGenerator) -> Value {
    let parts = row.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let mut parameters: Vec<Value> = parts
        .map(|name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}}))
        .collect();
    let pages: &[&str] = if row.types.has_pages { &["_page", "_limit"] } else { &[] };
    let of_query = |(names, schema): (&[&'static str], Value)| {
        let parameter = |name| json!({"name": name, "in": "query", "schema": schema});
        names.iter().map(parameter).collect::<Vec<_>>()
    };
    let queries =
        [(pages, json!({"type": "integer", "minimum": 0})), (row.types.query, json!({"type": "string"}))];
    parameters.extend(queries.into_iter().flat_map(of_query));
    let response = json!({"description": "The answer.", "content": (row.types.content)(answers)});
    let mut operation = json!({
        "tags": [row.topic.rsplit("::").next()],
        "description": row.description,
        "parameters": parameters,
        "responses": {"200": response},
    });
    if let Some(id) = operation_id(row) {
        operation["operationId"] = id.into();
    }
    if http::OPEN.contains(&row.path) {
        operation["security"] = json!([]);
    } else {
        operation["responses"]["401"] = json!({"$ref": "#/components/responses/Unauthorized"});
    }
    if let Some(body) = row.types.body {
        operation["requestBody"] =
            json!({"required": true, "content": {"application/json": {"schema": body(bodies)}}});
    }
    operation
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;
    use crate::api::fake::{FakeNode, Server};

    /// Calls `see` with each object in a JSON value.
    fn each_object(value: &Value, see: &mut impl FnMut(&Map<String, Value>)) {
        match value {
            Value::Array(items) => items.iter().for_each(|item| each_object(item, see)),
            Value::Object(fields) => {
                see(fields);
                fields.values().for_each(|field| each_object(field, see));
            }
            _ => {}
        }
    }

    #[test]
    fn the_document_has_all_paths_and_no_dangling_reference() {
        let document = Server::start(FakeNode::default()).get("/api/v4/openapi.json");
        let mut ids = BTreeSet::new();
        each_object(&document, &mut |fields| {
            if let Some(reference) = fields.get("$ref").and_then(Value::as_str) {
                assert!(document.pointer(&reference[1..]).is_some(), "{reference}");
            }
            if let Some(id) = fields.get("operationId") {
                assert!(ids.insert(id.to_string()), "{id} names two operations");
            }
        });
        for row in all_endpoints::<FakeNode>() {
            let operation = &document["paths"][row.path][row.method.as_str().to_ascii_lowercase()];
            assert_eq!(operation["description"], row.description, "{} {}", row.method, row.path);
        }
    }

    #[test]
    fn a_port_describes_only_its_own_paths() {
        let paths = |kind| {
            let rows = all_endpoints::<FakeNode>().into_iter();
            let rows: Vec<_> = rows.filter(|row| http::has_path(kind, row.path)).collect();
            describe(&rows)["paths"].take()
        };
        let (users, applications) = (paths(auth::AccountKind::User), paths(auth::AccountKind::Application));
        assert!(users["/api/v4/apps"].is_object() && users["/status"].is_null());
        assert!(applications["/api/v4/apps"].is_null() && applications["/status"].is_object());
    }
}
