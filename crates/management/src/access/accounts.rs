//! Accounts of operators: the applications of the HTTP API and the users of the dashboard.

mod bootstrap;
mod writer;

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::passwords::{self, quick_hash};
use auth::{Account, AccountKind, Role};
use config::{InitialAccount, Management, Secret};
use node::{Node, RecordKind};
use parking_lot::RwLock;
use platform::Clock;
use security::PUBLIC_PASSWORD;
use tokio::sync::watch;

use super::configured_passwords::{Line, LineState, SeenPasswords};
use super::first_password::{self, FIRST_PASSWORDS};
use crate::Policy;
use crate::access::dashboard_sessions::{Digest, digest};
use crate::refusal::run_blocking;
use writer::hash_password;
pub use writer::{AccountChange, AccountSecret, validate_account_name};

const BOOTSTRAP_WITH_TENANT: &str =
    "a key in management.bootstrap_apps_file cannot belong to a tenant, or have belonged to one: remove its line";

/// Marks the ids of removed API keys of tenants. A customer may still know the secret in a line of the bootstrap file.
const FORMER_TENANT_KEYS: RecordKind = RecordKind("former_tenant_key1");

/// Marks the ids of removed API keys that the configuration defines. Only another secret in their line brings them back.
const REMOVED_KEYS: RecordKind = RecordKind("removed_key1");

/// Returns the key of the mark for the API key that has this record key.
pub fn former_key_mark(account_key: &[u8]) -> Vec<u8> {
    FORMER_TENANT_KEYS.key(&mark_id(account_key))
}

fn mark_id(account_key: &[u8]) -> String {
    derived_id(&String::from_utf8_lossy(account_key))
}

/// The accounts, which are the same on all nodes of the cluster.
pub struct Accounts {
    node: Arc<Node>,
    first_accounts: RwLock<DefaultAccounts>,
    /// Becomes true when the applications of `management.bootstrap_apps_file` exist.
    is_bootstrapped: watch::Sender<bool>,
    /// The ids of the applications in that file.
    bootstrap_ids: RwLock<BTreeSet<String>>,
    /// The first password and the hash of the default user, as they were at the last update of the password's file.
    in_file: tokio::sync::Mutex<Option<(String, String)>>,
}

impl Accounts {
    pub fn new(node: Arc<Node>) -> Accounts {
        let settings = node.settings();
        let is_bootstrapped = watch::Sender::new(settings.management.bootstrap_apps_file.is_none());
        Accounts {
            first_accounts: RwLock::new(DefaultAccounts::new(&settings.management, "")),
            is_bootstrapped,
            bootstrap_ids: RwLock::default(),
            in_file: Default::default(),
            node,
        }
    }

    /// Replaces the default accounts that the configuration defines.
    pub fn configure(&self, settings: &Management) {
        let mut accounts = self.first_accounts.write();
        *accounts =
            DefaultAccounts::new(settings, if accounts.is_generated { accounts.user_password.reveal() } else { "" });
    }

    /// Repeats [`Accounts::update_first_password`] after each change.
    pub async fn follow_first_password(&self) {
        let has_news = self.node.watch_records(&[FIRST_PASSWORDS, RecordKind(auth::ACCOUNT)]);
        loop {
            self.update_first_password().await;
            has_news.notified().await;
        }
    }

    /// Gives the default user the password of the cluster, unless a setting names one. Returns it, or an empty text.
    async fn update_first_password(&self) -> String {
        let mut in_file = self.in_file.lock().await;
        let is_generated = self.first_accounts.read().is_generated;
        let password = if is_generated { first_password::of_cluster(&self.node).await } else { String::new() };
        self.first_accounts.write().set_generated_password(&password);
        let name = self.first_accounts.read().user.0.clone();
        let now = (password.clone(), self.find(AccountKind::User, &name).map(|it| it.hash).unwrap_or_default());
        if in_file.replace(now.clone()).as_ref() != Some(&now) {
            first_password::update_file(&self.node, now.0, now.1).await;
        }
        password
    }

