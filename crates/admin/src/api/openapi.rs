//! The list of all paths, and the OpenAPI document that is made from the tables of endpoints and the types in them.
//!
//! The document describes the answers on the HTTP ports. Some answers on the Unix socket have more fields.

use management::Admin;
use management::namespace::TENANT_PARAMETER;
use schemars::generate::SchemaSettings;
use schemars::{JsonSchema, SchemaGenerator};
use serde::Serialize;
use serde_json::{Map, Value, json};

use super::topics::{EndpointGroup, TOPICS, endpoints};
use crate::http::paths::{OPEN, is_path_available};
use crate::http::preferences::STRICT;
use crate::rest::endpoint::Audience;
use crate::rest::schema::{WithoutEnvelope, envelope_schema};
use crate::rest::{Answer, Endpoint, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4" index, "Lists all paths." -> Vec<IndexRow>;
    GET "/api/v4/openapi.json" document, "Returns the OpenAPI document of these paths." -> WithoutEnvelope<Map<String, Value>>;
};

/// `GET /`, with the names of 4.4.
#[derive(Serialize, JsonSchema)]
struct IndexRow {
    name: String,
    /// Below `/api/v4`. Its parameters are written as `:node`.
    path: String,
    method: String,
    descr: &'static str,
}

async fn index(_: &Admin, _: Request) -> Result<Answer> {
    let rows = endpoints().filter_map(|row| {
        let path = row.path.strip_prefix("/api/v4").filter(|path| !path.is_empty())?;
        let path = path.replace('{', ":").replace('}', "");
        Some(IndexRow { name: endpoint_name(row)?, path, method: row.method.to_string(), descr: row.description })
    });
    Answer::items(rows)
}

/// Returns the name of an endpoint in EMQ X 4.4, or else its operation id in the OpenAPI document.
fn endpoint_name(row: &Endpoint) -> Option<String> {
    let start = format!("{} {} ", row.method, row.path);
    let classic = include_str!("names-of-4.4.txt").lines().find_map(|line| line.strip_prefix(&start));
    classic.map(str::to_owned).or_else(|| operation_id(row))
}

fn operation_id(row: &Endpoint) -> Option<String> {
    let words = row.path.strip_prefix("/api/v4")?.split(|c: char| !c.is_ascii_alphanumeric());
    let words = words.filter(|word| !word.is_empty()).map(|word| format!("_{word}")).collect::<String>();
    Some(format!("{}{words}", row.method.as_str().to_ascii_lowercase()))
}

async fn document(_: &Admin, request: Request) -> Result<Answer> {
    let mut document = build_document(request.port);
    if request.port == Some(auth::AccountKind::User) {
        document["paths"]["/api/v4/auth"] = login_operations();
    }
    Ok(Answer::Json(document.to_string().into_bytes()))
}

/// Describes the login operations of the dashboard. Its port handles them directly, so they are in no table of endpoints.
fn login_operations() -> Value {
    let text = json!({"type": "string"});
    let user =
        json!({"data": {"type": ["object", "null"], "properties": {"username": text, "role": text, "tenant": text}}});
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
            "responses": {"200": {"description": "The answer.", "content": envelope_schema(fields)}},
        });
    }
    let fields = json!({"username": text, "password": text});
    let body = json!({"type": "object", "required": ["username", "password"], "properties": fields});
    all["post"]["requestBody"] = json!({"required": true, "content": {"application/json": {"schema": body}}});
    all
}

/// Builds the OpenAPI document for the paths of an HTTP port, or with `None` of the Unix socket.
fn build_document(port: Option<auth::AccountKind>) -> Value {
    let settings = SchemaSettings::draft2020_12().with(|settings| {
        settings.definitions_path = "/components/schemas".into();
        settings.meta_schema = None;
    });
    let mut answers = settings.clone().for_serialize().into_generator();
    // A type may have more fields in an answer than a request body needs. So request bodies have separate schemas.
    let in_place = settings.with(|settings| settings.inline_subschemas = true);
    let mut bodies = in_place.for_deserialize().into_generator();
    let mut paths = json!({});
    for EndpointGroup(tag, rows, _) in TOPICS {
        for row in rows.iter().filter(|row| port.is_none_or(|kind| is_path_available(kind, row.path))) {
            paths[row.path][row.method.as_str().to_ascii_lowercase()] =
                operation_json(tag, row, &mut answers, &mut bodies);
        }
    }
    let mut schemas = answers.take_definitions(true);
    schemas.insert(
        "Refusal".to_owned(),
        json!({
            "type": "object",
            "description": "A refused request. Few refusals have a number; those of traces have a word in its place.",
            "required": ["message"],
            "properties": {
                "code": {"type": ["integer", "string"]},
                "message": {"type": "string"},
                "error": {"type": "string", "description": "A word for the cause, with `Prefer: handling=strict`."},
                "line": {"type": "integer", "description": "Of a syntax error in a rule, from 1."},
                "column": {"type": "integer"},
                "warnings": {"type": "array", "items": {"type": "string"}, "description": "Of a tested statement."},
                "cause": {"type": "string", "description": "Of a failed test of a resource."},
            },
        }),
    );
    let refusal = json!({"schema": {"$ref": "#/components/schemas/Refusal"}});
    let content = json!({"application/json": refusal, "text/plain": {"schema": {"type": "string"}}});
    let mut document = json!({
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
            "parameters": {"Prefer": {
                "name": "Prefer",
                "in": "header",
                "description": "Without it, most refusals have the status 200.",
                "schema": {"type": "string", "default": STRICT},
            }},
            "responses": {
                "Unauthorized": {"description": "The login is missing or wrong."},
                "Forbidden": {"description": "The role or the tenant of the account does not allow it."},
                "TooManyRequests": {"description": "Retry-After has the seconds to wait."},
                "Refused": {"description": "The request is malformed, or refused with `Prefer: handling=strict`.", "content": content},
            },
        },
    });
    replace_true_schemas(&mut document);
    document
}

