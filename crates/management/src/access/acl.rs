//! Changes of the built-in ACL rules.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::{AclEntry, AclRule, Kind, Lists, is_valid_name};
use config::{Settings, SourcePurpose};
use mqtt::tenant;
use node::Node;
use platform::Clock;
use serde_json::json;
use tokio::sync::Mutex;

use super::records;
use super::tenant_state::check_tenant;
use crate::Namespace;
use crate::refusal::{Code, Refusal, Result, run_blocking};

/// Maximum number of rules in a list, unless a named source sets `max_rules`.
const RULES_MAX: usize = 1_000;
/// Maximum size of the topics of a list, which is one record.
const LIST_BYTES_MAX: usize = 1 << 20;
/// Maximum number of the rules of a tenant, and maximum size of each of their names and topics in bytes.
const TENANT_RULES_MAX: usize = 100_000;
const TENANT_TEXT_BYTES_MAX: usize = 512;

/// Locked during a change, because its writes depend on the rules that exist.
static TURN: Mutex<()> = Mutex::const_new(());

/// The treatment of a name that has rules already.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum IfExists {
    Replace,
    Refuse,
}

/// Refuses a text that is neither a topic filter nor `eq ` and one.
pub fn check_topic(topic: &str) -> Result<()> {
    let filter = topic.strip_prefix("eq ").unwrap_or(topic);
    if filter.contains('\0') || mqtt::topic::ParsedFilter::parse(filter, None).is_none() {
        return Err(Refusal::new(Code::BadTopic, "bad_topic", format!("{topic} is no topic filter")));
    }
    Ok(())
}

/// Returns the sorted names of a namespace that have rules. The rules of a tenant for everybody have no name by which the platform
/// could tell them from its own, so only that tenant lists them.
pub fn holders<'a>(lists: &'a Lists, namespace: &Namespace, kind: Kind) -> Vec<&'a str> {
    let names = lists.acl_holders(kind).into_iter().filter_map(|name| namespace.strip(name));
    names.filter(|name| kind != Kind::All || name.is_empty()).collect()
}

/// Checks the owner and the texts of new rules, if their stored name is that of a tenant.
fn check_rules_of_tenant(node: &Node, stored: &str, rules: &[AclRule]) -> Result<()> {
    tenant::of(stored).map_or(Ok(()), |owner| check_tenant(node, owner)).map_err(Refusal::bad_parameter)?;
    check_texts_of_tenant(stored, rules)
}

pub fn check_texts_of_tenant(stored: &str, rules: &[AclRule]) -> Result<()> {
    let Some((_, name)) = tenant::split(stored) else { return Ok(()) };
    if rules.iter().map(|rule| rule.topic.len()).fold(name.len(), usize::max) > TENANT_TEXT_BYTES_MAX {
        return Err(Refusal::bad_parameter(format!("a name or topic may have {TENANT_TEXT_BYTES_MAX} bytes")));
    }
    Ok(())
}

/// Refuses the account of a tenant a change that would remove a denial of the platform: any of this stored name, or one of a topic.
fn check_author(node: &Node, namespace: &Namespace, kind: Kind, stored: &str, topic: Option<&str>) -> Result<()> {
    let is_locked = |it: &&AclEntry| it.by_platform && !it.allow && topic.is_none_or(|topic| topic == it.topic);
    let lists = node.access_control().lists();
    match lists.acl_entries_of_name(kind, stored).filter(|_| namespace.is_by_tenant()).find(is_locked) {
        Some(entry) => {
            Err(Refusal::bad_parameter(format!("the platform has denied {}, and only it can change that", entry.topic)))
        }
        None => Ok(()),
    }
}

/// Refuses `added` rules if a tenant would then have too many. An empty list counts as one rule.
fn check_capacity(
    node: &Node,
    namespace: &Namespace,
    added: usize,
    is_replaced: impl Fn(Kind, &str) -> bool,
) -> Result<()> {
    if namespace.is_platform() {
        return Ok(());
    }
    let (lists, mut count) = (node.access_control().lists(), added);
    for kind in [Kind::All, Kind::Username, Kind::ClientId] {
        for name in holders(&lists, namespace, kind).into_iter().filter(|name| !is_replaced(kind, name)) {
            count += lists.acl_entries_of_name(kind, &namespace.qualify(name)).count().max(1);
        }
    }
    if count > TENANT_RULES_MAX {
        return Err(Refusal::bad_parameter(format!("a tenant may have {TENANT_RULES_MAX} ACL rules")));
    }
    Ok(())
}

pub fn check_list(settings: &Settings, kind: Kind, name: &str, rules: &[AclRule]) -> Result<()> {
    if kind != Kind::All && !is_valid_name(name) {
        return Err(Refusal::bad_parameter("a name of 1 to 65535 bytes without NUL is needed"));
    }
    let whose = if kind == Kind::All { "all clients".to_owned() } else { format!("the {} {name}", kind.as_str()) };
    let refusal = |why: String| Refusal::bad_parameter(format!("the list of {whose}: {why}"));
    let most = settings.back_ends.built_in(SourcePurpose::Acl).next().map_or(RULES_MAX, |(_, it)| it.max_rules);
    if rules.len() > most || rules.iter().map(|rule| rule.topic.len()).sum::<usize>() > LIST_BYTES_MAX {
        return Err(refusal(format!("it exceeds the limit of {most} rules or {} MB", LIST_BYTES_MAX >> 20)));
    }
    for (number, rule) in (1..).zip(rules) {
        check_topic(&rule.topic).map_err(|why| refusal(format!("rule {number}: {}", why.message)))?;
    }
    Ok(())
}