    /// Applies a changed password of a default account to the stored account of its name, which any edit by the API creates.
    pub async fn apply_default_passwords(&self) {
        let generated = self.update_first_password().await;
        let (mut seen, settings) = (SeenPasswords::load(&self.node).await, self.node.settings());
        let Management { first_user, first_application, has_first_application, .. } = &settings.management;
        let mut defaults = vec![(AccountKind::User, "default_user", first_user)];
        if *has_first_application || first_application.password.reveal().is_empty() {
            defaults.push((AccountKind::Application, "default_application", first_application));
        }
        for (kind, role, InitialAccount { name, password }) in defaults {
            let (line, mut password) =
                (Line::new(&self.node, role, name, password.reveal()), password.reveal().to_owned());
            let stored = || self.node.access_control().lists().account(kind, name).cloned();
            let has_lost_public = password.is_empty() && seen.was(&line, PUBLIC_PASSWORD);
            // A shipped file of an earlier release must not bring its password back.
            let (state, is_chosen) = (seen.see(&line), !["", PUBLIC_PASSWORD].contains(&password.as_str()));
            let mut replaces = is_chosen && stored().is_some_and(|account| line.replaces(state, &account.hash));
            if let Some(Account { hash, .. }) = stored().filter(|_| has_lost_public) {
                replaces =
                    run_blocking(move || passwords::verify(&hash, PUBLIC_PASSWORD.as_bytes())).await.unwrap_or(false);
                password = if kind == AccountKind::User && !generated.is_empty() {
                    generated.clone()
                } else {
                    random_secret()
                };
            }
            if replaces
                && let Ok(hash) = hash_password(password).await
                && stored().is_some()
            {
                match self.write(kind, name, AccountChange::of_secret(AccountSecret::Hash(hash)), Policy::Change).await
                {
                    Ok(account) if is_chosen => line.record(&account.hash).await,
                    Ok(_) => {}
                    Err(why) => tracing::error!(name, why = why.message, "an account may keep its old password"),
                }
            }
            if is_chosen && state == LineState::Changed && self.is_removed(kind, name) {
                self.node.write_records_low_priority(vec![(REMOVED_KEYS.key(&derived_id(name)), None)]).await;
            }
        }
        seen.save().await;
    }

    /// True if an operator has removed this API key of the configuration.
    fn is_removed(&self, kind: AccountKind, id: &str) -> bool {
        kind == AccountKind::Application && self.node.records(REMOVED_KEYS).get(&derived_id(id)).is_some()
    }

    /// Returns the default account of a kind with its name, unless it was removed.
    fn default_account(&self, kind: AccountKind) -> Option<(String, Account)> {
        let first = self.first_accounts.read().for_kind(kind).cloned();
        first.filter(|(name, _)| !self.is_removed(kind, name))
    }

    /// The accounts of a kind, sorted by name.
    pub fn list(&self, kind: AccountKind) -> Vec<(String, Account)> {
        let first = self.default_account(kind);
        let lists = self.node.access_control().lists();
        let mut all: Vec<_> = lists.accounts(kind).map(|(name, account)| (name.to_owned(), account.clone())).collect();
        let missing = first.filter(|(first, _)| all.iter().all(|(name, _)| name != first));
        all.extend(missing);
        all
    }

    /// Finds an account by name. The default account from the configuration is used unless a stored account has its name.
    pub fn find(&self, kind: AccountKind, name: &str) -> Option<Account> {
        let known = self.node.access_control().lists().account(kind, name).cloned();
        known.or_else(|| self.default_account(kind).filter(|(first, _)| first == name).map(|(_, account)| account))
    }

    /// Finds an account that may log in now. Its tenant must be active.
    pub fn find_admitted(&self, kind: AccountKind, name: &str) -> Option<Account> {
        self.find(kind, name).filter(|it| it.may_log_in(Clock::epoch_secs()) && self.has_active_tenant(it))
    }

