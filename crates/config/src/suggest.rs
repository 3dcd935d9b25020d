//! Suggestions for keys that do not exist.

use crate::groups::{all_rows, rows_of};
use crate::table::{Row, split_words};

/// Returns the three keys of the group with the smallest edit distance to `key`. Among equal ones the first declared wins.
pub(crate) fn nearest(key: &str, group: &str) -> Vec<String> {
    ranked(key, rows_of(group)).into_iter().map(|(_, candidate)| candidate).collect()
}

/// Returns the nearest key of all groups, if at most a third of the letters differ. An underscore in place of a dot is not a difference,
/// because variables often have one underscore where two would stand for a dot.
pub(crate) fn nearest_of_all(key: &str) -> Option<String> {
    if let Some(same) = with_dots(key) {
        return Some(same);
    }
    let (distance, candidate) = ranked(key, all_rows()).into_iter().next()?;
    (distance <= key.len() / 3).then_some(candidate)
}

/// Returns the key that differs from `key` only by dots in place of underscores.
fn with_dots(key: &str) -> Option<String> {
    let flat = |text: &str| text.replace('.', "_");
    let found = all_rows().filter_map(|row| {
        let Some((head, rest)) = row.key.split_once('$') else {
            return (flat(row.key) == flat(key)).then(|| (row.key.len(), row.key.to_owned()));
        };
        let tail = rest.find('.').map_or("", |at| &rest[at..]);
        let key = flat(key);
        let name = key.strip_prefix(&flat(head))?.strip_suffix(&flat(tail))?;
        let is_one_word = !name.is_empty() && !tail.contains('$');
        is_one_word.then(|| (head.len() + tail.len(), format!("{head}{name}{tail}")))
    });
    // The longest match wins: `listener.tcp.$name` also matches `listener_tcp_external_backlog`.
    found.max_by_key(|(fixed, _)| *fixed).map(|(_, key)| key)
}

fn ranked<'a>(key: &str, rows: impl Iterator<Item = &'a Row>) -> Vec<(usize, String)> {
    let mut found: Vec<(usize, String)> = Vec::new();
    for candidate in rows.map(|row| filled_in(row, key)) {
        // With this limit most comparisons stop early.
        let limit = found.get(2).map_or(usize::MAX, |(third, _)| *third);
        let distance = distance(key, &candidate, limit);
        if distance < limit && found.iter().all(|(_, known)| *known != candidate) {
            let at = found.partition_point(|(known, _)| *known <= distance);
            found.insert(at, (distance, candidate));
            found.truncate(3);
        }
    }
    found
}

/// Returns the row's key with its free words replaced by those of `key`, if both have the same number of words.
fn filled_in(row: &Row, key: &str) -> String {
    let words: Vec<&str> = split_words(key).collect();
    let mine: Vec<&str> = row.key.split('.').collect();
    if words.len() != mine.len() {
        return row.key.to_owned();
    }
    let filled: Vec<&str> = mine
        .iter()
        .zip(&words)
        .map(|(mine, word)| if mine.starts_with('$') { *word } else { *mine })
        .collect();
    filled.join(".")
}

/// Returns the one of these words that `typed` is probably a misspelling of.
pub fn nearest_word<'a>(typed: &str, words: impl Iterator<Item = &'a str>) -> Option<&'a str> {
    let limit = (typed.len() / 2).min(3);
    let (edits, word) = words.map(|word| (distance(typed, word, limit + 1), word)).min()?;
    (edits <= limit).then_some(word)
}

/// Returns the number of letters to insert, delete or change. It stops at `limit`.
fn distance(a: &str, b: &str, limit: usize) -> usize {
    // A very long key is not a typing error, and comparing it would take long.
    if a.len() > 256 {
        return a.len();
    }
    let b: Vec<char> = b.chars().collect();
    let mut row: Vec<usize> = (0..=b.len()).collect();
    for (i, from) in a.chars().enumerate() {
        let mut diagonal = row[0];
        row[0] = i + 1;
        for (j, to) in b.iter().enumerate() {
            let changed = diagonal + usize::from(from != *to);
            diagonal = row[j + 1];
            row[j + 1] = changed.min(diagonal + 1).min(row[j] + 1);
        }
        if row.iter().all(|edits| *edits >= limit) {
            return limit;
        }
    }
    row[b.len()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distance_counts_edits() {
        assert_eq!(distance("kitten", "sitting", 9), 3);
        assert_eq!(distance("", "abc", 9), 3);
        assert_eq!(distance("abc", "abc", 9), 0);
        assert_eq!(distance("kitten", "sitting", 2), 2, "stops at the limit");
    }

    #[test]
    fn a_mistyped_key_finds_the_right_one_first() {
        assert_eq!(nearest("cluster.autohael", "core")[0], "cluster.autoheal");
        assert_eq!(
            nearest("listener.tcp.external.max_conections", "core")[0],
            "listener.tcp.external.max_connections"
        );
        assert_eq!(nearest("x", "core").len(), 3);
        for (mistyped, meant) in [
            ("listener_tcp_external", "listener.tcp.external"),
            ("listener_tcp_external_backlog", "listener.tcp.external.backlog"),
            ("zone_external_max_inflight", "zone.external.max_inflight"),
            ("node.data.dir", "node.data_dir"),
            ("acl.nomatch", "acl_nomatch"),
        ] {
            assert_eq!(nearest_of_all(mistyped).as_deref(), Some(meant));
        }
    }
}
