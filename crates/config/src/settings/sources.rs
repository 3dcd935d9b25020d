//! The names of the sources of authentication and ACL.

use super::back_ends::table::BACK_ENDS;

/// The name under which the hook servers appear as a source of authentication and ACL.
pub const HOOK_SOURCE: &str = "exhook";

/// The sources of authentication and ACL, by the names of 4.4: `mnesia` stands for the built-in users and ACL, `file` for `acl_file`.
pub(crate) fn known_sources() -> Vec<&'static str> {
    let mut all: Vec<_> = BACK_ENDS.iter().map(|row| row.name).chain(["mnesia", HOOK_SOURCE]).collect();
    all.sort_unstable();
    all.push("file");
    all
}

/// Aliases of source names, as used in settings and in the names of old plugins.
const ALIASES: &[(&str, &str)] = &[
    ("mongodb", "mongo"),
    ("postgres", "pgsql"),
    ("emqx_exhook", HOOK_SOURCE),
    ("emqx_exhook_handler", HOOK_SOURCE),
    ("internal", "file"),
    ("username", "mnesia"),
    ("clientid", "mnesia"),
];

/// Returns the canonical name of a source, given its name or an alias.
pub(crate) fn source_name(word: &str) -> Option<&'static str> {
    let word = ALIASES.iter().find(|(alias, _)| *alias == word).map_or(word, |(_, usual)| usual);
    known_sources().into_iter().find(|name| *name == word)
}

/// Splits a list of sources at commas and blanks. `none` stands for an empty list.
pub(crate) fn split_source_list(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', ' ', '\t']).filter(|word| !word.is_empty() && *word != "none")
}

/// Parses a list of sources into their canonical names.
pub(crate) fn parse_source_names(text: &str) -> Result<Vec<String>, String> {
    let name = |word: &str| {
        source_name(word)
            .map(str::to_owned)
            .ok_or_else(|| format!("it names {word:?}: known are {}", known_sources().join(", ")))
    };
    split_source_list(text).map(name).collect()
}
