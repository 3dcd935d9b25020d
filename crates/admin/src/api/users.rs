//! Passwords of users and client ids.

use std::collections::BTreeMap;
use std::future::Future;
use std::sync::Arc;

use auth::{Kind, is_name};
use emqx4::lenient;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::answer::{Answer, Done};
use super::endpoint::{Endpoint, endpoint_table};
use super::openapi::{OneOrMore, OrDone, OrNothing};
use super::page::{Listing, Page};
use super::refusal::{Code, Refusal, Result};
use super::request::{self, Request};

pub(super) fn endpoints<N: Users>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/auth_clientid" |node, request| list(node, Kind::ClientId, request), "Lists the client ids that have a password. Filters: clientid, _like_clientid." -> Listing<UserJson> where ["clientid", "_like_clientid"];
        GET "/api/v4/auth_clientid/{name}" |node, request| one(node, Kind::ClientId, request), "Returns one client id that has a password." -> OrNothing<UserJson>;
        POST "/api/v4/auth_clientid" |node, request| add(node, Kind::ClientId, request), "Adds a password for a client id. Fields: clientid, password, or password_hash as exported by EMQ X 4.4; or a list of them." (OneOrMore<NewUser>) -> OrDone<BTreeMap<String, String>>;
        PUT "/api/v4/auth_clientid/{name}" |node, request| update(node, Kind::ClientId, request), "Changes the password of a client id. Fields: password." (SecretJson) -> Done;
        DELETE "/api/v4/auth_clientid/{name}" |node, request| delete(node, Kind::ClientId, request), "Removes the password of a client id." -> Done;
        GET "/api/v4/auth_username" |node, request| list(node, Kind::Username, request), "Lists the users. Filters: username, _like_username." -> Listing<UserJson> where ["username", "_like_username"];
        GET "/api/v4/auth_username/{name}" |node, request| one(node, Kind::Username, request), "Returns one user." -> OrNothing<UserJson>;
        POST "/api/v4/auth_username" |node, request| add(node, Kind::Username, request), "Adds a user. Fields: username, password, or password_hash as exported by EMQ X 4.4; or a list of them." (OneOrMore<NewUser>) -> OrDone<BTreeMap<String, String>>;
        PUT "/api/v4/auth_username/{name}" |node, request| update(node, Kind::Username, request), "Changes the password of a user. Fields: password." (SecretJson) -> Done;
        DELETE "/api/v4/auth_username/{name}" |node, request| delete(node, Kind::Username, request), "Removes a user." -> Done;
    }
}

/// Users are the same on all nodes of the cluster. Their kind is a client id or a user name.
pub trait Users: Send + Sync + 'static {
    /// The users of one kind whose names contain a text, sorted by name.
    fn users(
        &self,
        kind: Kind,
        part: &str,
        page: Page,
    ) -> impl Future<Output = Result<Listing<UserJson>>> + Send;

    /// Adds a user. Returns false if it exists already.
    fn add_user(&self, kind: Kind, name: String, secret: Secret)
    -> impl Future<Output = Result<bool>> + Send;

    /// Changes the secret of a user. Returns false if there is no such user.
    fn update_user(
        &self,
        kind: Kind,
        name: String,
        secret: Secret,
    ) -> impl Future<Output = Result<bool>> + Send;

    /// Removes a user. Returns false if there was none.
    fn delete_user(&self, kind: Kind, name: String) -> impl Future<Output = Result<bool>> + Send;
}

/// The secret of a user, as a request states it.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    Password(String),
    /// A password with which the user may also log in by SCRAM.
    Scram(String),
    /// Salt and hash as exported by EMQ X 4.4.
    Exported(Vec<u8>),
}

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

/// Returns the field of that kind, or else the other one.
fn name_field<'a>(kind: Kind, username: &'a Value, clientid: &'a Value) -> &'a Value {
    let (own, other) = if kind == Kind::ClientId { (clientid, username) } else { (username, clientid) };
    if own.is_null() { other } else { own }
}

/// Returns the name if a user, client id or address may have it.
pub(super) fn valid_name(name: &str) -> Result<&str> {
    let message = "a name of 1 to 65535 bytes without NUL is needed";
    if is_name(name) { Ok(name) } else { Err(Refusal::bad_parameter(message)) }
}

