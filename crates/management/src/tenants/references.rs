//! The rules, resources and settings that name a tenant. They outlive it, and would serve the next tenant of that name
//! (decisions/tenants.md#a-shortage-falls-on-one-tenant).

use node::Node;

use crate::rule_engine::tables::KINDS;

/// True if a text has the prefix of a tenant, or compares the column `tenant` with its name.
pub fn names_tenant(text: &str, name: &str) -> bool {
    // The text may be JSON, in which the double quotes of a statement are escaped.
    let is_compared = || [format!("'{name}'"), format!("\\\"{name}\\\"")].iter().any(|quoted| text.contains(quoted));
    let has_column = || text.split("tenant").skip(1).any(|rest| !rest.starts_with('s'));
    text.contains(&mqtt::tenant::qualify(name, "")) || (has_column() && is_compared())
}

/// Describes each such thing that this node knows.
pub fn find(node: &Node, name: &str) -> Vec<String> {
    let mut found = Vec::new();
    // The last kind has the removed actions, which take no messages.
    for kind in KINDS.into_iter().take(3) {
        let records = node.records(kind).all();
        let naming = records.iter().filter(|(_, record)| names_tenant(&String::from_utf8_lossy(record), name));
        found.extend(naming.map(|(id, _)| format!("the {} {id}", kind.0.replace('_', " "))));
    }
    let settings = node.settings();
    let naming = settings.values.iter().filter(|(_, value)| names_tenant(value, name));
    found.extend(naming.map(|(key, _)| format!("the setting {key}")));
    found
}

pub fn named_by_settings(node: &Node, mut names: Vec<String>) -> Vec<String> {
    let settings = node.settings();
    let values =
        Vec::from_iter(settings.values.iter().map(|(_, value)| value).filter(|value| value.contains("tenant")));
    names.retain(|name| values.iter().any(|value| names_tenant(value, name)));
    names
}

/// The reason why the name of a deleted tenant cannot be used again, if anything was found.
pub fn obstacle(name: &str, found: Vec<String>) -> Option<String> {
    (!found.is_empty()).then(|| {
        format!("the deleted tenant {name} is still named by {}: change or delete that first", found.join(", "))
    })
}
