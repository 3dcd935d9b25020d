//! Connectors, actions and sources with their status.

use std::collections::BTreeMap;

use emqx5::rules::documents::Name;
use integration::engine::ResourceStatus;
use management::Admin;
use management::rule_engine::tables::Tables;
use serde_json::{Value, json};

use crate::api::resources::statuses_by_node;
use crate::v5::rules::documents::{Item, Section, without};
use crate::v5::{Error, Request, Result};

/// The definitions, and the status of their resources on each running node.
pub(super) struct Overview {
    pub tables: Tables,
    statuses: Vec<(String, BTreeMap<String, ResourceStatus>)>,
}

impl Overview {
    /// Returns the results of the last checks.
    pub async fn of_all(admin: &Admin) -> Result<Overview> {
        let tables = admin.rules.lock().await?.clone();
        Ok(Overview { tables, statuses: statuses_by_node(admin, None).await? })
    }

    /// Checks the resource of one item now.
    pub async fn of_one(admin: &Admin, section: Section, name: &Name) -> Result<Overview> {
        let tables = admin.rules.lock().await?.clone();
        let statuses = statuses_by_node(admin, Some(find(&tables, section, name)?.resource())).await?;
        Ok(Overview { tables, statuses })
    }

    pub fn view(&self, section: Section, item: Item<'_>) -> Value {
        let (mut view, name) = (item.document(&self.tables), item.name());
        let is_enabled = view["enable"] == true;
        let mut nodes: Vec<_> =
            self.statuses.iter().map(|(node, all)| node_status(node, all.get(item.resource()), is_enabled)).collect();
        let reason =
            nodes.iter().map(|node| &node["status_reason"]).find(|reason| **reason != "").cloned().unwrap_or("".into());
        view["status"] = match &nodes[..] {
            [first, others @ ..] if others.iter().all(|node| node["status"] == first["status"]) => {
                first["status"].clone()
            }
            _ => "inconsistent".into(),
        };
        if section == Section::Connectors {
            for users in [Section::Actions, Section::Sources] {
                let own = users.items(&self.tables).into_iter().filter(|user| user.connector() == Some(item.id()));
                view[users.key()] = own.map(|user| user.name().name).collect();
            }
            nodes
                .iter_mut()
                .filter(|node| node["status_reason"] == "")
                .for_each(|node| *node = without(node.take(), "status_reason"));
        } else {
            view["rules"] = item.rules(&self.tables).into_iter().map(|rule| rule.id.as_str()).collect();
            view["error"] = reason.clone();
        }
        if section != Section::Connectors || reason != "" {
            view["status_reason"] = reason;
        }
        (view["type"], view["name"], view["node_status"]) = (name.kind.into(), name.name.into(), nodes.into());
        view
    }
}

fn node_status(node: &str, status: Option<&ResourceStatus>, is_enabled: bool) -> Value {
    let word = if is_enabled && status.is_some_and(|status| status.is_alive) { "connected" } else { "disconnected" };
    let reason = status.and_then(|status| status.last_error.as_deref()).filter(|_| is_enabled);
    json!({"node": node, "status": word, "status_reason": reason.unwrap_or_default()})
}

/// Reads `TYPE:NAME` from the path.
pub(super) fn name_in_path(request: &Request) -> Result<Name> {
    Name::parse(&request.path_part("id")).ok_or_else(|| Error::not_found("Invalid ID: it must be TYPE:NAME"))
}

pub(super) fn find<'t>(tables: &'t Tables, section: Section, name: &Name) -> Result<Item<'t>> {
    section.find(tables, name).ok_or_else(|| {
        let (title, noun) =
            if section == Section::Connectors { ("Connector", "connector") } else { ("Bridge", "bridge") };
        Error::not_found(format!(
            "{title} lookup failed: {noun} named '{}' of type {} does not exist.",
            name.name, name.kind
        ))
    })
}

/// Reads `type` and `name` from the body of a request that creates an item.
pub(super) fn name_in_body(body: &Value) -> Result<Name> {
    let (kind, name) = body["type"]
        .as_str()
        .zip(body["name"].as_str())
        .ok_or_else(|| Error::bad_request("type and name are required"))?;
    let is_valid = name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte));
    if !is_valid {
        return Err(Error::bad_request("name must begin with a letter or a digit, and may also have _ and -"));
    }
    Ok(Name::new(kind, name))
}

/// Returns a configuration that has only this item. The fields that only answers have are left out.
pub(super) fn document_of(section: &str, name: &Name, body: Value) -> Result<Value> {
    if !name.is_translated() {
        return Err(Error::bad_request(format!(
            "the type {} is made and changed by /api/v4; here are http and mqtt",
            name.kind
        )));
    }
    let body = without(
        body,
        "type name status status_reason node_status error rules actions sources created_at last_modified_at",
    );
    Ok(json!({section: {&name.kind: {&name.name: body}}}))
}
