//! The ACL sources, and the settings of authorization.

use auth::masking::SourceFields;
use config::text_file::{self, Comments};
use config::{NamedSource, Settings, SourcePurpose, SourceType};
use emqx5::access::{DENY_ALL, id_of, settings_document, source_document, translate_settings};
use management::Admin;
use management::auth_sources::{self, Place};
use management::refusal::run_blocking;
use management::settings::changes;
use management::settings::edits::EditRequest;
use serde::Deserialize;
use serde_json::{Value, json};

use super::authentication::{apply_order, free_name, parse_place, status, translate, with_id};
use super::{Error, Reply, Request, Result, Route, route_table};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "authorization/settings" Viewer show_settings, "Returns no_match, deny_action and the settings of the cache.";
    PUT "authorization/settings" Administrator change_settings, "Changes no_match, deny_action and the settings of the cache.";
    GET "authorization/sources" Viewer list, "Lists the ACL sources in their order.";
    POST "authorization/sources" Administrator create, "Adds an ACL source in front of the others.";
    PUT "authorization/sources/order" Administrator reorder, "Puts all ACL sources into a new order.";
    GET "authorization/sources/{type}" Viewer show, "Returns an ACL source. That of the type file has its rules as text.";
    PUT "authorization/sources/{type}" Administrator replace, "Replaces the settings or the rules of an ACL source.";
    DELETE "authorization/sources/{type}" Administrator remove, "Removes an ACL source, with the rules that the cluster has stored for it.";
    POST "authorization/sources/{type}/move" Administrator move_to, "Moves an ACL source: front, rear, before:TYPE or after:TYPE.";
    GET "authorization/sources/{type}/status" Viewer show_status, "Returns the state and the counters of an ACL source.";
};

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct MoveBody {
    position: String,
}

fn all_sources(settings: &Settings) -> Vec<&NamedSource> {
    settings.back_ends.named_for(SourcePurpose::Acl).collect()
}

fn source_of<'a>(settings: &'a Settings, request: &Request) -> Result<&'a NamedSource> {
    let kind = request.path_part("type");
    with_id(&all_sources(settings), &kind).ok_or_else(|| Error::not_found(format!("Not found: {kind}")))
}

/// Returns a source. One of the type `file` has the rules in force in place of its path.
async fn document(admin: &Admin, source: &NamedSource) -> Result<Value> {
    let mut document = source_document(source);
    if source.kind != SourceType::File {
        return Ok(document);
    }
    let (settings, sources) = (admin.node.settings(), admin.node.access_control().sources());
    let path = source.fields().remove("file").map(|path| settings.root.join(path));
    let rules = match (sources.edited_rules().filter(|_| !settings.modules.acl_internal), path) {
        (Some(edited), _) => Some(edited.text.clone()),
        (None, Some(path)) if source.is_enabled && sources.rule_file_path() == Some(path.as_path()) => {
            Some(sources.rule_file().text.clone())
        }
        // Only a text with valid rules is shown, so that the path cannot reveal another file.
        (None, Some(path)) => {
            run_blocking(move || {
                text_file::read(&path, Comments::Erlang).ok().filter(|it| auth::acl_file::parse(it).is_ok())
            })
            .await?
        }
        (None, None) => None,
    };
    if let Some((rules, members)) = rules.zip(document.as_object_mut()) {
        members.remove("path");
        members.insert("rules".to_owned(), rules.into());
    }
    Ok(document)
}

/// Translates the body. The rules of a file are stored in the cluster, and its source keeps the settings of `old`.
async fn prepare(admin: &Admin, body: Value, old: Option<&NamedSource>) -> Result<(SourceType, SourceFields)> {
    let rules = body["rules"].as_str().map(str::to_owned);
    let (kind, mut fields) = translate(admin, body, None).await?;
    if kind != SourceType::File {
        return Ok((kind, fields));
    }
    if admin.node.settings().modules.acl_internal {
        return Err(Error::bad_request("this node has the module emqx_mod_acl_internal: change /api/v4/acl_file"));
    }
    let rules = rules.ok_or_else(|| Error::bad_request("rules: is missing"))?;
    admin.node.store_acl_file(Some(rules)).await.map_err(|error| Error::bad_request(error.to_string()))?;
    fields.remove("rules");
    let unchanged = old.map_or_else(|| [("rules".to_owned(), DENY_ALL.to_owned())].into(), NamedSource::fields);
    fields.extend(unchanged.into_iter().filter(|(field, _)| field == "file" || field == "rules"));
    Ok((kind, fields))
}

