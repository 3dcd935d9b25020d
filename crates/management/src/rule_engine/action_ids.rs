//! The ids of actions. An id names the buffer of its action, so it decides which action sends the waiting records.

use std::collections::BTreeSet;

use integration::defaults::action_fields;
use integration::definition::{Action, Rule, for_each_action_mut};
use integration::form::STRICT;
use integration::sinks::sql::INSERT_NULL;
use sha2::{Digest, Sha256};

/// Assigns the ids of a rule's actions. An id of the earlier rule is kept only for the same action type, because the records
/// in its buffer were made for that type. An id that the request newly names is used only if the action inherits no id, so
/// that no buffered records are dropped. An action that keeps the texts of EMQ X does so until a change says otherwise.
pub(super) fn inherit(rule: &mut Rule, earlier: Option<&Rule>) {
    let (mut taken, mut wanted) = (BTreeSet::new(), Vec::new());
    for_each_action_mut(&mut rule.actions, &mut |new| {
        wanted.push((new.has_user_chosen_id() && is_valid_action_id(&new.id)).then(|| new.id.clone()));
        let mut known = earlier.into_iter().flat_map(Rule::all_actions);
        let is_known = known.any(|old| (&old.id, &old.name) == (&new.id, &new.name));
        if !is_known || !taken.insert(new.id.clone()) {
            new.id.clear();
        }
    });
    rule.assign_action_ids(earlier);
    let mut used: BTreeSet<_> = earlier.into_iter().flat_map(Rule::all_actions).map(|old| old.id.clone()).collect();
    let mut wanted = wanted.into_iter();
    for_each_action_mut(&mut rule.actions, &mut |new| {
        let old = earlier.into_iter().flat_map(Rule::all_actions).find(|old| old.id == new.id);
        if let Some(old) = old.filter(|old| old.params.scalar(STRICT.name) == "false")
            && !new.params.0.contains_key(STRICT.name)
        {
            let kept = [STRICT.name, INSERT_NULL.name].map(|name| old.params.0.get_key_value(name));
            kept.into_iter().flatten().for_each(|(name, value)| _ = new.params.0.entry(name).or_insert(value.clone()));
        }
        if let Some(id) = wanted.next().flatten()
            && !used.contains(&new.id)
            && used.insert(id.clone())
        {
            new.id = id;
        }
    });
}

fn is_valid_action_id(id: &str) -> bool {
    (1..=64).contains(&id.len()) && id.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"_-".contains(&byte))
}

/// Replaces action ids that are missing, repeated or invalid. Nodes that import the same file choose the same ids.
pub(super) fn repair(rule: &mut Rule) {
    let mut taken = BTreeSet::new();
    for_each_action_mut(&mut rule.actions, &mut |action| {
        if !is_valid_action_id(&action.id) || taken.contains(&action.id) {
            let digest = Sha256::digest(format!("{} {}", taken.len(), rule.id));
            action.id = format!("{}_{}", action.name, auth::passwords::hex(&digest[..8]));
        }
        taken.insert(action.id.clone());
    });
}

/// Refuses a change in which a guess would decide which of several actions is the removed one. `named` are the ids in the change.
pub(super) fn refuse_guess(earlier: &Rule, rule: &Rule, named: &[String]) -> Result<(), String> {
    let is_guessed = |new: &Action| {
        let differs = |old: &Action| !old.params.changed_names(&new.params, &action_fields(&new.name)).is_empty();
        !named.contains(&new.id) && earlier.all_actions().any(|old| old.id == new.id && differs(old))
    };
    let is_removed = |old: &&Action| old.params.is_at_least_once() && rule.all_actions().all(|new| new.id != old.id);
    let mut removed = earlier.all_actions().filter(is_removed);
    match removed.find(|old| rule.all_actions().any(|new| new.name == old.name && is_guessed(new))) {
        Some(old) => {
            Err(format!("the records of {} might go to another action: give each action that stays its id", old.id))
        }
        None => Ok(()),
    }
}
