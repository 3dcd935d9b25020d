//! The facts about a cluster that later runs need, also after its installations have moved to their hosts.

use std::path::Path;

use net::tls::installation::KeyKind;
use serde::{Deserialize, Serialize};

use super::files::{self, CA_CERT, CA_KEY, NewFile, STATE};
use super::host::Host;
use super::options::Options;

#[derive(Default, Serialize, Deserialize)]
pub(super) struct State {
    /// The hosts that each run has added.
    runs: Vec<Vec<Host>>,
    pub names: Vec<Host>,
    /// The hosts and names that a run has dropped.
    #[serde(default)]
    dropped: Vec<Host>,
    pub ipv6: bool,
    #[serde(default)]
    pub rsa: bool,
    /// `strict_mode` of the node and of the zone `external`. An early state file has neither.
    #[serde(default)]
    pub strict_mode: [bool; 2],
    /// True if the certificates that clients see come from `--cert`.
    pub has_given_certificates: bool,
    pub secrets: Secrets,
    pub has_printed_secrets: bool,
    /// The text of `node.login_key_file`. It is never printed.
    #[serde(default = "random_login_key")]
    pub login_key: String,
}

#[derive(Default, Serialize, Deserialize)]
pub(super) struct Secrets {
    pub cookie: String,
    pub dashboard: String,
    pub api: String,
}

/// Returns 128 random bits as a text that needs no quotes in a shell or a file of settings.
fn random_secret() -> String {
    format!("{:032x}", u128::from_ne_bytes(platform::random::bytes()))
}

fn random_login_key() -> String {
    random_secret() + &random_secret()
}

impl State {
    pub fn read_or_create(dir: &Path) -> Result<State, String> {
        let path = dir.join(STATE);
        if files::exists(&path) {
            // The text of the error could quote a secret.
            return serde_json::from_slice(&files::read(&path)?).map_err(|error| {
                format!("{} is damaged in line {}, or is not from this command", path.display(), error.line())
            });
        }
        if dir.join("etc/emqx.conf").exists() {
            return Err(format!(
                "{} is an installation, and must not get the CA's key: name a new directory",
                dir.display()
            ));
        }
        [CA_CERT, CA_KEY].iter().try_for_each(|name| require_free(&dir.join(name)))?;
        let secrets = Secrets { cookie: random_secret(), dashboard: random_secret(), api: random_secret() };
        Ok(State { secrets, login_key: random_login_key(), strict_mode: [true; 2], ..State::default() })
    }

    pub fn write(&self, dir: &Path) -> Result<(), String> {
        let text = serde_json::to_string_pretty(self).expect("the state has only lists, texts and flags");
        NewFile::private(STATE, text + "\n").write(dir)
    }

    pub fn key_kind(&self) -> KeyKind {
        if self.rsa { KeyKind::Rsa } else { KeyKind::Elliptic }
    }

    pub fn hosts(&self) -> impl Iterator<Item = &Host> {
        self.runs.iter().flatten()
    }

    /// Takes the new hosts and the lasting options of a run.
    pub fn add(&mut self, options: &Options) -> Result<(), String> {
        if self.runs.is_empty() && options.renew {
            return Err(format!("{} has no {STATE}, so there is nothing to renew", options.dir.display()));
        }
        self.forget(options)?;
        if self.runs.is_empty() && options.hosts.is_empty() {
            return Err("Name the hosts of the cluster: --hosts a,b,c".to_owned());
        }
        let new: Vec<Host> = options.hosts.iter().filter(|new| self.hosts().all(|it| it != *new)).cloned().collect();
        for host in &new {
            if [CA_CERT, CA_KEY, STATE].contains(&host.as_str()) {
                return Err(format!("{host} is the name of a file of this command, and cannot be a host"));
            }
            require_free(&host.root(&options.dir))?;
            for other in self.hosts().chain(&new).filter(|other| *other != host) {
                if host.loopback().is_some() != other.loopback().is_some() {
                    return Err(format!(
                        "{host} and {other} cannot reach each other, as only one is a loopback address"
                    ));
                }
                if host.loopback().is_some() && host.loopback() == other.loopback() {
                    return Err(format!("{host} and {other} are the same host"));
                }
            }
        }
        // Options that no installation gets in this run must not change later ones.
        if !new.is_empty() || options.renew {
            self.ipv6 |= options.ipv6;
            self.rsa |= options.rsa;
            self.has_given_certificates |= options.cert_and_key.is_some();
            let added = Vec::from_iter(options.names.iter().filter(|name| !self.names.contains(name)).cloned());
            self.names.extend(added);
        }
        if !new.is_empty() {
            self.runs.push(new);
        }
        Ok(())
    }

    /// Removes the dropped hosts and names. The same command may run again, so one that is gone already is no mistake.
    fn forget(&mut self, options: &Options) -> Result<(), String> {
        let is_known = |it: &&Host| self.hosts().chain(&self.names).chain(&self.dropped).any(|known| known == *it);
        if let Some(unknown) = options.dropped_hosts.iter().chain(&options.dropped_names).find(|it| !is_known(it)) {
            return Err(format!("{unknown} cannot be dropped, as no earlier run has named it"));
        }
        let is_only_host = |it: &&Host| self.hosts().any(|host| host == *it) && !self.names.contains(it);
        if let Some(host) = options.dropped_names.iter().find(is_only_host) {
            return Err(format!("{host} is a host, and no further name: use --drop-hosts"));
        }
        if let Some(both) = options.dropped_hosts.iter().find(|it| options.hosts.contains(it)) {
            return Err(format!(
                "{both} is in --hosts and in --drop-hosts: drop it first, and move its directory away"
            ));
        }
        for run in &mut self.runs {
            self.dropped.extend(run.extract_if(.., |host| options.dropped_hosts.contains(host)));
        }
        self.runs.retain(|run| !run.is_empty());
        self.dropped.extend(self.names.extract_if(.., |name| options.dropped_names.contains(name)));
        Ok(())
    }

    /// The hosts through which a new host finds its cluster. The hosts of the first run find each other instead.
    pub fn earlier_hosts(&self, host: &Host) -> Vec<&str> {
        self.runs.iter().take_while(|run| !run.contains(host)).flatten().map(Host::as_str).collect()
    }

    /// Returns the value of `cluster.static.seeds`. Hosts that are added together do not name each other. Otherwise they could
    /// form a second cluster while the first is out of reach, and one of the two would lose its data.
    pub fn seeds(&self, host: &Host) -> String {
        let earlier_runs = self.runs.iter().take_while(|run| !run.contains(host)).count();
        let others = self.runs.iter().take(earlier_runs.max(1)).flatten();
        others.chain((earlier_runs > 0).then_some(host)).map(Host::node_name).collect::<Vec<_>>().join(",")
    }
}

fn require_free(path: &Path) -> Result<(), String> {
    if files::exists(path) {
        return Err(format!(
            "{} exists, and no {STATE} lists it: move it away, or name another directory",
            path.display()
        ));
    }
    Ok(())
}
