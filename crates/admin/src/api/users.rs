//! Passwords of users and client ids.

use std::collections::BTreeMap;
use std::time::Duration;

use auth::passwords::LegacyHash;
use auth::{Kind, User};
use management::access::check_name;
use management::access::users::{Secret, UserChange, UserStore};
use management::{Admin, Policy};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::rest::schema::{ObjectOrEmpty, OneOrMore, OptionalData};
use crate::rest::{Answer, Code, Done, Endpoint, Listing, Refusal, Request, Result, endpoint_table, request};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/auth_clientid" [Tenants] list(Kind::ClientId), "Lists the client ids that have a password. Filters: clientid, _like_clientid, group." -> Listing<UserJson> where ["clientid", "_like_clientid", "group"];
    GET "/api/v4/auth_clientid/{name}" [Tenants] one(Kind::ClientId), "Returns one client id that has a password." -> ObjectOrEmpty<UserJson> where ["group"];
    POST "/api/v4/auth_clientid" [Tenants] add(Kind::ClientId), "Adds a password for a client id. Fields: clientid, password, or password_hash as exported by EMQ X 4.4, is_superuser, tenant, is_platform; or a list of them." (OneOrMore<NewUser>) -> OptionalData<BTreeMap<String, String>> where ["group"];
    PUT "/api/v4/auth_clientid/{name}" [Tenants] update(Kind::ClientId), "Changes the password of a client id. Fields: password, keep_old, is_superuser." (SecretJson) -> Done where ["group"];
    DELETE "/api/v4/auth_clientid/{name}" [Tenants] delete(Kind::ClientId), "Removes the password of a client id." -> Done where ["group"];
    GET "/api/v4/auth_username" [Tenants] list(Kind::Username), "Lists the users. Filters: username, _like_username, group." -> Listing<UserJson> where ["username", "_like_username", "group"];
    GET "/api/v4/auth_username/{name}" [Tenants] one(Kind::Username), "Returns one user." -> ObjectOrEmpty<UserJson> where ["group"];
    POST "/api/v4/auth_username" [Tenants] add(Kind::Username), "Adds a user. Fields: username, password, or password_hash as exported by EMQ X 4.4, is_superuser, tenant, is_platform; or a list of them." (OneOrMore<NewUser>) -> OptionalData<BTreeMap<String, String>> where ["group"];
    PUT "/api/v4/auth_username/{name}" [Tenants] update(Kind::Username), "Changes the password of a user. Fields: password, keep_old, is_superuser." (SecretJson) -> Done where ["group"];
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
    /// The end of an old password that still counts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub old_password_ends_at: Option<u64>,
}

