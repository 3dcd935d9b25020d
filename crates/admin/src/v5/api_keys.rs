//! API keys. They are the applications of `/api/v4`: the key is the id, and the routes find it by its name.

use auth::{Account, AccountKind, Role};
use management::Admin;
use management::Policy;
use management::access::accounts::{AccountChange, AccountSecret, derived_id, random_secret, validate_account_name};
use platform::Clock;
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::{Value, json};

use super::accounts::{with_role, with_tenant};
use super::time::{end_text, parse_seconds, rfc3339};
use super::{Error, Reply, Request, Result, Route, route_table};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "api_key" Accounts list, "Lists the API keys.";
    POST "api_key" Accounts add, "Adds an API key and returns its secret. Fields: name, desc, enable, expired_at, role, tenant.";
    GET "api_key/{name}" Accounts show, "Returns one API key.";
    PUT "api_key/{name}" Accounts update, "Changes an API key. Without expired_at it does not expire.";
    DELETE "api_key/{name}" Accounts delete, "Removes an API key.";
};

const KIND: AccountKind = AccountKind::Application;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct KeyBody {
    name: Option<String>,
    desc: Option<String>,
    enable: Option<bool>,
    #[serde(default)]
    expired_at: Value,
    role: Option<Role>,
    tenant: Option<String>,
    /// Programs send this field of an answer back.
    #[serde(rename = "expired")]
    _expired: Option<IgnoredAny>,
}

impl KeyBody {
    fn into_change(self) -> Result<AccountChange> {
        Ok(AccountChange {
            role: self.role,
            description: self.desc,
            enabled: self.enable,
            expires_at: Some(parse_seconds("expired_at", &self.expired_at)?),
            tenant: self.tenant.map(Some),
            ..AccountChange::default()
        })
    }
}

struct ApiKey {
    name: String,
    key: String,
    account: Account,
}

impl ApiKey {
    fn to_json(&self) -> Value {
        let ApiKey { name, key, account } = self;
        let json = json!({
            "name": name,
            "api_key": key,
            "desc": account.description,
            "enable": account.enabled,
            "created_at": rfc3339(account.created_at.unwrap_or(0)),
            "expired_at": end_text(account.expires_at),
            "expired": account.expires_at.is_some_and(|end| end <= Clock::epoch_secs()),
        });
        with_tenant(with_role(json, account.role), account.tenant.as_deref())
    }
}

/// Returns all keys. An application of `/api/v4` may have a name that is no identifier; its id is then its name too.
fn all_keys(admin: &Admin) -> Vec<ApiKey> {
    let all = admin.accounts.list(KIND);
    let api_key = |(key, account): &(String, Account)| {
        let is_shared = all.iter().any(|(id, other)| id != key && (other.name == account.name || *id == account.name));
        let is_usable = !is_shared && account.name != "undefined" && validate_account_name(&account.name).is_ok();
        let name = if is_usable { &account.name } else { key };
        ApiKey { name: name.clone(), key: key.clone(), account: account.clone() }
    };
    all.iter().map(api_key).collect()
}

fn find(admin: &Admin, request: &Request) -> Result<ApiKey> {
    let name = request.path_part("name");
    all_keys(admin).into_iter().find(|key| key.name == name).ok_or_else(|| Error::not_found("Name NOT FOUND"))
}

async fn list(admin: &Admin, _: Request) -> Result<Reply> {
    Reply::ok(&all_keys(admin).iter().map(ApiKey::to_json).collect::<Vec<_>>())
}

async fn show(admin: &Admin, request: Request) -> Result<Reply> {
    Reply::ok(&find(admin, &request)?.to_json())
}

async fn add(admin: &Admin, request: Request) -> Result<Reply> {
    let body: KeyBody = request.body()?;
    let name = body.name.clone().ok_or_else(|| Error::bad_request("missing field `name`"))?;
    validate_account_name(&name)?;
    let (key, secret) = (derived_id(&name), random_secret());
    let password = Some(AccountSecret::Password(secret.clone()));
    let change = AccountChange { secret: password, name: Some(name.clone()), ..body.into_change()? };
    if all_keys(admin).iter().any(|other| other.account.name == name || other.key == name || other.key == key) {
        return Err(Error::bad_request("name_already_exists"));
    }
    let account = admin.accounts.write(KIND, &key, change, Policy::Add).await?;
    let mut json = ApiKey { name, key, account }.to_json();
    json["api_secret"] = secret.into();
    Reply::ok(&json)
}

async fn update(admin: &Admin, request: Request) -> Result<Reply> {
    let body: KeyBody = request.body()?;
    let mut found = find(admin, &request)?;
    found.account = admin.accounts.write(KIND, &found.key, body.into_change()?, Policy::Change).await?;
    Reply::ok(&found.to_json())
}

async fn delete(admin: &Admin, request: Request) -> Result<Reply> {
    admin.accounts.remove(KIND, &find(admin, &request)?.key).await?;
    Reply::no_content()
}
