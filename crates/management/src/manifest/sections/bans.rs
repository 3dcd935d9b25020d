//! The bans in a manifest.

use std::sync::Arc;

use auth::{Ban, BanTarget, Kind, Lists};
use node::Node;
use platform::Clock;

use super::split_tenant;
use crate::Policy;
use crate::access::bans::{self, NamedBan};
use crate::manifest::document::Entries;
use crate::manifest::entries::BanEntry;
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::refusal::Mistake;
use crate::{Admin, Losses, Namespace, Result};

const SECTION: Section = Section::Bans;
/// The default of `by`, as in the API.
const AUTHOR: &str = "user";

pub struct Writes {
    written: Vec<NamedBan>,
    removed: Vec<(Kind, String)>,
}

pub fn check(entries: &Entries<BanEntry>, plan: &mut Plan) {
    let mut limited = Vec::new();
    for_each(entries, plan, |_, named, _| {
        let is_limited =
            mqtt::tenant::of(&named.who).is_some() || matches!(named.kind, Kind::ClientIdRe | Kind::UsernameRe);
        limited.extend(is_limited.then_some(named));
    });
    if let Err(why) = bans::check_counts_in(&Lists::default(), &limited, &[]) {
        plan.add_problem(SECTION, None, "", why.message);
    }
}

/// Checks and declares all entries, and visits the valid ones.
fn for_each(entries: &Entries<BanEntry>, plan: &mut Plan, mut visit: impl FnMut(EntryKey, NamedBan, &mut Plan)) {
    for (index, (_, entry)) in entries.iter().enumerate() {
        let outcome = entry.and_then(|entry| to_ban(&entry, plan));
        plan.checked(SECTION, index, outcome).into_iter().for_each(|(key, named)| visit(key, named, plan));
    }
}

fn to_ban(entry: &BanEntry, plan: &mut Plan) -> std::result::Result<(EntryKey, NamedBan), Mistake> {
    let kind = BanTarget::parse_kind(&entry.kind).map_err(|why| ("as", why))?;
    let (namespace, by) = (Namespace::new(entry.tenant.as_deref()), entry.by.as_deref().unwrap_or(AUTHOR));
    let mut named = NamedBan::new(&namespace, kind, &entry.who, by.to_owned(), Some(entry.reason.clone()));
    named.ban.until = entry.until;
    plan.check_tenant(entry.tenant.as_deref().or(mqtt::tenant::of(&named.who)))?;
    named.check()?;
    let key = EntryKey(SECTION, named.who.clone(), entry.kind.clone(), String::new());
    plan.declare(&key).map(|()| (key, named))
}

pub fn plan(node: &Node, entries: &Entries<BanEntry>, plan: &mut Plan) -> Writes {
    let mut written = Vec::new();
    for_each(entries, plan, |key, mut named, plan| {
        let (known, ban) = (bans::find(node, named.kind, &named.who), &mut named.ban);
        let fields = match &known {
            None if ban.is_active(Clock::epoch_secs()) => None,
            // A ban that has ended may stay in the files.
            None => {
                plan.warn(format!("the ban of {} has ended, and bans nobody", key.title()));
                Some(Vec::new())
            }
            Some(Ban { by, reason, until, .. }) => Some(differing([
                ("until", *until != ban.until),
                ("by", *by != ban.by),
                ("reason", *reason != ban.reason),
            ])),
        };
        if plan.compare(&key, fields) {
            ban.at = known.map_or(ban.at, |known| known.at);
            written.push(named);
        }
    });
    let exists = |key: &EntryKey| Kind::parse(&key.2).and_then(|kind| bans::find(node, kind, &key.1)).is_some();
    let removed = plan.removals(SECTION, exists).into_iter().filter_map(|key| Some((Kind::parse(&key.2)?, key.1)));
    let removed = Vec::from_iter(removed);
    if let Err(why) = bans::check_counts(node, &written, &removed) {
        plan.add_problem(SECTION, None, "", why.message);
    }
    Writes { written, removed }
}

impl Writes {
    pub async fn losses(&mut self, admin: &Admin) -> Losses {
        bans::count_losses(admin, &mut self.written).await
    }

    pub async fn write(self, node: &Arc<Node>) -> Result<()> {
        // The new bans may need the room of the old ones. Otherwise they come first, so that no client slips in between.
        if bans::check_counts(node, &self.written, &[]).is_err() {
            bans::delete(node, &Namespace::PLATFORM, self.removed.clone()).await?;
        }
        bans::write(node, &Namespace::PLATFORM, self.written, Policy::Replace).await?;
        bans::delete(node, &Namespace::PLATFORM, self.removed).await.map(drop)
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
    node.access_control().lists().bans(Clock::epoch_secs()).into_iter().map(entry).collect()
}
