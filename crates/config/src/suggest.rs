//! Suggestions for keys that do not exist.

use std::collections::BTreeSet;
use std::sync::LazyLock;

use crate::emqx5;
use crate::groups::{all_rows, rows_of};
use crate::table::{Row, split_words};

/// Returns the three keys of the group with the smallest edit distance to `key`. Ties go to the key declared first.
pub(crate) fn nearest_keys(key: &str, group: &str) -> Vec<String> {
    let mut seen = BTreeSet::new();
    let mut keys: Vec<String> =
        rows_of(group).map(|row| fill_placeholders(row, key)).filter(|it| seen.insert(it.clone())).collect();
    keys.sort_by_cached_key(|candidate| edit_distance(key, candidate));
    keys.into_iter().take(3).collect()
}

/// Returns the hint to append to the error about an unknown key. The hint starts with a full stop, or is empty.
pub(crate) fn unknown_key_hint(key: &str, name: impl Fn(&str) -> String) -> String {
    let in_4 = emqx5::emqx4_key_for(key);
    if let Some(advice) = in_4.as_deref().and_then(emqx5::different_values_advice) {
        return format!(". {advice}");
    }
    let near = in_4.or_else(|| unambiguous_correction(key));
    near.map(|near| format!(". Did you mean {}?", name(&near))).unwrap_or_default()
}

/// Returns the key that the user meant, if that is certain: it differs only in its separators, or it is the only key that
/// differs by a typo in one word. A wrong suggestion is worse than none, because users follow it.
fn unambiguous_correction(key: &str) -> Option<String> {
    key_with_dots_restored(key).or_else(|| {
        let candidates: BTreeSet<String> = all_rows().map(|row| fill_placeholders(row, key)).collect();
        let mut fitting = candidates.into_iter().filter(|it| !it.contains('$') && is_mistyped(key, it));
        fitting.next().filter(|_| fitting.next().is_none())
    })
}

const SEPARATORS: [char; 2] = ['.', '_'];

fn is_mistyped(typed: &str, key: &str) -> bool {
    static WORDS: LazyLock<BTreeSet<&str>> =
        LazyLock::new(|| all_rows().flat_map(|row| row.key.split(SEPARATORS)).collect());
    if typed.replace(SEPARATORS, "") == key.replace(SEPARATORS, "") {
        return true;
    }
    let [typed, meant] = [typed, key].map(|key| key.split(SEPARATORS).collect::<Vec<_>>());
    let differing: Vec<_> = typed.iter().zip(&meant).filter(|(typed, meant)| typed != meant).collect();
    let (&[(word, other)], true) = (&differing[..], typed.len() == meant.len()) else { return false };
    let is_plural_of = |one: &str, more: &str| one.len() > 4 && more.strip_suffix('s') == Some(one);
    // A word that occurs in other keys is not a typo: `min` does not mean `max`, and `mysql` does not mean `pgsql`.
    let edits_max = (other.len() / 4).min(2);
    let edits = edit_distance(word, other);
    let has_swapped_letters = edits == 2 && strsim::osa_distance(word, other) == 1;
    let is_near = !WORDS.contains(word) && (edits <= edits_max || has_swapped_letters);
    is_near || is_plural_of(word, other) || is_plural_of(other, word)
}

/// Returns the known key that differs from `key` only by dots in place of underscores. Users often write one underscore in
/// an environment variable where a dot needs two.
fn key_with_dots_restored(key: &str) -> Option<String> {
    let flat = |text: &str| text.replace('.', "_");
    let found = all_rows().filter_map(|row| {
        let Some((head, rest)) = row.key.split_once('$') else {
            return (flat(row.key) == flat(key)).then(|| (row.key.len(), row.key.to_owned()));
        };
        let tail = rest.find('.').map_or("", |at| &rest[at..]);
        let flat_key = flat(key);
        let name = flat_key.strip_prefix(&flat(head))?.strip_suffix(&flat(tail))?;
        // Require a listener or zone name of one word. Otherwise each unknown listener setting would look like a new
        // listener's name.
        let is_one_word = !name.contains('_') || split_words(key).any(|word| word == name);
        let fits = is_one_word && !name.is_empty() && !tail.contains('$');
        fits.then(|| (head.len() + tail.len(), format!("{head}{name}{tail}")))
    });
    // The longest match wins.
    found.max_by_key(|(fixed, _)| *fixed).map(|(_, key)| key)
}

/// Returns the row's key with its `$name` placeholders filled from `key`, if both have the same number of words.
fn fill_placeholders(row: &Row, key: &str) -> String {
    let words: Vec<&str> = split_words(key).collect();
    let mine: Vec<&str> = row.key.split('.').collect();
    if words.len() != mine.len() {
        return row.key.to_owned();
    }
    let filled: Vec<&str> =
        mine.iter().zip(&words).map(|(mine, word)| if mine.starts_with('$') { *word } else { *mine }).collect();
    filled.join(".")
}

/// Returns the word in `words` of which `typed` is probably a misspelling.
pub fn nearest_word<'a>(typed: &str, words: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let limit = (typed.len() / 2).min(3);
    let (edits, word) = words.map(|word| (edit_distance(typed, word), word)).min()?;
    (edits <= limit).then_some(word)
}

/// Returns the number of letters to insert, delete or change.
fn edit_distance(typed: &str, meant: &str) -> usize {
    // A very long key is not a typing error, and comparing it would take long.
    if typed.len() > 256 { typed.len() } else { strsim::levenshtein(typed, meant) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mistyped_key_finds_the_right_one_first() {
        assert_eq!(nearest_keys("cluster.autohael", "core")[0], "cluster.autoheal");
        assert_eq!(
            nearest_keys("listener.tcp.external.max_conections", "core")[0],
            "listener.tcp.external.max_connections"
        );
        assert_eq!(nearest_keys("x", "core").len(), 3);
        for (mistyped, meant) in [
            ("listener_tcp_external", "listener.tcp.external"),
            ("listener_tcp_external_backlog", "listener.tcp.external.backlog"),
            ("zone_external_max_inflight", "zone.external.max_inflight"),
            ("node.data.dir", "node.data_dir"),
            ("acl.nomatch", "acl_nomatch"),
        ] {
            assert_eq!(unambiguous_correction(mistyped).as_deref(), Some(meant));
        }
    }

    #[test]
    fn a_suggestion_is_right_or_absent() {
        for (typed, meant) in [
            ("listener.tcp.external.max_connection", Some("listener.tcp.external.max_connections")),
            ("zone.external.max_inflihgt", Some("zone.external.max_inflight")),
            ("log.levl", Some("log.level")),
            ("bridge.mqtt.aws.mountpoint", None),
            ("listener.tcp.external.max_clients", None),
            ("listener_tcp_external_max_clients", None),
            ("zone.external.min_inflight", None),
            ("zone.external.foo_max_inflight", None),
            ("auth.oracle.server", None),
            ("auth.redis.username_field", None),
            ("mqtt.max_clients", None),
        ] {
            assert_eq!(unambiguous_correction(typed).as_deref(), meant, "{typed}");
        }
    }
}
