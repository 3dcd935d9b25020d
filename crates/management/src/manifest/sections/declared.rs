//! The streams and declared queues in a manifest.

use std::collections::BTreeMap;
use std::sync::Arc;

use broker::streams::declaration::{Declaration, Kind};
use node::Node;
use streaming::records::declarations;

use super::tenants::stored_bytes;
use crate::manifest::entries::TenantEntry;
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::Plan;
use crate::manifest::progress;
use crate::refusal::Mistake;
use crate::streams::entries::{Entry, QueueEntry, StreamEntry};
use crate::streams::limits::{Declarations, Limits};
use crate::streams::writer::{Writer, check_tenant_limit};
use crate::{Consent, Result};

/// The valid entries by their ids, each with its position.
type Checked = BTreeMap<String, (usize, Declaration)>;

pub struct Writes(Option<Writer>);

fn key_of(declaration: &Declaration) -> EntryKey {
    EntryKey::named(
        if declaration.kind() == Kind::Queue { Section::Queues } else { Section::Streams },
        &declaration.name,
    )
}

pub fn check_entries(queues: &[QueueEntry], streams: &[StreamEntry], plan: &mut Plan) -> Checked {
    let queues = queues.iter().cloned().map(Entry::Queue).enumerate().map(|it| (Section::Queues, it));
    let streams = streams.iter().cloned().map(Entry::Stream).enumerate().map(|it| (Section::Streams, it));
    let checked = |(section, (index, entry)): (Section, (usize, Entry))| {
        let outcome = entry.to_declaration().and_then(|new| {
            plan.declare(&key_of(&new))?;
            plan.check_tenant(mqtt::tenant::of(&new.name)).map(|()| new)
        });
        plan.checked(section, index, outcome).map(|new| (new.id(), (index, new)))
    };
    queues.chain(streams).filter_map(checked).collect()
}

/// Finds the mistakes that need no cluster. The size of `auto` is unknown here, and counts as 0.
pub fn check(queues: &[QueueEntry], streams: &[StreamEntry], tenants: &[TenantEntry], plan: &mut Plan) {
    let checked = check_entries(queues, streams, plan);
    let stored_bytes = stored_bytes(tenants).map(|(_, name, limit)| (name.to_owned(), limit)).collect();
    let edits = checked.iter().map(|(id, (_, new))| (id.clone(), Some(new.clone()))).collect();
    add_problems(Limits { auto_bytes: 0, stored_bytes }.mistakes(&Declarations::new(), &edits), &checked, plan);
}

fn add_problems(mistakes: Vec<(String, Mistake)>, checked: &Checked, plan: &mut Plan) {
    for (id, (field, why)) in mistakes {
        let section = if id.starts_with(&Kind::Queue.id("")) { Section::Queues } else { Section::Streams };
        plan.add_problem(section, checked.get(&id).map(|(index, _)| *index), field, why);
    }
}

pub async fn plan(node: &Arc<Node>, checked: Checked, tenants: &[TenantEntry], plan: &mut Plan) -> Result<Writes> {
    let (present, mut removed) =
        (BTreeMap::from_iter(declarations(node).iter().map(|it| (key_of(it), it.id()))), Vec::new());
    for section in [Section::Queues, Section::Streams] {
        removed.extend(plan.removals(section, |key| present.contains_key(key)).iter().map(|key| present[key].clone()));
    }
    let ids = Vec::from_iter(checked.keys().chain(&removed).cloned());
    let mut writer = if ids.is_empty() { None } else { Some(Writer::open(node, ids).await) };
    if let Some(writer) = &mut writer {
        stored_bytes(tenants).for_each(|(_, name, limit)| writer.assume_tenant(name, limit));
        removed.iter().for_each(|id| writer.delete(id));
        for (id, (_, new)) in &checked {
            if plan.compare(&key_of(new), writer.find(id).map(|old| differing(old, new))) {
                writer.put(new.clone());
            }
        }
        add_problems(writer.take_mistakes(), &checked, plan);
        plan.report.needs_yes.extend(writer.losses().await?.0);
        writer.disk_warning().into_iter().for_each(|it| plan.warn(it));
    }
    for (index, name, limit) in stored_bytes(tenants) {
        if let Err((_, why)) = check_tenant_limit(node, name, limit, writer.as_ref()) {
            plan.add_problem(Section::Tenants, Some(index), "limits", why);
        }
    }
    Ok(Writes(writer))
}

fn differing(old: &Declaration, new: &Declaration) -> Vec<String> {
    let [old, new] = [old, new].map(|it| Entry::from_declaration(it).fields());
    new.as_object().into_iter().flatten().filter(|(name, value)| old[name] != **value).map(|it| it.0.clone()).collect()
}

impl Writes {
    pub async fn write(self, consent: Consent) -> Result<()> {
        let Some(writer) = self.0 else { return Ok(()) };
        progress::begin_step("streams and queues", 0);
        writer.write(consent).await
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
