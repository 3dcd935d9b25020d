//! Rights of clients and users to publish and subscribe (the ACL of `emqx_ctl acl`), and the cache of their decisions.

use std::future::Future;
use std::sync::Arc;

use auth::{AclEntry, Action, Kind, Restriction, is_name};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use super::answer::{Answer, Done};
use super::endpoint::{Endpoint, endpoint_table};
use super::openapi::OneOrMore;
use super::page::{Listing, Page};
use super::refusal::{Code, Refusal, Result};
use super::request::{self, Request, Scope};

pub(super) fn endpoints<N: Acl>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/acl" rights, "Lists the rights that were granted or denied by command. Filters: clientid, username, topic, action, access, _like_clientid, _like_username." -> Listing<ListedRight> where FILTERS;
        GET "/api/v4/acl/{kind}" rights, "Lists the rights of client ids (clientid), of users (username) or of everybody ($all)." -> Listing<ListedRight> where FILTERS;
        GET "/api/v4/acl/{kind}/{name}" rights, "Lists the rights of one client id or user." -> Listing<ListedRight> where FILTERS;
        POST "/api/v4/acl" grant, "Grants or denies a right. Fields: clientid or username (neither means everybody), topic, action (pub, sub, pubsub), access (allow, deny), and to restrict it qos and retain; or a list of them." (OneOrMore<RightJson>) -> OneOrMore<GrantedRight>;
        DELETE "/api/v4/acl/$all/topic/{topic}" revoke, "Removes a right of everybody." -> Done;
        DELETE "/api/v4/acl/{kind}/{name}/topic/{topic}" revoke, "Removes a right of a client id or user." -> Done;
        DELETE "/api/v4/acl-cache" clear_cache, "Clears the ACL caches on all nodes." -> Done;
        DELETE "/api/v4/nodes/{node}/acl-cache" clear_cache, "Clears the ACL caches on one node." -> Done;
        GET "/api/v4/clients/{clientid}/acl_cache" cache, "Lists the cached decisions about one client, on any node. Rules that hold for all topics need no cache." -> Vec<CachedDecision>;
        DELETE "/api/v4/clients/{clientid}/acl_cache" clear_cache, "Clears the ACL cache of one client, on any node." -> Done;
    }
}

/// Rights are the same on all nodes of the cluster.
pub trait Acl: Send + Sync + 'static {
    /// All rights, those of one kind of holder, or those of one holder.
    fn rights(
        &self,
        kind: Option<Kind>,
        name: Option<String>,
        page: Page,
    ) -> impl Future<Output = Result<Listing<RightJson>>> + Send;

    /// Grants or denies a right.
    fn add_right(&self, right: RightJson) -> impl Future<Output = Result<()>> + Send;

    /// Removes a right. Returns false if there was none.
    fn delete_right(
        &self,
        kind: Kind,
        name: String,
        topic: String,
    ) -> impl Future<Output = Result<bool>> + Send;

    /// The cached decisions about a client, on any node; `None` if there is no such client.
    fn acl_cache(&self, clientid: String)
    -> impl Future<Output = Result<Option<Vec<CachedDecision>>>> + Send;

    /// Clears the cached decisions of one client or of all. Returns false if there is no such client.
    fn clear_acl_cache(
        &self,
        scope: Scope,
        clientid: Option<String>,
    ) -> impl Future<Output = Result<bool>> + Send;
}

/// `GET /clients/ID/acl_cache`.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct CachedDecision {
    /// `publish`, `subscribe`.
    pub access: String,
    pub topic: String,
    /// `allow`, `deny`.
    pub result: String,
    /// Milliseconds since 1970.
    pub updated_time: u64,
}

/// `GET /acl`: a right of a client id or user. With neither it is a right of everybody.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct RightJson {
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub clientid: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none", default)]
    pub username: Option<String>,
    pub topic: String,
    pub action: Action,
    /// `allow`, `deny`.
    pub access: String,
    #[serde(flatten)]
    pub only: Restriction,
}

impl RightJson {
    pub fn new(kind: Kind, name: &str, right: &AclEntry) -> RightJson {
        let name = || Some(name.to_owned());
        RightJson {
            clientid: (kind == Kind::ClientId).then(name).flatten(),
            username: (kind == Kind::Username).then(name).flatten(),
            topic: right.topic.clone(),
            action: right.action,
            access: if right.allow { "allow" } else { "deny" }.to_owned(),
            only: right.only.clone(),
        }
    }

    /// Kind and name of the client id or user that has the right. The name of everybody is empty.
    pub fn holder(&self) -> (Kind, &str) {
        match (&self.clientid, &self.username) {
            (Some(id), _) => (Kind::ClientId, id),
            (None, Some(name)) => (Kind::Username, name),
            (None, None) => (Kind::All, ""),
        }
    }
}

/// A right in a list. Like in 4.4, everybody has a name there.
#[derive(Serialize, JsonSchema)]
struct ListedRight {
    #[serde(flatten)]
    right: RightJson,
    /// `$all`, if it is a right of everybody.
    #[serde(skip_serializing_if = "Option::is_none")]
    all: Option<&'static str>,
}

