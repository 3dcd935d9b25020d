//! Accounts of operators: the applications of the HTTP API and the users of the dashboard.

use std::sync::Arc;

use auth::passwords::{self, quick_hash};
use auth::{Account, AccountKind, Role};
use config::foreign_file::{self, ExpectedFormat};
use config::{InitialAccount, Management, Secret, text_file};
use node::Node;
use parking_lot::RwLock;
use serde_json::json;

use super::records;
use crate::http::sessions::{Digest, digest};
use crate::rest::refusal::{Refusal, Result, run_blocking};

/// The accounts, which are the same on all nodes of the cluster.
pub struct Accounts {
    node: Arc<Node>,
    first_accounts: RwLock<DefaultAccounts>,
}

impl Accounts {
    pub fn new(node: Arc<Node>) -> Accounts {
        Accounts { first_accounts: RwLock::new(DefaultAccounts::new(&node.settings().management)), node }
    }

    /// Replaces the default accounts that the configuration defines.
    pub fn configure(&self, settings: &Management) {
        *self.first_accounts.write() = DefaultAccounts::new(settings);
    }

    /// The accounts of a kind, sorted by name.
    pub fn list(&self, kind: AccountKind) -> Vec<(String, Account)> {
        let lists = self.node.access_control().lists();
        let mut all: Vec<_> = lists.accounts(kind).map(|(name, account)| (name.to_owned(), account.clone())).collect();
        let first = self.first_accounts.read().for_kind(kind).clone();
        if !all.iter().any(|(name, _)| *name == first.0) {
            all.push(first);
        }
        all
    }

    /// Finds an account by name. The default account from the configuration is used unless a stored account has its name.
    pub fn find(&self, kind: AccountKind, name: &str) -> Option<Account> {
        let known = self.node.access_control().lists().account(kind, name).cloned();
        let first = self.first_accounts.read().for_kind(kind).clone();
        known.or_else(|| (first.0 == name).then_some(first.1))
    }

    /// Writes an account, or removes it.
    pub async fn write(&self, kind: AccountKind, name: &str, account: Option<Account>) -> Result<()> {
        records::write(&self.node, vec![(Account::key(kind, name), account.map(|account| json!(account)))]).await
    }

    /// Replaces a password hash of EMQ X 4.4 with a stronger hash of the same password. An account of the configuration
    /// keeps its hash.
    pub async fn upgrade_password_hash(&self, kind: AccountKind, name: &str, hash: &str, password: &str) {
        let stored =
            || self.node.access_control().lists().account(kind, name).cloned().filter(|known| known.hash == hash);
        if stored().is_none() {
            return;
        }
        let password = password.to_owned();
        let renewed = run_blocking(move || passwords::hash(password.as_bytes())).await;
        // The password may have changed meanwhile.
        if let (Ok(Some(hash)), Some(account)) = (renewed, stored())
            && let Err(why) = self.write(kind, name, Some(Account { hash, ..account })).await
        {
            tracing::warn!(name, why = why.message, "an account keeps the password hash of EMQ X 4.4");
        }
    }

    /// The default secret for new applications that are created without one.
    pub fn default_application_secret(&self) -> Option<String> {
        self.first_accounts.read().application_secret.as_ref().map(|secret| secret.reveal().to_owned())
    }

    /// A digest that binds the key of a dashboard session to the user's current password. All nodes compute the same digest.
    pub fn session_digest(&self, key: &str, name: &str) -> Option<Digest> {
        let lists = self.node.access_control().lists();
        let DefaultAccounts { user: (first, _), user_password, .. } = &*self.first_accounts.read();
        match lists.account(AccountKind::User, name) {
            Some(account) => Some(digest(&[key, name, &account.hash])),
            // The default user's hash has a different salt on each node, so the password itself is used.
            None => (first == name).then(|| digest(&[key, name, user_password.reveal()])),
        }
    }

