//! Connectors, actions, sources and bridges.

mod bridges;
mod views;

use axum::http::StatusCode;
use emqx5::rules::Unsupported;
use emqx5::rules::documents::Name;
use integration::definition::{Resource, Rule, SharedAction};
use management::Admin;
use management::rule_engine::draft::{Draft, Origin};
use management::rule_engine::rollout::commit;
use management::rule_engine::tables::Tables;
use platform::Clock;
use serde_json::Value;

use super::rules::documents::Item;
use super::rules::documents::Section::{self, Actions, Connectors, Sources};
use super::rules::metrics::Counted;
use super::rules::storing::add_document;
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::resources::reconnect_everywhere;
use bridges::{bridge_metrics, create_bridge, delete_bridge, enable_bridge, list_bridges, show_bridge, update_bridge};
use views::{Overview, document_of, find, name_in_body, name_in_path};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "connectors" Viewer list(Connectors), "Lists the connectors.";
    POST "connectors" Administrator create(Connectors), "Creates a connector.";
    GET "connectors/{id}" Viewer show(Connectors), "Returns a connector, and checks its server.";
    PUT "connectors/{id}" Administrator update(Connectors), "Replaces a connector. A masked secret keeps its value.";
    DELETE "connectors/{id}" Administrator delete(Connectors), "Deletes a connector that is not used.";
    PUT "connectors/{id}/enable/{enable}" Administrator enable(Connectors), "Enables or disables a connector.";
    POST "connectors/{id}/start" Administrator start(Connectors), "Connects a connector again.";
    POST "connectors_probe" Administrator probe(Connectors), "Tests a connector without storing it.";
    GET "actions" Viewer list(Actions), "Lists the actions.";
    POST "actions" Administrator create(Actions), "Creates an action.";
    GET "actions/{id}" Viewer show(Actions), "Returns an action, and checks its server.";
    PUT "actions/{id}" Administrator update(Actions), "Replaces an action. A masked secret keeps its value.";
    DELETE "actions/{id}" Administrator delete(Actions), "Deletes an action that is not used.";
    PUT "actions/{id}/enable/{enable}" Administrator enable(Actions), "Enables or disables an action.";
    POST "actions/{id}/start" Administrator start(Actions), "Connects an action again.";
    POST "actions_probe" Administrator probe(Actions), "Tests an action without storing it.";
    GET "actions/{id}/metrics" Viewer metrics(Actions), "Returns the counters of an action.";
    GET "sources" Viewer list(Sources), "Lists the sources.";
    POST "sources" Administrator create(Sources), "Creates a source.";
    GET "sources/{id}" Viewer show(Sources), "Returns a source, and checks its server.";
    PUT "sources/{id}" Administrator update(Sources), "Replaces a source. A masked secret keeps its value.";
    DELETE "sources/{id}" Administrator delete(Sources), "Deletes a source that is not used.";
    PUT "sources/{id}/enable/{enable}" Administrator enable(Sources), "Enables or disables a source.";
    POST "sources/{id}/start" Administrator start(Sources), "Connects a source again.";
    POST "sources_probe" Administrator probe(Sources), "Tests a source without storing it.";
    GET "sources/{id}/metrics" Viewer metrics(Sources), "Returns the counters of a source.";
    GET "bridges" Viewer list_bridges, "Lists the actions and sources in the older form, each with its connector.";
    POST "bridges" Administrator create_bridge, "Creates a connector with its action or source.";
    GET "bridges/{id}" Viewer show_bridge, "Returns a bridge.";
    PUT "bridges/{id}" Administrator update_bridge, "Replaces a bridge.";
    DELETE "bridges/{id}" Administrator delete_bridge, "Deletes a bridge that no rule uses.";
    PUT "bridges/{id}/enable/{enable}" Administrator enable_bridge, "Enables or disables a bridge.";
    GET "bridges/{id}/metrics" Viewer bridge_metrics, "Returns the counters of a bridge.";
};

async fn list(admin: &Admin, section: Section, _: Request) -> Result<Reply> {
    let overview = Overview::of_all(admin).await?;
    Reply::ok(&section.items(&overview.tables).into_iter().map(|item| overview.view(section, item)).collect::<Value>())
}

async fn show(admin: &Admin, section: Section, request: Request) -> Result<Reply> {
    Reply::ok(&checked_view(admin, section, &name_in_path(&request)?).await?)
}

async fn checked_view(admin: &Admin, section: Section, name: &Name) -> Result<Value> {
    let overview = Overview::of_one(admin, section, name).await?;
    Ok(overview.view(section, find(&overview.tables, section, name)?))
}

async fn create(admin: &Admin, section: Section, request: Request) -> Result<Reply> {
    let (body, (mut draft, tables)) = (Value::Object(request.body()?), begin(admin).await?);
    let name = name_in_body(&body)?;
    if section.find(&tables, &name).is_some() {
        let kind = if section == Connectors { "connector" } else { "bridge" };
        return Err(Error::already_exists(format!("{kind} already exists")));
    }
    add_document(admin, &mut draft, document_of(section.key(), &name, body)?, Unsupported::Refuse)?;
    commit(admin, draft, request.consent()).await?;
    Reply::created(&checked_view(admin, section, &name).await?)
}

