//! The settings of one listener for MQTT. A change is a layer of the configuration, as in `configs.rs`.

use axum::http::StatusCode;
use config::cluster_values::object_prefix;
use emqx5::{Configuration, Overlay};
use management::settings::changes;
use management::settings::edits::EditRequest;
use management::{Admin, cluster_files};
use serde_json::{Map, Value, json};

use super::configs::apply_json;
use super::listeners::short_id;
use super::rules::documents::{merge, without};
use super::{Error, Reply, Request, Result, Route, route_table};
use crate::api::listeners::{self, ListListeners, ListenerChange};
use crate::rest::{Scope, query};

pub(super) const ROUTES: &[Route] = route_table! {
    POST "listeners" Administrator create, "Adds the listener with this `type` and `name` on all nodes.";
    GET "listeners/{id}" Viewer show, "Returns the settings of a listener such as `tcp:default`.";
    POST "listeners/{id}" Administrator create, "Adds a listener on all nodes.";
    PUT "listeners/{id}" Administrator update, "Changes the keys that the body has, on all nodes. Certificates may be PEM texts.";
    DELETE "listeners/{id}" Administrator delete, "Removes a listener from all nodes.";
    POST "listeners/{id}/start" Administrator switch(ListenerChange::Start), "Opens a listener on all nodes.";
    POST "listeners/{id}/stop" Administrator switch(ListenerChange::Stop), "Closes a listener on each node until that node restarts. Its clients stay connected.";
    POST "listeners/{id}/restart" Administrator switch(ListenerChange::Restart), "Reloads the certificates of a listener, and reopens it.";
};

/// The spellings of the key that switches a listener on or off.
const SWITCHES: [&str; 2] = ["enable", "enabled"];

struct ListenerId {
    kind: String,
    name: String,
}

impl ListenerId {
    fn parse(id: &str) -> Result<ListenerId> {
        let parts = id.split_once(':').filter(|(_, name)| !name.is_empty() && emqx5::key_word(name) == *name);
        let (kind, name) = parts.filter(|_| short_id(&format!("mqtt:{id}")).is_some()).ok_or_else(|| {
            Error::bad_request("the id of a listener is TYPE:NAME, and a name has only letters, digits, _ and -")
        })?;
        Ok(ListenerId { kind: kind.to_owned(), name: name.to_owned() })
    }

    fn text(&self) -> String {
        format!("{}:{}", self.kind, self.name)
    }

    /// The first words of our settings.
    fn key(&self) -> String {
        format!("listener.{}.{}", self.kind, self.name)
    }

    /// Returns the settings without secrets. A listener that is switched off shows only its address.
    fn settings(&self, admin: &Admin) -> Result<Value> {
        let (settings, pointer) = (admin.node.settings(), format!("/listeners/{}/{}", self.kind, self.name));
        let shown = Value::from(emqx5::to_document(&settings)).pointer(&pointer).cloned();
        if let Some(shown) = shown.as_ref().filter(|it| it["enable"] == true) {
            return Ok(shown.clone());
        }
        let written = Configuration::of(&settings).and_then(|it| it.tree.to_json().pointer(&pointer).cloned());
        let is_removed = settings.layers.cluster.contains_key(&format!("{}.*", self.key()));
        match written.or(shown).filter(|it| it.is_object() && !is_removed) {
            Some(it) if it["bind"].is_null() => Ok(json!({"enable": false})),
            Some(it) => Ok(json!({"enable": false, "bind": it["bind"]})),
            None => Err(Error::new(StatusCode::NOT_FOUND, "BAD_LISTENER_ID", "Listener id not found")),
        }
    }

    /// True if the listener has settings that the files lack.
    fn has_cluster_values(&self, admin: &Admin) -> bool {
        let (settings, own) = (admin.node.settings(), self.key());
        let if_on = emqx5::values_with_listener_on(&settings, &self.kind, &self.name);
        settings.layers.cluster.iter().any(|(key, value)| {
            let of_files = settings.layers.files.entry(key).map(|(text, _)| text);
            object_prefix(key) == Some(&own)
                && !value.is_empty()
                && of_files != Some(value)
                && if_on.get(key) != Some(value)
        })
    }

