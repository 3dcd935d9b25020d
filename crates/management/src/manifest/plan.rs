//! The findings of a comparison between a manifest and the cluster: changes, mistakes and warnings. None of them has a secret.

use std::collections::{BTreeMap, BTreeSet};

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::keys::{Keys, Slot, State};
use super::owners::{EntryKey, Section};
use crate::refusal::{Mistake, run_blocking};

const PROBLEMS_MAX: usize = 50;
const WARNINGS_MAX: usize = 50;

/// The result of a run.
#[derive(Default, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "ApplyReport")]
pub struct Report {
    /// The name of the set.
    pub name: String,
    pub dry_run: bool,
    pub changes: Vec<EntryChange>,
    /// Number of declared entries that the cluster has as they are.
    pub unchanged: usize,
    /// The consequences that need `yes`.
    pub needs_yes: Vec<String>,
    pub warnings: Vec<String>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
pub struct EntryChange {
    pub action: ChangeKind,
    pub section: Section,
    pub name: String,
    /// The fields that differ; for a setting its old and new value.
    pub fields: Vec<String>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "EntryChangeKind")]
pub enum ChangeKind {
    Add,
    Change,
    Remove,
    /// The set owns the entry, and no longer declares it. Only `prune` removes it.
    Orphan,
}

/// A mistake in a manifest.
#[derive(Debug, Serialize, Deserialize)]
pub struct Problem {
    pub section: Section,
    /// The position of the entry in its section. A setting has none, and neither has an entry that would be removed.
    pub index: Option<usize>,
    /// The position of the entry that this one repeats.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub first: Option<usize>,
    /// A field of the entry, or the key of a setting. It may be empty.
    pub field: String,
    pub message: String,
}

/// Collects the findings of all sections.
#[derive(Default)]
pub struct Plan {
    pub report: Report,
    pub problems: Vec<Problem>,
    pub(super) keys: Keys,
    /// The key of the entry that is being checked.
    latest: Option<usize>,
    /// The keys of the ACL rules that the run replaces.
    replaced_acl: Vec<usize>,
    pub prunes: bool,
    /// The tenants that exist after the run. `None` without a cluster.
    pub tenants: Option<BTreeSet<String>>,
}

impl Plan {
    pub fn add_problem(&mut self, section: Section, index: Option<usize>, field: &str, message: String) {
        let problem = Problem { section, index, first: None, field: field.to_owned(), message };
        self.problems.extend((self.problems.len() < PROBLEMS_MAX).then_some(problem));
    }

    /// Returns the value of a check, or notes the mistake.
    pub fn checked<T>(&mut self, section: Section, index: usize, outcome: Result<T, Mistake>) -> Option<T> {
        let (count, latest) = (self.problems.len(), self.latest.take().map(|at| &mut self.keys.slots[at]));
        let first = latest.filter(|slot| slot.section == section).and_then(|slot| match slot.position {
            0 => {
                slot.position = index as u32 + 1;
                None
            }
            position => Some(position as usize - 1),
        });
        let value = outcome.map_err(|(field, message)| self.add_problem(section, Some(index), field, message)).ok();
        self.problems[count..].iter_mut().for_each(|problem| problem.first = first);
        value
    }

