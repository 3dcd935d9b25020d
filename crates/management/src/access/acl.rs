//! The one check and the writes of the built-in ACL rules (decisions/management.md#one-writer-for-each-kind-of-entry). Names are those inside the
//! namespace of a change.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use auth::{AclEntry, AclRule, Kind, Lists};
use config::{Settings, SourcePurpose};
use mqtt::tenant;
use node::Node;
use platform::Clock;
use tokio::sync::Mutex;

use super::tenant_state::check_tenant;
use super::{check_name, records};
use crate::refusal::{Refusal, Result, run_blocking};
use crate::{Namespace, Policy};

/// Maximum number of rules in a list, unless a named source sets `max_rules`.
pub const RULES_MAX: usize = 1_000;
/// Maximum size of the topics of a list, which is one record.
const LIST_BYTES_MAX: usize = 1 << 20;
/// Maximum number of the rules of a tenant, and maximum size of each of their names and topics in bytes.
const TENANT_RULES_MAX: usize = 100_000;
const TENANT_TEXT_BYTES_MAX: usize = 512;

/// Locked during a change, because its writes depend on the rules that exist.
static TURN: Mutex<()> = Mutex::const_new(());

/// Finds the mistakes that need no cluster in a rule of a stored name.
pub fn check_rule(kind: Kind, stored: &str, AclRule { topic, action, only, .. }: &AclRule) -> Result<()> {
    if kind != Kind::All {
        check_name(kind, tenant::device_name(stored))?;
    }
    let filter = topic.strip_prefix("eq ").unwrap_or(topic);
    if filter.contains('\0') || mqtt::topic::ParsedFilter::parse(filter, None).is_none() {
        return Err(Refusal { field: "topic", ..Refusal::bad_topic(format!("{topic} is no topic filter")) });
    }
    if only.qos.iter().any(|qos| *qos > 2) {
        return Err(Refusal::of_field("qos", "a QoS is 0, 1 or 2"));
    }
    if !action.covers_publishing() && only.retain.is_some() {
        return Err(Refusal::of_field("retain", "only a right to publish can depend on the retain flag"));
    }
    if tenant::split(stored).is_some_and(|(_, name)| name.len().max(topic.len()) > TENANT_TEXT_BYTES_MAX) {
        return Err(Refusal::of_field("topic", format!("a name or topic may have {TENANT_TEXT_BYTES_MAX} bytes")));
    }
    Ok(())
}

/// Returns the sorted names of a namespace that have rules. The rules of a tenant for everybody have
/// no name by which the platform could tell them from its own, so only that tenant lists them.
pub fn holders<'a>(lists: &'a Lists, namespace: &Namespace, kind: Kind) -> impl DoubleEndedIterator<Item = &'a str> {
    let names = lists.acl_holders(kind).filter_map(|name| namespace.strip(name));
    names.filter(move |name| kind != Kind::All || name.is_empty())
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

/// Refuses a change after which the tenant of a namespace would have too many rules. An empty list counts as one rule.
fn check_capacity(node: &Node, namespace: &Namespace, added: usize, removed: usize) -> Result<()> {
    let count = |tenant| node.access_control().lists().acl_count_of(tenant) + added;
    match namespace.tenant().is_some_and(|tenant| count(tenant) > TENANT_RULES_MAX + removed) {
        true => Err(Refusal::bad_parameter(format!("a tenant may have {TENANT_RULES_MAX} ACL rules"))),
        false => Ok(()),
    }
}

/// Refuses new rules for a stored name whose tenant does not exist.
fn check_owner(node: &Node, stored: &str) -> Result<()> {
    tenant::of(stored).map_or(Ok(()), |owner| check_tenant(node, owner)).map_err(Refusal::bad_parameter)
}

/// Checks all rules of a stored name, and their size.
pub fn check_list(settings: &Settings, kind: Kind, stored: &str, rules: &[AclRule]) -> Result<()> {
    let name = tenant::device_name(stored);
    if kind != Kind::All {
        check_name(kind, name)?;
    }
    let whose = if kind == Kind::All { "all clients".to_owned() } else { format!("the {} {name}", kind.as_str()) };
    let refusal = |why: String| Refusal::bad_parameter(format!("the list of {whose}: {why}"));
    let most = settings.back_ends.built_in(SourcePurpose::Acl).next().map_or(RULES_MAX, |(_, it)| it.max_rules);
    if rules.len() > most || rules.iter().map(|rule| rule.topic.len()).sum::<usize>() > LIST_BYTES_MAX {
        return Err(refusal(format!("it exceeds the limit of {most} rules or {} MB", LIST_BYTES_MAX >> 20)));
    }
    for (number, rule) in (1..).zip(rules) {
        check_rule(kind, stored, rule).map_err(|why| refusal(format!("rule {number}: {}", why.message)))?;
    }
    Ok(())
}

