//! Adds, changes, moves and removes named sources of authentication and ACL, as values of the cluster (decisions/access.md#named-sources-and-dialects).
//!
//! A change sets only the keys that differ, so that the other lines of a source in a file still count.

use auth::masking::{SourceFields, has_other_recipient, is_sent_secret, unmask};
use config::{NamedSource, Origin, Settings, SourcePurpose};

use crate::plugins::handle::ApplyMode;
use crate::settings::changes;
use crate::settings::edits::EditRequest;
use crate::settings::report::{Report, SettingEffect};
use crate::{Admin, Code, Refusal, Requester, Result};

/// The distance between positions that are chosen here.
const POSITION_STEP: i64 = 100;

/// A place among the sources of one purpose.
pub enum Place {
    First,
    Last,
    /// In front of the source with this name.
    Before(String),
    After(String),
}

pub fn refusal(message: impl Into<String>) -> Refusal {
    Refusal::new(Code::BadRequest, "bad_parameter", message)
}

pub fn find<'a>(settings: &'a Settings, purpose: SourcePurpose, name: &str) -> Result<&'a NamedSource> {
    let missing = || Refusal::new(Code::NotFound, "not_found", format!("there is no source {}", purpose.key_of(name)));
    settings.back_ends.named_for(purpose).find(|source| source.name == name).ok_or_else(missing)
}

pub async fn create(
    admin: &Admin,
    (purpose, name): (SourcePurpose, &str),
    fields: SourceFields,
    place: Place,
    requester: Requester,
) -> Result<Report> {
    let (settings, key) = (admin.node.settings(), purpose.key_of(name));
    if !NamedSource::is_valid_name(name) {
        return Err(refusal("the name of a source has up to 64 letters, digits, _ and -"));
    }
    if find(&settings, purpose, name).is_ok() {
        return Err(Refusal::new(Code::BadRequest, "existed", format!("{key} exists already")));
    }
    if !fields.contains_key("type") {
        return Err(refusal("a source needs a type"));
    }
    let mut edits = edits_for_place(&settings, purpose, name, &place)?;
    edits.set.extend(edits_between(&key, &SourceFields::new(), fields)?.1.set);
    // These are left from a source whose lines the operator has deleted.
    let is_left = |known: &&String| known.starts_with(&format!("{key}.")) && !known.ends_with('*');
    edits.unset.extend(settings.layers.cluster.keys().filter(is_left).cloned());
    submit(admin, edits, requester).await
}

/// Replaces the settings of a source. It keeps its place unless `fields` has a position.
pub async fn replace(
    admin: &Admin,
    source: &NamedSource,
    fields: SourceFields,
    requester: Requester,
) -> Result<Report> {
    if !fields.contains_key("type") {
        return Err(refusal("a source needs a type"));
    }
    submit(admin, edits_between(&source.key(), &source.fields(), fields)?.1, requester).await
}

pub async fn remove(admin: &Admin, source: &NamedSource, requester: Requester) -> Result<Report> {
    submit(admin, EditRequest { remove: vec![source.key()], ..EditRequest::default() }, requester).await
}

pub async fn move_to(admin: &Admin, source: &NamedSource, place: &Place, requester: Requester) -> Result<Report> {
    submit(admin, edits_for_place(&admin.node.settings(), source.purpose, &source.name, place)?, requester).await
}

/// Puts the sources into this order.
pub async fn reorder(admin: &Admin, sources: &[&NamedSource], requester: Requester) -> Result<Report> {
    submit(admin, renumber(sources.iter().map(|source| source.key())), requester).await
}

/// Returns the settings with their masks replaced, and the edits that lead from `old` to them.
pub fn edits_between(key: &str, old: &SourceFields, mut new: SourceFields) -> Result<(SourceFields, EditRequest)> {
    new.retain(|_, value| !value.is_empty());
    let new = unmask(new, old).map_err(refusal)?;
    // A secret for a new server is set even if it is the same, which shows that the caller knows it.
    let is_redirected = has_other_recipient(old, &new);
    let is_set = |(field, value): &(&String, &String)| {
        old.get(*field) != Some(*value) || (is_redirected && is_sent_secret(field, value))
    };
    let set = new.iter().filter(is_set).map(|(field, value)| (format!("{key}.{field}"), value.clone())).collect();
    let gone = old.keys().filter(|field| !new.contains_key(*field) && *field != "position");
    let edits = EditRequest { set, remove: gone.map(|field| format!("{key}.{field}")).collect(), unset: Vec::new() };
    Ok((new, edits))
}

/// Gives a source a position between its new neighbours. The others keep theirs if there is room.
fn edits_for_place(settings: &Settings, purpose: SourcePurpose, name: &str, place: &Place) -> Result<EditRequest> {
    let others: Vec<&NamedSource> = settings.back_ends.named_for(purpose).filter(|it| it.name != name).collect();
    let index_of = |other: &str| {
        let found = others.iter().position(|source| source.name == other);
        found.ok_or_else(|| refusal(format!("there is no other source {other}")))
    };
    let index = match place {
        Place::First => 0,
        Place::Last => others.len(),
        Place::Before(other) => index_of(other)?,
        Place::After(other) => index_of(other)? + 1,
    };
    let (front, rear) = others.split_at(index);
    let position = match [front.last(), rear.first()].map(|it| it.map(|source| i64::from(source.position))) {
        [None, None] => Some(POSITION_STEP),
        [None, Some(next)] => Some(next - POSITION_STEP),
        [Some(last), None] => Some(last + POSITION_STEP),
        [Some(last), Some(next)] => (next - last > 1).then(|| last.midpoint(next)),
    };
    let key = purpose.key_of(name);
    Ok(match position.filter(|position| i32::try_from(*position).is_ok()) {
        Some(position) => {
            EditRequest { set: [(format!("{key}.position"), position.to_string())].into(), ..EditRequest::default() }
        }
        None => renumber(front.iter().map(|it| it.key()).chain([key]).chain(rear.iter().map(|it| it.key()))),
    })
}

fn renumber(keys: impl Iterator<Item = String>) -> EditRequest {
    let set = keys.zip(1..).map(|(key, number)| (format!("{key}.position"), (number * POSITION_STEP).to_string()));
    EditRequest { set: set.collect(), ..EditRequest::default() }
}

/// Refuses edits that a variable would override, since the source would then be only half changed.
async fn submit(admin: &Admin, edits: EditRequest, requester: Requester) -> Result<Report> {
    let settings = admin.node.settings();
    let is_variable = |key: &str| matches!(settings.values.entry(key), Some((_, Origin::Variable(_))));
    if settings.values.iter().any(|(key, _)| key.contains(".source.") && is_variable(key)) {
        let trial = changes::edit_settings(admin, edits.clone(), requester.clone(), ApplyMode::DryRun).await;
        let mut changes = trial.iter().flat_map(|report| &report.changes);
        if let Some(change) = changes.find(|change| change.effect == SettingEffect::Shadowed) {
            return Err(refusal(format!("{} is set by {}", change.name, change.by.as_deref().unwrap_or_default())));
        }
    }
    changes::apply(admin, edits, requester).await
}
