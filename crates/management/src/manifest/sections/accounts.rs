//! The users of the dashboard and the API keys in a manifest.

use auth::passwords::{self, PASSWORD_BYTES_MAX};
use auth::{Account, AccountKind, Role};
use config::secrets::HIDDEN;

use crate::access::accounts::{hash_password, now_secs, validate_account_name, validate_password};
use crate::manifest::entries::{AccountEntry, ApiKeyEntry};
use crate::manifest::owners::{EntryKey, Section};
use crate::manifest::plan::{Plan, differing};
use crate::manifest::progress;
use crate::refusal::Mistake;
use crate::{Admin, Requester, Result};

/// An entry of either section.
pub struct Declared {
    index: usize,
    key: EntryKey,
    /// The account without its hash.
    account: Account,
    secret: Option<String>,
}

/// The accounts to write, each with its new secret, or to remove.
pub struct Writes(Vec<(EntryKey, Option<Account>, Option<String>)>);

fn kind_of(section: Section) -> AccountKind {
    if section == Section::Accounts { AccountKind::User } else { AccountKind::Application }
}

fn secret_field(section: Section) -> &'static str {
    if section == Section::Accounts { "password" } else { "secret" }
}

pub fn check(users: &[AccountEntry], keys: &[ApiKeyEntry], plan: &mut Plan) -> Vec<Declared> {
    let account = |role, tenant: &Option<String>, description: &String| Account {
        hash: String::new(),
        role,
        name: String::new(),
        description: description.clone(),
        enabled: true,
        expires_at: None,
        created_at: Some(now_secs()),
        tenant: tenant.clone(),
    };
    let users = users.iter().enumerate().map(|(index, user)| Declared {
        index,
        key: EntryKey::named(Section::Accounts, &user.username),
        account: account(user.role, &user.tenant, &user.tags),
        secret: user.password.clone().filter(|it| it != HIDDEN),
    });
    let keys = keys.iter().enumerate().map(|(index, key)| Declared {
        index,
        key: EntryKey::named(Section::ApiKeys, &key.app_id),
        account: Account {
            name: key.name.clone().unwrap_or_else(|| key.app_id.clone()),
            enabled: key.status.unwrap_or(true),
            expires_at: key.expired,
            ..account(key.role, &key.tenant, &key.desc)
        },
        secret: key.secret.clone().filter(|it| it != HIDDEN),
    });
    let is_valid = |it: &Declared| {
        let outcome = plan.declare(&it.key).and_then(|()| plan.check_tenant(it.account.tenant.as_deref()));
        plan.checked(it.key.0, it.index, outcome).is_some()
    };
    users.chain(keys).filter(is_valid).collect()
}

/// Checks the parts of an account that a run would write. Old accounts may have names and passwords that are refused today.
fn check_change(
    admin: &Admin,
    it: &Declared,
    known: Option<&Account>,
    is_same_secret: bool,
) -> std::result::Result<(), Mistake> {
    let (EntryKey(section, name, ..), field) = (&it.key, secret_field(it.key.0));
    match it.secret.as_deref().filter(|_| !is_same_secret) {
        None if known.is_none() => return Err(("", format!("a new entry needs {field}, {field}_env or {field}_file"))),
        None if it.secret.is_none() && known.is_some_and(|known| known.tenant != it.account.tenant) => {
            return Err(super::moved_without_secret(field));
        }
        Some(secret) if !(1..=PASSWORD_BYTES_MAX).contains(&secret.len()) => {
            return Err((field, format!("a {field} has 1 to {PASSWORD_BYTES_MAX} bytes")));
        }
        Some(secret) if *section == Section::Accounts => {
            validate_password(secret).map_err(|why| (field, why.message))?
        }
        _ => {}
    }
    if known.is_none() && validate_account_name(name).is_err() {
        return Err((
            "",
            "a name has up to 256 letters, digits, - and _, and begins with a letter or digit".to_owned(),
        ));
    }
    let of_tenant = it.account.tenant.as_ref().map(|_| admin.accounts.check_tenant_account(kind_of(*section), name));
    of_tenant.unwrap_or(Ok(())).map_err(|why| ("tenant", why.message))
}

pub async fn plan(admin: &Admin, declared: Vec<Declared>, requester: &Requester, plan: &mut Plan) -> Result<Writes> {
    let find = |key: &EntryKey| admin.accounts.find(kind_of(key.0), &key.1);
    let is_caller = |key: &EntryKey| requester.account_kind == Some(kind_of(key.0)) && requester.account == key.1;
    progress::begin_step("comparing accounts and keys", declared.len());
    let pairs = Vec::from_iter(declared.into_iter().map(|it| (find(&it.key), it)));
    let compared = progress::map_in_parallel(pairs, |(known, it)| match (known, &it.secret) {
        (Some(known), Some(secret)) => passwords::verify(&known.hash, secret.as_bytes()),
        (_, secret) => secret.is_none(),
    });
    let mut writes = Vec::new();
    for ((known, it), is_same_secret) in compared.await? {
        plan.checked(it.key.0, it.index, check_change(admin, &it, known.as_ref(), is_same_secret));
        let Declared { key, mut account, secret, .. } = it;
        if let Some(known) = &known {
            (account.hash, account.created_at) = (known.hash.clone(), known.created_at);
        }
        let fields = known.map(|known| {
            differing([
                (secret_field(key.0), !is_same_secret),
                ("role", known.role != account.role),
                ("tenant", known.tenant != account.tenant),
                ("name", key.0 == Section::ApiKeys && known.name != account.name),
                (if key.0 == Section::ApiKeys { "desc" } else { "tags" }, known.description != account.description),
                ("status", known.enabled != account.enabled),
                ("expired", known.expires_at != account.expires_at),
            ])
        });
        if plan.compare(&key, fields) {
            let stays =
                account.role == Role::Administrator && account.tenant.is_none() && account.may_log_in(now_secs());
            if is_caller(&key) && !stays {
                plan.report.needs_yes.push(format!("{}, which makes this run, loses its rights", key.1));
            }
            writes.push((key, Some(account), secret.filter(|_| !is_same_secret)));
        }
    }
    for section in [Section::Accounts, Section::ApiKeys] {
        // Its removal would bring back the password of the configuration, which may be the shipped one.
        let is_default = |key: &EntryKey| admin.accounts.is_default(kind_of(section), &key.1);
        let default = plan.dropped(section).find(|key| is_default(key)).cloned();
        if let Some(key) = default {
            plan.warn(format!("{} stays, as it is the default account of the configuration", key.1));
        }
        for key in plan.removals(section, |key| find(key).is_some() && !is_default(key)) {
            plan.report
                .needs_yes
                .extend(is_caller(&key).then(|| format!("{}, which makes this run, is removed", key.1)));
            writes.push((key, None, None));
        }
    }
    // The caller needs its key to finish an interrupted run.
    writes.sort_by_key(|(key, ..)| is_caller(key));
    Ok(Writes(writes))
}

impl Writes {
    pub async fn write(self, admin: &Admin) -> Result<()> {
        progress::begin_step("writing accounts", self.0.len());
        for (EntryKey(section, name, ..), mut account, secret) in self.0 {
            if let (Some(account), Some(secret)) = (&mut account, secret) {
                account.hash = hash_password(&secret).await?;
            }
            admin.accounts.write(kind_of(section), &name, account).await?;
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