    async fn reply(&self, admin: &Admin) -> Result<Reply> {
        let (mut document, id) = (self.settings(admin)?, self.text());
        let own = query::ask_scope(admin, Scope::ThisNode, ListListeners).await?;
        let state = own.iter().flat_map(|(_, all)| all).find(|it| short_id(&it.identifier) == Some(&id));
        let (running, connections, acceptors) =
            state.map_or((false, 0, 0), |it| (it.running, it.current_conns, it.acceptors));
        merge(&mut document, json!({"id": id, "type": self.kind, "acceptors": acceptors}));
        merge(&mut document, json!({"running": running, "current_connections": connections}));
        Reply::ok(&document)
    }

    async fn write(&self, admin: &Admin, request: &Request, body: Value) -> Result<()> {
        let differs = |field: &str, own: &str| body.get(field).is_some_and(|given| given != own);
        if differs("id", &self.text()) || differs("type", &self.kind) {
            return Err(bad_id("the path and the body name different listeners"));
        }
        // A mistyped zone would have the limits of the default one.
        if let Some(zone) = body.get("zone").filter(|zone| !zone.is_null()) {
            let name = zone.as_str().map_or_else(|| zone.to_string(), str::to_owned);
            if name.is_empty() || !admin.node.settings().zones.contains_key(emqx5::key_word(&name).as_str()) {
                return Err(Error::bad_request(format!("{{unknown_zone,{name}}}")));
            }
        }
        let mut body = without(body, "id type name running current_connections");
        for word in ["cacertfile", "certfile", "keyfile"] {
            if let Some(Value::String(text)) = body.pointer_mut(&format!("/ssl_options/{word}"))
                && text.contains("-----BEGIN ")
            {
                *text = cluster_files::store_pem(admin, text).await.map_err(Error::bad_request)?;
            }
        }
        apply_json(admin, request, &json!({"listeners": {&self.kind: {&self.name: body}}}), Overlay::Merge).await
    }
}

/// Returns the id and the `bind` of each listener that is switched off.
pub(super) fn switched_off(admin: &Admin) -> Vec<(String, Value)> {
    let settings = admin.node.settings();
    let written = Configuration::of(&settings).map(|it| it.tree.to_json()["listeners"].clone()).unwrap_or_default();
    let mut all = Vec::new();
    for (kind, port) in [("tcp", 1883), ("ssl", 8883), ("ws", 8083), ("wss", 8084), ("quic", 14567)] {
        let names = written[kind].as_object().into_iter().flat_map(Map::keys).map(String::as_str);
        for name in names.filter(|name| *name != "default").chain(["default"]) {
            let id = ListenerId { kind: kind.to_owned(), name: emqx5::key_word(name) };
            if settings.listeners.iter().any(|it| it.protocol.as_str() == kind && *it.name == *id.name) {
                continue;
            }
            let Ok(shown) = id.settings(admin) else { continue };
            let address = shown.get("bind").filter(|bind| bind.is_string()).cloned();
            all.push((
                id.text(),
                address.unwrap_or_else(|| format!("0.0.0.0:{}", shown["bind"].as_u64().unwrap_or(port)).into()),
            ));
        }
    }
    all
}

