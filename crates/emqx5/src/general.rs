//! The sections of the configuration that are not about logins, the ACL or rules. Each file has both directions.

mod cluster;
mod dashboard;
mod features;
mod gateways;
mod listeners;
mod log;
mod own_keys;
mod tls;
mod zones;

use config::{Environment, Settings};
use serde_json::{Map, Value, json};

use crate::entry::Entry;
use crate::keys::extend;
use crate::translation::{Listener, OWN_SECTION, Translation};
pub(crate) use cluster::{DATA_DIR, node_name};

/// Translates these sections, and returns the listeners and gateways that are on.
pub(crate) fn translate<'a>(root: &Entry<'a>, environment: &Environment, out: &mut Translation) -> Vec<Listener<'a>> {
    cluster::translate(root, environment, out);
    log::translate(&root.get("log"), environment, out);
    zones::translate(root, out);
    dashboard::translate(root, out);
    features::translate(root, out);
    let mut all = listeners::translate(root, out);
    all.extend(gateways::translate(&root.get("gateway"), out));
    all
}

/// Applies the section `flockmq`, which wins over the others, and then completes the zones.
pub(crate) fn finish(root: &Entry, listeners: &[Listener], out: &mut Translation) {
    own_keys::translate(&root.get(OWN_SECTION), out);
    out.complete_zones();
    for listener in listeners {
        tls::check_revocation_sources(&listener.section, &format!("{}.", listener.key), out);
    }
}

/// Returns the settings that are in force in the form of EMQX 5, without the rules and their connectors. Secrets are hidden.
pub fn to_document(settings: &Settings) -> Map<String, Value> {
    let mut document = json!({
        "log": log::show(settings),
        "listeners": listeners::show(settings),
        "gateway": gateways::show(settings),
    });
    document[OWN_SECTION] = own_keys::show(settings);
    for sections in [cluster::show, zones::show, dashboard::show, features::show, crate::access::to_document] {
        extend(&mut document, sections(settings));
    }
    document["sys_topics"]["sys_event_messages"] = crate::sys_topics::event_messages(settings);
    document.as_object().cloned().unwrap_or_default()
}