/// The result for a right of a request.
#[derive(Serialize, JsonSchema)]
struct GrantedRight {
    /// The fields of the right as they were sent, and `all` if it is for everybody.
    #[serde(flatten)]
    fields: Map<String, Value>,
    /// `ok`, or for example `{error,action}`.
    result: String,
}

impl GrantedRight {
    fn new(item: &Value, outcome: &Result<()>) -> GrantedRight {
        let names = ["clientid", "username", "topic", "action", "access", "qos", "retain"];
        let mut fields: Map<_, _> =
            names.into_iter().filter_map(|name| Some((name.to_owned(), item.get(name)?.clone()))).collect();
        for name in ["topic", "action", "access"] {
            fields.entry(name).or_insert("undefined".into());
        }
        if is_for_all(item) {
            fields.insert("all".to_owned(), "$all".into());
        }
        let result = match outcome {
            Ok(()) => "ok".to_owned(),
            Err(refusal) => {
                format!("{{error,{}}}", invalid_field(item).map_or(&*refusal.error, |(field, _)| field))
            }
        };
        GrantedRight { fields, result }
    }

    /// The refusal of a single right in 4.4: an Erlang map.
    fn into_refusal(mut self) -> Refusal {
        self.fields.insert("result".to_owned(), self.result.into());
        self.fields.sort_keys();
        let pair = |(name, value): (&String, &Value)| match value.as_str() {
            Some("undefined") => format!("{name} => undefined"),
            Some("$all") => format!("{name} => '$all'"),
            Some("") => format!("{name} => <<>>"),
            Some(_) => format!("{name} => <<{value}>>"),
            None => format!("{name} => {value}"),
        };
        Refusal::classic(format!(
            "{{add,#{{{}}}}}",
            self.fields.iter().map(pair).collect::<Vec<_>>().join(",")
        ))
    }
}

/// A name that is `null` does not mean everybody: it is an unset variable of a script.
fn is_for_all(item: &Value) -> bool {
    item.get("clientid").is_none() && item.get("username").is_none()
}

/// Returns the first invalid part of a right by its name in 4.4, with a sentence.
fn invalid_field(item: &Value) -> Option<(&'static str, &'static str)> {
    let text = |name: &str| item[name].as_str().unwrap_or_default();
    let has_holder = is_for_all(item) || is_name(text("clientid")) || is_name(text("username"));
    // A misspelt `username` or `clientid` must not give the right to everybody.
    let is_misspelt =
        |name: &String| ["user", "client", "login", "who"].iter().any(|it| name.to_lowercase().contains(it));
    let means_one = is_for_all(item) && item.as_object().is_some_and(|fields| fields.keys().any(is_misspelt));
    let checks = [
        (!means_one, "login", "the field for the name is username or clientid"),
        (has_holder, "login", "a name of 1 to 65535 bytes without NUL is needed"),
        (!text("topic").is_empty(), "topic", "a topic filter is needed"),
        (["pub", "sub", "pubsub"].contains(&text("action")), "action", "action is pub, sub or pubsub"),
        (["allow", "deny"].contains(&text("access")), "access", "access is allow or deny"),
    ];
    checks.into_iter().find(|(is_valid, ..)| !is_valid).map(|(_, field, sentence)| (field, sentence))
}

fn parse_holder(word: &str) -> Result<Kind> {
    match word {
        "clientid" => Ok(Kind::ClientId),
        "username" => Ok(Kind::Username),
        "$all" => Ok(Kind::All),
        _ => Err(Refusal::bad_parameter(format!("{word} is none of clientid, username, $all"))),
    }
}

async fn rights<N: Acl>(node: Arc<N>, request: Request) -> Result<Answer> {
    let kind = request.optional_path_part("kind").map(|word| parse_holder(&word)).transpose()?;
    let name = request.optional_path_part("name");
    let is_list_of_4_4 = request.is_classic() && kind.is_some() && name.is_none();
    let page = if is_list_of_4_4 { request.page_of(CLASSIC_LIMIT)? } else { request.page()? };
    let is_filtered = FILTERS.iter().any(|filter| request.query(filter).is_some());
    if !is_filtered {
        let Listing { items, count, silent } = node.rights(kind, name, page).await?;
        let items = items.into_iter().map(listed).collect();
        return Answer::list(&Listing { items, count, silent }, page);
    }
    let all = node.rights(kind, name, Page { page: 1, limit: usize::MAX }).await?.items;
    let is_wanted = |right: &ListedRight| is_wanted(&json!(right), &request);
    let found: Vec<ListedRight> = all.into_iter().map(listed).filter(is_wanted).collect();
    Answer::list(&page.of(found.into_iter()), page)
}

/// Default of `_limit` for the rights of one kind of holder, as in 4.4.
const CLASSIC_LIMIT: usize = 50;

/// Fields that select rights, and parts of names.
const FILTERS: [&str; 7] =
    ["clientid", "username", "topic", "action", "access", "_like_clientid", "_like_username"];

