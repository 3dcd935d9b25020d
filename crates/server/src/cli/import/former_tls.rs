//! The lines that keep the TLS of EMQ X 4.4 where it decides who may connect.

use config::Settings;

/// Returns each such line that the settings lack, with the file to which it belongs.
pub(super) fn missing_lines(settings: &Settings) -> Vec<(String, String)> {
    let mut wanted = Vec::new();
    if settings.all_listeners().any(|it| it.tls.as_ref().is_some_and(|tls| tls.verify_peer)) {
        wanted.push(("node.weak_tls".to_owned(), "allow"));
    }
    for name in settings.back_ends.all.iter().map(|source| source.name) {
        if settings.has_outgoing_tls(&format!("auth.{name}.")) {
            wanted.push((format!("auth.{name}.ssl.verify"), if name == "ldap" { "verify_none" } else { "false" }));
        }
    }
    wanted.retain(|(key, _)| settings.values.text(key).is_none());
    wanted
        .into_iter()
        .filter_map(|(key, value)| Some((config::file_of_setting(&key)?, format!("{key} = {value}"))))
        .collect()
}
