//! The bans in a manifest.

use std::sync::Arc;

use auth::{Ban, BanTarget, Kind};
use node::{Node, RecordWrite};

use super::split_tenant;
use crate::access::bans::{self, now_secs};
use crate::access::records;
use crate::manifest::entries::BanEntry;
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::refusal::Mistake;
use crate::{Namespace, Result};

const SECTION: Section = Section::Bans;
/// The default of `by`, as in the API.
const AUTHOR: &str = "user";

pub struct Writes(Vec<RecordWrite>);

pub fn check(entries: &[BanEntry], plan: &mut Plan) -> Vec<(EntryKey, Kind, Ban)> {
    let mut checked = |(index, entry)| {
        let outcome = to_ban(entry, plan);
        plan.checked(SECTION, index, outcome)
    };
    entries.iter().enumerate().filter_map(&mut checked).collect()
}

fn to_ban(entry: &BanEntry, plan: &mut Plan) -> std::result::Result<(EntryKey, Kind, Ban), Mistake> {
    let kind = BanTarget::parse_kind(&entry.kind).map_err(|why| ("as", why))?;
    let stored = Namespace::new(entry.tenant.as_deref()).qualify(&entry.who);
    plan.check_tenant(entry.tenant.as_deref().or(mqtt::tenant::of(&stored)))?;
    BanTarget::parse(kind, &stored).map_err(|why| ("who", why))?;
    let key = EntryKey(SECTION, Ban::canonical_name(kind, &stored), entry.kind.clone(), String::new());
    plan.declare(&key)?;
    let by = entry.by.clone().unwrap_or_else(|| AUTHOR.to_owned());
    let ban = Ban { by, reason: entry.reason.clone(), at: now_secs(), until: entry.until, by_tenant: false };
    bans::check_texts(&stored, &ban).map_err(|why| ("", why))?;
    Ok((key, kind, ban))
}

pub fn plan(node: &Node, entries: &[BanEntry], plan: &mut Plan) -> Writes {
    let (mut writes, mut added, mut removed) = (Vec::new(), Vec::new(), Vec::new());
    for (key, kind, ban) in check(entries, plan) {
        let (known, is_active) = (bans::find(node, kind, &key.1), ban.is_active(now_secs()));
        let fields = match &known {
            None if is_active => None,
            // A ban that has ended may stay in the files.
            None => Some(Vec::new()),
            Some(Ban { by, reason, until, .. }) => Some(differing([
                ("until", *until != ban.until),
                ("by", *by != ban.by),
                ("reason", *reason != ban.reason),
            ])),
        };
        if plan.compare(&key, fields) {
            let record = Ban { at: known.as_ref().map_or(ban.at, |known| known.at), ..ban };
            writes.push((Ban::key(kind, &key.1), serde_json::to_vec(&record).ok().filter(|_| is_active)));
            added.extend(known.is_none().then_some((kind, key.1)));
        }
    }
    let exists = |key: &EntryKey| Kind::parse(&key.2).and_then(|kind| bans::find(node, kind, &key.1)).is_some();
    for EntryKey(_, stored, kind, _) in plan.removals(SECTION, exists) {
        removed.extend(Kind::parse(&kind).map(|kind| (kind, stored)));
    }
    if let Err(why) = bans::check_counts(node, &added, &removed) {
        plan.add_problem(SECTION, None, "", why);
    }
    writes.extend(removed.iter().map(|(kind, stored)| (Ban::key(*kind, stored), None)));
    Writes(writes)
}

impl Writes {
    pub async fn write(self, node: &Arc<Node>) -> Result<()> {
        records::write_many(node, self.0).await
    }
}

pub fn dump(node: &Node) -> Vec<BanEntry> {
    let entry = |(kind, stored, ban): (Kind, &str, &Ban)| {
        let ((tenant, who), by) = (split_tenant(stored), Some(ban.by.clone()).filter(|by| by != AUTHOR));
        BanEntry {
            kind: kind.as_str().into(),
            who: who.into(),
            tenant,
            until: ban.until,
            by,
            reason: ban.reason.clone(),
        }
    };
    node.access_control().lists().bans(now_secs()).into_iter().map(entry).collect()
}