    /// Creates the applications of `management.bootstrap_apps_file`. As in 4.4, existing ones get the secrets of the file again. An
    /// invalid line is only reported.
    pub async fn create_bootstrap_apps(&self) {
        let settings = self.node.settings();
        let Some(file) = &settings.management.bootstrap_apps_file else { return };
        // Reject a password file of Mosquitto: it has the same form, and its hashes would become secrets of administrators.
        let read = text_file::read(file, None).map_err(|error| error.to_string());
        let text = match read.and_then(|text| {
            foreign_file::describe_actual_format(text.as_bytes(), ExpectedFormat::Accounts).map_or(Ok(text), Err)
        }) {
            Ok(text) => text,
            Err(error) => {
                tracing::error!(file = %file.display(), %error, "management.bootstrap_apps_file cannot be read");
                return;
            }
        };
        for (line, text) in (1..).zip(text.lines()).filter(|(_, text)| !text.trim().is_empty()) {
            let created = match text.trim().split_once(':') {
                Some((id, secret)) if validate_account_name(id).is_ok() && !secret.is_empty() => {
                    self.create_configured_application(id, secret).await
                }
                _ => Err(Refusal::bad_parameter("it is not id:secret")),
            };
            if let Err(why) = created {
                let (file, why) = (file.display(), why.message);
                tracing::error!(%file, line, why, "an application of this line is not created");
            }
        }
    }

    async fn create_configured_application(&self, id: &str, secret: &str) -> Result<()> {
        const NAME: &str = "bootstraped";
        let kind = AccountKind::Application;
        let known = self.node.access_control().lists().account(kind, id).cloned();
        let (before, secret) = (known.clone(), secret.to_owned());
        let hash = run_blocking(move || {
            let is_same = |known: &Account| passwords::verify(&known.hash, secret.as_bytes());
            before.filter(is_same).map(|known| known.hash).or_else(|| passwords::hash(secret.as_bytes()))
        });
        let account = Account {
            hash: hash.await?.ok_or_else(|| Refusal::bad_parameter("the secret is too long"))?,
            // Keep the role of an existing application, because an operator may have restricted it since.
            role: known.as_ref().map_or(Role::Administrator, |known| known.role),
            name: NAME.to_owned(),
            description: "Bootstrapped From File".to_owned(),
            enabled: true,
            expires_at: None,
        };
        if known.as_ref() == Some(&account) {
            return Ok(());
        }
        self.write(kind, id, Some(account)).await
    }
}

/// The default application and the default dashboard user from the configuration, each with its name.
struct DefaultAccounts {
    application: (String, Account),
    user: (String, Account),
    user_password: Secret,
    /// The default secret for new applications that are created without one.
    application_secret: Option<Secret>,
}

impl DefaultAccounts {
    fn new(settings: &Management) -> DefaultAccounts {
        let account = |InitialAccount { name, password }: &InitialAccount, title: &str, description: &str| {
            let account = Account {
                hash: quick_hash(password.reveal()),
                role: Role::Administrator,
                name: title.to_owned(),
                description: description.to_owned(),
                enabled: true,
                expires_at: None,
            };
            (name.clone(), account)
        };
        DefaultAccounts {
            application: account(&settings.first_application, "Default", "Application user"),
            user: account(&settings.first_user, "", "administrator"),
            user_password: settings.first_user.password.clone(),
            application_secret: settings.application_secret.clone(),
        }
    }

    fn for_kind(&self, kind: AccountKind) -> &(String, Account) {
        match kind {
            AccountKind::Application => &self.application,
            AccountKind::User => &self.user,
        }
    }
}

/// Returns the name if it is valid for an account.
pub fn validate_account_name(name: &str) -> Result<&str> {
    let starts_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    match () {
        () if name.len() > 256 => Err(Refusal::emqx4_message("0 < Length =< 256")),
        () if starts_well && name.chars().all(is_legal) => Ok(name),
        () => Err(Refusal::emqx4_message("required: ^[A-Za-z0-9]+[A-Za-z0-9-_]*$")),
    }
}
