//! The ACL rules in a manifest. All rules of one name are one entry.

use std::collections::BTreeMap;
use std::sync::Arc;

use auth::{AclRule, Kind, Restriction};
use node::Node;

use super::{login_of, split_tenant};
use crate::Policy;
use crate::access::acl;
use crate::manifest::entries::{AclEntry, AclVerdict};
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::refusal::Mistake;
use crate::{Namespace, Result};

const SECTION: Section = Section::Acl;
const KINDS: [Kind; 3] = [Kind::All, Kind::Username, Kind::ClientId];

/// The rules by their kind and stored name, with the position of the first one.
type Lists = BTreeMap<(Kind, String), (usize, Vec<AclRule>)>;

pub struct Writes {
    written: Lists,
    removed: Vec<EntryKey>,
}

fn key_of(kind: Kind, stored: &str) -> EntryKey {
    EntryKey(SECTION, stored.to_owned(), kind.as_str().to_owned(), String::new())
}

pub fn check(entries: &[AclEntry], plan: &mut Plan) -> Lists {
    let mut lists = Lists::new();
    for (index, entry) in entries.iter().enumerate() {
        let outcome = to_rule(entry, plan);
        if let Some((kind, stored, rule)) = plan.checked(SECTION, index, outcome) {
            plan.declared.insert(key_of(kind, &stored));
            lists.entry((kind, stored)).or_insert((index, Vec::new())).1.push(rule);
        }
    }
    lists
}

fn to_rule(entry: &AclEntry, plan: &Plan) -> std::result::Result<(Kind, String, AclRule), Mistake> {
    let (kind, name) = login_of(&entry.username, &entry.clientid)?.unwrap_or((Kind::All, ""));
    let stored = Namespace::new(entry.tenant.as_deref()).qualify(name);
    plan.check_tenant(entry.tenant.as_deref().or(mqtt::tenant::of(&stored)))?;
    let (only, allow) =
        (Restriction { qos: entry.qos.clone(), retain: entry.retain }, entry.access == AclVerdict::Allow);
    let rule = AclRule { topic: entry.topic.clone(), action: entry.action, allow, only };
    acl::check_rule(kind, &stored, &rule)?;
    Ok((kind, stored, rule))
}

pub fn plan(node: &Node, entries: &[AclEntry], plan: &mut Plan) -> Writes {
    let (mut written, settings) = (check(entries, plan), node.settings());
    let present = |kind, stored: &str| node.access_control().lists().acl_rules(kind, stored);
    written.retain(|(kind, stored), (index, rules)| {
        let fields = present(*kind, stored).map(|present| differing([("rules", present != *rules)]));
        let is_written = plan.compare(&key_of(*kind, stored), fields);
        if is_written {
            let outcome = acl::check_list(&settings, *kind, stored, rules).map_err(|why| ("", why.message));
            plan.checked(SECTION, *index, outcome);
        }
        is_written
    });
    let removed = plan.removals(SECTION, |key| Kind::parse(&key.2).and_then(|kind| present(kind, &key.1)).is_some());
    Writes { written, removed }
}

impl Writes {
    pub async fn write(&mut self, node: &Arc<Node>) -> Result<()> {
        let lists = std::mem::take(&mut self.written).into_iter().map(|(holder, (_, rules))| (holder, rules));
        acl::replace(node, Namespace::PLATFORM, lists.collect(), Policy::Replace).await
    }

    pub async fn remove(&self, node: &Arc<Node>) -> Result<()> {
        let holders = self.removed.iter().filter_map(|key| Some((Kind::parse(&key.2)?, key.1.clone())));
        acl::delete(node, Namespace::PLATFORM, holders.collect()).await.map(drop)
    }
}

pub fn dump(node: &Node) -> Vec<AclEntry> {
    let (lists, mut all) = (node.access_control().lists(), Vec::new());
    for (kind, stored) in
        KINDS.into_iter().flat_map(|kind| lists.acl_holders(kind).into_iter().map(move |it| (kind, it)))
    {
        let (tenant, name) = split_tenant(stored);
        all.extend(lists.acl_rules(kind, stored).into_iter().flatten().map(|rule| AclEntry {
            username: (kind == Kind::Username).then(|| name.to_owned()),
            clientid: (kind == Kind::ClientId).then(|| name.to_owned()),
            tenant: tenant.clone(),
            topic: rule.topic,
            action: rule.action,
            access: if rule.allow { AclVerdict::Allow } else { AclVerdict::Deny },
            qos: rule.only.qos,
            retain: rule.only.retain,
        }));
    }
    all
}