fn is_wanted(right: &Value, request: &Request) -> bool {
    FILTERS.iter().all(|filter| {
        let Some(wanted) = request.query(filter) else { return true };
        match filter.strip_prefix("_like_") {
            Some(field) => right[field].as_str().is_some_and(|text| text.contains(wanted)),
            None => right[*filter] == wanted,
        }
    })
}

fn listed(right: RightJson) -> ListedRight {
    let all = (right.holder().0 == Kind::All).then_some("$all");
    ListedRight { right, all }
}

async fn grant<N: Acl>(node: Arc<N>, request: Request) -> Result<Answer> {
    let Some(items) = request.items()? else {
        let item: Value = request.body()?;
        let outcome = grant_one(&*node, &item).await;
        let granted = GrantedRight::new(&item, &outcome);
        return match outcome {
            Ok(()) if request.is_classic() => Answer::data(&granted),
            Ok(()) => Answer::ok(),
            Err(_) if request.is_classic() && invalid_field(&item).is_some() => Err(granted.into_refusal()),
            Err(refusal) => Err(refusal),
        };
    };
    let mut results = Vec::new();
    for item in items {
        results.push(GrantedRight::new(&item, &grant_one(&*node, &item).await));
    }
    // As in 4.4, the last one comes first.
    results.reverse();
    Answer::data(&results)
}

async fn grant_one<N: Acl>(node: &N, item: &Value) -> Result<()> {
    if let Some((_, sentence)) = invalid_field(item) {
        return Err(Refusal::bad_parameter(sentence));
    }
    let right: RightJson = request::item(item.clone())?;
    if right.clientid.is_some() && right.username.is_some() {
        return Err(Refusal::bad_parameter("either clientid or username"));
    }
    if right.topic.contains('\0') || mqtt::topic::ParsedFilter::parse(&right.topic, None).is_none() {
        return Err(Refusal::new(Code::BadTopic, "bad_topic", format!("{} is no topic filter", right.topic)));
    }
    if right.action == Action::Sub && right.only.retain.is_some() {
        return Err(Refusal::bad_parameter("only a right to publish can depend on the retain flag"));
    }
    node.add_right(right).await
}

async fn revoke<N: Acl>(node: Arc<N>, request: Request) -> Result<Answer> {
    let kind = request.optional_path_part("kind").map_or(Ok(Kind::All), |word| parse_holder(&word))?;
    match node.delete_right(kind, request.path_part("name"), request.path_part("topic")).await? {
        true => Answer::ok(),
        false => Err(Refusal::new(Code::BadParameter, "not_found", "there is no such right")),
    }
}

async fn cache<N: Acl>(node: Arc<N>, request: Request) -> Result<Answer> {
    let clientid = request.path_part("clientid");
    match node.acl_cache(clientid.clone()).await? {
        Some(decisions) => Answer::data(&decisions),
        None => Err(Refusal::no_client(&clientid)),
    }
}

async fn clear_cache<N: Acl>(node: Arc<N>, request: Request) -> Result<Answer> {
    let clientid = request.optional_path_part("clientid");
    if node.clear_acl_cache(request.scope(), clientid.clone()).await? {
        return Answer::ok();
    }
    Err(Refusal::no_client(&clientid.unwrap_or_default()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server, check_endpoints};

    impl Acl for FakeNode {
        async fn rights(&self, _: Option<Kind>, _: Option<String>, page: Page) -> Result<Listing<RightJson>> {
            let (topic, only) = ("t/#".into(), Restriction::default());
            let denied = AclEntry { topic, action: Action::PubSub, allow: false, only, created_at: 0 };
            let right = |kind, name| RightJson::new(kind, name, &denied);
            Ok(page.of([right(Kind::Username, "joe"), right(Kind::All, "")].into_iter()))
        }

        async fn add_right(&self, right: RightJson) -> Result<()> {
            self.record(format!("right {right:?}"));
            Ok(())
        }

        async fn delete_right(&self, _: Kind, _: String, topic: String) -> Result<bool> {
            Ok(topic != "none")
        }

        async fn acl_cache(&self, clientid: String) -> Result<Option<Vec<CachedDecision>>> {
            let decision = CachedDecision {
                access: "publish".into(),
                topic: "t".into(),
                result: "deny".into(),
                updated_time: 1_582_249_657_000,
            };
            Ok((clientid == "c1").then(|| vec![decision]))
        }

        async fn clear_acl_cache(&self, _: Scope, clientid: Option<String>) -> Result<bool> {
            Ok(clientid.is_none_or(|id| id == "c1"))
        }
    }

    #[test]
    fn rights_can_be_selected() {
        let server = Server::start(FakeNode::default());
        let count = |query: &str| server.get(&format!("/api/v4/acl?{query}"))["meta"]["count"].clone();
        assert_eq!(
            [count("topic=t%2F%23"), count("_like_username=jo&access=deny"), count("access=allow")],
            [2, 1, 0]
        );
        assert_eq!(server.get("/api/v4/acl/$all")["data"][1]["all"], "$all");
    }

    #[test]
    fn every_endpoint_answers() {
        let right = json!({
            "clientid": "c1", "topic": "t", "action": "pub", "access": "allow",
            "kind": "username", "name": "joe", "node": "self"
        });
        check_endpoints(&endpoints(), right);
    }
}
