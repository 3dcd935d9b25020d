//! The streams and declared queues in a manifest.

use std::sync::Arc;

use broker::streams::declaration::{Declaration, Kind, Terms};
use node::Node;

use crate::Result;
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::Plan;
use crate::manifest::progress;
use crate::streams::changes;
use crate::streams::entries::{Entry, QueueEntry, StreamEntry};
use crate::streams::log::{NodeLog, Overview, declarations};

#[derive(Default)]
pub struct Writes {
    written: Vec<Declaration>,
    removed: Vec<Declaration>,
}

fn key_of(declaration: &Declaration) -> EntryKey {
    EntryKey::named(
        if declaration.kind() == Kind::Queue { Section::Queues } else { Section::Streams },
        &declaration.name,
    )
}

pub fn check(queues: &[QueueEntry], streams: &[StreamEntry], plan: &mut Plan) -> Vec<(usize, Declaration)> {
    let queues = queues.iter().cloned().map(Entry::Queue).enumerate().map(|it| (Section::Queues, it));
    let streams = streams.iter().cloned().map(Entry::Stream).enumerate().map(|it| (Section::Streams, it));
    let checked = |(section, (index, entry)): (Section, (usize, Entry))| {
        let outcome = entry.to_declaration().and_then(|new| {
            plan.declare(&key_of(&new))?;
            plan.check_tenant(mqtt::tenant::of(&new.name)).map(|()| new)
        });
        Some((index, plan.checked(section, index, outcome)?))
    };
    queues.chain(streams).filter_map(checked).collect()
}

pub async fn plan(node: &Arc<Node>, declared: Vec<(usize, Declaration)>, plan: &mut Plan) -> Writes {
    let (present, mut writes) = (declarations(node), Writes::default());
    let find = |key: &EntryKey| present.iter().find(|it| key_of(it) == *key);
    for section in [Section::Queues, Section::Streams] {
        writes.removed.extend(plan.removals(section, |key| find(key).is_some()).iter().filter_map(find).cloned());
    }
    if declared.is_empty() && writes.removed.is_empty() {
        return writes;
    }
    let overview = Overview::take(&NodeLog(node.clone())).await;
    let has_messages = |it: &Declaration| {
        overview.parts(it).is_none_or(|mut all| all.any(|it| it.extent.messages + it.head.count + it.waiting.count > 0))
    };
    let title = |it: &Declaration| format!("the {} {}", it.kind().word(), key_of(it).title());
    let deleted = writes.removed.iter().filter(|it| has_messages(it));
    plan.report.needs_yes.extend(deleted.map(|it| format!("{} is deleted with its messages", title(it))));
    let mut all = Vec::from_iter(present.iter().filter(|it| !writes.removed.contains(it)).cloned());
    for (index, new) in declared {
        let (key, fields) = (key_of(&new), Entry::from_declaration(&new).fields());
        let differing = |old: &Declaration| {
            let old = Entry::from_declaration(old).fields();
            fields
                .as_object()
                .into_iter()
                .flatten()
                .filter(|(name, value)| old[name] != **value)
                .map(|it| it.0.clone())
                .collect()
        };
        if plan.compare(&key, find(&key).map(differing)) {
            let obstacle = overview.obstacle(node).map_or(Ok(()), |why| Err(("", why.to_owned())));
            plan.checked(key.0, index, changes::check(node, &new, &all).and(obstacle));
            if find(&key).is_some_and(|old| keeps_less(node, old, &new) && has_messages(old)) {
                plan.report
                    .needs_yes
                    .push(format!("{} gets a lower limit, and may lose its oldest messages", title(&new)));
            }
            all.retain(|it| key_of(it) != key);
            all.push(new.clone());
            writes.written.push(new);
        }
    }
    changes::disk_warning(node, &all).filter(|_| !writes.written.is_empty()).into_iter().for_each(|it| plan.warn(it));
    writes
}

fn keeps_less(node: &Node, old: &Declaration, new: &Declaration) -> bool {
    let is_smaller = changes::bytes_max(node, new) < changes::bytes_max(node, old);
    let (Terms::Stream(old), Terms::Stream(new)) = (old.terms, new.terms) else { return false };
    new.max_age_secs.wrapping_sub(1) < old.max_age_secs.wrapping_sub(1) || (!new.refuses && (old.refuses || is_smaller))
}

impl Writes {
    pub async fn write(&self, node: &Arc<Node>) -> Result<()> {
        progress::begin_step("streams and queues", self.written.len() + self.removed.len());
        for declaration in &self.written {
            changes::put(node, declaration).await?;
            progress::advance();
        }
        for declaration in &self.removed {
            changes::delete(node, declaration).await?;
            progress::advance();
        }
        Ok(())
    }
}

pub fn dump(node: &Node) -> (Vec<QueueEntry>, Vec<StreamEntry>) {
    let (mut queues, mut streams) = (Vec::new(), Vec::new());
    for declaration in declarations(node) {
        match Entry::from_declaration(&declaration) {
            Entry::Queue(entry) => queues.push(entry),
            Entry::Stream(entry) => streams.push(entry),
        }
    }
    (queues, streams)
}
