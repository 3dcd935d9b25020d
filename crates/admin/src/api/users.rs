//! Passwords of users and client ids.

use std::collections::BTreeMap;

use auth::passwords::RANDOM_PASSWORD_BYTES_MIN;
use auth::{Kind, User, is_valid_name};
use config::UserHash;
use emqx4::lenient;
use management::Admin;
use management::access::user_owners::UserFields;
use management::access::users::{Secret, UserStore};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::rest::schema::{ObjectOrEmpty, OneOrMore, OptionalData};
use crate::rest::{Answer, Code, Done, Endpoint, Listing, Refusal, Request, Result, endpoint_table, request};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/auth_clientid" [Tenants] list(Kind::ClientId), "Lists the client ids that have a password. Filters: clientid, _like_clientid, group." -> Listing<UserJson> where ["clientid", "_like_clientid", "group"];
    GET "/api/v4/auth_clientid/{name}" [Tenants] one(Kind::ClientId), "Returns one client id that has a password." -> ObjectOrEmpty<UserJson> where ["group"];
    POST "/api/v4/auth_clientid" [Tenants] add(Kind::ClientId), "Adds a password for a client id. Fields: clientid, password, or password_hash as exported by EMQ X 4.4, is_superuser, tenant, is_platform; or a list of them." (OneOrMore<NewUser>) -> OptionalData<BTreeMap<String, String>> where ["group"];
    PUT "/api/v4/auth_clientid/{name}" [Tenants] update(Kind::ClientId), "Changes the password of a client id. Fields: password, is_superuser." (SecretJson) -> Done where ["group"];
    DELETE "/api/v4/auth_clientid/{name}" [Tenants] delete(Kind::ClientId), "Removes the password of a client id." -> Done where ["group"];
    GET "/api/v4/auth_username" [Tenants] list(Kind::Username), "Lists the users. Filters: username, _like_username, group." -> Listing<UserJson> where ["username", "_like_username", "group"];
    GET "/api/v4/auth_username/{name}" [Tenants] one(Kind::Username), "Returns one user." -> ObjectOrEmpty<UserJson> where ["group"];
    POST "/api/v4/auth_username" [Tenants] add(Kind::Username), "Adds a user. Fields: username, password, or password_hash as exported by EMQ X 4.4, is_superuser, tenant, is_platform; or a list of them." (OneOrMore<NewUser>) -> OptionalData<BTreeMap<String, String>> where ["group"];
    PUT "/api/v4/auth_username/{name}" [Tenants] update(Kind::Username), "Changes the password of a user. Fields: password, is_superuser." (SecretJson) -> Done where ["group"];
    DELETE "/api/v4/auth_username/{name}" [Tenants] delete(Kind::Username), "Removes a user." -> Done where ["group"];
};

/// `GET /auth_username`, `GET /auth_clientid`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct UserJson {
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub username: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub clientid: Option<String>,
    pub created_at_ms: u64,
    /// The same, by its name in 4.4.
    #[serde(default)]
    pub created_at: u64,
    /// Only listed if it is true.
    #[serde(skip_serializing_if = "std::ops::Not::not", default)]
    pub is_superuser: bool,
    /// The only client id with which the user may log in.
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub bound_clientid: Option<String>,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tenant: Option<String>,
    /// Only listed if it is true.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_platform: bool,
}

impl UserJson {
    pub fn new(kind: Kind, name: &str, user: &User) -> UserJson {
        let (created_at, is_superuser, bound_clientid) = (user.created_at, user.is_superuser, user.client_id.clone());
        let name = |of| (kind == of).then(|| name.to_owned());
        let (username, clientid) = (name(Kind::Username), name(Kind::ClientId));
        UserJson {
            username,
            clientid,
            created_at_ms: created_at,
            created_at,
            is_superuser,
            bound_clientid,
            tenant: user.tenant.clone(),
            is_platform: user.is_platform,
        }
    }
}