impl UserJson {
    fn new(kind: Kind, name: &str, user: User) -> UserJson {
        let old_password_ends_at = user.valid_old_password().map(|old| old.until);
        let User { created_at, is_superuser, client_id: bound_clientid, tenant, is_platform, .. } = user;
        let [username, clientid] = [Kind::Username, Kind::ClientId].map(|of| (kind == of).then(|| name.to_owned()));
        let created_at_ms = created_at;
        UserJson {
            username,
            clientid,
            created_at_ms,
            created_at,
            is_superuser,
            bound_clientid,
            tenant,
            is_platform,
            old_password_ends_at,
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
    /// The time for which the present password counts beside the new one: seconds, or a text such as `7d`.
    keep_old: Option<Value>,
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

    /// Returns the change of a user. The change of a stored one needs no password if it has another field.
    fn into_change(self, name: String, legacy: LegacyHash, policy: Policy) -> Result<UserChange> {
        let (is_superuser, is_platform, tenant) = (self.is_superuser(), self.is_platform, self.tenant.map(Some));
        let has_fields = is_superuser.is_some() || is_platform.is_some() || tenant.is_some();
        let secret = match (self.password, self.password_hash) {
            (Some(Value::String(password)), None) if !password.is_empty() => {
                Some(Secret::password(password, self.password_is_random))
            }
            (None, Some(hash)) => Some(Secret::parse_hash(&hash, legacy)?),
            (None, None) if has_fields && policy == Policy::Change => None,
            _ => return Err(Refusal::new(Code::Unnumbered, "password", "a password that is not empty is needed")),
        };
        let scram = self.scram.then_some(true);
        let read_time = |time: Value| match time.as_u64() {
            Some(seconds) => Ok(Duration::from_secs(seconds)),
            None => config::human::age(time.as_str().unwrap_or_default())
                .map_err(|why| Refusal::bad_parameter(format!("keep_old: {why}"))),
        };
        let keep_old = self.keep_old.map(read_time).transpose()?;
        Ok(UserChange { name, secret, keep_old, scram, is_superuser, tenant, is_platform, bound_clientid: None })
    }
}

/// Returns `username` or `clientid`, as `kind` selects. If that field is null, returns the other one.
fn name_field<'a>(kind: Kind, username: &'a Value, clientid: &'a Value) -> &'a Value {
    let (own, other) = if kind == Kind::ClientId { (clientid, username) } else { (username, clientid) };
    if own.is_null() { other } else { own }
}

/// Returns the users of the group that the query string names.
fn store_of(admin: &Admin, kind: Kind, request: &Request) -> Result<UserStore> {
    UserStore::of_known_group(&admin.node, &request.namespace, request.query("group").unwrap_or_default(), kind)
}

async fn list(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let (store, page) = (store_of(admin, kind, &request)?, request.page()?);
    let (name, part) = (request.query(kind.as_str()), request.query(&format!("_like_{}", kind.as_str())));
    let lists = admin.node.access_control().lists();
    if name.or(part).is_none() && request.namespace.is_platform() {
        let users = lists.users_skipping(&store.group, kind, page.skip()).take(page.limit);
        let items = users.map(|(name, user)| UserJson::new(kind, name, user.decode())).collect();
        return Answer::list(&Listing { items, count: lists.user_count_in(&store.group, kind) }, page);
    }
    // As in 4.4, the filter for the exact name overrides the `_like_` filter.
    let mut users: Vec<_> = match name {
        Some(name) => Vec::from_iter(lists.stored_user(&store.group, kind, name).map(|user| (name, user))),
        None => {
            lists.users_in(&store.group, kind).filter(|(name, _)| name.contains(part.unwrap_or_default())).collect()
        }
    };
    users.retain(|(_, user)| store.includes(user));
    let listing = page.select_from(users.into_iter()).map(|(name, user)| UserJson::new(kind, name, user.decode()));
    Answer::filtered_list(&listing, page, request.needs_emqx4_format() && name.or(part).is_some())
}

async fn one(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let name = request.path_part("name");
    match store_of(admin, kind, &request)?.find(&admin.node, &name) {
        Some(user) => Answer::data(&UserJson::new(kind, &name, user)),
        None => Answer::data(&json!({})),
    }
}

async fn add(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let (node, store) = (&admin.node, store_of(admin, kind, &request)?);
    let legacy = LegacyHash::from_settings(&node.settings());
    let Some(items) = request.items()? else {
        store.write_one(node, new_user(kind, &request, legacy, request.body()?)?, Policy::Add).await?;
        return Answer::ok();
    };
    let (mut changes, mut parsed) = (Vec::new(), Vec::new());
    for item in items {
        let name = name_field(kind, &item["username"], &item["clientid"]).as_str().unwrap_or("undefined").to_owned();
        parsed.push((name, new_user(kind, &request, legacy, item).map(|change| changes.push(change))));
    }
    let (mut written, mut results) = (store.write_each(node, changes, Policy::Add).await?.into_iter(), Map::new());
    for (name, outcome) in parsed {
        let result = match outcome.and_then(|()| written.next().transpose()) {
            Ok(_) => "ok".to_owned(),
            Err(refusal) if request.needs_emqx4_format() => format!("{{error,{}}}", refusal.error),
            Err(refusal) => refusal.error,
        };
        results.entry(name).or_insert(result.into());
    }
    Answer::data(&results)
}

fn new_user(kind: Kind, request: &Request, legacy: LegacyHash, item: Value) -> Result<UserChange> {
    let NewUser { username, clientid, mut secret } = request::parse_item(item)?;
    let name = name_field(kind, &username, &clientid).as_str().unwrap_or_default();
    check_name(kind, name).map_err(|refusal| Refusal::new(Code::Unnumbered, "login", refusal.message))?;
    // The query is not merged into the items of a list, whose users would then belong to the platform.
    secret.tenant = secret.tenant.or_else(|| request.query("tenant").map(str::to_owned));
    secret.into_change(name.to_owned(), legacy, Policy::Add)
}

async fn update(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let (body, name): (SecretJson, _) = (request.body()?, request.path_part("name"));
    let (store, legacy) = (store_of(admin, kind, &request)?, LegacyHash::from_settings(&admin.node.settings()));
    let former = store.find(&admin.node, &name).and_then(|user| user.tenant);
    let change = body.into_change(name, legacy, Policy::Change)?;
    let has_moved = store.write_one(&admin.node, change, Policy::Change).await?.tenant != former;
    let warning = has_moved.then(|| management::access::moved_users::left_behind(&admin.node, former.as_deref()));
    Ok(Answer::ok()?.with_warnings(warning.as_slice()))
}

async fn delete(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let is_removed = store_of(admin, kind, &request)?.delete(&admin.node, &request.path_part("name")).await?;
    Answer::ok_if(is_removed, Refusal::new(Code::BadParameter, "not_found", "there is no such user"))
}
