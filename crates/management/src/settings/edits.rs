//! Turns the request of an operator into edits of the cluster-wide settings.

use std::path::{Component, Path};

use auth::masking::{has_other_recipient, is_about_recipient, is_sent_secret};
use config::cluster_values::{
    check, file_path_in_value, format_file, is_key, normalize_boolean_word, object_prefix, removed_object,
};
use config::secrets::{HIDDEN, is_secret};
use config::{ClusterValues, Origin, Settings};
use serde::{Deserialize, Serialize};

use super::history::{Edits, edits_between};
use super::report::{Fault, Faults};

/// Limits for the cluster-wide settings. They ensure that a change and its report fit into one frame between nodes.
const KEYS_MAX: usize = 10_000;
const BYTES_MAX: usize = 1 << 20;

/// Number of errors after which the checks stop, because finding a suggestion for an unknown key is slow.
const FAULTS_MAX: usize = 20;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct EditRequest {
    pub set: ClusterValues,
    /// Keys, listeners or zones whose cluster-wide values are deleted, so that the configuration files apply again.
    pub unset: Vec<String>,
    /// Keys, listeners or zones that are removed, even if the configuration files have them.
    pub remove: Vec<String>,
}

impl EditRequest {
    /// Checks the size of the request, and each value by itself.
    pub fn validate(mut self) -> Result<EditRequest, Faults> {
        let names = self.unset.iter().chain(&self.remove);
        check_size(
            self.set.len() + names.clone().count(),
            format_file(&self.set).len() + names.map(String::len).sum::<usize>(),
        )?;
        // Skip masked secrets: a web form sends the mask back if the user has not changed the secret.
        self.set.retain(|key, value| !(is_secret(key) && value == HIDDEN));
        self.set.iter_mut().for_each(|(key, value)| *value = normalize_boolean_word(key, value).to_owned());
        collect_faults(self.set.iter().map(|(key, value)| (key, check(key, value))))?;
        Ok(self)
    }

    /// Checks the file paths in a request from an HTTP port. An API account has no rights on the host, so it must not be
    /// able to make the node open arbitrary files, or send a file to a server as a password.
    pub fn check_paths(&self, settings: &Settings) -> Result<(), Faults> {
        refuse_secrets(&self.redirected_secrets(settings))?;
        let dirs = [settings.certificate_dirs(), vec![settings.node.data_dir.join("certs/uploaded")]].concat();
        let is_allowed = |key: &str, value: &str, path: &Path| {
            let is_alike = |other: &str| other.rsplit('.').next() == key.rsplit('.').next();
            let is_in_use = settings.values.iter().any(|(other, text)| is_alike(other) && text == value);
            let is_certificate = ["certfile", "keyfile", "cafile", "crlfile", "dhfile", "_pem", "pubkey"]
                .iter()
                .any(|end| key.ends_with(end))
                && object_prefix(key) != Some(key)
                && path.components().all(|part| part != Component::ParentDir)
                && dirs.iter().any(|dir| settings.root.join(path).starts_with(dir));
            let is_user_file = key.ends_with(".bootstrap_file")
                && path.parent() == Some(Path::new("etc"))
                && path.extension().is_some_and(|extension| extension == "csv" || extension == "json");
            settings.layers.cluster.get(key).is_some_and(|own| own == value)
                || (!is_secret(key) && (is_in_use || is_certificate || is_user_file))
        };
        let refused = self.set.iter().filter(|(key, value)| {
            file_path_in_value(key, value).is_some_and(|path| !is_allowed(key, value, Path::new(path)))
        });
        let why = "the HTTP API takes only certificates and keys in etc/certs, and paths that are in use. `flockmq conf set` takes any path";
        collect_faults(refused.map(|(key, _)| (key, Err(format!("{key}: {why}")))))
    }