/// Refuses a section `listeners` that switches a listener off whose settings would be lost. Returns a note for each listener
/// that gets keys while it is off.
pub(super) fn check_switched_off(admin: &Admin, listeners: &Value, overlay: Overlay) -> Result<Vec<String>> {
    let (mut notes, off, is_merge) = (Vec::new(), switched_off(admin), overlay == Overlay::Merge);
    let running = &admin.node.settings().listeners;
    for (kind, of_kind) in listeners.as_object().into_iter().flatten() {
        for (name, body) in of_kind.as_object().into_iter().flatten() {
            let id = ListenerId { kind: kind.clone(), name: emqx5::key_word(name) };
            let has_keys =
                body.as_object().is_some_and(|keys| keys.keys().any(|key| !SWITCHES.contains(&key.as_str())));
            let is_on = running.iter().any(|it| it.protocol.as_str() == kind.as_str() && *it.name == *id.name);
            // A replacement without keys is meant to remove them.
            if is_on && switches_off(body) && (is_merge || has_keys) && id.has_cluster_values(admin) {
                return Err(Error::bad_request(format!("{}: {}", id.text(), would_forget_settings().message)));
            }
            let keeps_state = is_merge && SWITCHES.into_iter().all(|word| body[word].is_null());
            if has_keys && (switches_off(body) || (keeps_state && off.iter().any(|(it, _)| *it == id.text()))) {
                notes.push(format!(
                    "the listener {} is off, so its keys are not kept: repeat them with enable = true",
                    id.text()
                ));
            }
        }
    }
    Ok(notes)
}

fn bad_id(message: &str) -> Error {
    Error::new(StatusCode::BAD_REQUEST, "BAD_LISTENER_ID", message)
}

fn switches_off(body: &Value) -> bool {
    SWITCHES.into_iter().any(|word| body[word] == false || body[word] == "false")
}

/// The listener would return without its restrictions, or not at all.
fn would_forget_settings() -> Error {
    Error::bad_request("a listener with enable = false keeps only the settings of the files: stop it or delete it")
}

async fn show(admin: &Admin, request: Request) -> Result<Reply> {
    ListenerId::parse(&request.path_part("id"))?.reply(admin).await
}

async fn create(admin: &Admin, request: Request) -> Result<Reply> {
    let mut body = Value::from(request.body::<Map<String, Value>>()?);
    let of_body = || ["type", "name"].map(|word| body[word].as_str().unwrap_or_default()).join(":");
    let id = ListenerId::parse(&request.optional_path_part("id").unwrap_or_else(of_body))?;
    if id.settings(admin).is_ok() {
        return Err(bad_id("Already Exist"));
    }
    if switches_off(&body) {
        return Err(would_forget_settings());
    }
    body["enable"] = true.into();
    id.write(admin, &request, body).await?;
    id.reply(admin).await
}

async fn update(admin: &Admin, request: Request) -> Result<Reply> {
    let id = ListenerId::parse(&request.path_part("id"))?;
    let (present, body) = (id.settings(admin)?, Value::from(request.body::<Map<String, Value>>()?));
    if switches_off(&body) || (present["enable"] == false && body["enable"].is_null()) {
        let mut changed = present.clone();
        merge(&mut changed, without(body.clone(), "id type name running current_connections acceptors enable enabled"));
        if id.has_cluster_values(admin) || changed != present {
            return Err(would_forget_settings());
        }
    }
    id.write(admin, &request, body).await?;
    id.reply(admin).await
}

async fn delete(admin: &Admin, request: Request) -> Result<Reply> {
    let id = ListenerId::parse(&request.path_part("id"))?;
    id.settings(admin)?;
    changes::apply(admin, EditRequest { remove: vec![id.key()], ..EditRequest::default() }, request.requester())
        .await?;
    Reply::no_content()
}

async fn switch(admin: &Admin, change: ListenerChange, request: Request) -> Result<Reply> {
    let id = ListenerId::parse(&request.path_part("id"))?;
    if id.settings(admin)?["enable"] == false && change != ListenerChange::Stop {
        id.write(admin, &request, json!({"enable": true})).await?;
    }
    let identifier = format!("mqtt:{}", id.text());
    for (node, all) in query::ask_scope(admin, Scope::Cluster, ListListeners).await? {
        let step = match (change, all.iter().find(|it| it.identifier == identifier).map(|it| it.running)) {
            (_, None) | (ListenerChange::Start, Some(true)) | (ListenerChange::Stop, Some(false)) => continue,
            (_, Some(false)) => ListenerChange::Start,
            (_, Some(true)) => change,
        };
        listeners::change_on_node(admin, node, &identifier, step).await?;
    }
    Reply::empty()
}