    /// Also true without a tenant.
    pub fn has_active_tenant(&self, account: &Account) -> bool {
        account.tenant.as_deref().is_none_or(|tenant| self.node.access_control().lists().is_active_tenant(tenant))
    }

    /// True for the name of the account that the configuration defines.
    pub fn is_default(&self, kind: AccountKind, name: &str) -> bool {
        self.first_accounts.read().for_kind(kind).is_some_and(|(first, _)| first == name)
    }

    /// True if the API key with this id belongs to a tenant, or did so when it was removed.
    fn is_or_was_of_tenant(&self, id: &str) -> bool {
        let kind = AccountKind::Application;
        let is_of_tenant = self.node.access_control().lists().account(kind, id).map(|known| known.tenant.is_some());
        is_of_tenant
            .unwrap_or_else(|| self.node.records(FORMER_TENANT_KEYS).get(&mark_id(&Account::key(kind, id))).is_some())
    }

    /// Replaces a password hash of EMQ X 4.4 with a stronger hash of the same password. An account of the configuration
    /// keeps its hash.
    pub async fn upgrade_password_hash(&self, kind: AccountKind, name: &str, hash: &str, password: &str) {
        let stored =
            || self.node.access_control().lists().account(kind, name).cloned().filter(|known| known.hash == hash);
        if stored().is_none() {
            return;
        }
        let renewed = hash_password(password.to_owned()).await;
        // The password may have changed meanwhile.
        if let (Ok(hash), Some(_)) = (renewed, stored())
            && let Err(why) =
                self.write(kind, name, AccountChange::of_secret(AccountSecret::Hash(hash)), Policy::Change).await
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
}

/// The default application and the default dashboard user from the configuration, each with its name.
struct DefaultAccounts {
    application: Option<(String, Account)>,
    user: (String, Account),
    user_password: Secret,
    /// True if no setting names the password of the user.
    is_generated: bool,
    /// The default secret for new applications that are created without one.
    application_secret: Option<Secret>,
}

impl DefaultAccounts {
    fn new(settings: &Management, generated: &str) -> DefaultAccounts {
        let account = |InitialAccount { name, password }: &InitialAccount, title: &str, description: &str| {
            let account = Account {
                hash: if password.reveal().is_empty() { String::new() } else { quick_hash(password.reveal()) },
                role: Role::Administrator,
                name: title.to_owned(),
                description: description.to_owned(),
                enabled: true,
                expires_at: None,
                created_at: None,
                tenant: None,
            };
            (name.clone(), account)
        };
        let mut accounts = DefaultAccounts {
            application: settings
                .has_first_application
                .then(|| account(&settings.first_application, "Default", "Application user")),
            user: account(&settings.first_user, "", "administrator"),
            user_password: settings.first_user.password.clone(),
            is_generated: settings.first_user.password.reveal().is_empty(),
            application_secret: settings.application_secret.clone(),
        };
        accounts.set_generated_password(generated);
        accounts
    }

    fn set_generated_password(&mut self, password: &str) {
        if self.is_generated && !password.is_empty() && self.user_password.reveal() != password {
            (self.user.1.hash, self.user_password) = (quick_hash(password), Secret::new(password.to_owned()));
        }
    }

    fn for_kind(&self, kind: AccountKind) -> Option<&(String, Account)> {
        match kind {
            AccountKind::Application => self.application.as_ref(),
            AccountKind::User => Some(&self.user),
        }
    }
}

pub fn random_secret() -> String {
    const LETTERS: &[u8; 32] = b"abcdefghijkmnpqrstuvwxyz23456789";
    let letter = |byte: u8| char::from(LETTERS[usize::from(byte % 32)]);
    platform::random::bytes::<32>().into_iter().map(letter).collect()
}

/// Returns 16 hex digits that depend only on a text, so that all nodes give the same key or name to an application.
pub fn derived_id(text: &str) -> String {
    use sha2::Digest as _;
    passwords::hex(&sha2::Sha512::digest(text)[..8])
}
