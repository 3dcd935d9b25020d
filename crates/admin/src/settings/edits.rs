//! Turns the request of an operator into edits of the cluster's values.

use std::path::{Component, Path};

use config::cluster_values::{check, is_key, normalized, object_of, path_in, removed_object, text};
use config::secrets::{HIDDEN, is_secret};
use config::{ClusterValues, Settings};
use serde::{Deserialize, Serialize};

use super::history::{Edits, between};
use super::report::{Fault, Faults};

/// Limits of the cluster's values. With them a change and its report fit into a frame between nodes.
const KEYS_MAX: usize = 1_000;
const BYTES_MAX: usize = 64 * 1024;

/// Faults after which the checks end: a suggestion for a key takes time.
const FAULTS_MAX: usize = 20;

#[derive(Clone, Default, Serialize, Deserialize)]
pub struct EditRequest {
    pub set: ClusterValues,
    /// Keys or objects for which the files count again.
    pub unset: Vec<String>,
    /// Keys or objects that go, with their lines in the files.
    pub remove: Vec<String>,
}

impl EditRequest {
    /// Checks the size of the request, and each value by itself.
    pub fn checked(mut self) -> Result<EditRequest, Faults> {
        let names = self.unset.iter().chain(&self.remove);
        check_size(
            self.set.len() + names.clone().count(),
            text(&self.set).len() + names.map(String::len).sum::<usize>(),
        )?;
        // A form sends a secret back as it was shown.
        self.set.retain(|key, value| !(is_secret(key) && value == HIDDEN));
        self.set.iter_mut().for_each(|(key, value)| *value = normalized(key, value).to_owned());
        gather(self.set.iter().map(|(key, value)| (key, check(key, value))))?;
        Ok(self)
    }

    /// Checks a request from an HTTP port. Its account has no rights on the host, so it must not make the node open any file, or send
    /// one to a server as a password.
    pub fn check_paths(&self, settings: &Settings) -> Result<(), Faults> {
        let dirs = settings.certificate_dirs();
        let is_allowed = |key: &str, value: &str, path: &Path| {
            let is_alike = |other: &str| other.rsplit('.').next() == key.rsplit('.').next();
            let is_in_use = settings.values.iter().any(|(other, text)| is_alike(other) && text == value);
            let is_certificate = ["certfile", "keyfile", "cafile", "crlfile", "dhfile", "_pem", "pubkey"]
                .iter()
                .any(|end| key.ends_with(end))
                && object_of(key) != Some(key)
                && path.components().all(|part| part != Component::ParentDir)
                && dirs.iter().any(|dir| settings.root.join(path).starts_with(dir));
            settings.layers.cluster.get(key).is_some_and(|own| own == value)
                || (!is_secret(key) && (is_in_use || is_certificate))
        };
        let refused = self.set.iter().filter(|(key, value)| {
            path_in(key, value).is_some_and(|path| !is_allowed(key, value, Path::new(path)))
        });
        let why = "the HTTP API takes only certificates and keys in etc/certs, and paths that are in use. `emqx_ctl conf set` takes any path";
        gather(refused.map(|(key, _)| (key, Err(format!("{key}: {why}")))))
    }

    /// Returns the edits of the present values. `settings` are those of this node.
    pub fn edits(&self, present: &ClusterValues, settings: &Settings) -> Result<Edits, Faults> {
        let mut values = present.clone();
        gather(self.unset.iter().map(|name| (name, unset(&mut values, name, settings))))?;
        gather(self.remove.iter().map(|name| (name, remove(&mut values, name, settings))))?;
        values.extend(self.set.clone());
        let edits = between(present, &values);
        gather(self.remove.iter().map(|name| (name, check_unused(name, &edits, settings))))?;
        // After a split the values may be beyond the limits, and have to shrink.
        if !self.set.is_empty() {
            check_size(values.len(), text(&values).len())?;
        }
        Ok(edits)
    }
}

fn unset(values: &mut ClusterValues, name: &str, settings: &Settings) -> Result<(), String> {
    let count = values.len();
    // The name of a listener is also the key of its address.
    match removed_object(name)
        .or(object_of(name).filter(|object| *object == name && !name.starts_with("listener.")))
    {
        Some(object) => values.retain(|key, _| object_of(key) != Some(object)),
        None => values.retain(|key, _| key != name && removed_object(key) != Some(name)),
    }
    let is_known =
        values.len() < count || settings.values.iter().any(|(key, _)| object_of(key) == Some(name));
    if is_known { Ok(()) } else { check(name, "") }
}

fn remove(values: &mut ClusterValues, name: &str, settings: &Settings) -> Result<(), String> {
    let name = removed_object(name).unwrap_or(name);
    if object_of(name) != Some(name) || !is_key(name) {
        return check(name, "").map(|()| drop(values.insert(name.to_owned(), String::new())));
    }
    let is_part = |key: &str| object_of(key) == Some(name);
    let count = values.len();
    values.retain(|key, _| !is_part(key) || removed_object(key).is_some());
    if values.len() == count || settings.layers.files.iter().any(|(key, _)| is_part(key)) {
        values.insert(format!("{name}.*"), String::new());
    }
    Ok(())
}

/// Without its zone a listener would silently have the defaults.
fn check_unused(name: &str, edits: &Edits, settings: &Settings) -> Result<(), String> {
    let zone =
        removed_object(name).unwrap_or(name).strip_prefix("zone.").map(|zone| zone.replace("\\.", "."));
    let stays =
        |key: &str| edits.keys().all(|edited| edited != key && removed_object(edited) != object_of(key));
    let user = settings.zones_of_listeners().find(|(key, used)| Some(*used) == zone.as_deref() && stays(key));
    user.map_or(Ok(()), |(key, _)| Err(format!("{name} is in use: change {key} first")))
}

fn check_size(keys: usize, bytes: usize) -> Result<(), Faults> {
    if keys > KEYS_MAX || bytes > BYTES_MAX {
        return Err(Fault::only(format!(
            "the cluster holds at most {KEYS_MAX} values of {BYTES_MAX} bytes together"
        )));
    }
    Ok(())
}

fn gather<'a>(checks: impl Iterator<Item = (&'a String, Result<(), String>)>) -> Result<(), Faults> {
    let fault = |(key, checked): (&String, Result<(), String>)| {
        Some(Fault { name: is_key(key).then(|| key.clone()), ..Fault::from(checked.err()?) })
    };
    let faults: Faults = checks.filter_map(fault).take(FAULTS_MAX).collect();
    if faults.is_empty() { Ok(()) } else { Err(faults) }
}