/// Replaces all rules of some names. Nothing is written unless all lists are valid.
pub async fn replace(
    node: &Arc<Node>,
    namespace: Namespace,
    kind: Kind,
    lists: BTreeMap<String, Vec<AclRule>>,
    if_exists: IfExists,
) -> Result<()> {
    let (_turn, reader) = (TURN.lock().await, node.clone());
    let writes = run_blocking(move || {
        let (settings, mut writes) = (reader.settings(), Vec::new());
        let added = lists.values().map(|rules| rules.len().max(1)).sum();
        check_capacity(&reader, &namespace, added, |of, name| of == kind && lists.contains_key(name))?;
        for (name, rules) in lists {
            check_list(&settings, kind, &name, &rules)?;
            let stored = namespace.qualify(&name);
            check_rules_of_tenant(&reader, &stored, &rules)?;
            check_author(&reader, &namespace, kind, &stored, None)?;
            let known = reader.access_control().lists();
            if if_exists == IfExists::Refuse && known.acl_rules(kind, &stored).is_some() {
                let message = format!("the {} {name} has rules already", kind.as_str());
                return Err(Refusal::new(Code::BadParameter, "existed", message));
            }
            let replacement =
                if namespace.is_by_tenant() { Lists::replacement_of_acl } else { Lists::replacement_by_platform };
            writes.extend(replacement(&known, kind, &stored, rules, Clock::epoch().0));
        }
        Ok(writes)
    });
    records::write_many(node, writes.await??).await
}

/// Puts a rule before all others of a name.
pub async fn add_in_front(node: &Node, namespace: &Namespace, kind: Kind, name: &str, rule: AclRule) -> Result<()> {
    let _turn = TURN.lock().await;
    let name = &namespace.qualify(name);
    check_rules_of_tenant(node, name, std::slice::from_ref(&rule))?;
    check_author(node, namespace, kind, name, Some(&rule.topic))?;
    check_capacity(node, namespace, 1, |_, _| false)?;
    // The shards, which all tenants share, search the rules of a name one by one.
    if !namespace.is_platform() && node.access_control().lists().acl_entries_of_name(kind, name).count() >= RULES_MAX {
        return Err(Refusal::bad_parameter(format!("a name of a tenant may have {RULES_MAX} ACL rules")));
    }
    let created_at = node.access_control().lists().next_acl_time(kind, name, Clock::epoch().0);
    let by_platform = tenant::is_reserved(name) && !namespace.is_by_tenant();
    let records = rule.action.single_actions().iter().map(|action| {
        let (topic, only) = (rule.topic.clone(), rule.only.clone());
        let record = AclEntry { topic, action: *action, allow: rule.allow, only, created_at, by_platform };
        (record.key(kind, name), Some(json!(record)))
    });
    records::write(node, records.collect()).await
}

/// Removes the rules of a name for one topic. Returns `false` if there is none.
pub async fn delete_topic(
    node: &Arc<Node>,
    namespace: &Namespace,
    kind: Kind,
    name: &str,
    topic: &str,
) -> Result<bool> {
    let (_turn, name) = (TURN.lock().await, &namespace.qualify(name));
    check_author(node, namespace, kind, name, Some(topic))?;
    let writes = node.access_control().lists().removal_of_acl_topic(kind, name, topic);
    let exists = !writes.is_empty();
    records::write_many(node, writes).await.map(|()| exists)
}

/// Removes all rules of a name. Returns `false` if it has none.
pub async fn delete(node: &Arc<Node>, namespace: &Namespace, kind: Kind, name: &str) -> Result<bool> {
    let (_turn, name) = (TURN.lock().await, &namespace.qualify(name));
    check_author(node, namespace, kind, name, None)?;
    if node.access_control().lists().acl_rules(kind, name).is_none() {
        return Ok(false);
    }
    let writes = node.access_control().lists().removal_of_acl(kind, name);
    records::write_many(node, writes).await.map(|()| true)
}

/// Removes all rules of these stored names.
pub async fn delete_many(node: &Arc<Node>, holders: Vec<(Kind, String)>) -> Result<()> {
    let _turn = TURN.lock().await;
    let removal = |(kind, name): &(Kind, String)| node.access_control().lists().removal_of_acl(*kind, name);
    records::write_many(node, holders.iter().flat_map(removal).collect()).await
}

/// Removes the rules of all names.
pub async fn delete_all(node: &Arc<Node>) -> Result<()> {
    let (_turn, reader) = (TURN.lock().await, node.clone());
    let writes = run_blocking(move || {
        let (access, mut writes) = (reader.access_control(), Vec::new());
        for kind in [Kind::All, Kind::Username, Kind::ClientId] {
            let names: Vec<String> = access.lists().acl_holders(kind).into_iter().map(str::to_owned).collect();
            writes.extend(names.iter().flat_map(|name| access.lists().removal_of_acl(kind, name)));
        }
        writes
    });
    records::write_many(node, writes.await?).await
}
