//! The users of the dashboard and the API keys in a manifest.

use auth::{Account, AccountKind, Role, passwords};
use config::secrets::HIDDEN;
use platform::Clock;

use crate::access::accounts::{AccountChange, AccountSecret};
use crate::access::hashing;
use crate::manifest::entries::{AccountEntry, ApiKeyEntry};
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::manifest::progress;
use crate::refusal::{Mistake, run_blocking};
use crate::{Admin, Policy, Refusal, Requester, Result};

/// An entry of either section.
pub struct Declared {
    index: usize,
    key: EntryKey,
    change: AccountChange,
}

/// The accounts to change, or to remove.
pub struct Writes(Vec<(EntryKey, Option<AccountChange>)>);

fn kind_of(section: Section) -> AccountKind {
    if section == Section::Accounts { AccountKind::User } else { AccountKind::Application }
}

fn secret_field(section: Section) -> &'static str {
    if section == Section::Accounts { "password" } else { "secret" }
}

/// Finds the mistakes that need no cluster. An entry with a secret counts as a new one.
pub fn check(users: &[AccountEntry], keys: &[ApiKeyEntry], plan: &mut Plan) {
    for Declared { index, key, change } in declare(users, keys, plan) {
        plan.checked(key.0, index, change.check_new(kind_of(key.0), &key.1).map_err(to_mistake));
    }
}

pub fn declare(users: &[AccountEntry], keys: &[ApiKeyEntry], plan: &mut Plan) -> Vec<Declared> {
    let change = |secret: &Option<String>, role, tenant: &Option<String>, description: &String| AccountChange {
        secret: secret.clone().filter(|it| it != HIDDEN).map(AccountSecret::Password),
        role: Some(role),
        description: Some(description.clone()),
        enabled: Some(true),
        expires_at: Some(None),
        tenant: Some(tenant.clone()),
        ..AccountChange::default()
    };
    let users = users.iter().enumerate().map(|(index, user)| Declared {
        index,
        key: EntryKey::named(Section::Accounts, &user.username),
        change: change(&user.password, user.role, &user.tenant, &user.tags),
    });
    let keys = keys.iter().enumerate().map(|(index, key)| Declared {
        index,
        key: EntryKey::named(Section::ApiKeys, &key.app_id),
        change: AccountChange {
            name: Some(key.name.clone().unwrap_or_else(|| key.app_id.clone())),
            enabled: Some(key.status.unwrap_or(true)),
            expires_at: Some(key.expired),
            ..change(&key.secret, key.role, &key.tenant, &key.desc)
        },
    });
    let is_valid = |it: &Declared| {
        let tenant = it.change.tenant.as_ref().and_then(Option::as_deref);
        let outcome = plan.declare(&it.key).and_then(|()| plan.check_tenant(tenant));
        plan.checked(it.key.0, it.index, outcome).is_some()
    };
    users.chain(keys).filter(is_valid).collect()
}

/// Replaces the regular expression by which EMQ X 4.4 describes a name.
fn to_mistake(refusal: Refusal) -> Mistake {
    match refusal.field {
        "name" => ("", "a name has up to 256 letters, digits, - and _, and begins with a letter or digit".to_owned()),
        _ => refusal.into(),
    }
}

pub async fn plan(admin: &Admin, declared: Vec<Declared>, requester: &Requester, plan: &mut Plan) -> Result<Writes> {
    let find = |key: &EntryKey| admin.accounts.find(kind_of(key.0), &key.1);
    let is_caller = |key: &EntryKey| requester.account_kind == Some(kind_of(key.0)) && requester.account == key.1;
    progress::begin_step("comparing accounts and keys", declared.len());
    let pairs = Vec::from_iter(declared.into_iter().map(|it| (find(&it.key), it)));
    let compare = |(known, it): &(Option<Account>, Declared)| {
        progress::advance();
        let (Some(known), Some(password)) = (known, it.change.password()) else { return false };
        passwords::verify(&known.hash, password.as_bytes())
    };
    let compared = run_blocking(move || hashing::map_in_parallel(&pairs, compare).into_iter().zip(pairs));
    let mut writes = Vec::new();
    for (is_same_secret, (known, Declared { index, key, mut change })) in compared.await? {
        // An old account may have a password that is refused today.
        let has_secret = change.secret.take_if(|_| is_same_secret).is_some() || change.secret.is_some();
        let field = secret_field(key.0);
        let outcome = match &known {
            None if !has_secret => Err(("", format!("a new entry needs {field}, {field}_env or {field}_file"))),
            Some(known) if !has_secret && change.tenant.as_ref() != Some(&known.tenant) => {
                Err(super::moved_without_secret(field))
            }
            _ => admin.accounts.admit(kind_of(key.0), &key.1, change.clone()).map_err(to_mistake),
        };
        let Some(account) = plan.checked(key.0, index, outcome) else { continue };
        let fields = known.map(|known| {
            differing([
                (field, change.secret.is_some()),
                ("role", known.role != account.role),
                ("tenant", known.tenant != account.tenant),
                ("name", known.name != account.name),
                (if key.0 == Section::ApiKeys { "desc" } else { "tags" }, known.description != account.description),
                ("status", known.enabled != account.enabled),
                ("expired", known.expires_at != account.expires_at),
            ])
        });
        if plan.compare(&key, fields) {
            let stays = account.role == Role::Administrator
                && account.tenant.is_none()
                && account.may_log_in(Clock::epoch_secs());
            if is_caller(&key) && !stays {
                plan.report.needs_yes.push(format!("{}, which makes this run, loses its rights", key.1));
            }
            writes.push((key, Some(change)));
        }
    }
    for section in [Section::Accounts, Section::ApiKeys] {
        // Its removal would bring back the password of the configuration, which may be the shipped one.
        let is_default = |key: &EntryKey| admin.accounts.is_default(kind_of(section), &key.1);
        let default = plan.dropped(section).find(is_default);
        if let Some(key) = default {
            plan.warn(format!("{} stays, as it is the default account of the configuration", key.1));
        }
        for key in plan.removals(section, |key| find(key).is_some() && !is_default(key)) {
            plan.report
                .needs_yes
                .extend(is_caller(&key).then(|| format!("{}, which makes this run, is removed", key.1)));
            writes.push((key, None));
        }
    }
    // The caller needs its key to finish an interrupted run.
    writes.sort_by_key(|(key, ..)| is_caller(key));
    Ok(Writes(writes))
}

impl Writes {
    pub async fn write(self, admin: &Admin) -> Result<()> {
        progress::begin_step("writing accounts", self.0.len());
        for (EntryKey(section, name, ..), change) in self.0 {
            match change {
                Some(change) => drop(admin.accounts.write(kind_of(section), &name, change, Policy::Replace).await?),
                None => admin.accounts.remove(kind_of(section), &name).await?,
            }
            progress::advance();
        }
        Ok(())
    }
}

pub fn dump(admin: &Admin) -> (Vec<AccountEntry>, Vec<ApiKeyEntry>) {
    let user = |(username, Account { role, tenant, description, .. })| AccountEntry {
        username,
        role,
        tenant,
        password: None,
        tags: description,
    };
    let key = |(app_id, account): (String, Account)| ApiKeyEntry {
        name: Some(account.name).filter(|name| *name != app_id),
        app_id,
        role: account.role,
        tenant: account.tenant,
        secret: None,
        desc: account.description,
        status: (!account.enabled).then_some(false),
        expired: account.expires_at,
    };
    let [users, keys] = [AccountKind::User, AccountKind::Application].map(|kind| admin.accounts.list(kind).into_iter());
    (users.map(user).collect(), keys.map(key).collect())
}
