//! The rank of the configuration in a backup. It is a `cluster.hocon`, so `etc/emqx.conf` and the variables win over it.
//!
//! That file keeps values which the upper layers have long overridden. As values of the cluster they would win for ever.

use auth::acl_file::{self, RuleFile};
use config::{Origin, Problems, Settings, SourcePurpose, SourceType};

use crate::access::SHIPPED_RULES;
use crate::changes::{ChainMerge, Changes, Overlay, RULE_SECTIONS, Trust, changes_with, without_rules};
use crate::configuration::Configuration;
use crate::tree::{Tree, Value, position};

/// Removes the keys from a backup's configuration that an upper layer of this node sets. Returns the changes for the others.
/// `rules` are those of the ACL file in force.
///
/// # Errors
/// The problems of the configuration, each with its line.
pub fn backup_changes(
    settings: &Settings,
    backup: &mut Tree,
    trust: Trust,
    rules: &RuleFile,
) -> Result<Changes, Problems> {
    let mut overridden = Vec::new();
    if let Some(Configuration { layers, unknown, .. }) = Configuration::of(settings) {
        let own = layers.without_cluster().merge(unknown);
        remove_own_definitions(backup, &own, &mut overridden);
        remove_overridden(backup, &without_rules(own), "", &mut overridden);
    }
    let merge = if has_shipped_acl(settings, rules) { ChainMerge::OverShippedAcl } else { ChainMerge::Elements };
    let mut changes = changes_with(settings, backup, Overlay::Merge, trust, merge)?;
    // A variable may set one field of a list's element, whose other fields come from the backup.
    let is_variable = |key: &String| {
        let own = settings.layers.translated.as_ref().and_then(|translated| translated.values.get(key));
        own.is_some_and(|value| matches!(value.origin, Origin::Variable(_)))
    };
    overridden.extend(changes.values.extract_if(.., |key, _| is_variable(key)).map(|(key, _)| key));
    Ok(Changes { overridden, ..changes })
}

/// True if the only ACL source is a file with the rules that we or EMQX 5 ship.
fn has_shipped_acl(settings: &Settings, rules: &RuleFile) -> bool {
    let own = config::shipped::FILES.iter().filter(|(path, _)| *path == "etc/acl.conf").map(|(_, text)| *text);
    let is_in_force = |text| acl_file::parse(text).is_ok_and(|shipped| shipped.digest() == rules.digest());
    settings.back_ends.named_for(SourcePurpose::Acl).map(|source| source.kind).eq([SourceType::File])
        && own.chain([SHIPPED_RULES]).any(is_in_force)
}

/// Removes each rule, connector, action and source of which an upper layer sets a key. The node has the whole definition then.
fn remove_own_definitions(backup: &mut Tree, own: &Tree, removed: &mut Vec<String>) {
    let mut upper = Vec::new();
    for section in RULE_SECTIONS {
        for (kind, definitions) in own.member(section).map_or(&[][..], Tree::members) {
            for (name, definition) in definitions.members() {
                let mut is_upper = false;
                definition.visit(&mut |value| is_upper |= !is_of_base_file(value));
                upper.extend(is_upper.then_some((section, kind, name)));
            }
        }
    }
    // A bridge is the older form of a connector with its action or source, and `webhook` the older name of `http`.
    let is_own = |section: &str, kind: &str, name: &str| {
        upper.iter().any(|&(own_section, own_kind, own_name)| {
            (own_section == section || [own_section, section].contains(&"bridges"))
                && own_kind.replace("webhook", "http") == kind.replace("webhook", "http")
                && own_name == name
        })
    };
    for (section, kinds) in members_mut(backup).filter(|(section, _)| RULE_SECTIONS.contains(section)) {
        for (kind, definitions) in members_mut(kinds) {
            let Value::Object(members) = &mut definitions.value else { continue };
            let own = members.iter().filter(|(name, _)| is_own(section, kind, name));
            removed.extend(own.map(|(name, _)| format!("{section}.{kind}.{name}")));
            members.retain(|name, _| !is_own(section, kind, name));
        }
    }
}

fn members_mut(tree: &mut Tree) -> impl Iterator<Item = (&str, &mut Tree)> {
    let members = if let Value::Object(members) = &mut tree.value { Some(members.iter_mut()) } else { None };
    members.into_iter().flatten()
}

fn is_of_base_file(value: &Tree) -> bool {
    matches!(&value.origin, Origin::Line { file, .. } if file.ends_with("base.hocon"))
}

fn remove_overridden(backup: &mut Tree, own: &Tree, prefix: &str, removed: &mut Vec<String>) {
    let Value::Object(members) = &mut backup.value else { return };
    members.retain(|name, member| {
        let (Some(own), key) = (own.member(name), format!("{prefix}{name}")) else { return true };
        match (&mut member.value, &own.value) {
            (Value::List(items), Value::Object(places)) if places.iter().all(|(word, _)| position(word).is_some()) => {
                keep_own_rule_file(items, places);
            }
            // A single authenticator stands for a list.
            (Value::Object(_), Value::Object(_)) if name != "authentication" => {
                remove_overridden(member, own, &format!("{key}."), removed);
            }
            _ if is_of_base_file(own) => {}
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