#[derive(Deserialize, JsonSchema)]
struct NewUser {
    #[serde(default)]
    #[schemars(with = "String")]
    username: Value,
    /// In place of `username`, for a client id.
    #[serde(default)]
    #[schemars(with = "String")]
    clientid: Value,
    #[serde(flatten)]
    secret: SecretJson,
}

#[derive(Deserialize, JsonSchema)]
struct SecretJson {
    #[schemars(with = "Option<String>")]
    password: Option<Value>,
    /// The user may also log in by SCRAM-SHA-256 and SCRAM-SHA-512. A new password keeps this.
    #[serde(default)]
    scram: bool,
    /// The password comes from a random generator. With at least 32 bytes it then gets no slow hash.
    #[serde(default)]
    password_is_random: bool,
    /// Base64 of the bytes that 4.4 stores.
    password_hash: Option<String>,
    /// The ACL does not apply to a superuser. A change of this alone needs no password, and a new password keeps it.
    #[schemars(with = "Option<bool>")]
    is_superuser: Option<Value>,
    /// The tenant of the user's clients. A change without it keeps the tenant.
    tenant: Option<String>,
    /// The clients may use the topics of all tenants. Only a user without a tenant can have this.
    is_platform: Option<bool>,
}

impl SecretJson {
    /// Scripts for 4.4 send whole rows of their tables, so no value is refused. Only `true` makes a superuser.
    fn is_superuser(&self) -> Option<bool> {
        let value = self.is_superuser.as_ref()?;
        let is_false = *value == 0 || value.as_str().is_some_and(|it| it == "0" || it.eq_ignore_ascii_case("false"));
        value.as_bool().or(is_false.then_some(false))
    }

    fn fields(&self) -> UserFields {
        UserFields { is_superuser: self.is_superuser(), tenant: self.tenant.clone(), is_platform: self.is_platform }
    }

    /// Returns the store with the hash that this password needs.
    fn choose_hash(&self, store: UserStore) -> UserStore {
        let bytes = self.password.as_ref().and_then(Value::as_str).map_or(0, str::len);
        let is_strong = self.password_is_random && bytes >= RANDOM_PASSWORD_BYTES_MIN;
        if is_strong { UserStore { hash: UserHash::Sha256, ..store } } else { store }
    }

    fn secret(self) -> Result<Secret> {
        match (self.password, self.password_hash) {
            (Some(Value::String(password)), None) if !password.is_empty() => {
                Ok(if self.scram { Secret::Scram(password) } else { Secret::Password(password) })
            }
            (None, Some(hash)) => lenient::base64(&hash)
                .map(Secret::Exported)
                .ok_or_else(|| Refusal::bad_parameter("password_hash is not base64")),
            _ => Err(Refusal::new(Code::Unnumbered, "password", "a password that is not empty is needed")),
        }
    }
}

/// Returns `username` or `clientid`, as `kind` selects. If that field is null, returns the other one.
fn name_field<'a>(kind: Kind, username: &'a Value, clientid: &'a Value) -> &'a Value {
    let (own, other) = if kind == Kind::ClientId { (clientid, username) } else { (username, clientid) };
    if own.is_null() { other } else { own }
}

/// Returns the name if it is valid for a user or a client id.
fn valid_name(name: &str) -> Result<&str> {
    let message = "a name of 1 to 65535 bytes without NUL is needed";
    if is_valid_name(name) { Ok(name) } else { Err(Refusal::bad_parameter(message)) }
}

/// Returns the users of the group that the query string names.
fn store_of(admin: &Admin, kind: Kind, request: &Request) -> Result<UserStore> {
    UserStore::of_known_group(&admin.node, &request.namespace, request.query("group").unwrap_or_default(), kind)
}

