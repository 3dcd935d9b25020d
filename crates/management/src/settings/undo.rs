//! Keeps an undo from pairing a stored secret with a server for which nobody has entered it.

use std::collections::BTreeSet;

use auth::masking::{SourceFields, has_other_recipient, is_sent_secret};
use config::cluster_values::object_prefix;
use config::{ClusterValues, Origin, Settings};

use super::edits::{is_same_issuer, refuse_secrets};
use super::history::{History, apply_edits};
use super::report::{Fault, Faults};

const SSO: &str = "dashboard.sso";

/// Checks an undo that comes from an HTTP port, and returns the id of its change. Each secret must keep the server that it has
/// now, has in the files, or had before that change.
pub fn check_undo(history: &History, id: Option<&str>, settings: &Settings) -> Result<String, Faults> {
    let (id, edits) = history.plan_undo(id).map_err(Fault::list_of_one)?;
    let (present, earlier) = (history.values(), history.values_before(&id).unwrap_or_default());
    let planned = apply_edits(present.clone(), &edits);
    let mut redirected = Vec::new();
    for owner in edits.keys().filter_map(|key| owner_of(key)).collect::<BTreeSet<_>>() {
        let [new, now, in_files, before] =
            [&planned, &present, &ClusterValues::new(), &earlier].map(|values| fields_of(owner, values, settings));
        for (field, secret) in new.iter().filter(|(field, value)| is_secret_of(owner, field, value)) {
            let key = format!("{owner}.{field}");
            let fits = |known: &SourceFields| known.get(field) == Some(secret) && is_same_server(owner, known, &new);
            // The history does not tell which secret a file or a variable had at that time.
            let is_restored = earlier.get(&key) == Some(secret) && fits(&before);
            if !(fits(&now) || fits(&in_files) || is_restored) {
                redirected.push(key);
            }
        }
    }
    refuse_secrets(&redirected).map(|()| id)
}

/// Returns the prefix of a key of single sign-on or of a named source.
fn owner_of(key: &str) -> Option<&str> {
    let is_source = |prefix: &&str| prefix.starts_with("auth.") || prefix.starts_with("acl.");
    key.starts_with(SSO).then_some(SSO).or_else(|| object_prefix(key).filter(is_source))
}

fn is_secret_of(owner: &str, field: &str, value: &str) -> bool {
    if owner == SSO { field == "client_secret" } else { is_sent_secret(field, value) }
}

fn is_same_server(owner: &str, old: &SourceFields, new: &SourceFields) -> bool {
    if owner != SSO {
        return !has_other_recipient(old, new);
    }
    new.get("issuer").is_none_or(|new| old.get("issuer").is_some_and(|old| is_same_issuer(old, new)))
}

/// Returns the settings below `owner` that this node would have with these values of the cluster.
fn fields_of(owner: &str, cluster: &ClusterValues, settings: &Settings) -> SourceFields {
    let prefix = format!("{owner}.");
    let has_files = !cluster.contains_key(&format!("{prefix}*"));
    let is_variable = |key: &str| matches!(settings.values.entry(key), Some((_, Origin::Variable(_))));
    let files = settings.layers.files.iter().filter(|_| has_files);
    let variables = settings.values.iter().filter(|(key, _)| is_variable(key));
    let layers = files.chain(cluster.iter().map(|(key, value)| (key.as_str(), value.as_str()))).chain(variables);
    let mut fields: SourceFields =
        layers.filter_map(|(key, value)| Some((key.strip_prefix(&prefix)?.to_owned(), value.to_owned()))).collect();
    fields.retain(|_, value| !value.is_empty());
    fields
}
