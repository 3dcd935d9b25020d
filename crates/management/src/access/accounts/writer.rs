//! The one form, check and write of an account (decisions/management.md#one-writer-for-each-kind-of-entry).

use auth::passwords::{self, PASSWORD_BYTES_MAX};
use auth::{Account, AccountKind, Role};
use platform::Clock;
use serde_json::json;
use tokio::sync::Mutex;

use super::{Accounts, BOOTSTRAP_WITH_TENANT, REMOVED_KEYS, derived_id, former_key_mark};
use crate::access::tenant_state::check_tenant;
use crate::access::{first_password, records};
use crate::refusal::run_blocking;
use crate::{Policy, Refusal, Result};

/// Locked between the read of an account and the write that depends on it.
static TURN: Mutex<()> = Mutex::const_new(());

/// A new account, or the change of one. A missing field keeps its value. A new account is an administrator by default.
#[derive(Clone, Default)]
pub struct AccountChange {
    pub secret: Option<AccountSecret>,
    pub role: Option<Role>,
    pub name: Option<String>,
    pub description: Option<String>,
    pub enabled: Option<bool>,
    pub expires_at: Option<Option<u64>>,
    pub created_at: Option<Option<u64>>,
    pub tenant: Option<Option<String>>,
}

#[derive(Clone)]
pub enum AccountSecret {
    Password(String),
    /// The hash of an export or of the configuration. Its account may have a name and a password that are refused today.
    Hash(String),
}

impl AccountChange {
    pub fn of_secret(secret: AccountSecret) -> AccountChange {
        AccountChange { secret: Some(secret), ..AccountChange::default() }
    }

    /// Returns the change that restores an account of an export.
    pub fn of_stored(account: Account) -> AccountChange {
        AccountChange {
            secret: Some(AccountSecret::Hash(account.hash)),
            role: Some(account.role),
            name: Some(account.name),
            description: Some(account.description),
            enabled: Some(account.enabled),
            expires_at: Some(account.expires_at),
            created_at: Some(account.created_at),
            tenant: Some(account.tenant),
        }
    }

    pub fn password(&self) -> Option<&str> {
        let AccountSecret::Password(password) = self.secret.as_ref()? else { return None };
        Some(password)
    }

    /// Finds the mistakes that need no cluster, in the change that adds an account.
    pub fn check_new(&self, kind: AccountKind, id: &str) -> Result<()> {
        self.password().map_or(Ok(()), |_| validate_account_name(id).map(drop))?;
        self.check_password(kind)
    }

    fn check_password(&self, kind: AccountKind) -> Result<()> {
        match self.password() {
            Some(password) if kind == AccountKind::User => {
                validate_password(password).map_err(|why| Refusal { field: "password", ..why })
            }
            Some(secret) if !(1..=PASSWORD_BYTES_MAX).contains(&secret.len()) => {
                Err(Refusal::of_field("secret", format!("a secret has 1 to {PASSWORD_BYTES_MAX} bytes")))
            }
            _ => Ok(()),
        }
    }
}

impl Accounts {
    /// Checks a change against the account of its name, but not that its tenant exists. Returns the changed account, which lacks the
    /// hash of a new password.
    pub fn admit(&self, kind: AccountKind, id: &str, change: AccountChange) -> Result<Account> {
        let known = self.find(kind, id);
        if known.is_some() { change.check_password(kind) } else { change.check_new(kind, id) }?;
        let new = || Account {
            hash: String::new(),
            role: Role::Administrator,
            name: String::new(),
            description: String::new(),
            enabled: true,
            expires_at: None,
            created_at: Some(Clock::epoch_secs()),
            tenant: None,
        };
        let known = known.or_else(|| change.secret.is_some().then(new));
        let known = known.ok_or_else(|| Refusal::bad_parameter("a new account needs a secret"))?;
        let account = Account {
            hash: if let Some(AccountSecret::Hash(hash)) = change.secret { hash } else { known.hash },
            role: change.role.unwrap_or(known.role),
            name: change.name.unwrap_or(known.name),
            description: change.description.unwrap_or(known.description),
            enabled: change.enabled.unwrap_or(known.enabled),
            expires_at: change.expires_at.unwrap_or(known.expires_at),
            created_at: change.created_at.unwrap_or(known.created_at),
            tenant: change.tenant.unwrap_or(known.tenant),
        };
        account.tenant.as_ref().map_or(Ok(()), |_| self.check_tenant_account(kind, id)).map(|()| account)
    }

