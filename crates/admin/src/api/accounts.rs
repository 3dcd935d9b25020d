//! Accounts of operators: the applications of the HTTP API and the users of the dashboard.

use auth::{Account, AccountKind, Role, passwords};
use emqx4::lenient;
use management::access::accounts::{AccountChange, AccountSecret, random_secret};
use management::access::users::TENANT_HASHING;
use management::refusal::run_blocking;
use management::{Admin, Policy};
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize};
use serde_json::{Value, json};

use crate::rest::schema::ObjectOrEmpty;
use crate::rest::{Answer, Done, Endpoint, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/apps" applications, "Lists the applications that may use the HTTP API." -> Vec<Application>;
    GET "/api/v4/apps/{appid}" application, "Returns one application." -> ObjectOrEmpty<Application>;
    POST "/api/v4/apps" add_application, "Adds an application and returns its secret. Fields: app_id, name, secret, desc, status, expired, role (viewer, operator, administrator), tenant." (ApplicationJson) -> NewSecret;
    PUT "/api/v4/apps/{appid}" update_application, "Changes an application. Fields: name, desc, status, expired, role, secret." (ApplicationJson) -> Done;
    DELETE "/api/v4/apps/{appid}" delete_application, "Removes an application." -> Done;
    GET "/api/v4/users" users, "Lists the users of the dashboard." -> Vec<User>;
    POST "/api/v4/users" add_user, "Adds a user of the dashboard. Fields: username, password, tags, role, tenant." (UserJson) -> Done;
    PUT "/api/v4/users/{username}" update_user, "Changes a user of the dashboard. Fields: tags, role." (UserJson) -> Done;
    DELETE "/api/v4/users/{username}" delete_user, "Removes a user of the dashboard." -> Done;
    PUT "/api/v4/change_pwd/{username}" [Tenants] change_password, "Changes the password of a user of the dashboard. Fields: old_pwd, new_pwd. An administrator of the platform needs no old_pwd for another user." (PasswordJson) -> Done;
};

/// `GET /apps`. Nobody can read its secret.
#[derive(Serialize, JsonSchema)]
struct Application {
    app_id: String,
    name: String,
    desc: String,
    status: bool,
    /// Seconds since 1970, or `undefined`.
    #[schemars(extend("type" = ["integer", "string"]))]
    expired: Value,
    role: Role,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
}

impl Application {
    fn new(id: &str, account: &Account) -> Application {
        Application {
            app_id: id.to_owned(),
            name: account.name.clone(),
            desc: account.description.clone(),
            status: account.enabled,
            expired: account.expires_at.map_or_else(|| json!("undefined"), |end| json!(end)),
            role: account.role,
            tenant: account.tenant.clone(),
        }
    }
}

/// The secret of a new application.
#[derive(Serialize, JsonSchema)]
struct NewSecret {
    secret: String,
}

