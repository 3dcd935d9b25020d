//! The values that operators have set for the whole cluster, and the file in which a node keeps them for its next start (ADR 0047).

use std::collections::BTreeMap;

use crate::groups::declared;
use crate::overrides::{SECRET_FILE, key_of};
use crate::secrets::is_secret;
use crate::table::{Kind, split_words};
use crate::{lines, suggest, value};

/// Values by key. An empty one hides the line of the files. With the key `OBJECT.*` it hides all lines of that [`object_of`].
pub type ClusterValues = BTreeMap<String, String>;

/// Name of the file in the data directory.
pub const FILE: &str = "cluster_settings.conf";

const HEAD: &str = "## Format 1. The node overwrites this file: change its values with `emqx_ctl conf`.\n";

const KEY_BYTES_MAX: usize = 200;
const VALUE_BYTES_MAX: usize = 8_192;

/// Returns the text of the file.
pub fn text(values: &ClusterValues) -> String {
    values.iter().fold(HEAD.to_owned(), |text, (key, value)| text + key + " = " + value + "\n")
}

/// Leaves out the keys of later releases, so that a node starts after a downgrade.
pub(crate) fn parse(text: &str) -> ClusterValues {
    let pairs = text.lines().filter_map(|line| line.split_once('='));
    let pairs = pairs.map(|(key, value)| (key.trim().to_owned(), value.trim().to_owned()));
    pairs.filter(|(key, _)| declared(key).is_some() || removed_object(key).is_some()).collect()
}

/// Returns the beginning of a key that names a listener, a zone, a bridge or a hook server.
pub fn object_of(key: &str) -> Option<&str> {
    let words: Vec<&str> = split_words(key).collect();
    let own = match words[..] {
        ["zone", _, ..] => &words[..2],
        ["listener" | "bridge", _, _, ..] | ["exhook", "server", _, ..] => &words[..3],
        _ => return None,
    };
    key.get(..own.join(".").len())
}

/// Returns the object of the key `OBJECT.*`.
pub fn removed_object(key: &str) -> Option<&str> {
    object_of(key).filter(|object| key.strip_suffix(".*") == Some(object))
}

/// True for the identity of a node, its way to its peers and the places where it writes. The cluster has no values for them: a wrong
/// one could not be taken back.
pub fn is_per_node(key: &str) -> bool {
    const STARTS: [&str; 7] =
        ["node.name", "node.cookie", "node.dist_", "node.ssl_dist", "cluster.", "plugins.", "modules."];
    const OF_ALL: [&str; 4] =
        ["plugins.enabled", "cluster.autoclean", "cluster.autoheal", "cluster.join_wait"];
    let is_written = match key.strip_prefix("log.") {
        Some(rest) => rest == "dir" || rest.ends_with("file"),
        None => key.ends_with(".data_dir") || key.ends_with(".replayq_dir"),
    };
    is_written || (STARTS.iter().any(|start| key.starts_with(start)) && !OF_ALL.contains(&key))
}

/// Returns the path in a value, if the node would open it.
pub fn path_in<'a>(key: &str, value: &'a str) -> Option<&'a str> {
    let (_, row) = declared(key).filter(|_| !value.is_empty())?;
    let is_path = match row.kind {
        Kind::File => true,
        Kind::Listen => value.starts_with('/'),
        _ => ["file", "file.path", "pubkey"].iter().any(|end| row.key.ends_with(end)),
    };
    value.strip_prefix(SECRET_FILE).filter(|_| is_secret(key)).or(is_path.then_some(value))
}

/// Returns a typed value as a file would have it. Nobody has to remember whether a switch takes `on` or `true`.
pub fn normalized<'a>(key: &str, typed: &'a str) -> &'a str {
    const SYNONYMS: [(&str, &str); 4] = [("on", "true"), ("off", "false"), ("true", "on"), ("false", "off")];
    let typed = typed.trim();
    let fits = |text| declared(key).is_some_and(|(_, row)| value::check(row.kind, text).is_ok());
    let synonym = SYNONYMS.into_iter().find(|&(word, other)| word == typed && !fits(word) && fits(other));
    synonym.map_or(typed, |(_, other)| other)
}

/// Checks one value by itself.
///
/// # Errors
/// The reason why the cluster cannot have it. The text has no secret.
pub fn check(key: &str, value: &str) -> Result<(), String> {
    let object = removed_object(key).filter(|_| value.is_empty());
    // The text may be a whole line with its secret, so the message does not quote it.
    if !is_key(object.unwrap_or(key)) || (object.is_none() && key.contains(':') && declared(key).is_none()) {
        return Err(
            "a key consists of words with dots between them, such as zone.external.max_inflight".into()
        );
    }
    if object.is_some() {
        return Ok(());
    }
    let (_, row) = declared(key).ok_or_else(|| unknown(key))?;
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
        crate::secrets::hide_in(&why, key, value) + value::remedy(value)
    } else {
        return Ok(());
    };
    Err(format!("{key}: {why}"))
}

/// True if a text has the form of a key.
pub fn is_key(text: &str) -> bool {
    text.len() <= KEY_BYTES_MAX && split_words(text).all(lines::legal_word)
}

/// Returns the message for a key that does not exist.
pub fn unknown(key: &str) -> String {
    let plain = key_of(key).unwrap_or_else(|| key.to_lowercase());
    format!("there is no setting {key}{}", suggest::hint(&plain, str::to_owned))
}