/// Returns a draft, and the definitions with which it begins.
async fn begin(admin: &Admin) -> Result<(Draft, Tables)> {
    let draft = Draft::begin(&admin.rules, Origin::ApiV5).await?;
    let tables = draft.before.clone();
    Ok((draft, tables))
}

async fn update(admin: &Admin, section: Section, request: Request) -> Result<Reply> {
    let (name, body, (mut draft, tables)) =
        (name_in_path(&request)?, Value::Object(request.body()?), begin(admin).await?);
    find(&tables, section, &name)?;
    let mut document = document_of(section.key(), &name, body)?;
    if section != Connectors {
        document[section.key()][&name.kind][&name.name]["last_modified_at"] = Clock::epoch().0.into();
    }
    add_document(admin, &mut draft, document, Unsupported::Refuse)?;
    commit(admin, draft, request.consent()).await?;
    Reply::ok(&checked_view(admin, section, &name).await?)
}

async fn probe(admin: &Admin, section: Section, request: Request) -> Result<Reply> {
    let body = Value::Object(request.body()?);
    let (name, mut draft) = (name_in_body(&body)?, begin(admin).await?.0);
    draft.unlock();
    let failed = |message: String| Error::new(StatusCode::BAD_REQUEST, "TEST_FAILED", message);
    add_document(admin, &mut draft, document_of(section.key(), &name, body)?, Unsupported::Refuse)
        .map_err(|it| failed(it.message))?;
    let resource = &draft.tables.resources.by_id[find(&draft.tables, section, &name)?.resource()];
    admin.integration.engine.test_resource(resource).await.map_err(failed)?;
    Reply::no_content()
}

async fn delete(admin: &Admin, section: Section, request: Request) -> Result<Reply> {
    let (mut draft, tables) = begin(admin).await?;
    let item = find(&tables, section, &name_in_path(&request)?)?;
    if section != Connectors {
        remove_channel(&mut draft, item, request.query("also_delete_dep_actions") == Some("true"))?;
    } else if tables.users_of(item.id()).next().is_some() {
        return Err(Error::bad_request(
            "Cannot delete connector while there are active channels defined for this connector",
        ));
    } else {
        draft.remove::<Resource>(item.id());
    }
    commit(admin, draft, request.consent()).await?;
    Reply::no_content()
}

/// Removes an action or a source. `changes_rules` takes an action out of its rules; otherwise these prevent the removal.
fn remove_channel(draft: &mut Draft, item: Item<'_>, changes_rules: bool) -> Result<()> {
    let rules: Vec<Rule> = item.rules(&draft.tables).into_iter().cloned().collect();
    if !rules.is_empty() && !changes_rules {
        let ids: Vec<_> = rules.iter().map(|rule| rule.id.as_str()).collect();
        return Err(Error::bad_request(format!(
            "Cannot delete bridge while active rules are depending on it: {}",
            ids.join(", ")
        )));
    }
    let Item::Action(action) = item else {
        draft.remove::<Resource>(item.id());
        return Ok(());
    };
    for mut rule in rules {
        rule.actions.retain(|own| own.shared_id() != Some(&action.id));
        draft.put(rule).map_err(Error::bad_request)?;
    }
    draft.remove::<SharedAction>(&action.id);
    Ok(())
}

async fn enable(admin: &Admin, section: Section, request: Request) -> Result<Reply> {
    let (is_enabled, (mut draft, tables)) = (enabled_in_path(&request)?, begin(admin).await?);
    set_enabled(&mut draft, find(&tables, section, &name_in_path(&request)?)?, is_enabled)?;
    commit(admin, draft, request.consent()).await?;
    Reply::no_content()
}

fn enabled_in_path(request: &Request) -> Result<bool> {
    request.path_part("enable").parse().map_err(|_| Error::not_found("Invalid operation"))
}

fn set_enabled(draft: &mut Draft, item: Item<'_>, is_enabled: bool) -> Result<()> {
    let outcome = match item {
        Item::Resource(resource) => draft.put(Resource { disabled: !is_enabled, ..resource.clone() }),
        Item::Action(action) => {
            let mut action = action.clone();
            action.params.0.insert("enabled".into(), is_enabled.into());
            draft.put(action)
        }
    };
    outcome.map_err(Error::bad_request)
}

async fn start(admin: &Admin, section: Section, request: Request) -> Result<Reply> {
    let id = find(&*admin.rules.lock().await?, section, &name_in_path(&request)?)?.resource().to_owned();
    reconnect_everywhere(admin, id).await?;
    Reply::no_content()
}

async fn metrics(admin: &Admin, section: Section, request: Request) -> Result<Reply> {
    let tables = admin.rules.lock().await?;
    let counted = Counted::new(find(&tables, section, &name_in_path(&request)?)?, &tables);
    drop(tables);
    Reply::ok(&counted.read(admin).await?)
}