    /// Checks a change, hashes its password, and writes it. Returns the account.
    pub async fn write(
        &self,
        kind: AccountKind,
        id: &str,
        mut change: AccountChange,
        policy: Policy,
    ) -> Result<Account> {
        let word = if kind == AccountKind::User { "user" } else { "key" };
        if let Some(password) = change.password().map(str::to_owned) {
            policy.admits(self.find(kind, id).is_some(), word, id)?;
            self.admit(kind, id, change.clone())?;
            change.secret = Some(AccountSecret::Hash(hash_password(password).await?));
        }
        let (_turn, known) = (TURN.lock().await, self.find(kind, id));
        if let (false, Some(known)) = (policy.admits(known.is_some(), word, id)?, known) {
            return Ok(known);
        }
        let account = self.admit(kind, id, change)?;
        account.tenant.as_deref().map_or(Ok(()), |it| check_tenant(&self.node, it)).map_err(Refusal::bad_parameter)?;
        if self.node.access_control().lists().account(kind, id) != Some(&account) {
            self.store(kind, id, Some(account.clone())).await?;
        }
        Ok(account)
    }

    /// Refuses a change of a user after which the platform has no administrator.
    pub fn check_demotion(&self, name: &str, change: &AccountChange) -> Result<()> {
        let changed = self.admit(AccountKind::User, name, change.clone());
        if changed.is_ok_and(|it| !is_platform_administrator(&it)) {
            self.check_other_administrator(name)
        } else {
            Ok(())
        }
    }

    /// Refuses to take the rights of the platform's only administrator.
    pub fn check_other_administrator(&self, name: &str) -> Result<()> {
        let mut all = self.list(AccountKind::User);
        all.retain(|(_, it)| is_platform_administrator(it));
        match &all[..] {
            [(only, _)] if only == name => {
                Err(Refusal::bad_parameter(format!("{name} is the only administrator. Add another one first")))
            }
            _ => Ok(()),
        }
    }

    pub async fn remove(&self, kind: AccountKind, id: &str) -> Result<()> {
        let _turn = TURN.lock().await;
        self.store(kind, id, None).await
    }

    /// Writes an account, or removes it.
    async fn store(&self, kind: AccountKind, name: &str, account: Option<Account>) -> Result<()> {
        let (key, mut writes) = (Account::key(kind, name), Vec::new());
        if kind == AccountKind::Application && self.is_or_was_of_tenant(name) {
            writes.push((former_key_mark(&key), account.is_none().then(|| json!({}))));
        }
        let (is_default, is_removal) = (self.is_default(kind, name), account.is_none());
        let is_configured_key =
            kind == AccountKind::Application && (is_default || self.bootstrap_ids.read().contains(name));
        if (is_configured_key && is_removal) || (self.is_removed(kind, name) && !is_removal) {
            writes.push((REMOVED_KEYS.key(&derived_id(name)), is_removal.then(|| json!({}))));
        }
        writes.push((key, account.map(|account| json!(account))));
        let written = records::write(&self.node, writes).await;
        if kind == AccountKind::User && is_default {
            // The default user returns after its removal, but not with a password that it had before.
            if is_removal {
                first_password::remove(&self.node, 0).await;
            }
            self.update_first_password().await;
        }
        written
    }

    /// Refuses an account that cannot belong to a tenant.
    fn check_tenant_account(&self, kind: AccountKind, name: &str) -> Result<()> {
        // The deletion of the tenant would bring it back, as an administrator with the configured password.
        if self.is_default(kind, name) {
            return Err(Refusal::of_field("tenant", "the default account cannot belong to a tenant"));
        }
        if kind == AccountKind::Application && self.bootstrap_ids.read().contains(name) {
            return Err(Refusal::of_field("tenant", BOOTSTRAP_WITH_TENANT));
        }
        Ok(())
    }
}

fn is_platform_administrator(account: &Account) -> bool {
    account.role == Role::Administrator && account.tenant.is_none()
}

pub(super) async fn hash_password(secret: String) -> Result<String> {
    let hash = run_blocking(move || passwords::hash(secret.as_bytes())).await?;
    hash.ok_or_else(|| Refusal::bad_parameter("the secret is too long"))
}

/// Returns the name if it is valid for an account.
pub fn validate_account_name(name: &str) -> Result<&str> {
    let starts_well = name.starts_with(|first: char| first.is_ascii_alphanumeric());
    let is_legal = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
    let refuse = |message: &str| Err(Refusal { field: "name", ..Refusal::emqx4_message(message) });
    match () {
        () if name.len() > 256 => refuse("0 < Length =< 256"),
        () if starts_well && name.chars().all(is_legal) => Ok(name),
        () => refuse("required: ^[A-Za-z0-9]+[A-Za-z0-9-_]*$"),
    }
}

fn validate_password(password: &str) -> Result<()> {
    let has = |kind: fn(&char) -> bool| usize::from(password.chars().any(|c| kind(&c)));
    let kinds = has(char::is_ascii_alphabetic) + has(char::is_ascii_digit) + has(|c| !c.is_ascii_alphanumeric());
    if !(8..=64).contains(&password.len()) {
        return Err(Refusal::emqx4_message("The password length: 8-64"));
    }
    if !password.is_ascii() {
        return Err(Refusal::emqx4_message("only ascii characters are allowed in the password"));
    }
    if kinds < 2 {
        return Err(Refusal::emqx4_message(
            "The password must contain at least two different kind of characters from groups of letters, numbers, and special characters",
        ));
    }
    Ok(())
}
