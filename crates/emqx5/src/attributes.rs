//! Client attributes, the client id that an expression replaces, and mountpoints.

use config::Zone;
use config::expression::Expression;
use config::template::{self, Placeholder};
use serde_json::{Map, Value, json};

use crate::translation::key_word;
use crate::{Entry, Listener, Translation};

/// Translates `client_attrs_init` and `clientid_override` of `mqtt` and of each zone, and the mountpoint of each listener.
pub fn translate(root: &Entry, listeners: &[Listener], out: &mut Translation) {
    out.set_default("acl_percent_placeholders", "off");
    translate_expressions(&root.get("mqtt"), "mqtt", out);
    for (name, zone) in root.get("zones").members() {
        translate_expressions(&zone.get("mqtt"), &format!("zone.{}", key_word(name)), out);
    }
    translate_mountpoints(listeners, out);
}

pub(crate) fn translate_mountpoints(listeners: &[Listener], out: &mut Translation) {
    // LwM2M has a mountpoint of its own, with the name of the endpoint.
    for listener in listeners.iter().filter(|listener| listener.id != "lwm2m") {
        let entry = listener.section.get("mountpoint");
        let Some(mountpoint) = entry.text().filter(|text| !text.is_empty()) else { continue };
        for placeholder in template::unusable(&mountpoint, Placeholder::is_for_topics) {
            entry.warn(&format!("{placeholder} is no placeholder of mountpoints, and stays as text"));
        }
        let object = if listener.is_gateway { out.own_zone(listener) } else { listener.key.clone() };
        out.set(format!("{object}.mountpoint"), mountpoint, &entry);
    }
}

/// Returns the members of `mqtt` that [`translate`] takes, from the settings of a zone.
pub fn to_document(zone: &Zone) -> Map<String, Value> {
    let init = |(name, expression): &(String, Expression)| json!({"expression": expression.text, "set_as_attr": name});
    let client_id = zone.clientid_override.as_ref().map_or("disabled", |expression| &expression.text);
    Map::from_iter([
        ("client_attrs_init".to_owned(), zone.client_attrs.iter().map(init).collect()),
        ("clientid_override".to_owned(), client_id.into()),
    ])
}

fn translate_expressions(mqtt: &Entry, prefix: &str, out: &mut Translation) {
    let list = mqtt.get("client_attrs_init");
    if list.is_set() {
        let assignments: Vec<String> = list.items().iter().filter_map(assignment).collect();
        let text = if assignments.is_empty() { "none".to_owned() } else { assignments.join(", ") };
        out.set(format!("{prefix}.client_attrs"), text, &list);
    }
    let client_id = mqtt.get("clientid_override");
    if let Some(text) = if client_id.is("disabled") { Some("none".to_owned()) } else { expression(&client_id) } {
        out.set(format!("{prefix}.clientid_override"), text, &client_id);
    }
}

fn assignment(item: &Entry) -> Option<String> {
    item.mark_complete();
    let valid_name = |name: &str| template::is_attribute_name(name).then(|| name.to_owned());
    let name = item.get("set_as_attr").required().parse("a name of letters, digits, - and _", valid_name);
    let text = expression(item.get("expression").required());
    Some(format!("{}={}", name?, text?))
}

/// Returns a valid expression as one line.
fn expression(entry: &Entry) -> Option<String> {
    let text = entry.text()?;
    let parsed = Expression::parse(&text).map_err(|why| entry.refuse(why)).ok()?;
    let line = parsed.text.replace(['\n', '\r', '\t'], " ");
    if !Expression::parse(&line).is_ok_and(|one_line| one_line.root == parsed.root) {
        entry.refuse("has a line end or a tab inside quotes: write unescape('\\n') instead");
        return None;
    }
    Some(line)
}
