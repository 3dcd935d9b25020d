//! The older API, in which a bridge is an action or a source together with its connector.

use emqx5::rules::Unsupported;
use emqx5::rules::documents::Name;
use integration::definition::Resource;
use management::Admin;
use management::rule_engine::rollout::commit;
use management::rule_engine::tables::Tables;
use serde_json::{Value, json};

use super::views::{Overview, document_of, find, name_in_body, name_in_path};
use super::{begin, enabled_in_path, remove_channel, set_enabled};
use crate::v5::rules::documents::{Item, Section, merge, without};
use crate::v5::rules::metrics::Counted;
use crate::v5::rules::storing::add_document;
use crate::v5::{Error, Reply, Request, Result};

const SECTIONS: [Section; 2] = [Section::Actions, Section::Sources];

/// Returns the action and the source of a bridge, as far as it has them.
fn parts<'t>(tables: &'t Tables, name: &Name) -> Vec<(Section, Item<'t>)> {
    SECTIONS.into_iter().filter_map(|section| Some((section, section.find(tables, name)?))).collect()
}

fn existing_parts<'t>(tables: &'t Tables, name: &Name) -> Result<Vec<(Section, Item<'t>)>> {
    let parts = parts(tables, name);
    if parts.is_empty() { find(tables, Section::Actions, name).map(|_| parts) } else { Ok(parts) }
}

fn view(overview: &Overview, parts: &[(Section, Item<'_>)]) -> Value {
    let connector = parts.iter().find_map(|(_, item)| overview.tables.resources.by_id.get(item.connector()?));
    let mut bridge = connector.map_or(json!({}), |connector| Item::Resource(connector).document(&overview.tables));
    for (section, item) in parts {
        let mut own = overview.view(*section, *item);
        let (mut parameters, local_topic) = (own["parameters"].take(), own["local_topic"].clone());
        if own["type"] == "http" {
            let (url, path) =
                (bridge["url"].as_str().unwrap_or_default(), parameters["path"].as_str().unwrap_or_default());
            let joined = format!("{}/{}", url.trim_end_matches('/'), path.trim_start_matches('/'));
            own["url"] = if path.is_empty() { url.into() } else { joined.into() };
            own["type"] = "webhook".into();
            merge(&mut own, without(parameters, "path"));
        } else if *section == Section::Actions {
            own["egress"] = json!({"remote": parameters, "local": if local_topic.is_null() { json!({}) } else { json!({"topic": local_topic}) }});
            own = without(own, "local_topic");
        } else {
            let local = Some(parameters["local"].take()).filter(Value::is_object).unwrap_or(json!({}));
            own["ingress"] = json!({"remote": without(parameters, "local"), "local": local});
        }
        for node in own["node_status"].as_array_mut().into_iter().flatten() {
            *node = without(node.take(), "status_reason");
        }
        let hidden = if own["status_reason"] == "" { " status_reason" } else { "" };
        let hidden = format!("parameters connector created_at last_modified_at rules error{hidden}");
        merge(&mut bridge, without(own, &hidden));
    }
    bridge
}

pub(super) async fn list_bridges(admin: &Admin, _: Request) -> Result<Reply> {
    let overview = Overview::of_all(admin).await?;
    let all = SECTIONS.into_iter().flat_map(|section| section.items(&overview.tables)).map(Item::name);
    let mut names: Vec<_> = all.filter(Name::is_translated).collect();
    names.sort_by_key(Name::id);
    names.dedup();
    Reply::ok(&names.iter().map(|name| view(&overview, &parts(&overview.tables, name))).collect::<Value>())
}

async fn checked_view(admin: &Admin, name: &Name) -> Result<Value> {
    let section = existing_parts(&*admin.rules.lock().await?, name)?[0].0;
    let overview = Overview::of_one(admin, section, name).await?;
    // Only the first part is checked now, so it comes last and decides the status.
    let mut parts = parts(&overview.tables, name);
    parts.reverse();
    Ok(view(&overview, &parts))
}

pub(super) async fn show_bridge(admin: &Admin, request: Request) -> Result<Reply> {
    Reply::ok(&checked_view(admin, &name_in_path(&request)?).await?)
}

pub(super) async fn bridge_metrics(admin: &Admin, request: Request) -> Result<Reply> {
    let tables = admin.rules.lock().await?;
    let counted = Counted::new(existing_parts(&tables, &name_in_path(&request)?)?[0].1, &tables);
    drop(tables);
    let mut answer = counted.read(admin).await?;
    let remove_bytes = |of: &mut Value| of["metrics"] = without(of["metrics"].take(), "queuing_bytes");
    answer["node_metrics"].as_array_mut().into_iter().flatten().for_each(remove_bytes);
    remove_bytes(&mut answer);
    Reply::ok(&answer)
}

pub(super) async fn create_bridge(admin: &Admin, request: Request) -> Result<Reply> {
    let (body, (mut draft, tables)) = (Value::Object(request.body()?), begin(admin).await?);
    let name = name_in_body(&body)?;
    if !parts(&tables, &name).is_empty() || Section::Connectors.find(&tables, &name).is_some() {
        return Err(Error::already_exists("bridge already exists"));
    }
    add_document(admin, &mut draft, document_of("bridges", &name, body)?, Unsupported::Refuse)?;
    if parts(&draft.tables, &name).is_empty() {
        return Err(Error::bad_request("a bridge needs ingress or egress"));
    }
    commit(admin, draft, request.consent()).await?;
    Reply::created(&checked_view(admin, &name).await?)
}

pub(super) async fn update_bridge(admin: &Admin, request: Request) -> Result<Reply> {
    let (name, body, (mut draft, tables)) =
        (name_in_path(&request)?, Value::Object(request.body()?), begin(admin).await?);
    let earlier = existing_parts(&tables, &name)?;
    // The change would also reach the others that use a connector of this name.
    let connector = Section::Connectors.find(&tables, &name).map(Item::id);
    if users(&tables, connector).iter().any(|user| user.name() != name) {
        return Err(Error::bad_request(
            "other actions or sources use the connector of this bridge: change them by their own routes",
        ));
    }
    for (section, item) in earlier {
        let direction = if section == Section::Actions { "egress" } else { "ingress" };
        if name.kind == "mqtt" && body[direction].as_object().is_none_or(|keys| keys.is_empty()) {
            remove_channel(&mut draft, item, false)?;
        }
    }
    add_document(admin, &mut draft, document_of("bridges", &name, body)?, Unsupported::Refuse)?;
    commit(admin, draft, request.consent()).await?;
    Reply::ok(&checked_view(admin, &name).await?)
}

fn users<'t>(tables: &'t Tables, connector: Option<&str>) -> Vec<Item<'t>> {
    let all = SECTIONS.into_iter().flat_map(|section| section.items(tables));
    all.filter(|item| item.connector() == connector).collect()
}