/// Replaces all rules of some names. Nothing is written unless all lists are valid.
pub async fn replace(
    node: &Arc<Node>,
    namespace: Namespace,
    lists: BTreeMap<(Kind, String), Vec<AclRule>>,
    policy: Policy,
) -> Result<()> {
    let (_turn, reader) = (TURN.lock().await, node.clone());
    let writes = run_blocking(move || {
        let (settings, mut writes, mut added, mut removed) = (reader.settings(), Vec::new(), 0, 0);
        for ((kind, name), rules) in lists {
            let stored = namespace.qualify(&name);
            check_list(&settings, kind, &stored, &rules)?;
            check_owner(&reader, &stored)?;
            check_author(&reader, &namespace, kind, &stored, None)?;
            let known = reader.access_control().lists();
            let taken =
                |refusal| Refusal { message: format!("the {} {name} has rules already", kind.as_str()), ..refusal };
            if policy.admits(known.acl_count(kind, &stored) > 0, "", "").map_err(taken)? {
                (added, removed) = (added + rules.len().max(1), removed + known.acl_count(kind, &stored));
                let replacement =
                    if namespace.is_by_tenant() { Lists::replacement_of_acl } else { Lists::replacement_by_platform };
                writes.extend(replacement(&known, kind, &stored, rules, Clock::epoch().0));
            }
        }
        check_capacity(&reader, &namespace, added, removed).map(|()| writes)
    });
    records::write_many(node, writes.await??).await
}

/// Puts each rule before all others of its name, and returns the outcome of each.
pub async fn add_in_front(
    node: &Arc<Node>,
    namespace: Namespace,
    rules: Vec<(Kind, String, AclRule)>,
) -> Result<Vec<Result<()>>> {
    let (_turn, reader) = (TURN.lock().await, node.clone());
    let (outcomes, writes) = run_blocking(move || {
        // Each name that has got a rule has its number of new records, and their latest time.
        let (node, mut writes, mut pending) = (&reader, Vec::new(), HashMap::<(Kind, String), (usize, u64)>::new());
        let add = |(kind, name, rule): (Kind, String, AclRule)| {
            let stored = namespace.qualify(&name);
            check_rule(kind, &stored, &rule)?;
            check_owner(node, &stored)?;
            check_author(node, &namespace, kind, &stored, Some(&rule.topic))?;
            check_capacity(node, &namespace, writes.len() + 1, 0)?;
            let ((added, latest), lists) = (pending.entry((kind, name)).or_default(), node.access_control().lists());
            // The shards, which all tenants share, search the rules of a name one by one.
            if !namespace.is_platform() && lists.acl_count(kind, &stored) + *added >= RULES_MAX {
                return Err(Refusal::bad_parameter(format!("a name of a tenant may have {RULES_MAX} ACL rules")));
            }
            let created_at = lists.next_acl_time(kind, &stored, Clock::epoch().0.max(*latest + 1));
            let by_platform = tenant::is_reserved(&stored) && !namespace.is_by_tenant();
            for action in rule.action.single_actions() {
                let (topic, only) = (rule.topic.clone(), rule.only.clone());
                let record = AclEntry { topic, action: *action, allow: rule.allow, only, created_at, by_platform };
                writes.push((record.key(kind, &stored), records::encode(&record)));
                (*added, *latest) = (*added + 1, created_at);
            }
            Ok(())
        };
        (Vec::from_iter(rules.into_iter().map(add)), writes)
    })
    .await?;
    records::write_many(node, writes).await.map(|()| outcomes)
}

/// Writes the records of ACL rules from an export, which keep their times and authors.
pub async fn restore(node: &Arc<Node>, rules: Vec<(Vec<u8>, Vec<u8>)>) -> Result<()> {
    let _turn = TURN.lock().await;
    records::write_many(node, rules.into_iter().map(|(key, value)| (key, Some(value))).collect()).await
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

/// Removes all rules of some names. Returns `false` if they have none.
pub async fn delete(node: &Arc<Node>, namespace: Namespace, holders: Vec<(Kind, String)>) -> Result<bool> {
    let (_turn, reader) = (TURN.lock().await, node.clone());
    let removal = move || {
        let mut writes = Vec::new();
        for (kind, name) in holders {
            let stored = namespace.qualify(&name);
            check_author(&reader, &namespace, kind, &stored, None)?;
            let lists = reader.access_control().lists();
            writes.extend((lists.acl_count(kind, &stored) > 0).then(|| lists.removal_of_acl(kind, &stored)));
        }
        Ok::<_, Refusal>(writes.concat())
    };
    let writes = run_blocking(removal).await??;
    let exists = !writes.is_empty();
    records::write_many(node, writes).await.map(|()| exists)
}

/// Removes the rules of all names.
pub async fn delete_all(node: &Arc<Node>) -> Result<()> {
    let of_kind =
        |kind| Vec::from_iter(node.access_control().lists().acl_holders(kind).map(|name| (kind, name.to_owned())));
    delete(node, Namespace::PLATFORM, [Kind::All, Kind::Username, Kind::ClientId].map(of_kind).concat()).await.map(drop)
}
