//! Merges the authenticators or ACL sources of a layer into the present ones. These keep their places, and new ones go last.

use auth::masking::{is_about_recipient, is_sent_secret, unmask};
use config::{ClusterValues, JSON_FIELDS, NamedSource, Settings, SourcePurpose};

use crate::access::Chain;
use crate::tree::{Tree, Value, position};

/// The keys that decide which other keys an element may have.
const VARIANTS: [&str; 4] = ["use_jwks", "algorithm", "redis_type", "mongo_type"];
/// Pairs of keys that exclude each other.
const ALTERNATIVES: [[&str; 2]; 3] = [["path", "rules"], ["server", "servers"], ["filter", "selector"]];

/// The effect of an element of a layer on the present element of its type.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum ChainMerge {
    /// It changes the keys that it has, as with `conf load`.
    Keys,
    /// It replaces the element, as with a backup.
    Elements,
    /// The same, but the ACL sources replace the shipped rules. These rules end with `{allow, all}`, so no later source would count.
    OverShippedAcl,
}

pub(super) fn merge(present: &Tree, new: &Tree, mode: ChainMerge) -> Tree {
    let id = |element: &Tree| ["type", "mechanism", "backend"].map(|key| word(element, key));
    let (mut merged, mut rest) = (elements(present), elements(new));
    for element in &mut merged {
        let Some(at) = rest.iter().position(|it| id(it) == id(element)) else { continue };
        let later = rest.remove(at);
        let is_alike =
            VARIANTS.iter().all(|key| later.member(key).is_none() || word(&later, key) == word(element, key));
        if mode == ChainMerge::Keys && is_alike {
            merge_keys(element, later);
        } else {
            *element = later;
        }
    }
    merged.extend(rest);
    Tree { value: Value::List(merged), origin: new.origin.clone() }
}

fn elements(chain: &Tree) -> Vec<Tree> {
    let mut children = chain.children();
    if chain.is_scalar() || children.iter().any(|(word, _)| position(word).is_none()) {
        return vec![chain.clone()];
    }
    children.sort_by_key(|(word, _)| position(word));
    children.into_iter().map(|(_, element)| element.clone()).collect()
}

fn word(element: &Tree, key: &str) -> Option<String> {
    Some(element.member(key)?.to_json().to_string().trim_matches('"').replace('-', "_"))
}

fn merge_keys(element: &mut Tree, later: Tree) {
    // A loaded element is on unless it says otherwise.
    element.remove("enable");
    for [one, other] in ALTERNATIVES.into_iter().flat_map(|[one, other]| [[one, other], [other, one]]) {
        if later.member(one).is_some() {
            element.remove(other);
        }
    }
    // Each hash has other keys.
    if later.member("password_hash_algorithm").is_some_and(|hash| hash.member("name").is_some()) {
        element.remove("password_hash_algorithm");
    }
    element.origin = later.origin.clone();
    element.merge(later);
}

/// A translation names a source by its type. Moves its values to the name that `/api/v4` has given to that source.
pub(super) fn use_present_names(values: &mut ClusterValues, settings: &Settings) {
    for source in global_sources(settings) {
        let usual = source.purpose.key_of(source.kind.word());
        if settings.back_ends.named.iter().all(|other| other.key() != usual) {
            let moved: Vec<_> = values.extract_if(.., |key, _| key.starts_with(&format!("{usual}."))).collect();
            let renamed = moved.into_iter().map(|(key, value)| (key.replacen(&usual, &source.key(), 1), value));
            // EMQX 5 has no key for the listener of a source.
            values.extend(renamed.filter(|(key, value)| value.is_empty() || !key.ends_with(".listener")));
        }
    }
}

/// A translation numbers a chain from its start, but the API may have given any positions to the present sources.
pub(super) fn keep_order(values: &mut ClusterValues, settings: &Settings, mode: ChainMerge) {
    let mut present = global_sources(settings);
    present.retain(|source| source.purpose == SourcePurpose::Login || mode != ChainMerge::OverShippedAcl);
    for source in &present {
        values.remove(&format!("{}.position", source.key()));
    }
    for purpose in [SourcePurpose::Login, SourcePurpose::Acl] {
        let last = present.iter().filter(|it| it.purpose == purpose).map(|it| it.position).fold(0, i32::max);
        for kind in config::SourceType::ALL {
            if let Some(text) = values.get_mut(&format!("{}.position", purpose.key_of(kind.word())))
                && let Ok(position) = text.parse()
            {
                *text = last.saturating_add(position).to_string();
            }
        }
    }
}

/// Replaces the masks that merged headers, bodies and filters have from the present sources.
pub(super) fn restore_secrets(values: &mut ClusterValues, settings: &Settings) {
    for source in &settings.back_ends.named {
        for (field, old) in source.fields().into_iter().filter(|(field, _)| JSON_FIELDS.contains(&field.as_str())) {
            if let Some(value) = values.get_mut(&format!("{}.{field}", source.key()))
                && let Ok(restored) = unmask([(field.clone(), value.clone())].into(), &[(field, old)].into())
            {
                *value = restored.into_values().collect();
            }
        }
    }
}

/// A request must repeat the secrets of a source that gets another server. So these stay among its values, although they are no change.
pub(super) fn keep_repeated_secrets(values: &mut ClusterValues, given: &ClusterValues, settings: &Settings) {
    for prefix in settings.back_ends.named.iter().map(|source| format!("{}.", source.key())) {
        if values.keys().filter_map(|key| key.strip_prefix(&prefix)).any(is_about_recipient) {
            let repeated = given.iter().filter(|(key, value)| {
                key.strip_prefix(&prefix).is_some_and(|field| is_sent_secret(field, value))
                    && !value.contains(config::secrets::HIDDEN)
            });
            values.extend(repeated.map(|(key, value)| (key.clone(), value.clone())));
        }
    }
}

fn global_sources(settings: &Settings) -> Vec<&NamedSource> {
    Chain::global().sources(settings).into_iter().chain(settings.back_ends.named_for(SourcePurpose::Acl)).collect()
}