    /// Does a long step on another thread.
    pub(super) async fn off_thread<T: Send + 'static>(
        &mut self,
        step: impl FnOnce(&mut Plan) -> T + Send + 'static,
    ) -> crate::Result<T> {
        let mut plan = std::mem::take(self);
        let value;
        (value, *self) = run_blocking(move || (step(&mut plan), plan)).await?;
        Ok(value)
    }

    pub fn warn(&mut self, text: String) {
        let warnings = &mut self.report.warnings;
        if warnings.len() < WARNINGS_MAX && !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    /// Refuses the second entry with a key. The next [`Plan::checked`] must be that of this entry.
    pub fn declare(&mut self, key: &EntryKey) -> Result<(), Mistake> {
        let (at, is_first) = self.include(key);
        self.latest = Some(at);
        is_first.then_some(()).ok_or_else(|| ("", format!("{} is declared twice", key.title())))
    }

    /// Declares a key that several entries may have. Returns its number, and true for the first of them.
    pub(super) fn include(&mut self, key: &EntryKey) -> (usize, bool) {
        let at = self.keys.add(key.parts());
        let slot = &mut self.keys.slots[at];
        let is_first = !slot.is_declared();
        slot.state = if is_first { State::Declared } else { slot.state };
        (at, is_first)
    }

    pub fn declared_count(&self) -> usize {
        self.keys.select(Slot::is_declared).count()
    }

    /// Refuses the tenant of an entry if it will not exist.
    pub fn check_tenant(&self, tenant: Option<&str>) -> Result<(), Mistake> {
        let exists =
            |name: &str| self.tenants.as_ref().map_or(mqtt::tenant::is_valid_name(name), |all| all.contains(name));
        let unknown = tenant.filter(|name| !exists(name));
        unknown.map_or(Ok(()), |name| Err(("tenant", format!("there is no tenant {name}; declare it under tenants"))))
    }

    /// Notes how a declared entry differs from the cluster. `fields` is `None` for a new one. Returns true if it must be written.
    pub fn compare(&mut self, key: &EntryKey, fields: Option<Vec<String>>) -> bool {
        let action = if fields.is_some() { ChangeKind::Change } else { ChangeKind::Add };
        if fields.as_ref().is_some_and(Vec::is_empty) {
            self.report.unchanged += 1;
            return false;
        }
        let (at, _) = self.include(key);
        self.keys.slots[at].state = State::Written;
        self.replaced_acl.extend((key.0 == Section::Acl && fields.is_some()).then_some(at));
        self.add_change(action, key, fields.unwrap_or_default());
        true
    }

    pub fn add_change(&mut self, action: ChangeKind, key: &EntryKey, fields: Vec<String>) {
        self.report.changes.push(EntryChange { action, section: key.0, name: key.title(), fields });
    }

    /// Returns the entries of a section that the set owns and no longer declares. They may not exist.
    pub fn dropped(&self, section: Section) -> impl Iterator<Item = EntryKey> {
        self.keys.select(move |it| it.section == section && !it.is_declared()).map(|at| self.keys.key(at))
    }

    /// Notes the dropped entries of a section that exist, and returns those that this run removes. All entries of the section
    /// must be declared by now.
    pub fn removals(&mut self, section: Section, exists: impl Fn(&EntryKey) -> bool) -> Vec<EntryKey> {
        let mut removed = Vec::new();
        for at in Vec::from_iter(self.keys.select(|it| it.section == section && !it.is_declared())) {
            let Some(key) = Some(self.keys.key(at)).filter(&exists) else { continue };
            self.keys.slots[at].state = State::Dropped;
            match self.keys.other_set(at) {
                Some(other) if self.prunes => {
                    let text = format!("{} stays in effect, as it also belongs to the set {other}", key.title());
                    self.report.needs_yes.push(text + &advice_for(other));
                }
                None if self.prunes => {
                    self.add_change(ChangeKind::Remove, &key, Vec::new());
                    removed.push(key);
                }
                _ => self.add_change(ChangeKind::Orphan, &key, Vec::new()),
            }
        }
        removed
    }

    /// Notes the effects on the entries that other sets own too.
    pub(super) fn note_other_sets(&mut self) {
        self.replaced_acl.sort_unstable();
        let mut adopted = BTreeMap::<String, usize>::new();
        for at in 0..self.keys.slots.len() {
            let (slot, Some(other)) = (&self.keys.slots[at], self.keys.other_set(at)) else { continue };
            let title = || self.keys.key(at).title();
            if slot.state == State::Written && self.replaced_acl.binary_search(&at).is_ok() {
                let text = format!("the ACL rules of {} replace those of the set {other}", title());
                self.report.needs_yes.push(text + &advice_for(other));
            } else if slot.state == State::Written {
                self.warn(format!("{} also belongs to the set {other}, whose next run may undo this change", title()));
            } else if !slot.is_owned {
                *adopted.entry(other.to_owned()).or_default() += 1;
            }
        }
        for (other, count) in adopted {
            self.warn(format!("the set {other} also owns {count} of these entries{}", advice_for(&other)));
        }
    }
}

fn advice_for(set: &str) -> String {
    format!(" (if that set is no longer used, run `flockmq apply --forget {set}`)")
}

/// Returns the names whose flag is true.
pub fn differing<const N: usize>(fields: [(&str, bool); N]) -> Vec<String> {
    fields.into_iter().filter(|(_, differs)| *differs).map(|(name, _)| name.to_owned()).collect()
}
