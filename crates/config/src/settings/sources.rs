//! The names of the sources of authentication and ACL.

/// The sources of authentication and ACL, by the names of 4.4: `mnesia` stands for the built-in users and ACL, `file` for `acl_file`.
pub(crate) const SOURCES: &[&str] =
    &["http", "jwt", "ldap", "mnesia", "mongo", "mysql", "pgsql", "redis", "file"];

/// Other words for sources in the settings, and in the names of old plugins.
const ALIASES: &[(&str, &str)] = &[
    ("mongodb", "mongo"),
    ("postgres", "pgsql"),
    ("internal", "file"),
    ("username", "mnesia"),
    ("clientid", "mnesia"),
];

/// Returns the usual name of a source.
pub(crate) fn source_name(word: &str) -> Option<&'static str> {
    let word = ALIASES.iter().find(|(alias, _)| *alias == word).map_or(word, |(_, usual)| usual);
    SOURCES.iter().find(|name| **name == word).copied()
}

/// Splits a list of sources at commas and blanks. `none` stands for an empty list.
pub(crate) fn source_words(text: &str) -> impl Iterator<Item = &str> {
    text.split([',', ' ', '\t']).filter(|word| !word.is_empty() && *word != "none")
}
