//! The chains of authenticators: the global one, and that of each listener.

pub(super) mod status;

use auth::Kind;
use auth::masking::SourceFields;
use config::{NamedSource, Settings, SourcePurpose, SourceType};
use emqx5::access::{Chain, id_of, read_element, source_document};
use management::Admin;
use management::access::users;
use management::auth_sources::{self, Place};
use management::cluster_files::store_pem;
use serde_json::Value;

use super::{Error, Reply, Request, Result, Route, route_table};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "authentication" Viewer list, "Lists the authenticators in their order.";
    POST "authentication" Administrator create, "Adds an authenticator at the end.";
    PUT "authentication/order" Administrator reorder, "Puts all authenticators into a new order.";
    GET "authentication/{id}" Viewer show, "Returns an authenticator.";
    PUT "authentication/{id}" Administrator replace, "Replaces the settings of an authenticator.";
    DELETE "authentication/{id}" Administrator remove, "Removes an authenticator, with its built-in users.";
    PUT "authentication/{id}/position/{position}" Administrator move_to, "Moves an authenticator: front, rear, before:ID or after:ID.";
    GET "authentication/{id}/status" Viewer show_status, "Returns the state and the counters of an authenticator.";
    GET "listeners/{listener}/authentication" Viewer list, "Lists the authenticators of a listener.";
    POST "listeners/{listener}/authentication" Administrator create, "Adds an authenticator to a listener, which then asks only its own.";
    GET "listeners/{listener}/authentication/{id}" Viewer show, "Returns an authenticator of a listener.";
    PUT "listeners/{listener}/authentication/{id}" Administrator replace, "Replaces the settings of an authenticator of a listener.";
    DELETE "listeners/{listener}/authentication/{id}" Administrator remove, "Removes an authenticator of a listener.";
    PUT "listeners/{listener}/authentication/{id}/position/{position}" Administrator move_to, "Moves an authenticator of a listener.";
    GET "listeners/{listener}/authentication/{id}/status" Viewer show_status, "Returns the state and the counters of an authenticator of a listener.";
};

fn chain_of(settings: &Settings, request: &Request) -> Result<Chain> {
    let Some(id) = request.optional_path_part("listener") else { return Ok(Chain::global()) };
    let listener = settings.listeners.iter().map(|it| it.full_name()).find(|name| *name == format!("mqtt:{id}"));
    Ok(Chain { listener: listener.ok_or_else(|| Error::not_found(format!("Listener '{id}' does not exist")))? })
}

/// Returns the authenticator that the path names.
fn source_of<'a>(settings: &'a Settings, request: &Request) -> Result<&'a NamedSource> {
    let id = request.path_part("id");
    let found = with_id(&chain_of(settings, request)?.sources(settings), &id);
    found.ok_or_else(|| Error::not_found(format!("Authenticator '{id}' does not exist")))
}

/// Finds an authenticator by its id, or an ACL source by its type.
pub(super) fn with_id<'a>(sources: &[&'a NamedSource], id: &str) -> Option<&'a NamedSource> {
    sources.iter().copied().find(|source| id_of(source.purpose, source.kind) == id)
}

/// Parses `front`, `rear`, `before:ID` or `after:ID`.
pub(super) fn parse_place(sources: &[&NamedSource], position: &str) -> Result<Place> {
    let name = |id: &str| {
        with_id(sources, id).map(|it| it.name.clone()).ok_or_else(|| Error::not_found(format!("'{id}' does not exist")))
    };
    match position.split_once(':') {
        None if position == "front" => Ok(Place::First),
        None if position == "rear" => Ok(Place::Last),
        Some(("before", id)) => name(id).map(Place::Before),
        Some(("after", id)) => name(id).map(Place::After),
        _ => Err(Error::bad_request("the position is front, rear, before:ID or after:ID")),
    }
}

/// Applies a body such as `[{"id": "jwt"}, …]`, which must name each of the sources once.
pub(super) async fn apply_order(admin: &Admin, all: &[&NamedSource], field: &str, request: &Request) -> Result<Reply> {
    let body: Vec<Value> = request.body()?;
    let order: Vec<_> = body.iter().filter_map(|item| with_id(all, item[field].as_str()?)).collect();
    if body.len() != all.len() || !all.iter().all(|source| order.iter().any(|named| named.name == source.name)) {
        return Err(Error::bad_request(format!("the list must have the {field} of each source once")));
    }
    auth_sources::reorder(admin, &order, request.requester()).await?;
    Reply::no_content()
}

