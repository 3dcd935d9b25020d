//! Passwords of users and client ids.

use std::collections::BTreeMap;

use auth::{Kind, User, is_valid_name};
use emqx4::lenient;
use node::Node;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::access::records;
use crate::access::users::{self, Secret};
use crate::rest::schema::{ObjectOrEmpty, OneOrMore, OptionalData};
use crate::rest::{Answer, Code, Done, Endpoint, Listing, Page, Refusal, Request, Result, endpoint_table, request};
use crate::state::Admin;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/auth_clientid" list(Kind::ClientId), "Lists the client ids that have a password. Filters: clientid, _like_clientid." -> Listing<UserJson> where ["clientid", "_like_clientid"];
    GET "/api/v4/auth_clientid/{name}" one(Kind::ClientId), "Returns one client id that has a password." -> ObjectOrEmpty<UserJson>;
    POST "/api/v4/auth_clientid" add(Kind::ClientId), "Adds a password for a client id. Fields: clientid, password, or password_hash as exported by EMQ X 4.4; or a list of them." (OneOrMore<NewUser>) -> OptionalData<BTreeMap<String, String>>;
    PUT "/api/v4/auth_clientid/{name}" update(Kind::ClientId), "Changes the password of a client id. Fields: password." (SecretJson) -> Done;
    DELETE "/api/v4/auth_clientid/{name}" delete(Kind::ClientId), "Removes the password of a client id." -> Done;
    GET "/api/v4/auth_username" list(Kind::Username), "Lists the users. Filters: username, _like_username." -> Listing<UserJson> where ["username", "_like_username"];
    GET "/api/v4/auth_username/{name}" one(Kind::Username), "Returns one user." -> ObjectOrEmpty<UserJson>;
    POST "/api/v4/auth_username" add(Kind::Username), "Adds a user. Fields: username, password, or password_hash as exported by EMQ X 4.4; or a list of them." (OneOrMore<NewUser>) -> OptionalData<BTreeMap<String, String>>;
    PUT "/api/v4/auth_username/{name}" update(Kind::Username), "Changes the password of a user. Fields: password." (SecretJson) -> Done;
    DELETE "/api/v4/auth_username/{name}" delete(Kind::Username), "Removes a user." -> Done;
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
}

impl UserJson {
    pub fn new(kind: Kind, name: &str, created_at: u64) -> UserJson {
        let name = |of| (kind == of).then(|| name.to_owned());
        let (username, clientid) = (name(Kind::Username), name(Kind::ClientId));
        UserJson { username, clientid, created_at_ms: created_at, created_at }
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
    /// Base64 of the bytes that 4.4 stores.
    password_hash: Option<String>,
}

impl SecretJson {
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

/// Returns the name if it is valid for a user, a client id or an address.
pub(super) fn valid_name(name: &str) -> Result<&str> {
    let message = "a name of 1 to 65535 bytes without NUL is needed";
    if is_valid_name(name) { Ok(name) } else { Err(Refusal::bad_parameter(message)) }
}

async fn list(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let page = request.page()?;
    let (name, part) = (request.query(kind.as_str()), request.query(&format!("_like_{}", kind.as_str())));
    // As in 4.4, the filter for the exact name overrides the `_like_` filter.
    let listing = match name {
        Some(name) => page.select_from(find(&admin.node, kind, name).into_iter()),
        None => users_matching_substring(&admin.node, kind, part.unwrap_or_default(), page),
    };
    if request.needs_emqx4_format() && name.or(part).is_some() {
        Answer::filtered_list(&listing, page)
    } else {
        Answer::list(&listing, page)
    }
}

async fn one(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    match find(&admin.node, kind, &request.path_part("name")) {
        Some(user) => Answer::data(&user),
        None => Answer::data(&json!({})),
    }
}

fn find(node: &Node, kind: Kind, name: &str) -> Option<UserJson> {
    node.access_control().lists().user(kind, name).map(|user| UserJson::new(kind, name, user.created_at))
}

/// Returns a page of the users of one kind whose names contain `part`, sorted by name.
fn users_matching_substring(node: &Node, kind: Kind, part: &str, page: Page) -> Listing<UserJson> {
    let lists = node.access_control().lists();
    let matches = |(of, name, _): &(Kind, &str, &User)| *of == kind && name.contains(part);
    let all: Vec<_> = lists.users().into_iter().filter(matches).collect();
    page.select_from(all.into_iter().map(|(kind, name, user)| UserJson::new(kind, name, user.created_at)))
}

async fn add(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let Some(items) = request.items()? else {
        add_one(admin, kind, request.body()?).await?;
        return Answer::ok();
    };
    let mut results = Map::new();
    for item in items {
        let name = name_field(kind, &item["username"], &item["clientid"]).as_str().unwrap_or("undefined").to_owned();
        let result = match add_one(admin, kind, item).await {
            Ok(()) => "ok".to_owned(),
            Err(refusal) if request.needs_emqx4_format() => format!("{{error,{}}}", refusal.error),
            Err(refusal) => refusal.error,
        };
        results.entry(name).or_insert(result.into());
    }
    Answer::data(&results)
}

async fn add_one(admin: &Admin, kind: Kind, item: Value) -> Result<()> {
    let user: NewUser = request::parse_item(item)?;
    let name = valid_name(name_field(kind, &user.username, &user.clientid).as_str().unwrap_or_default());
    let name = name.map_err(|refusal| Refusal::new(Code::Unnumbered, "login", refusal.message))?;
    let secret = user.secret.secret()?;
    if !users::exists(&admin.node, kind, name) {
        return users::write(&admin.node, kind, name, secret).await;
    }
    Err(Refusal::new(Code::BadParameter, "existed", format!("there is a {} {name} already", kind.as_str())))
}

async fn update(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let secret = request.body::<SecretJson>()?.secret()?;
    let name = request.path_part("name");
    if users::exists(&admin.node, kind, &name) {
        users::write(&admin.node, kind, &name, secret).await?;
        return Answer::ok();
    }
    Err(Refusal::new(Code::BadParameter, "noexisted", format!("there is no {} {name}", kind.as_str())))
}

async fn delete(admin: &Admin, kind: Kind, request: Request) -> Result<Answer> {
    let (node, name) = (&admin.node, request.path_part("name"));
    let is_removed = records::remove(node, users::exists(node, kind, &name), User::key(kind, &name)).await?;
    Answer::ok_if(is_removed, Refusal::new(Code::BadParameter, "not_found", "there is no such user"))
}