    /// Returns the keys of the stored secrets that the request would send to another server.
    fn redirected_secrets(&self, settings: &Settings) -> Vec<String> {
        let mut keys = Vec::from_iter(self.redirected_client_secret(settings));
        for source in &settings.back_ends.named {
            let prefix = format!("{}.", source.key());
            let field = |key: &String| key.strip_prefix(&prefix).map(str::to_owned);
            let (old, mut new) = (source.fields(), source.fields());
            new.retain(|name, _| !self.remove.iter().chain(&self.unset).any(|key| field(key).as_ref() == Some(name)));
            let kept = new.clone();
            new.extend(self.set.iter().filter_map(|(key, value)| Some((field(key)?, value.clone()))));
            if has_other_recipient(&old, &new) && !self.remove.contains(&source.key()) {
                let is_stored = |name: &String, value: &String| {
                    let is_typed = self.set.contains_key(&format!("{prefix}{name}")) && !value.starts_with("file://");
                    !is_typed && kept.contains_key(name) && is_sent_secret(name, value)
                };
                let stored = new.iter().filter(|(name, value)| is_stored(name, value));
                keys.extend(stored.map(|(name, _)| format!("{prefix}{name}")));
            }
            // Without its value of the cluster, a secret of the files would go to a server that the cluster has chosen.
            let chosen = settings.layers.cluster.keys().filter(|key| !self.unset.contains(key)).chain(self.set.keys());
            if chosen.filter_map(field).any(|name| is_about_recipient(&name)) {
                let is_in_files = |key: &&String| {
                    let stored = field(key).zip(settings.layers.files.entry(key));
                    stored.is_some_and(|(name, (value, _))| is_sent_secret(&name, value))
                };
                keys.extend(self.unset.iter().filter(is_in_files).cloned());
            }
        }
        keys
    }

    /// Returns the key of the client secret of single sign-on, if the request would send a stored one to another issuer.
    fn redirected_client_secret(&self, settings: &Settings) -> Option<String> {
        let [issuer, secret] = ["issuer", "client_secret"].map(|field| format!("dashboard.sso.{field}"));
        let [in_files, in_use] = [&*settings.layers.files, &settings.values];
        // A variable overrides each edit of the secret.
        let is_variable = matches!(in_use.entry(&secret), Some((_, Origin::Variable(_))));
        let is_replaced = self.set.get(&secret).map_or(self.remove.contains(&secret), |it| !it.starts_with("file://"));
        let source = if self.unset.contains(&secret) && !is_variable { in_files } else { in_use };
        let kept = if self.unset.contains(&issuer) { in_files } else { in_use };
        let recipient =
            self.set.get(&issuer).map(String::as_str).or(kept.text(&issuer)).filter(|url| !url.is_empty())?;
        let is_stored = source.entry(&secret).is_some() && (is_variable || !is_replaced);
        (is_stored && source.text(&issuer).is_none_or(|own| !is_same_issuer(own, recipient))).then_some(secret)
    }

    /// Returns the edits that the request makes to `present`, the cluster-wide settings. `settings` are those of this node.
    pub fn to_edits(&self, present: &ClusterValues, settings: &Settings) -> Result<Edits, Faults> {
        let mut values = present.clone();
        collect_faults(self.unset.iter().map(|name| (name, unset(&mut values, name, settings))))?;
        collect_faults(self.remove.iter().map(|name| (name, remove(&mut values, name, settings))))?;
        values.extend(self.set.clone());
        let edits = edits_between(present, &values);
        collect_faults(self.remove.iter().map(|name| (name, check_zone_unused(name, &edits, settings))))?;
        collect_faults(self.set.keys().map(|key| (key, check_listener_exists(key, &edits, settings))))?;
        // Check the size only if values are set: after a network split the settings may exceed the limits, and must be able
        // to shrink.
        if !self.set.is_empty() {
            check_size(values.len(), format_file(&values).len())?;
        }
        Ok(edits)
    }
}

/// True if both issuers have the same discovery document.
pub(super) fn is_same_issuer(one: &str, other: &str) -> bool {
    one.strip_suffix('/').unwrap_or(one) == other.strip_suffix('/').unwrap_or(other)
}