/// Replaces the schema `true` by `{}`. Both allow any value, but common generators of clients refuse the first.
fn replace_true_schemas(value: &mut Value) {
    let replace = |schema: &mut Value| *schema = if *schema == true { json!({}) } else { schema.take() };
    match value {
        Value::Array(items) => items.iter_mut().for_each(replace_true_schemas),
        Value::Object(fields) => {
            for (name, field) in fields {
                match (name.as_str(), &mut *field) {
                    ("items" | "schema", schema) => replace(schema),
                    ("properties", Value::Object(schemas)) => schemas.values_mut().for_each(replace),
                    ("anyOf" | "oneOf" | "prefixItems", Value::Array(schemas)) => schemas.iter_mut().for_each(replace),
                    _ => {}
                }
                replace_true_schemas(field);
            }
        }
        _ => {}
    }
}

/// Returns the OpenAPI operation object of one endpoint.
fn operation_json(tag: &str, row: &Endpoint, answers: &mut SchemaGenerator, bodies: &mut SchemaGenerator) -> Value {
    let parts = row.path.split('/').filter_map(|part| part.strip_prefix('{')?.strip_suffix('}'));
    let mut parameters: Vec<Value> =
        parts.map(|name| json!({"name": name, "in": "path", "required": true, "schema": {"type": "string"}})).collect();
    let pages: &[&str] = if row.types.has_pages { &["_page", "_limit"] } else { &[] };
    let of_query = |(names, schema): (&[&'static str], Value)| {
        let parameter = |name| json!({"name": name, "in": "query", "schema": schema});
        names.iter().map(parameter).collect::<Vec<_>>()
    };
    let queries = [(pages, json!({"type": "integer", "minimum": 0})), (row.types.query, json!({"type": "string"}))];
    parameters.extend(queries.into_iter().flat_map(of_query));
    let is_for_tenants = row.audience == Audience::Tenants;
    if is_for_tenants {
        parameters.push(json!({"name": TENANT_PARAMETER, "in": "query", "schema": {"type": "string"}}));
    }
    parameters.extend(row.path.starts_with("/api/v4").then(|| json!({"$ref": "#/components/parameters/Prefer"})));
    let response = json!({"description": "The answer.", "content": (row.types.content)(answers)});
    let mut operation = json!({
        "tags": [tag],
        "description": row.description,
        "parameters": parameters,
        "x-open-to-tenants": is_for_tenants,
        "responses": {"200": response},
    });
    if let Some(id) = operation_id(row) {
        operation["operationId"] = id.into();
    }
    if OPEN.contains(&row.path) {
        operation["security"] = json!([]);
    } else {
        operation["responses"]["401"] = json!({"$ref": "#/components/responses/Unauthorized"});
    }
    for (status, name) in [("403", "Forbidden"), ("429", "TooManyRequests"), ("4XX", "Refused"), ("5XX", "Refused")] {
        operation["responses"][status] = json!({"$ref": format!("#/components/responses/{name}")});
    }
    if let Some(body) = row.types.body {
        operation["requestBody"] = json!({"required": true, "content": {"application/json": {"schema": body(bodies)}}});
    }
    operation
}

#[cfg(test)]
mod tests {
    use super::*;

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
        let document = build_document(None);
        let mut ids = std::collections::BTreeSet::new();
        each_object(&document, &mut |fields| {
            if let Some(reference) = fields.get("$ref").and_then(Value::as_str) {
                assert!(document.pointer(&reference[1..]).is_some(), "{reference}");
            }
            if let Some(id) = fields.get("operationId") {
                assert!(ids.insert(id.to_string()), "{id} names two operations");
            }
        });
        for row in endpoints() {
            let operation = &document["paths"][row.path][row.method.as_str().to_ascii_lowercase()];
            assert_eq!(operation["description"], row.description, "{} {}", row.method, row.path);
        }
    }

    #[test]
    fn a_port_describes_only_its_own_paths() {
        let paths = |kind| build_document(Some(kind))["paths"].take();
        let (users, applications) = (paths(auth::AccountKind::User), paths(auth::AccountKind::Application));
        assert!(users["/api/v4/apps"].is_object() && users["/status"].is_null());
        assert!(applications["/api/v4/apps"].is_null() && applications["/status"].is_object());
    }
}