/// `GET /users`.
#[derive(Serialize, JsonSchema)]
struct User {
    username: String,
    tags: String,
    role: Role,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    tenant: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct ApplicationJson {
    app_id: Option<String>,
    name: Option<String>,
    secret: Option<String>,
    desc: Option<String>,
    /// Only `true` admits the application.
    #[serde(default, deserialize_with = "truth")]
    status: Option<bool>,
    /// Seconds since 1970, or `undefined`.
    #[serde(default)]
    expired: Value,
    role: Option<Role>,
    /// Confines the account to a tenant. A change without it keeps the tenant.
    tenant: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct UserJson {
    username: Option<String>,
    password: Option<String>,
    #[serde(default)]
    tags: String,
    role: Option<Role>,
    /// Confines the account to a tenant. A change without it keeps the tenant.
    tenant: Option<String>,
}

#[derive(Deserialize, JsonSchema)]
struct PasswordJson {
    old_pwd: Option<String>,
    new_pwd: String,
}

/// Deserializes `status`. EMQ X 4.4 accepts any value, and only the boolean `true` enables the application.
fn truth<'de, D: Deserializer<'de>>(deserializer: D) -> std::result::Result<Option<bool>, D::Error> {
    Ok(Some(Value::deserialize(deserializer)? == Value::Bool(true)))
}

impl ApplicationJson {
    /// Like EMQ X 4.4, it stores `undefined` for a missing text, and locks a changed application without `status`.
    fn into_change(self, secret: Option<String>, policy: Policy) -> Result<AccountChange> {
        let or_undefined = |text: Option<String>| text.or_else(|| Some("undefined".to_owned()));
        let expired = lenient::application_expiry(&self.expired);
        Ok(AccountChange {
            secret: secret.map(AccountSecret::Password),
            role: self.role,
            name: or_undefined(self.name),
            description: or_undefined(self.desc),
            enabled: self.status.or(Some(policy == Policy::Add)),
            expires_at: Some(expired.ok_or_else(|| Refusal::bad_parameter("expired must be seconds since 1970"))?),
            created_at: None,
            tenant: self.tenant.map(Some),
        })
    }
}

impl UserJson {
    fn into_change(self, password: Option<String>) -> AccountChange {
        let (secret, tenant) = (password.map(AccountSecret::Password), self.tenant.map(Some));
        AccountChange { secret, role: self.role, description: Some(self.tags), tenant, ..AccountChange::default() }
    }
}

/// Writes an account, with the words of EMQ X 4.4 for one that exists or is missing.
async fn write(admin: &Admin, kind: AccountKind, id: &str, change: AccountChange, policy: Policy) -> Result<Answer> {
    let Err(refusal) = admin.accounts.write(kind, id, change, policy).await else { return Answer::ok() };
    Err(Refusal::emqx4_message(match (kind, refusal.error.as_str()) {
        (AccountKind::Application, "existed") => "already_existed",
        (AccountKind::Application, "noexisted") => "not_found",
        (AccountKind::User, "existed") => "Username Already Exist",
        (AccountKind::User, "noexisted") => "Username Not Found",
        _ => return Err(refusal),
    }))
}

async fn applications(admin: &Admin, _: Request) -> Result<Answer> {
    let all = admin.accounts.list(AccountKind::Application);
    Answer::items(all.iter().map(|(id, account)| Application::new(id, account)))
}

async fn application(admin: &Admin, request: Request) -> Result<Answer> {
    let id = request.path_part("appid");
    match admin.accounts.find(AccountKind::Application, &id) {
        Some(account) => Answer::data(&Application::new(&id, &account)),
        None => Answer::data(&json!({})),
    }
}

async fn add_application(admin: &Admin, request: Request) -> Result<Answer> {
    let mut json: ApplicationJson = request.body()?;
    let (id, given) = (json.app_id.take().unwrap_or_default(), json.secret.take().filter(|secret| !secret.is_empty()));
    // The default secret also opens applications of the platform.
    let default = admin.accounts.default_application_secret().filter(|_| json.tenant.is_none());
    let secret = given.or(default).unwrap_or_else(random_secret);
    write(admin, AccountKind::Application, &id, json.into_change(Some(secret.clone()), Policy::Add)?, Policy::Add)
        .await?;
    Answer::data(&NewSecret { secret })
}

async fn update_application(admin: &Admin, request: Request) -> Result<Answer> {
    let mut json: ApplicationJson = request.body()?;
    let secret = json.secret.take();
    let change = json.into_change(secret, Policy::Change)?;
    write(admin, AccountKind::Application, &request.path_part("appid"), change, Policy::Change).await
}

async fn delete_application(admin: &Admin, request: Request) -> Result<Answer> {
    let id = request.path_part("appid");
    let is_known = admin.accounts.find(AccountKind::Application, &id).is_some();
    // The removal is written in any case, as another node may have an application that has not arrived here.
    admin.accounts.remove(AccountKind::Application, &id).await?;
    if is_known { Answer::ok() } else { Err(Refusal::not_found(format!("there is no application {id}"))) }
}

async fn users(admin: &Admin, _: Request) -> Result<Answer> {
    let all = admin.accounts.list(AccountKind::User);
    let user = |(username, Account { description: tags, role, tenant, .. })| User { username, tags, role, tenant };
    Answer::items(all.into_iter().map(user))
}

async fn add_user(admin: &Admin, request: Request) -> Result<Answer> {
    let mut json: UserJson = request.body()?;
    let (Some(name), password @ Some(_)) = (json.username.take(), json.password.take()) else {
        return Err(Refusal::emqx4_message("Username or password undefined"));
    };
    write(admin, AccountKind::User, &name, json.into_change(password), Policy::Add).await
}

async fn update_user(admin: &Admin, request: Request) -> Result<Answer> {
    let (name, change) = (request.path_part("username"), request.body::<UserJson>()?.into_change(None));
    if !request.owns_node() {
        admin.accounts.check_demotion(&name, &change)?;
    }
    write(admin, AccountKind::User, &name, change, Policy::Change).await
}

async fn delete_user(admin: &Admin, request: Request) -> Result<Answer> {
    let name = request.path_part("username");
    if name == "admin" && !request.owns_node() {
        return Err(Refusal::emqx4_message("Cannot delete admin"));
    }
    if admin.accounts.find(AccountKind::User, &name).is_none() {
        return Err(Refusal::emqx4_message("Username Not Found"));
    }
    if !request.owns_node() {
        admin.accounts.check_other_administrator(&name)?;
    }
    admin.accounts.remove(AccountKind::User, &name).await?;
    Answer::ok()
}

async fn change_password(admin: &Admin, request: Request) -> Result<Answer> {
    let (name, json) = (request.path_part("username"), request.body::<PasswordJson>()?);
    let _turn = if request.namespace.is_by_tenant() { Some(TENANT_HASHING.lock().await) } else { None };
    let is_reachable = |account: &Account| request.namespace.includes(account.tenant.as_deref());
    let before = admin.accounts.find(AccountKind::User, &name).filter(is_reachable);
    let hash = before.ok_or_else(|| Refusal::emqx4_message("Username Not Found"))?.hash;
    let may_reset = request.caller.role == Role::Administrator && !request.namespace.is_by_tenant();
    let resets_other = may_reset && json.old_pwd.is_none() && name != request.caller.name;
    let (is_reset, old) = (resets_other || request.owns_node(), json.old_pwd.unwrap_or_default());
    if !is_reset && !run_blocking(move || passwords::verify(&hash, old.as_bytes())).await? {
        return Err(Refusal::emqx4_message("Username/Password error"));
    }
    let change = AccountChange::of_secret(AccountSecret::Password(json.new_pwd));
    write(admin, AccountKind::User, &name, change, Policy::Change).await
}
