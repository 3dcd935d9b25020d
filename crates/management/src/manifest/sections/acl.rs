//! The ACL rules in a manifest. All rules of one name are one entry.

use std::sync::Arc;

use auth::{AclRule, Kind, Restriction};
use node::Node;

use super::{login_of, split_tenant};
use crate::Policy;
use crate::access::acl;
use crate::manifest::document::Entries;
use crate::manifest::entries::{AclEntry, AclVerdict};
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::refusal::Mistake;
use crate::{Namespace, Result};

const SECTION: Section = Section::Acl;
const KINDS: [Kind; 3] = [Kind::All, Kind::Username, Kind::ClientId];
/// Number of names that are written at once.
const BATCH: usize = 2_000;

/// A valid entry.
#[derive(Clone, Copy)]
struct Row {
    /// The number of its key.
    key: u32,
    index: u32,
    offset: u32,
}

pub struct Writes {
    entries: Entries<AclEntry>,
    written: Vec<Row>,
    removed: Vec<EntryKey>,
}

fn key_of(kind: Kind, stored: &str) -> EntryKey {
    EntryKey(SECTION, stored.to_owned(), kind.as_str().to_owned(), String::new())
}

pub fn check(entries: &Entries<AclEntry>, plan: &mut Plan) {
    for rows in declare(entries, plan).chunk_by(|a, b| a.key == b.key).filter(|rows| rows.len() > acl::RULES_MAX) {
        let (name, most) = (plan.keys.key(rows[0].key as usize).title(), acl::RULES_MAX);
        plan.warn(format!(
            "{name} has over {most} ACL rules, which a cluster refuses unless a source raises max_rules"
        ));
    }
}

/// Returns the rows of each name side by side, in their order.
fn declare(entries: &Entries<AclEntry>, plan: &mut Plan) -> Vec<Row> {
    let mut rows = Vec::new();
    for (index, (offset, entry)) in entries.iter().enumerate() {
        let outcome = entry.and_then(|entry| {
            let (kind, stored) = holder_of(&entry)?;
            plan.check_tenant(entry.tenant.as_deref().or(mqtt::tenant::of(&stored)))?;
            acl::check_rule(kind, &stored, &to_rule(entry))?;
            Ok(Row { key: plan.include(&key_of(kind, &stored)).0 as u32, index: index as u32, offset })
        });
        rows.extend(plan.checked(SECTION, index, outcome));
    }
    rows.sort_unstable_by_key(|row| (row.key, row.index));
    rows
}

/// Returns the kind and the stored name.
fn holder_of(entry: &AclEntry) -> std::result::Result<(Kind, String), Mistake> {
    let (kind, name) = login_of(&entry.username, &entry.clientid)?.unwrap_or((Kind::All, ""));
    Ok((kind, Namespace::new(entry.tenant.as_deref()).qualify(name)))
}

fn to_rule(AclEntry { topic, action, access, qos, retain, .. }: AclEntry) -> AclRule {
    AclRule { topic, action, allow: access == AclVerdict::Allow, only: Restriction { qos, retain } }
}

/// The rows of one name, its kind and stored name, and its rules.
type List<'a> = (&'a [Row], (Kind, String), Vec<AclRule>);

fn lists<'a>(entries: &'a Entries<AclEntry>, rows: &'a [Row]) -> Box<dyn Iterator<Item = List<'a>> + Send + 'a> {
    Box::new(rows.chunk_by(|a, b| a.key == b.key).filter_map(|rows| {
        let all = Vec::from_iter(rows.iter().map(|row| entries.at(row.offset)));
        Some((rows, holder_of(&all[0]).ok()?, all.into_iter().map(to_rule).collect()))
    }))
}

pub fn plan(node: &Node, entries: Entries<AclEntry>, plan: &mut Plan) -> Writes {
    let (rows, settings, mut written) = (declare(&entries, plan), node.settings(), Vec::new());
    let present = |kind, stored: &str| node.access_control().lists().acl_rules(kind, stored);
    for (rows, (kind, stored), rules) in lists(&entries, &rows) {
        let fields = present(kind, &stored).map(|present| differing([("rules", present != rules)]));
        if plan.compare(&key_of(kind, &stored), fields) {
            let outcome = acl::check_list(&settings, kind, &stored, &rules).map_err(|why| ("", why.message));
            plan.checked(SECTION, rows[0].index as usize, outcome);
            written.extend(rows);
        }
    }
    let removed = plan.removals(SECTION, |key| Kind::parse(&key.2).and_then(|kind| present(kind, &key.1)).is_some());
    Writes { entries, written, removed }
}

impl Writes {
    pub async fn write(&mut self, node: &Arc<Node>) -> Result<()> {
        let mut lists = lists(&self.entries, &self.written).peekable();
        while lists.peek().is_some() {
            let batch = lists.by_ref().take(BATCH).map(|(_, holder, rules)| (holder, rules)).collect();
            acl::replace(node, Namespace::PLATFORM, batch, Policy::Replace).await?;
        }
        Ok(())
    }

    pub async fn remove(&self, node: &Arc<Node>) -> Result<()> {
        let holders = self.removed.iter().filter_map(|key| Some((Kind::parse(&key.2)?, key.1.clone())));
        acl::delete(node, Namespace::PLATFORM, holders.collect()).await.map(drop)
    }
}

/// Reads the rules name by name, so that no change waits for the whole dump.
pub fn dump(node: &Node) -> impl Iterator<Item = AclEntry> {
    let holders = |kind| {
        let names = Vec::from_iter(node.access_control().lists().acl_holders(kind).map(Box::<str>::from));
        names.into_iter().map(move |stored| (kind, stored))
    };
    KINDS.into_iter().flat_map(holders).flat_map(|(kind, stored)| {
        let ((tenant, name), rules) = (split_tenant(&stored), node.access_control().lists().acl_rules(kind, &stored));
        Vec::from_iter(rules.into_iter().flatten().map(|rule| AclEntry {
            username: (kind == Kind::Username).then(|| name.to_owned()),
            clientid: (kind == Kind::ClientId).then(|| name.to_owned()),
            tenant: tenant.clone(),
            topic: rule.topic,
            action: rule.action,
            access: if rule.allow { AclVerdict::Allow } else { AclVerdict::Deny },
            qos: rule.only.qos,
            retain: rule.only.retain,
        }))
    })
}
