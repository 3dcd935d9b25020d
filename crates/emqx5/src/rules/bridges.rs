//! The older form `bridges.TYPE.NAME`, which has a connector and its action or source in one object.

use serde_json::json;

use super::keys::{Key, Values};
use super::reader::{Protocol, Reader, subscription};
use super::tables;
use crate::entry::Entry;

pub(super) fn add<'a>(reader: &mut Reader<'a>, protocol: Protocol, name: &str, bridge: &Entry<'a>) {
    // A connector of the same name is the bridge's own only if a node has converted that bridge before.
    let (id, known) = (protocol.id(name), &reader.definitions);
    let was_converted = known.shared_actions.iter().any(|action| action.id == id && action.resource() == id)
        || known.resources.iter().any(|it| it.config.text("source_name") == id && it.connection() == Some(&id));
    let is_taken = !was_converted && known.resources.iter().any(|resource| resource.id == id);
    let connector = if is_taken { format!("{name}_bridge") } else { name.to_owned() };
    // The first releases have the connection in an object of its own.
    let connection = Some(bridge.get("connector")).filter(Entry::is_object).unwrap_or(bridge.clone());
    let resource = reader.add_connector(protocol, &connector, &connection);
    resource.disabled = bridge.get("enable").flag() == Some(false);
    if protocol == Protocol::Http {
        let mut values = Values::default();
        values.read(tables::HTTP_PARAMETERS, bridge);
        values.set("headers", json!({}));
        reader.add_action(protocol, name, &connector, bridge, values).topic =
            bridge.get("local_topic").text().unwrap_or_default();
    } else {
        if let Some(size) = bridge.get("egress.pool_size").integer::<u16>() {
            resource.config.0.insert("pool_size".into(), size.clamp(1, 1_024).into());
        }
        add_directions(reader, name, &connector, bridge);
    }
    bridge.ignore_keys(
        "resource_opts direction max_retries request_timeout clientid replayq ingress.pool_size",
        "the rule engine has its own way to pool, buffer and retry",
    );
    connection.get("replayq").ignore("the rule engine has its own way to pool, buffer and retry");
}

fn add_directions<'a>(reader: &mut Reader<'a>, name: &str, connector: &str, bridge: &Entry<'a>) {
    // The first releases have one `direction`, and keys such as `remote_topic` in place of `egress.remote.topic`.
    let is_flat = |direction: &str| bridge.get("direction").is(direction) && !bridge.get(direction).is_set();
    let find = |direction: &str, side: &str, key: &str| match key {
        _ if !is_flat(direction) => bridge.get(&format!("{direction}.{side}.{key}")),
        "topic" | "qos" => bridge.get(&format!("{side}_{key}")),
        _ => bridge.get(key),
    };
    let read = |direction: &str, side: &str, keys: &[Key]| {
        let mut values = Values::default();
        keys.iter().for_each(|key| values.read_key(key, &find(direction, side, key.path)));
        values
    };
    let has = |direction: &str| is_flat(direction) || !bridge.get(direction).members().is_empty();
    if has("egress") {
        let values = read("egress", "remote", tables::MQTT_PARAMETERS);
        let topic = find("egress", "local", "topic").text().unwrap_or_default();
        reader.add_action(Protocol::Mqtt, name, connector, bridge, values).topic = topic;
    }
    if has("ingress") {
        let mut values = read("ingress", "local", tables::LOCAL);
        values.read(tables::SOURCE_PARAMETERS, &bridge.get("ingress.remote"));
        values.set(
            "subscription_opts",
            subscription(&find("ingress", "remote", "topic"), &find("ingress", "remote", "qos")),
        );
        reader.add_source(name, connector, bridge, values);
    }
}
