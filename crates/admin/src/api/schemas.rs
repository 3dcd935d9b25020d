//! The endpoints of the schemas of payloads (decisions/rules.md#binary-payloads-and-schemas).

use ::schemas::Schema;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use management::Admin;
use management::access::records;
use management::manifest::settling::settle;
use management::refusal::run_blocking;
use management::schemas::draft::SchemaDraft;
use management::schemas::{Decoded, ListedSchema, SchemaEntry};
use mqtt::tenant;
use platform::Clock;
use serde_json::{Map, Value, json};
use tokio::sync::Mutex;

use crate::rest::answer::Done;
use crate::rest::request::parse_item;
use crate::rest::{Answer, Code, Endpoint, Refusal, Request, Result, endpoint_table};

/// Locked between the check of a change and its write.
static TURN: Mutex<()> = Mutex::const_new(());

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/payload_schemas" [Tenants] list, "Lists the schemas of payloads, without the texts of their files." -> Vec<ListedSchema>;
    POST "/api/v4/payload_schemas" [Tenants] create, "Creates a schema. Fields: name, type, files, message, topic." (SchemaEntry) -> SchemaEntry;
    GET "/api/v4/payload_schemas/{name}" [Tenants] show, "Returns a schema with its files." -> SchemaEntry;
    PUT "/api/v4/payload_schemas/{name}" [Tenants] update, "Replaces the given fields of a schema." (SchemaEntry) -> SchemaEntry;
    DELETE "/api/v4/payload_schemas/{name}" [Tenants] delete, "Deletes a schema that no rule names." -> Done;
    GET "/api/v4/decoded_payload" decode, "Returns a payload in Base64 as JSON, if its topic has a schema or is one of Sparkplug." -> Decoded where ["topic", "payload"];
};

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let draft = SchemaDraft::new(&admin.node);
    let own = draft.names().filter(|name| request.namespace.includes(tenant::of(name)));
    let mut all = Vec::from_iter(own.filter_map(|name| {
        Some(ListedSchema {
            entry: SchemaEntry::new(name, draft.get(name)?),
            error: admin.integration.schemas.error(name),
        })
    }));
    all.iter_mut().flat_map(|it| it.entry.files.values_mut()).for_each(String::clear);
    Answer::data(&all)
}

fn find(admin: &Admin, request: &Request) -> Result<(String, SchemaEntry)> {
    let name = request.path_part("name");
    let stored = request.namespace.qualify(&name).to_string();
    let definition = SchemaDraft::new(&admin.node).get(&stored);
    let definition = definition.ok_or_else(|| Refusal::not_found(format!("there is no schema {name}")))?;
    Ok((stored.clone(), SchemaEntry::new(&stored, definition)))
}

async fn show(admin: &Admin, request: Request) -> Result<Answer> {
    Answer::data(&find(admin, &request)?.1)
}

async fn decode(admin: &Admin, request: Request) -> Result<Answer> {
    let (schemas, topic) = (admin.integration.schemas.clone(), request.query("topic").unwrap_or_default().to_owned());
    let payload = STANDARD.decode(request.query("payload").unwrap_or_default());
    let payload = payload.map_err(|_| Refusal::bad_parameter("payload must be Base64"))?;
    Answer::data(&run_blocking(move || Decoded::new(&schemas, &topic, &payload, Clock::epoch(), usize::MAX)).await?)
}

async fn compile(fields: Value) -> Result<(String, Schema)> {
    let entry: SchemaEntry = parse_item(fields)?;
    run_blocking(move || entry.compile()).await?.map_err(|(_, why)| Refusal::bad_parameter(why))
}

async fn create(admin: &Admin, request: Request) -> Result<Answer> {
    let (fields, _turn) = (super::tenants::body_with_owner(admin, &request)?, TURN.lock().await);
    let (name, schema) = compile(fields).await?;
    if SchemaDraft::new(&admin.node).get(&name).is_some() {
        let why = format!("the schema {} exists already", tenant::device_name(&name));
        return Err(Refusal::new(Code::BadRequest, "already_exists", why));
    }
    write(admin, &name, Some(&schema)).await?;
    Answer::data(&SchemaEntry::new(&name, schema.definition))
}

async fn update(admin: &Admin, request: Request) -> Result<Answer> {
    let (_turn, (name, old)) = (TURN.lock().await, find(admin, &request)?);
    let mut fields = json!(old);
    request.body::<Map<String, Value>>()?.into_iter().for_each(|(field, value)| fields[field] = value);
    let (new_name, schema) = compile(fields).await?;
    if new_name != name {
        return Err(Refusal::bad_parameter("the name and the tenant cannot change"));
    }
    write(admin, &name, Some(&schema)).await?;
    Answer::data(&SchemaEntry::new(&name, schema.definition))
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let (_turn, (name, _)) = (TURN.lock().await, find(admin, &request)?);
    write(admin, &name, None).await?;
    Answer::ok()
}

/// Returns when the running nodes have the change.
async fn write(admin: &Admin, name: &str, new: Option<&Schema>) -> Result<()> {
    let (tables, mut draft) = (admin.rules.lock().await?, SchemaDraft::new(&admin.node));
    draft.set(name, new, tables.rules.by_id.values()).map_err(|why| Refusal::new(Code::BadRequest, "in_use", why))?;
    draft.check_limits().map_err(|(_, why)| Refusal::bad_parameter(why))?;
    records::write_many(&admin.node, draft.into_writes()).await?;
    drop(tables);
    admin.integration.schemas.update().await;
    settle(admin, Vec::new()).await.map(drop)
}