async fn list(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let (store, page) = (store_of(admin, kind, &request)?, request.page()?);
    let (name, part) = (request.query(kind.as_str()), request.query(&format!("_like_{}", kind.as_str())));
    let lists = admin.node.access_control().lists();
    // As in 4.4, the filter for the exact name overrides the `_like_` filter.
    let mut users: Vec<_> = match name {
        Some(name) => Vec::from_iter(lists.stored_user(&store.group, kind, name).map(|user| (name, user))),
        None => {
            lists.users_in(&store.group, kind).filter(|(name, _)| name.contains(part.unwrap_or_default())).collect()
        }
    };
    users.retain(|(_, user)| store.includes(user));
    let listing = page.select_from(users.into_iter()).map(|(name, user)| UserJson::new(kind, name, &user.decode()));
    if request.needs_emqx4_format() && name.or(part).is_some() {
        Answer::filtered_list(&listing, page)
    } else {
        Answer::list(&listing, page)
    }
}

async fn one(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let name = request.path_part("name");
    match store_of(admin, kind, &request)?.find(&admin.node, &name) {
        Some(user) => Answer::data(&UserJson::new(kind, &name, &user)),
        None => Answer::data(&json!({})),
    }
}

async fn add(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let store = store_of(admin, kind, &request)?;
    let Some(items) = request.items()? else {
        add_one(admin, &request, &store, request.body()?).await?;
        return Answer::ok();
    };
    let mut results = Map::new();
    for item in items {
        let name = name_field(kind, &item["username"], &item["clientid"]).as_str().unwrap_or("undefined").to_owned();
        let result = match add_one(admin, &request, &store, item).await {
            Ok(()) => "ok".to_owned(),
            Err(refusal) if request.needs_emqx4_format() => format!("{{error,{}}}", refusal.error),
            Err(refusal) => refusal.error,
        };
        results.entry(name).or_insert(result.into());
    }
    Answer::data(&results)
}

async fn add_one(admin: &Admin, request: &Request, store: &UserStore, item: Value) -> Result<()> {
    let user: NewUser = request::parse_item(item)?;
    let name = valid_name(name_field(store.kind, &user.username, &user.clientid).as_str().unwrap_or_default());
    let name = name.map_err(|refusal| Refusal::new(Code::Unnumbered, "login", refusal.message))?;
    let mut fields = user.secret.fields();
    // The query is not merged into the items of a list, whose users would then belong to the platform.
    fields.tenant = fields.tenant.or_else(|| request.query("tenant").map(str::to_owned));
    let store = user.secret.choose_hash(store.clone());
    let is_added = store.add(&admin.node, name, user.secret.secret()?, &fields).await?.is_some();
    let taken = format!("there is a {} {name} already", store.kind.as_str());
    if is_added { Ok(()) } else { Err(Refusal::new(Code::BadParameter, "existed", taken)) }
}

async fn update(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let change: SecretJson = request.body()?;
    let fields = change.fields();
    let keeps_secret = fields != UserFields::default() && change.password.is_none() && change.password_hash.is_none();
    let (store, name) = (change.choose_hash(store_of(admin, kind, &request)?), request.path_part("name"));
    let secret = if keeps_secret { None } else { Some(change.secret()?) };
    let unknown = Refusal::new(Code::BadParameter, "noexisted", format!("there is no {} {name}", kind.as_str()));
    let former = store.find(&admin.node, &name).and_then(|user| user.tenant);
    let has_moved = store.update(&admin.node, &name, secret, &fields).await?.ok_or(unknown)?.tenant != former;
    let warning = has_moved.then(|| management::access::moved_users::left_behind(&admin.node, former.as_deref()));
    Ok(Answer::ok()?.with_warnings(warning.as_slice()))
}

async fn delete(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let is_removed = store_of(admin, kind, &request)?.delete(&admin.node, &request.path_part("name")).await?;
    Answer::ok_if(is_removed, Refusal::new(Code::BadParameter, "not_found", "there is no such user"))
}