async fn show_settings(admin: &Admin, _: Request) -> Result<Reply> {
    Reply::ok(&settings_document(&admin.node.settings()))
}

async fn change_settings(admin: &Admin, request: Request) -> Result<Reply> {
    let (body, settings): (Value, _) = (request.body()?, admin.node.settings());
    // A field that the body lacks keeps its value. Its default could turn a `deny` into an `allow`.
    let mut wanted = settings_document(&settings);
    for (name, value) in body.as_object().ok_or_else(|| Error::bad_request("the body must be an object"))? {
        match (wanted.get_mut(name).and_then(Value::as_object_mut), value.as_object()) {
            (Some(known), Some(members)) => known.extend(members.clone()),
            _ if value.is_null() => {}
            _ => wanted[name] = value.clone(),
        }
    }
    let translate = |entry: &emqx5::Entry| {
        let mut out = emqx5::Translation::default();
        translate_settings(entry, &mut out);
        out.into_values()
    };
    let mut set = emqx5::translate_json(&wanted, &settings.root, translate).map_err(Error::bad_request)?;
    set.retain(|key, value| settings.effective_value(key) != Some(value.as_str()));
    changes::apply(admin, EditRequest { set, ..EditRequest::default() }, request.requester()).await?;
    Reply::ok(&settings_document(&admin.node.settings()))
}

async fn list(admin: &Admin, _: Request) -> Result<Reply> {
    let (settings, mut documents) = (admin.node.settings(), Vec::new());
    for source in all_sources(&settings) {
        documents.push(document(admin, source).await?);
    }
    Reply::ok(&json!({"sources": documents}))
}

async fn show(admin: &Admin, request: Request) -> Result<Reply> {
    let settings = admin.node.settings();
    Reply::ok(&document(admin, source_of(&settings, &request)?).await?)
}

async fn show_status(admin: &Admin, request: Request) -> Result<Reply> {
    let settings = admin.node.settings();
    status::reply(admin, source_of(&settings, &request)?).await
}

async fn create(admin: &Admin, request: Request) -> Result<Reply> {
    let (body, settings, purpose): (Value, _, _) = (request.body()?, admin.node.settings(), SourcePurpose::Acl);
    let word = body["type"].as_str().unwrap_or_default().replace('-', "_");
    if with_id(&all_sources(&settings), &word).is_some() {
        return Err(Error::bad_request(format!("duplicated_authz_source_type: {word}")));
    }
    let (kind, fields) = prepare(admin, body, None).await?;
    let name = free_name(&settings, purpose, kind.word());
    auth_sources::create(admin, (purpose, &name), fields, Place::First, request.requester()).await?;
    Reply::no_content()
}

async fn replace(admin: &Admin, request: Request) -> Result<Reply> {
    let (body, settings): (Value, _) = (request.body()?, admin.node.settings());
    let source = source_of(&settings, &request)?;
    if body["type"] != id_of(source.purpose, source.kind) {
        return Err(Error::bad_request("Type mismatch"));
    }
    let (_, fields) = prepare(admin, body, Some(source)).await?;
    auth_sources::replace(admin, source, fields, request.requester()).await?;
    Reply::no_content()
}

async fn remove(admin: &Admin, request: Request) -> Result<Reply> {
    let settings = admin.node.settings();
    let source = source_of(&settings, &request)?;
    auth_sources::remove(admin, source, request.requester()).await?;
    let is_last = all_sources(&settings).iter().filter(|other| other.kind == source.kind).count() == 1;
    match source.kind {
        SourceType::File if !settings.modules.acl_internal && admin.node.has_edited_acl_file() => {
            admin.node.store_acl_file(None).await.map_err(Error::internal)?;
        }
        SourceType::BuiltIn if is_last && !settings.modules.plugins.is_on("emqx_auth_mnesia") => {
            management::access::acl::delete_all(&admin.node).await?;
        }
        _ => {}
    }
    Reply::no_content()
}

async fn move_to(admin: &Admin, request: Request) -> Result<Reply> {
    let (MoveBody { position }, settings) = (request.body()?, admin.node.settings());
    let source = source_of(&settings, &request)?;
    let place = parse_place(&all_sources(&settings), &position).map_err(|error| Error::bad_request(error.message))?;
    auth_sources::move_to(admin, source, &place, request.requester()).await?;
    Reply::no_content()
}

async fn reorder(admin: &Admin, request: Request) -> Result<Reply> {
    let settings = admin.node.settings();
    apply_order(admin, &all_sources(&settings), "type", &request).await
}
