//! Legacy parameters of EMQ X 4.0 to 4.4 and of EMQX Enterprise that no form declares (decisions/rules.md#strict-values-and-parameters).
//!
//! A stored rule keeps these parameters unchanged. They are read each time an action is compiled; invalid values are
//! skipped.

use serde_json::{Value, json};

use crate::component::ActionType;
use crate::definition::Resource;
use crate::form::{Field, Params};
use crate::sinks::{http, influx, sql};
use crate::{catalog, mqtt_sources};

/// The supported legacy parameters. Each row has a prefix of action or resource type names, and their parameters.
const WORKING: &[(&str, &[&str])] = &[
    ("web_hook", &["method", "headers", "content_type", "path", "body", "payload_tmpl"]),
    ("data_to_webserver", &["payload_tmpl", "content_type"]),
    ("backend_influxdb", &["batch_size"]),
    ("backend_mysql", &["username"]),
    ("backend_pgsql", &["user"]),
    ("backend_timescale", &["user"]),
    ("timescaledb", &["user"]),
    ("backend_", &["disk_cache"]),
    ("bridge_", &["disk_cache"]),
    ("web_hook", &["disk_cache"]),
    ("data_to_", &["insert_mode", "sync_timeout", "cache_mode"]),
];

/// Returns true if ignoring a parameter with this value is harmless, because the node behaves that way anyway.
type IsSatisfiedFn = fn(&Value) -> bool;

/// Ignored legacy parameters: a type name prefix, a parameter name (a prefix if it ends in `_`), and a harmlessness test.
const IGNORED: &[(&str, &str, IsSatisfiedFn)] = &[
    ("", "auto_reconnect", |value| *value != false && *value != "false"),
    ("backend_influxdb", "tls_version", |value| *value == "tlsv1.2" || *value == "tlsv1.3"),
    ("backend_mongo", "r_mode", |_| true),
    ("backend_redis_cluster", "database", |value| *value == 0),
    ("bridge_kafka", "kerberos_", is_blank),
    ("data_to_kafka", "highmem_drop", |value| is_blank(value) || *value == "false"),
    ("data_to_kafka", "message_accumulation_", is_blank),
    ("mqtt_subscriber", "pool_size", |value| *value == 1),
    ("mqtt_subscriber", "ciphers", is_blank),
    ("republish", "mqtt_properties_template", is_blank),
    ("republish", "user_properties_template", is_blank),
];

/// The level of support for a parameter that its action or resource type does not declare.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum ParamSupport {
    Works,
    Ignored,
    Unknown,
}

pub(crate) fn param_support(type_name: &str, name: &str, value: &Value) -> ParamSupport {
    let is_named = |row: &str| name == row || (row.ends_with('_') && name.starts_with(row));
    match IGNORED.iter().find(|(types, row, _)| type_name.starts_with(types) && is_named(row)) {
        Some((.., is_met)) if !is_met(value) => ParamSupport::Ignored,
        None if supported_legacy_names(type_name).all(|known| known != name) => ParamSupport::Unknown,
        _ => ParamSupport::Works,
    }
}

pub(crate) fn supported_legacy_names(type_name: &str) -> impl Iterator<Item = &'static str> + Clone {
    let rows = WORKING.iter().filter(move |(types, _)| type_name.starts_with(types));
    rows.flat_map(|(_, names)| names.iter().copied())
}

/// Tells whether a value is empty. The dashboard of EMQ X 4.4 stores all fields of a form, even empty fields.
fn is_blank(value: &Value) -> bool {
    match value {
        Value::Null | Value::Bool(false) => true,
        Value::Number(number) => number.as_u64() == Some(0),
        Value::String(text) => text.is_empty(),
        Value::Array(items) => items.is_empty(),
        Value::Object(pairs) => pairs.values().all(|value| value == ""),
        Value::Bool(true) => false,
    }
}

/// Returns an action's parameters with the legacy parameters applied, and a warning for each skipped parameter.
pub(crate) fn apply_legacy_params(kind: &ActionType, own: &Params, resource: &Params) -> (Params, Vec<String>) {
    let (mut params, warnings) = match kind.name {
        name if name == http::DATA_TO_WEBSERVER.name => http::former::merge_legacy_params(own, resource),
        _ => (own.clone(), Vec::new()),
    };
    // In Enterprise 4.2 the size of a batch is a parameter of the resource.
    if kind.name == influx::DATA_TO_INFLUXDB.name && !params.0.contains_key("batch_size") {
        let field = catalog::BUFFER.iter().find(|field| field.name == "batch_size");
        params.0.extend(field.and_then(|field| validated_entry(field, resource)));
    }
    if params.text("insert_mode") == "sync" && !params.0.contains_key(sql::SYNC_TIMEOUT.name) {
        params.0.extend(validated_entry(&sql::SYNC_TIMEOUT, &Params::default()));
    }
    // A resource that gets no confirmations cannot deliver at least once.
    if resource.text("w_mode") == "unsafe" && params.text("delivery").is_empty() && params.is_at_least_once() {
        params.0.insert("buffer_mode".into(), "disk".into());
    }
    (params, warnings)
}

/// Returns the name of a field with its value or its default. Returns `None` if the value is invalid.
fn validated_entry(field: &Field, params: &Params) -> Option<(String, Value)> {
    Some((field.name.to_owned(), params.complete([field]).ok()?.0.shift_remove(field.name)?))
}

/// Converts a `bridge_mqtt_sub` of 4.2 into an `mqtt_subscriber` resource. Early releases have a single `topic` and `qos`.
pub fn upgrade_resource(mut resource: Resource) -> Resource {
    if resource.type_name != "bridge_mqtt_sub" {
        return resource;
    }
    resource.type_name = mqtt_sources::MQTT_SUBSCRIBER.name.into();
    let config = &mut resource.config.0;
    config.entry("proto_ver").or_insert(json!("mqttv4"));
    let single = config.shift_remove("topic").map(|topic| json!({"topic": topic, "qos": config.shift_remove("qos")}));
    if let Value::Array(rows) = config.entry("subscription_opts").or_insert(json!([])) {
        rows.extend(single);
        for row in rows.iter_mut().filter(|row| row["topic"].is_string() && row["qos"].is_null()) {
            row["qos"] = json!(0);
        }
    }
    resource
}
