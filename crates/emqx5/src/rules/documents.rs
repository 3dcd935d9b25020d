//! Our resources, shared actions and rules as the objects of EMQX 5. The caller masks the secrets first.
//!
//! A definition for which EMQX 5 has no form keeps the name of our type.

use integration::catalog;
use integration::definition::{Action, Annotations, Resource, Rule, SharedAction};
use integration::form::Params;
use serde_json::{Value, json};

use super::keys::write;
use super::tables;

/// The start of the `function` of an action that EMQX 5 cannot express.
pub const OWN_FUNCTION: &str = "flockmq:";

/// The type and the name of a connector, an action or a source.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Name {
    pub kind: String,
    pub name: String,
}

impl Name {
    /// Parses `TYPE:NAME`.
    pub fn parse(id: &str) -> Option<Name> {
        id.split_once(':').map(|(kind, name)| Name::new(kind, name))
    }

    pub fn new(kind: &str, name: &str) -> Name {
        Name { kind: if kind == "webhook" { "http" } else { kind }.to_owned(), name: name.to_owned() }
    }

    fn from_own(kind: &str, id: &str) -> Name {
        Name::new(kind, id.strip_prefix(kind).and_then(|rest| rest.strip_prefix(':')).unwrap_or(id))
    }

    pub fn of_resource(resource: &Resource) -> Name {
        match resource.type_name.as_str() {
            _ if is_source(resource) => Name::from_own("mqtt", resource.config.text("source_name")),
            "web_hook" => Name::from_own("http", &resource.id),
            "bridge_mqtt" => Name::from_own("mqtt", &resource.id),
            other => Name::new(other, &resource.id),
        }
    }

    pub fn of_action(action: &SharedAction) -> Name {
        Name::of_shared(&action.name, &action.id)
    }

    fn of_shared(type_name: &str, id: &str) -> Name {
        match type_name {
            "data_to_webserver" => Name::from_own("http", id),
            "data_to_mqtt_broker" => Name::from_own("mqtt", id),
            other => Name::new(other, id),
        }
    }

    /// True if EMQX 5 has this type.
    pub fn is_translated(&self) -> bool {
        matches!(self.kind.as_str(), "http" | "mqtt")
    }

    pub fn id(&self) -> String {
        format!("{}:{}", self.kind, self.name)
    }
}

/// True if a resource is a source of EMQX 5. Each other resource counts as a connector.
pub fn is_source(resource: &Resource) -> bool {
    resource.connection().is_some() && !resource.config.text("source_name").is_empty()
}

pub fn connector(resource: &Resource) -> Value {
    let mut document = json!({"description": resource.description, "enable": !resource.disabled});
    let (name, annotations) = (Name::of_resource(resource), &resource.annotations);
    let fields = catalog::resource_type(&resource.type_name).map_or(&[][..], |kind| kind.fields);
    let config = &resource.config.complete(fields).unwrap_or_else(|_| resource.config.clone());
    if !name.is_translated() {
        document["config"] = json!(resource.shown_config());
        return document;
    }
    write(tables::CONNECTOR, config, annotations, &mut document);
    if name.kind == "http" {
        write(tables::HTTP_CONNECTOR, config, annotations, &mut document);
        document["url"] = [config.text("url"), config.text("base_path")].concat().into();
        return document;
    }
    let mut config = config.clone();
    if config.text("clientid") == name.name {
        config.0.shift_remove("clientid");
    }
    write(tables::MQTT_CONNECTOR, &config, annotations, &mut document);
    document["static_clientids"] = static_client_ids(&config);
    document
}

fn static_client_ids(config: &Params) -> Value {
    let rows: Vec<Params> = config.rows("static_clientids").collect();
    let without_node = |row: &Params| -> Value {
        Value::Object(row.0.clone().into_iter().filter(|(name, _)| name != "node").collect())
    };
    let of_node = |rows: &[Params]| json!({"node": rows[0].text("node"), "ids": rows.iter().map(without_node).collect::<Value>()});
    rows.chunk_by(|a, b| a.text("node") == b.text("node")).map(of_node).collect()
}

/// `connector` is the name of the action's resource.
pub fn action(action: &SharedAction, connector: &str) -> Value {
    let (mut params, annotations) = (action.to_action().shown_params(&[]), &action.annotations);
    params.0.shift_remove(catalog::SHARED_ID);
    let params = &params;
    let mut document =
        with_times(action.created_at, annotations, json!({"connector": connector, "description": action.description}));
    match Name::of_action(action).kind.as_str() {
        "http" => write(tables::HTTP_PARAMETERS, params, annotations, &mut document["parameters"]),
        "mqtt" => write(tables::MQTT_PARAMETERS, params, annotations, &mut document["parameters"]),
        _ => document["parameters"] = json!(params),
    }
    write(tables::ACTION, params, annotations, &mut document);
    if !action.topic.is_empty() {
        document["local_topic"] = action.topic.as_str().into();
    }
    document
}

/// `connector` is the name of the resource in the source's `connection`.
pub fn source(source: &Resource, connector: &str) -> Value {
    let (config, Resource { annotations, description, .. }) = (&source.shown_config(), source);
    let subscription = config.rows("subscription_opts").next().unwrap_or_default();
    let document = json!({"connector": connector, "description": description, "enable": !source.disabled, "parameters": subscription});
    let mut document = with_times(source.created_at, annotations, document);
    write(tables::SOURCE, config, annotations, &mut document);
    write(tables::SOURCE_PARAMETERS, config, annotations, &mut document["parameters"]);
    if !config.text("local_topic").is_empty() {
        write(tables::LOCAL, config, annotations, &mut document["parameters"]["local"]);
    }
    document
}

pub fn rule(rule: &Rule) -> Value {
    json!({
        "name": rule.annotations.get("name").and_then(Value::as_str).unwrap_or_default(),
        "description": rule.description,
        "enable": rule.enabled,
        "sql": rule.rawsql,
        "actions": rule.actions.iter().map(action_of_rule).collect::<Value>(),
        "metadata": with_times(rule.created_at, &rule.annotations, json!({})),
    })
}

/// Returns an element of the `actions` of a rule.
pub fn action_of_rule(action: &Action) -> Value {
    match (action.shared_id(), action.name.as_str()) {
        _ if !action.fallbacks.is_empty() => own_function(action),
        (Some(id), _) if action.is_reference() => id.into(),
        (Some(id), type_name) => Name::of_shared(type_name, id).id().into(),
        (None, "inspect") => json!({"function": "console"}),
        (None, "republish") => {
            let (mut args, params) = (json!({}), action.shown_params(&[]));
            write(tables::REPUBLISH, &params, &Annotations::new(), &mut args);
            // An empty payload is no absent one: it stands for the whole result.
            args["payload"] = params.text("payload_tmpl").into();
            json!({"function": "republish", "args": args})
        }
        (None, _) => own_function(action),
    }
}

fn own_function(action: &Action) -> Value {
    json!({"function": format!("{OWN_FUNCTION}{}", action.name), "args": {"id": action.id}})
}

fn with_times(created_at: u64, annotations: &Annotations, mut document: Value) -> Value {
    document["created_at"] = created_at.into();
    document["last_modified_at"] = annotations.get("last_modified_at").cloned().unwrap_or(created_at.into());
    document
}
