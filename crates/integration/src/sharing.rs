//! Definitions that refer to others: rules to shared actions, and sources to the connection of another resource
//! (decisions/rules.md#declared-definitions-and-dialects).
//!
//! The cluster stores only the reference. The engine and the API see the *expanded* definition, which has a copy of the values.

use rules::Dialect;
use serde_json::{Value, json};

use crate::catalog::{SHARED, SHARED_ID};
use crate::definition::{Action, Resource, Rule, SharedAction, for_each_action_mut};
use crate::form::Params;
use crate::sinks::mqtt::BRIDGE_MQTT;

/// The parameters that a source takes from the resource in its `connection`.
const OF_CONNECTION: [&str; 14] = [
    "address",
    "cacertfile",
    "certfile",
    "clean_start",
    "clientid",
    "keepalive",
    "keyfile",
    "password",
    "proto_ver",
    "server_name_indication",
    "ssl",
    "static_clientids",
    "username",
    "verify",
];

/// The columns that a shared action gets for a message of its `topic`.
const MESSAGE_COLUMNS: &str = "id, clientid, username, payload, peerhost, peername, topic, qos, flags, pub_props, \
    publish_received_at, client_attrs, event, timestamp, node";
const SOURCE_COLUMNS: &str = "id, server, payload, topic, qos, dup, retain, pub_props, message_received_at";

/// Resources, shared actions and rules that belong together, such as those of a file.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Definitions {
    pub resources: Vec<Resource>,
    pub shared_actions: Vec<SharedAction>,
    pub rules: Vec<Rule>,
}

impl Definitions {
    /// Returns the resources as rows of an export, each with its shared actions.
    pub fn resource_rows(&self) -> Vec<Value> {
        let row = |resource: &Resource| {
            let own = self.shared_actions.iter().filter(|action| action.resource() == resource.id);
            let (mut row, own) = (json!(resource), own.collect::<Vec<_>>());
            if !own.is_empty() {
                row["shared_actions"] = json!(own);
            }
            row
        };
        self.resources.iter().map(row).collect()
    }
}

impl Action {
    /// Returns a reference to a shared action.
    pub fn reference(shared_id: &str) -> Action {
        let params = Params([(SHARED_ID.to_owned(), shared_id.into())].into_iter().collect());
        Action { name: SHARED.name.into(), params, ..Action::default() }
    }

    /// True if the action only names a shared action, and lacks its parameters.
    pub fn is_reference(&self) -> bool {
        self.name == SHARED.name
    }
}

impl Rule {
    /// Replaces each reference with the shared action that `find` returns for it.
    pub fn expand<'a>(&mut self, find: impl Fn(&str) -> Option<&'a SharedAction>) {
        for_each_action_mut(&mut self.actions, &mut |action| {
            if let Some(shared) = action.shared_id().filter(|_| action.is_reference()).and_then(&find) {
                let expanded = shared.to_action();
                (action.name, action.params) = (expanded.name, expanded.params);
            }
        });
    }

    /// Replaces each shared action with a reference to it.
    pub fn collapse(&mut self) {
        for_each_action_mut(&mut self.actions, &mut |action| {
            if let Some(reference) = action.shared_id().map(Action::reference) {
                (action.name, action.params) = (reference.name, reference.params);
            }
        });
    }

    pub fn uses_shared_action(&self, id: &str) -> bool {
        self.all_actions().any(|action| action.shared_id() == Some(id))
    }
}

impl SharedAction {
    /// The id of the resource that the action uses. Each shared action has one.
    pub fn resource(&self) -> &str {
        self.params.text("$resource")
    }

    /// Returns the action as a rule has it.
    pub fn to_action(&self) -> Action {
        let mut params = self.params.clone();
        params.0.insert(SHARED_ID.into(), self.id.clone().into());
        Action { id: "shared".into(), name: self.name.clone(), params, fallbacks: Vec::new() }
    }

    /// Takes over the type and the parameters of an action in a rule.
    pub fn with_values_of(mut self, action: &Action) -> SharedAction {
        (self.name, self.params) = (action.name.clone(), action.params.clone());
        self.params.0.shift_remove(SHARED_ID);
        self
    }

    /// Returns the rule that passes the messages of `topic` to the action. It is not stored or listed.
    pub fn implicit_rule(&self) -> Option<Rule> {
        let action = Some(self).filter(|it| !it.topic.is_empty())?.to_action();
        Some(implicit_rule(&self.id, MESSAGE_COLUMNS, &self.topic, action))
    }
}