async fn list<N: Users>(node: Arc<N>, kind: Kind, request: Request) -> Result<Answer> {
    let page = request.page()?;
    let (name, part) = (request.query(kind.word()), request.query(&format!("_like_{}", kind.word())));
    // As in 4.4, a whole name overrides a part.
    let listing = match name {
        Some(name) => page.of(find(&*node, kind, name).await?.into_iter()),
        None => node.users(kind, part.unwrap_or_default(), page).await?,
    };
    if request.is_classic() && name.or(part).is_some() {
        Answer::filtered_list(&listing, page)
    } else {
        Answer::list(&listing, page)
    }
}

async fn one<N: Users>(node: Arc<N>, kind: Kind, request: Request) -> Result<Answer> {
    match find(&*node, kind, &request.path_part("name")).await? {
        Some(user) => Answer::data(&user),
        None => Answer::data(&json!({})),
    }
}

async fn find<N: Users>(node: &N, kind: Kind, name: &str) -> Result<Option<UserJson>> {
    let all = node.users(kind, name, Page { page: 1, limit: usize::MAX }).await?.items;
    Ok(all
        .into_iter()
        .find(|user| [&user.username, &user.clientid].into_iter().flatten().any(|one| one == name)))
}

async fn add<N: Users>(node: Arc<N>, kind: Kind, request: Request) -> Result<Answer> {
    let Some(items) = request.items()? else {
        add_one(&*node, kind, request.body()?).await?;
        return Answer::ok();
    };
    let mut results = Map::new();
    for item in items {
        let name =
            name_field(kind, &item["username"], &item["clientid"]).as_str().unwrap_or("undefined").to_owned();
        let result = match add_one(&*node, kind, item).await {
            Ok(()) => "ok".to_owned(),
            Err(refusal) if request.is_classic() => format!("{{error,{}}}", refusal.error),
            Err(refusal) => refusal.error,
        };
        results.entry(name).or_insert(result.into());
    }
    Answer::data(&results)
}

async fn add_one<N: Users>(node: &N, kind: Kind, item: Value) -> Result<()> {
    let user: NewUser = request::item(item)?;
    let name = valid_name(name_field(kind, &user.username, &user.clientid).as_str().unwrap_or_default());
    let name = name.map_err(|refusal| Refusal::new(Code::Unnumbered, "login", refusal.message))?;
    if node.add_user(kind, name.to_owned(), user.secret.secret()?).await? {
        return Ok(());
    }
    Err(Refusal::new(Code::BadParameter, "existed", format!("there is a {} {name} already", kind.word())))
}

async fn update<N: Users>(node: Arc<N>, kind: Kind, request: Request) -> Result<Answer> {
    let secret = request.body::<SecretJson>()?.secret()?;
    let name = request.path_part("name");
    if node.update_user(kind, name.clone(), secret).await? {
        return Answer::ok();
    }
    Err(Refusal::new(Code::BadParameter, "noexisted", format!("there is no {} {name}", kind.word())))
}

async fn delete<N: Users>(node: Arc<N>, kind: Kind, request: Request) -> Result<Answer> {
    match node.delete_user(kind, request.path_part("name")).await? {
        true => Answer::ok(),
        false => Err(Refusal::new(Code::BadParameter, "not_found", "there is no such user")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    /// There is one user, `joe`.
    impl Users for FakeNode {
        async fn users(&self, kind: Kind, part: &str, page: Page) -> Result<Listing<UserJson>> {
            let joe = UserJson::new(kind, "joe", 1_582_249_657_001);
            Ok(page.of([joe].into_iter().filter(|_| "joe".contains(part)).collect::<Vec<_>>().into_iter()))
        }

        async fn add_user(&self, _: Kind, name: String, _: Secret) -> Result<bool> {
            Ok(name != "joe")
        }

        async fn update_user(&self, _: Kind, name: String, _: Secret) -> Result<bool> {
            Ok(name == "joe")
        }

        async fn delete_user(&self, _: Kind, name: String) -> Result<bool> {
            Ok(name == "joe")
        }
    }

    #[test]
    fn several_users_can_be_added_at_once() {
        let server = Server::start(FakeNode::default());
        let list = r#"[{"username": "ann", "password": "x"}, {"username": "joe", "password": "x"}]"#;
        let (_, answer) = server.send("POST", "/api/v4/auth_username", list);
        assert_eq!(answer["data"], json!({"ann": "ok", "joe": "existed"}));
        assert_eq!(server.get("/api/v4/auth_username/joe")["data"]["created_at"], 1_582_249_657_001_u64);
        assert_eq!(server.get("/api/v4/auth_username/jo")["data"], json!({}));
        assert_eq!(server.get("/api/v4/auth_username?_like_username=x")["data"], json!([]));
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({"clientid": "c1", "password": "x", "name": "joe"}));
    }
}