/// Translates an authenticator, or without a chain an ACL source. Certificates in the body become files on all nodes.
pub(super) async fn translate(
    admin: &Admin,
    mut body: Value,
    chain: Option<&Chain>,
) -> Result<(SourceType, SourceFields)> {
    let root = admin.node.settings().root.clone();
    body.as_object_mut().ok_or_else(|| Error::bad_request("the body must be an object"))?.remove("id");
    let read = |entry: &emqx5::Entry| read_element(entry, chain).map(|element| (element.kind, element.into_fields()));
    let translated = emqx5::translate_json(&body, &root, read).map_err(Error::bad_request)?;
    let (kind, mut fields) = translated.ok_or_else(|| Error::bad_request("this type is not available"))?;
    for (_, pem) in fields.iter_mut().filter(|(field, text)| field.starts_with("ssl.") && text.contains("-----BEGIN")) {
        *pem = store_pem(admin, pem).await.map_err(Error::bad_request)?;
    }
    Ok((kind, fields))
}

/// Returns `name`, or a variant of it if another source has it.
pub(super) fn free_name(settings: &Settings, purpose: SourcePurpose, name: &str) -> String {
    let mut names = [name.to_owned()].into_iter().chain((2..).map(|number: u32| format!("{name}_{number}")));
    names.find(|name| auth_sources::find(settings, purpose, name).is_err()).unwrap_or_default()
}

fn document(source: &NamedSource) -> Value {
    let mut document = source_document(source);
    document["id"] = id_of(source.purpose, source.kind).into();
    document
}

async fn list(admin: &Admin, request: Request) -> Result<Reply> {
    let settings = admin.node.settings();
    Reply::ok(&chain_of(&settings, &request)?.sources(&settings).into_iter().map(document).collect::<Vec<_>>())
}

async fn show(admin: &Admin, request: Request) -> Result<Reply> {
    Reply::ok(&document(source_of(&admin.node.settings(), &request)?))
}

async fn show_status(admin: &Admin, request: Request) -> Result<Reply> {
    let settings = admin.node.settings();
    status::reply(admin, source_of(&settings, &request)?).await
}

async fn create(admin: &Admin, request: Request) -> Result<Reply> {
    let (settings, purpose) = (admin.node.settings(), SourcePurpose::Login);
    let chain = chain_of(&settings, &request)?;
    let (kind, fields) = translate(admin, request.body()?, Some(&chain)).await?;
    let id = id_of(purpose, kind);
    if with_id(&chain.sources(&settings), &id).is_some() {
        return Err(Error::conflict(format!("Authenticator '{id}' already exist")));
    }
    let name = free_name(&settings, purpose, &chain.source_name(kind));
    auth_sources::create(admin, (purpose, &name), fields, Place::Last, request.requester()).await?;
    Reply::ok(&document(auth_sources::find(&admin.node.settings(), purpose, &name)?))
}

async fn replace(admin: &Admin, request: Request) -> Result<Reply> {
    let settings = admin.node.settings();
    let (chain, source) = (chain_of(&settings, &request)?, source_of(&settings, &request)?);
    let (kind, mut fields) = translate(admin, request.body()?, Some(&chain)).await?;
    if kind != source.kind {
        return Err(Error::bad_request("the mechanism and the backend of an authenticator cannot change"));
    }
    // EMQX 5 has no keys for these two, and a source from `/api/v4` may have other values.
    for field in ["listener", "group"] {
        fields.insert(field.to_owned(), source.fields().remove(field).unwrap_or_default());
    }
    let wanted = if fields.get("user_id").is_some_and(|it| it == "clientid") { Kind::ClientId } else { Kind::Username };
    auth_sources::replace(admin, source, fields, request.requester()).await?;
    if let Some(old) = source.built_in.as_ref().filter(|old| Kind::of_users(old) != wanted) {
        users::change_kind(&admin.node, &old.group, Kind::of_users(old), wanted).await?;
    }
    Reply::no_content()
}

async fn remove(admin: &Admin, request: Request) -> Result<Reply> {
    let settings = admin.node.settings();
    let source = source_of(&settings, &request)?;
    auth_sources::remove(admin, source, request.requester()).await?;
    let is_used = |group: &str| {
        let now = admin.node.settings();
        let has_plugin = group.is_empty() && now.modules.plugins.is_on("emqx_auth_mnesia");
        has_plugin || now.back_ends.built_in(SourcePurpose::Login).any(|(_, other)| other.group == group)
    };
    if let Some(old) = source.built_in.as_ref().filter(|old| !is_used(&old.group)) {
        users::delete_group(&admin.node, &old.group).await?;
    }
    Reply::no_content()
}

async fn move_to(admin: &Admin, request: Request) -> Result<Reply> {
    let settings = admin.node.settings();
    let source = source_of(&settings, &request)?;
    let place = parse_place(&chain_of(&settings, &request)?.sources(&settings), &request.path_part("position"))?;
    auth_sources::move_to(admin, source, &place, request.requester()).await?;
    Reply::no_content()
}

async fn reorder(admin: &Admin, request: Request) -> Result<Reply> {
    let settings = admin.node.settings();
    apply_order(admin, &Chain::global().sources(&settings), "id", &request).await
}
