//! Users of the dashboard.

use auth::{Account, AccountKind, Role, passwords};
use axum::http::StatusCode;
use management::Admin;
use management::Policy;
use management::access::accounts::{AccountChange, AccountSecret};
use management::access::users::TENANT_HASHING;
use management::refusal::run_blocking;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Error, Reply, Request, Result, Route, route_table};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "users" Accounts list, "Lists the users of the dashboard.";
    POST "users" Accounts add, "Adds a user of the dashboard. Fields: username, password, description, role, tenant.";
    PUT "users/{username}" Accounts update, "Changes a user of the dashboard. Fields: description, role.";
    DELETE "users/{username}" Accounts delete, "Removes a user of the dashboard, but not the default user or the caller.";
    POST "users/{username}/change_pwd" [Tenants] User change_password, "Changes a password, which ends the user's tokens. Fields: old_pwd, new_pwd.";
    PUT "users/{username}/change_pwd" [Tenants] User change_password, "The same, with the method of version 5.0.";
};

const KIND: AccountKind = AccountKind::User;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct NewUser {
    username: String,
    password: String,
    #[serde(default)]
    description: String,
    role: Option<Role>,
    tenant: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct UserChange {
    #[serde(default)]
    description: String,
    role: Option<Role>,
    tenant: Option<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct PasswordChange {
    #[serde(default)]
    old_pwd: String,
    new_pwd: String,
}

/// Adds the role of an account that is no administrator. The open-source edition of version 5 has only those.
pub(super) fn with_role(mut json: Value, role: Role) -> Value {
    if role != Role::Administrator {
        json["role"] = json!(role);
    }
    json
}

/// Adds the tenant of an object that has one.
pub(super) fn with_tenant(mut json: Value, tenant: Option<&str>) -> Value {
    if let Some(tenant) = tenant {
        json["tenant"] = tenant.into();
    }
    json
}

fn user_json(name: &str, account: &Account) -> Value {
    let json = with_role(json!({"username": name, "description": account.description}), account.role);
    with_tenant(json, account.tenant.as_deref())
}

fn find(admin: &Admin, request: &Request, name: &str) -> Result<Account> {
    let missing = || Error::new(StatusCode::NOT_FOUND, "USER_NOT_FOUND", "username_not_found");
    admin.accounts.find(KIND, name).filter(|it| request.namespace.includes(it.tenant.as_deref())).ok_or_else(missing)
}

/// Writes a user, with the words of version 5 for a refusal.
async fn write(admin: &Admin, name: &str, change: AccountChange, policy: Policy) -> Result<Value> {
    match admin.accounts.write(KIND, name, change, policy).await {
        Ok(account) => Ok(user_json(name, &account)),
        Err(refusal) => Err(match refusal.error.as_str() {
            "existed" => Error::bad_request("username_already_exist"),
            "The password length: 8-64" => Error::bad_request("The range of password length is 8~64"),
            _ => refusal.into(),
        }),
    }
}

async fn list(admin: &Admin, _: Request) -> Result<Reply> {
    Reply::ok(&admin.accounts.list(KIND).iter().map(|(name, account)| user_json(name, account)).collect::<Vec<_>>())
}

async fn add(admin: &Admin, request: Request) -> Result<Reply> {
    let NewUser { username, password, description, role, tenant } = request.body()?;
    let (secret, description) = (Some(AccountSecret::Password(password)), Some(description));
    let change = AccountChange { secret, description, role, tenant: Some(tenant), ..AccountChange::default() };
    Reply::ok(&write(admin, &username, change, Policy::Add).await?)
}

async fn update(admin: &Admin, request: Request) -> Result<Reply> {
    let (name, UserChange { description, role, tenant }) = (request.path_part("username"), request.body()?);
    find(admin, &request, &name)?;
    let change =
        AccountChange { description: Some(description), role, tenant: tenant.map(Some), ..AccountChange::default() };
    if request.port.is_some() {
        admin.accounts.check_demotion(&name, &change)?;
    }
    Reply::ok(&write(admin, &name, change, Policy::Change).await?)
}

async fn delete(admin: &Admin, request: Request) -> Result<Reply> {
    let name = request.path_part("username");
    // The default user would come back with the password of the configuration.
    if name == admin.node.settings().management.first_user.name {
        return Err(Error::new(StatusCode::BAD_REQUEST, "NOT_ALLOWED", format!("Cannot delete user {name}")));
    }
    if name == request.caller.name && request.port.is_some() {
        return Err(Error::new(StatusCode::BAD_REQUEST, "NOT_ALLOWED", "Cannot delete self"));
    }
    find(admin, &request, &name)?;
    admin.accounts.remove(KIND, &name).await?;
    Reply::no_content()
}

async fn change_password(admin: &Admin, request: Request) -> Result<Reply> {
    let name = request.path_part("username");
    if name != request.caller.name && request.caller.role < Role::Administrator {
        return Err(Error::forbidden(request.caller.refusal_text()));
    }
    let _turn = if request.caller.tenant.is_some() { Some(TENANT_HASHING.lock().await) } else { None };
    let PasswordChange { old_pwd, new_pwd } = request.body()?;
    let hash = find(admin, &request, &name)?.hash;
    // The owner of the node, who uses the Unix socket, needs no old password.
    if request.port.is_some() && !run_blocking(move || passwords::verify(&hash, old_pwd.as_bytes())).await? {
        return Err(Error::new(StatusCode::BAD_REQUEST, "ERROR_PWD_NOT_MATCH", "Old password not match"));
    }
    write(admin, &name, AccountChange::of_secret(AccountSecret::Password(new_pwd)), Policy::Change).await?;
    Reply::no_content()
}