pub(super) async fn delete_bridge(admin: &Admin, request: Request) -> Result<Reply> {
    let (mut draft, tables) = begin(admin).await?;
    for (_, item) in existing_parts(&tables, &name_in_path(&request)?)? {
        remove_channel(&mut draft, item, request.query("also_delete_dep_actions") == Some("true"))?;
        if let Some(connector) = item.connector().filter(|id| draft.tables.users_of(id).next().is_none()) {
            draft.remove::<Resource>(connector);
        }
    }
    commit(admin, draft, request.consent()).await?;
    Reply::no_content()
}

pub(super) async fn enable_bridge(admin: &Admin, request: Request) -> Result<Reply> {
    let (is_enabled, (mut draft, tables)) = (enabled_in_path(&request)?, begin(admin).await?);
    let name = name_in_path(&request)?;
    for (_, item) in existing_parts(&tables, &name)? {
        set_enabled(&mut draft, item, is_enabled)?;
        let is_own = |id: &&str| is_enabled || users(&tables, Some(id)).iter().all(|user| user.name() == name);
        if let Some(connector) = item.connector().filter(is_own).and_then(|id| tables.resources.by_id.get(id)) {
            set_enabled(&mut draft, Item::Resource(connector), is_enabled)?;
        }
    }
    commit(admin, draft, request.consent()).await?;
    Reply::no_content()
}
