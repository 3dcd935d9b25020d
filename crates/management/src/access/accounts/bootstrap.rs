//! The API keys of `management.bootstrap_apps_file`.

use std::time::Duration;

use auth::{Account, AccountKind, Role, passwords};
use config::text_file::{self, Comments};

use super::writer::{AccountChange, AccountSecret, validate_account_name};
use super::{Accounts, BOOTSTRAP_WITH_TENANT, derived_id};
use crate::access::configured_passwords::{Line, LineState, SeenPasswords};
use crate::refusal::run_blocking;
use crate::{Policy, Refusal, Result};

/// Maximum time for which a login waits for `management.bootstrap_apps_file` after the start.
const BOOTSTRAP_TIMEOUT: Duration = Duration::from_secs(10);

impl Accounts {
    /// Creates the applications of `management.bootstrap_apps_file`. As in 4.4, existing ones get the secrets of the file again. An
    /// invalid line is only reported.
    pub async fn create_bootstrap_apps(&self) {
        self.read_bootstrap_file(Lines::All).await;
        self.is_bootstrapped.send_replace(true);
    }

    /// Applies the lines of that file that are new or have another secret.
    pub async fn update_bootstrap_apps(&self) {
        self.read_bootstrap_file(Lines::Edited).await;
    }

    /// Waits until the applications of the file exist. Programs use their keys as soon as the node is healthy.
    pub async fn wait_for_bootstrap_apps(&self) {
        let mut is_bootstrapped = self.is_bootstrapped.subscribe();
        let _ = tokio::time::timeout(BOOTSTRAP_TIMEOUT, is_bootstrapped.wait_for(|is_done| *is_done)).await;
    }

    async fn read_bootstrap_file(&self, lines: Lines) {
        let settings = self.node.settings();
        let Some(file) = &settings.management.bootstrap_apps_file else {
            self.bootstrap_ids.write().clear();
            return;
        };
        let text = match text_file::read(file, Comments::None) {
            Ok(text) => text,
            Err(error) => {
                tracing::error!(file = %file.display(), %error, "management.bootstrap_apps_file cannot be read");
                return;
            }
        };
        let mut seen = SeenPasswords::load(&self.node).await;
        *self.bootstrap_ids.write() =
            text.lines().filter_map(|line| Some(line.trim().split_once(':')?.0.to_owned())).collect();
        for (line, text) in (1..).zip(text.lines()).filter(|(_, text)| !text.trim().is_empty()) {
            let parse = if settings.management.api_v5 { parse_api_key } else { parse_application };
            let created = match parse(text.trim()) {
                Ok(application) => self.create_configured_application(application, lines, &mut seen).await,
                Err(why) => Err(Refusal::bad_parameter(why)),
            };
            if let Err(why) = created {
                let (file, why) = (file.display(), why.message);
                tracing::error!(%file, line, why, "an application of this line is not created");
            }
        }
        seen.save().await;
    }

    async fn create_configured_application(
        &self,
        application: ConfiguredApplication<'_>,
        lines: Lines,
        seen: &mut SeenPasswords,
    ) -> Result<()> {
        let ConfiguredApplication { id, secret, name, role } = application;
        let kind = AccountKind::Application;
        let known = self.node.access_control().lists().account(kind, id).cloned();
        if self.is_or_was_of_tenant(id) {
            return Err(Refusal::bad_parameter(BOOTSTRAP_WITH_TENANT));
        }
        let line = Line::new(&self.node, "application", id, secret);
        let is_unchanged = seen.see(&line) == LineState::Unchanged;
        if self.is_removed(kind, id) && line.was_in_force() {
            return Ok(());
        }
        if is_unchanged && (lines == Lines::Edited || (known.is_some() && line.is_outdated())) {
            return Ok(());
        }
        let (before, secret) = (known.clone(), secret.to_owned());
        let hash = run_blocking(move || {
            let is_same = |known: &Account| passwords::verify(&known.hash, secret.as_bytes());
            before.filter(is_same).map(|known| known.hash).or_else(|| passwords::hash(secret.as_bytes()))
        });
        let hash = hash.await?.ok_or_else(|| Refusal::bad_parameter("the secret is too long"))?;
        line.record(&hash).await;
        let change = AccountChange {
            secret: Some(AccountSecret::Hash(hash)),
            // Without a role the application keeps its own, because an operator may have restricted it since.
            role: role.or(known.is_none().then_some(Role::Administrator)),
            name: Some(name),
            description: Some("Bootstrapped From File".to_owned()),
            enabled: Some(true),
            expires_at: Some(None),
            ..AccountChange::default()
        };
        self.write(kind, id, change, Policy::Replace).await.map(drop)
    }
}

/// The lines of `management.bootstrap_apps_file` that are applied.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Lines {
    All,
    Edited,
}

/// A line of `management.bootstrap_apps_file`.
struct ConfiguredApplication<'a> {
    id: &'a str,
    secret: &'a str,
    name: String,
    role: Option<Role>,
}

/// Reads `id:secret`. The secret may have colons.
fn parse_application(line: &str) -> std::result::Result<ConfiguredApplication<'_>, &'static str> {
    let is_valid = |(id, secret): &(&str, &str)| validate_account_name(id).is_ok() && !secret.is_empty();
    let (id, secret) =
        line.split_once(':').filter(is_valid).filter(is_of_no_other_format).ok_or("it is not id:secret")?;
    Ok(ConfiguredApplication { id, secret, name: "bootstraped".to_owned(), role: None })
}

/// Reads `key:secret` or `key:secret:role`. Each API key needs a name of its own.
fn parse_api_key(line: &str) -> std::result::Result<ConfiguredApplication<'_>, &'static str> {
    let mut fields = line.splitn(3, ':');
    let (id, secret) = (fields.next().unwrap_or_default(), fields.next().unwrap_or_default());
    if !auth::is_valid_name(id)
        || id.is_empty()
        || id.starts_with('#')
        || secret.is_empty()
        || !is_of_no_other_format(&(id, secret))
    {
        return Err("it is not key:secret or key:secret:role");
    }
    let role = fields.next().map(|word| Role::parse(word).ok_or("the role is not viewer, operator or administrator"));
    let name = format!("from_bootstrap_file_{}", derived_id(id));
    Ok(ConfiguredApplication { id, secret, name, role: role.transpose()? })
}

/// The lines of YAML, of JSON and of Mosquitto's passwords have colons too. A wrong file must make no administrators.
fn is_of_no_other_format((id, secret): &(&str, &str)) -> bool {
    !id.contains([' ', '"']) && ![" ", "$6$", "$7$", "$argon2id$"].iter().any(|start| secret.starts_with(start))
}