/// Returns a fault for each key of a secret that would go to another server.
pub(super) fn refuse_secrets(keys: &[String]) -> Result<(), Faults> {
    collect_faults(
        keys.iter().map(|key| {
            (key, Err(format!("{key}: a stored secret does not follow a change of the server: set it again")))
        }),
    )
}

fn unset(values: &mut ClusterValues, name: &str, settings: &Settings) -> Result<(), String> {
    let count = values.len();
    // A listener's name is also the key of its address, so only `listener.TYPE.NAME.*` unsets a whole listener.
    match removed_object(name)
        .or(object_prefix(name).filter(|object| *object == name && !name.starts_with("listener.")))
    {
        Some(object) => values.retain(|key, _| object_prefix(key) != Some(object)),
        None => values.retain(|key, _| key != name && removed_object(key) != Some(name)),
    }
    let is_known = values.len() < count || settings.values.iter().any(|(key, _)| object_prefix(key) == Some(name));
    if is_known { Ok(()) } else { check(name, "") }
}

fn remove(values: &mut ClusterValues, name: &str, settings: &Settings) -> Result<(), String> {
    let name = removed_object(name).unwrap_or(name);
    if object_prefix(name) != Some(name) || !is_key(name) {
        return check(name, "").map(|()| drop(values.insert(name.to_owned(), String::new())));
    }
    let is_subgroup = |key: &str| object_prefix(key) == Some(name);
    let count = values.len();
    values.retain(|key, _| !is_subgroup(key) || removed_object(key).is_some());
    if values.len() == count || settings.layers.files.iter().any(|(key, _)| is_subgroup(key)) {
        values.insert(format!("{name}.*"), String::new());
    }
    Ok(())
}

/// Refuses to remove a zone that a listener still uses. That listener would silently fall back to the defaults.
fn check_zone_unused(name: &str, edits: &Edits, settings: &Settings) -> Result<(), String> {
    let zone = removed_object(name).unwrap_or(name).strip_prefix("zone.").map(|zone| zone.replace("\\.", "."));
    let stays = |key: &str| edits.keys().all(|edited| edited != key && removed_object(edited) != object_prefix(key));
    let user = settings.zones_of_listeners().find(|(key, used)| Some(*used) == zone.as_deref() && stays(key));
    user.map_or(Ok(()), |(key, _)| Err(format!("{name} is in use: change {key} first")))
}

/// Refuses to assign a source to an unknown listener. A node that applies such a value only warns.
fn check_listener_exists(key: &str, edits: &Edits, settings: &Settings) -> Result<(), String> {
    let new_value = |key: &str| edits.get(key)?.new.as_deref();
    let Some(name) = new_value(key) else { return Ok(()) };
    let exists = |listener: String| match new_value(&listener) {
        Some(address) => !address.is_empty(),
        None => settings.values.entry(&listener).is_some(),
    };
    if config::NamedSource::listener_named_by(key, name).is_none_or(exists) {
        return Ok(());
    }
    Err(format!("{key}: this node has no listener {name}"))
}

pub(crate) fn check_size(keys: usize, bytes: usize) -> Result<(), Faults> {
    if keys > KEYS_MAX || bytes > BYTES_MAX {
        return Err(Fault::list_of_one(format!(
            "the cluster holds at most {KEYS_MAX} values of {BYTES_MAX} bytes together"
        )));
    }
    Ok(())
}

fn collect_faults<'a>(checks: impl Iterator<Item = (&'a String, Result<(), String>)>) -> Result<(), Faults> {
    let fault = |(key, checked): (&String, Result<(), String>)| {
        Some(Fault { name: is_key(key).then(|| key.clone()), ..Fault::from(checked.err()?) })
    };
    let faults: Faults = checks.filter_map(fault).take(FAULTS_MAX).collect();
    if faults.is_empty() { Ok(()) } else { Err(faults) }
}

/// True for a setting that changes accounts, or that sends them elsewhere in a backup.
pub fn reaches_accounts(key: &str) -> bool {
    ["management.", "dashboard.", "backup.key", "backup.target"].iter().any(|start| key.starts_with(start))
}
