//! The rank of the configuration in a backup. It is a `cluster.hocon`, so `etc/emqx.conf` and the variables win over it.
//!
//! That file keeps values which the upper layers have long overridden. As values of the cluster they would win for ever.

use config::{Origin, Problems, Settings};

use crate::changes::{Changes, Overlay, RULE_SECTIONS, Trust, changes};
use crate::configuration::Configuration;
use crate::tree::{Tree, Value, position};

/// Removes the keys from a backup's configuration that an upper layer of this node sets. Returns the changes for the others.
///
/// # Errors
/// The problems of the configuration, each with its line.
pub fn backup_changes(settings: &Settings, backup: &mut Tree, trust: Trust) -> Result<Changes, Problems> {
    let mut overridden = Vec::new();
    if let Some(Configuration { layers, unknown, .. }) = Configuration::of(settings) {
        let mut own = layers.without_cluster().merge(unknown);
        RULE_SECTIONS.iter().for_each(|section| own.remove(section));
        remove_overridden(backup, &own, "", &mut overridden);
    }
    let mut changes = changes(settings, backup, Overlay::Merge, trust)?;
    // A variable may set one field of a list's element, whose other fields come from the backup.
    let is_variable = |key: &String| {
        let own = settings.layers.translated.as_ref().and_then(|translated| translated.values.get(key));
        own.is_some_and(|value| matches!(value.origin, Origin::Variable(_)))
    };
    overridden.extend(changes.values.extract_if(.., |key, _| is_variable(key)).map(|(key, _)| key));
    if !overridden.is_empty() {
        changes.notes.push(format!("etc/emqx.conf or a variable wins: {}", overridden.join(", ")));
    }
    Ok(changes)
}

fn remove_overridden(backup: &mut Tree, own: &Tree, prefix: &str, removed: &mut Vec<String>) {
    let Value::Object(members) = &mut backup.value else { return };
    members.retain_mut(|(name, member)| {
        let (Some(own), key) = (own.member(name), format!("{prefix}{name}")) else { return true };
        match (&mut member.value, &own.value) {
            (Value::List(items), Value::Object(places)) if places.iter().all(|(word, _)| position(word).is_some()) => {
                keep_own_rule_file(items, places);
            }
            // A single authenticator stands for a list.
            (Value::Object(_), Value::Object(_)) if name != "authentication" => {
                remove_overridden(member, own, &format!("{key}."), removed);
            }
            _ if matches!(&own.origin, Origin::Line { file, .. } if file.ends_with("base.hocon")) => {}
            _ => {
                removed.push(key);
                return false;
            }
        }
        true
    });
}

/// A backup has the text of an ACL file in place of its path. The text would win over the path in a variable.
fn keep_own_rule_file(items: &mut [Tree], places: &[(String, Tree)]) {
    for (word, own) in places {
        if let Some((item, path)) = position(word).and_then(|at| items.get_mut(at)).zip(own.member("path"))
            && item.member("rules").is_some()
        {
            item.remove("rules");
            item.replace(&["path".to_owned()], path.clone());
        }
    }
}
