//! The settings that operators have set for the whole cluster, and the file in which a node keeps them for its next start
//! (decisions/management.md#settings-of-the-cluster).

use std::collections::BTreeMap;

use crate::groups::find_declaration;
use crate::overrides::{SECRET_FILE, key_for_variable};
use crate::secrets::is_secret;
use crate::table::{Kind, split_words};
use crate::{lines, suggest, value};

/// Cluster-wide setting values by key. An empty value unsets the key, even if a file sets it. An empty value for `OBJECT.*`
/// unsets all keys with that [`object_prefix`].
pub type ClusterValues = BTreeMap<String, String>;

/// Name of the file in the data directory.
pub const FILE: &str = "cluster_settings.conf";

const HEAD: &str = "## Format 1. The node overwrites this file: change its values with `emqx_ctl conf`.\n";

const KEY_BYTES_MAX: usize = 200;
const VALUE_BYTES_MAX: usize = 8_192;

/// Formats the cluster values as the content of [`FILE`].
pub fn format_file(values: &ClusterValues) -> String {
    values.iter().fold(HEAD.to_owned(), |text, (key, value)| text + key + " = " + value + "\n")
}

/// Parses [`FILE`]. Unknown keys, such as those of later releases, are skipped, so that a node starts after a downgrade.
pub(crate) fn parse(text: &str) -> ClusterValues {
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    let pairs = pairs.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()));
    pairs.filter(|(key, _)| find_declaration(key).is_some() || removed_object(key).is_some()).collect()
}

/// Returns the prefix of a key that names its listener, zone, bridge, hook server, or source of authentication or ACL.
pub fn object_prefix(key: &str) -> Option<&str> {
    let words: Vec<&str> = split_words(key).collect();
    let own = match words[..] {
        ["zone", _, ..] => &words[..2],
        ["listener" | "bridge", _, _, ..] | ["exhook", "server", _, ..] | ["auth" | "acl", "source", _, ..] => {
            &words[..3]
        }
        _ => return None,
    };
    key.get(..own.join(".").len())
}

/// Returns `OBJECT` if the key has the form `OBJECT.*`, which removes a whole listener, zone, bridge or hook server.
pub fn removed_object(key: &str) -> Option<&str> {
    object_prefix(key).filter(|object| key.strip_suffix(".*") == Some(object))
}

/// Returns whether a key sets a node's identity, its connection to peers, or a path that it writes to. Such keys cannot be
/// set cluster-wide, because a wrong value could not be undone.
pub fn is_per_node(key: &str) -> bool {
    const STARTS: [&str; 8] =
        ["node.name", "node.role", "node.cookie", "node.dist_", "node.ssl_dist", "cluster.", "plugins.", "modules."];
    const OF_ALL: [&str; 4] = ["plugins.enabled", "cluster.autoclean", "cluster.autoheal", "cluster.join_wait"];
    let is_written = match key.strip_prefix("log.") {
        Some(rest) => rest == "dir" || rest.ends_with("file"),
        None => key.ends_with(".data_dir") || key.ends_with(".replayq_dir"),
    };
    let is_of_all = OF_ALL.contains(&key) || key.starts_with("plugins.preset.");
    is_written || (STARTS.iter().any(|start| key.starts_with(start)) && !is_of_all)
}

/// Returns the file path in a setting's value, if the node would open that file.
pub fn file_path_in_value<'a>(key: &str, value: &'a str) -> Option<&'a str> {
    let (_, row) = find_declaration(key).filter(|_| !value.is_empty())?;
    let is_path = match row.kind {
        Kind::File => true,
        Kind::Listen => value.starts_with('/'),
        _ => ["file", "file.path", "pubkey"].iter().any(|end| row.key.ends_with(end)),
    };
    value.strip_prefix(SECRET_FILE).filter(|_| is_secret(key)).or(is_path.then_some(value))
}

/// Returns a value that a user entered in the form that the files use. `on`/`true` and `off`/`false` are interchangeable.
pub fn normalize_boolean_word<'a>(key: &str, typed: &'a str) -> &'a str {
    const SYNONYMS: [(&str, &str); 4] = [("on", "true"), ("off", "false"), ("true", "on"), ("false", "off")];
    let typed = typed.trim();
    let fits = |text| find_declaration(key).is_some_and(|(_, row)| value::check(row.kind, text).is_ok());
    let synonym = SYNONYMS.into_iter().find(|&(word, other)| word == typed && !fits(word) && fits(other));
    synonym.map_or(typed, |(_, other)| other)
}

/// Checks one cluster-wide value, independently of other settings.
///
/// # Errors
/// The reason why the value cannot be set for the cluster. The message contains no secret.
pub fn check(key: &str, value: &str) -> Result<(), String> {
    let object = removed_object(key).filter(|_| value.is_empty());
    // A malformed key may be a whole line that includes a secret, so the message does not quote it.
    if !is_key(object.unwrap_or(key)) || (object.is_none() && key.contains(':') && find_declaration(key).is_none()) {
        return Err("a key consists of words with dots between them, such as zone.external.max_inflight".into());
    }
    if object.is_some() {
        return Ok(());
    }
    let (_, row) = find_declaration(key).ok_or_else(|| unknown_key_message(key))?;
    let why = if is_per_node(key) {
        "each node has its own value: set it in the files or the environment of the node".to_owned()
    } else if value.len() > VALUE_BYTES_MAX || value.contains(char::is_control) || value.trim() != value {
        format!("a value is one line of at most {VALUE_BYTES_MAX} bytes, without control characters")
    } else if value.is_empty() || is_secret(key) {
        return Ok(());
    } else if value.contains(crate::secrets::HIDDEN) {
        "the value has asterisks in place of its secret".to_owned()
    } else if !lines::references(value).is_empty() {
        "$(key) works only in files".to_owned()
    } else if let Err(why) = value::check(row.kind, value) {
        crate::secrets::hide_secrets_in_message(&why, key, value) + value::syntax_advice(value)
    } else {
        return Ok(());
    };
    Err(format!("{key}: {why}"))
}

/// True if a setting has this key.
pub fn exists(key: &str) -> bool {
    is_key(key) && find_declaration(key).is_some()
}

/// True if a text has the form of a key.
pub fn is_key(text: &str) -> bool {
    text.len() <= KEY_BYTES_MAX && split_words(text).all(lines::is_valid_key_word)
}

/// Returns the message for a key that does not exist.
pub fn unknown_key_message(key: &str) -> String {
    let plain = key_for_variable(key).unwrap_or_else(|| key.to_lowercase());
    format!("there is no setting {key}{}", suggest::unknown_key_hint(&plain, str::to_owned))
}