impl Resource {
    /// The id of the resource whose address, login and TLS settings this source uses, if any.
    pub fn connection(&self) -> Option<&str> {
        Some(self.config.text("connection")).filter(|id| !id.is_empty() && self.type_name == "mqtt_subscriber")
    }

    /// Copies the parameters of the resource that `connection` names.
    pub fn expand(&mut self, connection: Option<&Resource>) {
        self.collapse();
        let Some(other) = connection.filter(|other| other.type_name == BRIDGE_MQTT.name) else { return };
        let mut config = other.config.complete(BRIDGE_MQTT.fields).unwrap_or_default();
        // The logins of fixed client ids stay with the resource that connects, whose form hides their passwords.
        let id = |row: Params| json!({"node": row.text("node"), "clientid": row.text("clientid")});
        let ids: Vec<_> = config.rows("static_clientids").map(id).collect();
        config.0.shift_remove("static_clientids");
        config.0.extend((!ids.is_empty()).then(|| ("static_clientids".to_owned(), Value::Array(ids))));
        self.config.0.extend(config.0.into_iter().filter(|(name, _)| OF_CONNECTION.contains(&name.as_str())));
    }

    /// Removes the parameters that come from the resource in `connection`.
    pub fn collapse(&mut self) {
        if self.connection().is_some() {
            self.config.0.retain(|name, _| !OF_CONNECTION.contains(&name.as_str()));
        }
    }

    /// Returns the rule that publishes the messages of a source to its `local_topic`. It is not stored or listed.
    pub fn implicit_rule(&self) -> Option<Rule> {
        let value =
            |name, default: &str| Some(self.config.scalar(name)).filter(|it| !it.is_empty()).unwrap_or(default.into());
        let topic = Some(self.config.text("local_topic"))
            .filter(|it| !it.is_empty() && !self.config.text("source_name").is_empty())?;
        let property = |name: &&str| ((*name).to_owned(), format!("${{pub_props.{name}}}").into());
        let params = json!({
            "target_topic": topic,
            "target_qos": value("local_qos", "${qos}"),
            "target_retain": value("local_retain", "${retain}"),
            "payload_tmpl": value("local_payload", ""),
            "user_properties": "${pub_props.'User-Property'}",
            "mqtt_properties": Value::Object(crate::message_fields::PROPERTY_NAMES.iter().map(property).collect()),
            "dialect": Dialect::Extended.name(),
            "strict_values": self.config.is_strict(),
        });
        let action = Action {
            id: "local".into(),
            name: "republish".into(),
            params: serde_json::from_value(params).ok()?,
            fallbacks: Vec::new(),
        };
        Some(implicit_rule(&self.id, SOURCE_COLUMNS, &format!("$sources/{}", self.config.text("source_name")), action))
    }
}

fn implicit_rule(owner: &str, columns: &str, from: &str, action: Action) -> Rule {
    // A text has no escapes, so the topic gets the kind of quotes that it lacks.
    let quote = if from.contains('"') { '\'' } else { '"' };
    Rule {
        id: format!("implicit:{owner}"),
        rawsql: format!("SELECT {columns} FROM {quote}{from}{quote}"),
        actions: vec![action],
        enabled: true,
        dialect: Dialect::Extended,
        ..Rule::default()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn params(value: Value) -> Params {
        serde_json::from_value(value).unwrap()
    }

    #[test]
    fn a_rule_stores_only_the_reference_to_a_shared_action() {
        let own = params(json!({"$resource": "web", "path": "/in"}));
        let shared =
            SharedAction { id: "a".into(), name: "data_to_webserver".into(), params: own, ..Default::default() };
        let stored = Rule { actions: vec![Action::reference("a"), Action::reference("gone")], ..Rule::default() };
        let mut rule = stored.clone();
        rule.expand(|id| (id == "a").then_some(&shared));
        assert_eq!((rule.actions[0].resource(), rule.actions[1].is_reference()), (Some("web"), true));
        assert_eq!(shared.clone().with_values_of(&rule.actions[0]), shared);
        rule.collapse();
        assert_eq!(rule, stored);
    }

    #[test]
    fn the_login_of_a_connection_goes_only_to_its_own_address() {
        let resource = |type_name: &str, config| Resource {
            type_name: type_name.into(),
            config: params(config),
            ..Default::default()
        };
        let connection = resource("bridge_mqtt", json!({"address": "cloud", "password": "p"}));
        let mut source = resource("mqtt_subscriber", json!({"connection": "c", "address": "other"}));
        source.expand(Some(&connection));
        assert_eq!((source.config.text("address"), source.config.text("password")), ("cloud", "p"));
        source.collapse();
        assert_eq!(json!(source.config), json!({"connection": "c"}));
    }
}
