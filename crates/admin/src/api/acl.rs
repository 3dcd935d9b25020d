//! The ACL rules of `emqx_ctl acl`, and the cache of their decisions.

use auth::{AclEntry, Action, Kind, Restriction, is_valid_name};
use broker::access::{CachedAnswer, Operation, Verdict};
use management::Admin;
use management::access::acl;
use node::Node;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value, json};

use crate::rest::client_index::is_client_listed;
use crate::rest::schema::OneOrMore;
use crate::rest::{
    Answer, Code, Done, Endpoint, Listing, Refusal, Request, Result, Scope, endpoint_table, query, query_table, request,
};

/// The default of `_limit` if a request for ACL rules has only `_page`, as in 4.4. Without both, all rules are listed.
const CLASSIC_LIMIT: usize = 50;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/acl" [Tenants] rules, "Lists the ACL rules that were added by command. Filters: clientid, username, topic, action, access, _like_clientid, _like_username." -> Listing<ListedRule> where FILTERS;
    GET "/api/v4/acl/{kind}" [Tenants] rules, "Lists the ACL rules of client ids (clientid), of users (username) or of everybody ($all)." -> Listing<ListedRule> where FILTERS;
    GET "/api/v4/acl/{kind}/{name}" [Tenants] rules, "Lists the ACL rules of one client id or user." -> Listing<ListedRule> where FILTERS;
    POST "/api/v4/acl" [Tenants] grant, "Adds an ACL rule. Fields: clientid or username (neither means everybody), topic, action (pub, sub, pubsub), access (allow, deny), and to restrict it qos and retain; or a list of them." (OneOrMore<AclRule>) -> OneOrMore<GrantedRule>;
    DELETE "/api/v4/acl/$all/topic/{topic}" [Tenants] revoke, "Removes an ACL rule of everybody." -> Done;
    DELETE "/api/v4/acl/{kind}/{name}/topic/{topic}" [Tenants] revoke, "Removes an ACL rule of a client id or user." -> Done;
    DELETE "/api/v4/acl-cache" clear_cache, "Clears the ACL caches on all nodes." -> Done;
    DELETE "/api/v4/nodes/{node}/acl-cache" clear_cache, "Clears the ACL caches on one node." -> Done;
    GET "/api/v4/clients/{clientid}/acl_cache" [Tenants] cache, "Lists the cached decisions about one client, on any node. Rules that hold for all topics need no cache." -> Vec<CachedDecision>;
    DELETE "/api/v4/clients/{clientid}/acl_cache" [Tenants] clear_cache, "Clears the ACL cache of one client, on any node." -> Done;
};

query_table! {
    "AclCache" ReadCache(id: String) -> Option<Vec<CachedDecision>> = |admin| local_acl_cache(&admin.node, &id).await;
    /// Clears the cache of one client id, or of all.
    "CleanAclCache" ClearCache(id: Option<String>) -> bool = |admin| clear_local_acl_cache(&admin.node, id).await;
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
    #[serde(default)]
    pub qos: u8,
    /// The retain flag of the message. False for a subscription.
    #[serde(default)]
    pub retain: bool,
}

/// `GET /acl`: a rule of a client id or user. With neither it is a rule of everybody.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RightJson")]
pub struct AclRule {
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

impl AclRule {
    pub fn new(kind: Kind, name: &str, rule: &AclEntry) -> AclRule {
        let name = || Some(name.to_owned());
        AclRule {
            clientid: (kind == Kind::ClientId).then(name).flatten(),
            username: (kind == Kind::Username).then(name).flatten(),
            topic: rule.topic.clone(),
            action: rule.action,
            access: if rule.allow { "allow" } else { "deny" }.to_owned(),
            only: rule.only.clone(),
        }
    }

    /// Returns the kind and the name of the client id or user that the rule applies to. A rule for all has an empty name.
    pub fn subject(&self) -> (Kind, &str) {
        match (&self.clientid, &self.username) {
            (Some(id), _) => (Kind::ClientId, id),
            (None, Some(name)) => (Kind::Username, name),
            (None, None) => (Kind::All, ""),
        }
    }
}

/// A rule in a list. Like in 4.4, everybody has a name there.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "ListedRight")]
struct ListedRule {
    #[serde(flatten)]
    rule: AclRule,
    /// `$all`, if it is a rule of everybody.
    #[serde(skip_serializing_if = "Option::is_none")]
    all: Option<&'static str>,
}

/// The result for a rule of a request.
#[derive(Serialize, JsonSchema)]
#[schemars(rename = "GrantedRight")]
struct GrantedRule {
    /// The fields of the rule as they were sent, and `all` if it is for everybody.
    #[serde(flatten)]
    fields: Map<String, Value>,
    /// `ok`, or for example `{error,action}`.
    result: String,
}

impl GrantedRule {
    fn new(item: &Value, outcome: &Result<()>) -> GrantedRule {
        let names = ["clientid", "username", "topic", "action", "access", "qos", "retain"];
        let mut fields: Map<_, _> =
            names.into_iter().filter_map(|name| Some((name.to_owned(), item.get(name)?.clone()))).collect();
        for name in ["topic", "action", "access"] {
            fields.entry(name).or_insert("undefined".into());
        }
        if is_for_all_clients(item) {
            fields.insert("all".to_owned(), "$all".into());
        }
        let result = match outcome {
            Ok(()) => "ok".to_owned(),
            Err(refusal) => {
                format!("{{error,{}}}", invalid_field(item).map_or(&*refusal.error, |(field, _)| field))
            }
        };
        GrantedRule { fields, result }
    }

    /// Converts the result for a single ACL rule into the error answer of EMQ X 4.4, whose text is an Erlang map.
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
        Refusal::emqx4_message(format!("{{add,#{{{}}}}}", self.fields.iter().map(pair).collect::<Vec<_>>().join(",")))
    }
}

/// True if the ACL rule is for all clients: it has no name field. A `null` name is likely an unset script variable.
fn is_for_all_clients(item: &Value) -> bool {
    item.get("clientid").is_none() && item.get("username").is_none()
}

/// Returns the first invalid field of an ACL rule: its name in EMQ X 4.4, and an error message.
fn invalid_field(item: &Value) -> Option<(&'static str, &'static str)> {
    let text = |name: &str| item[name].as_str().unwrap_or_default();
    let has_holder = is_for_all_clients(item) || is_valid_name(text("clientid")) || is_valid_name(text("username"));
    // A misspelt `username` or `clientid` field must not make the rule apply to all clients.
    let is_misspelt =
        |name: &String| ["user", "client", "login", "who"].iter().any(|it| name.to_lowercase().contains(it));
    let means_one = is_for_all_clients(item) && item.as_object().is_some_and(|fields| fields.keys().any(is_misspelt));
    let checks = [
        (!means_one, "login", "the field for the name is username or clientid"),
        (has_holder, "login", "a name of 1 to 65535 bytes without NUL is needed"),
        (!text("topic").is_empty(), "topic", "a topic filter is needed"),
        (
            ["pub", "sub", "pubsub", "receive"].contains(&text("action")),
            "action",
            "action is pub, sub, pubsub or receive",
        ),
        (["allow", "deny"].contains(&text("access")), "access", "access is allow or deny"),
    ];
    checks.into_iter().find(|(is_valid, ..)| !is_valid).map(|(_, field, sentence)| (field, sentence))
}

fn parse_subject_kind(word: &str) -> Result<Kind> {
    match word {
        "clientid" => Ok(Kind::ClientId),
        "username" => Ok(Kind::Username),
        "$all" => Ok(Kind::All),
        _ => Err(Refusal::bad_parameter(format!("{word} is none of clientid, username, $all"))),
    }
}

async fn rules(admin: &Admin, request: Request) -> Result<Answer> {
    let kind = request.optional_path_part("kind").map(|word| parse_subject_kind(&word)).transpose()?;
    let name = request.optional_path_part("name");
    let is_list_of_4_4 = request.needs_emqx4_format() && kind.is_some() && name.is_none();
    let is_paged = request.has_paging();
    let mut page =
        if is_list_of_4_4 && is_paged { request.page_with_default_limit(CLASSIC_LIMIT)? } else { request.page()? };
    let node = &admin.node;
    let lists = node.access_control().lists();
    let is_filtered = FILTERS.iter().any(|filter| request.query(filter).is_some());
    let part = if is_paged && !is_filtered { page.range() } else { 0..usize::MAX };
    let (mut all, mut count) = (Vec::new(), 0);
    for of in [Kind::ClientId, Kind::Username, Kind::All].into_iter().filter(|of| kind.is_none_or(|kind| kind == *of)) {
        let (skip, room) = (part.start.saturating_sub(count), part.end.saturating_sub(count.max(part.start)));
        // The rules of a tenant for everybody are listed only to that tenant.
        if let Some(who) = name.as_deref().or((of == Kind::All).then_some("")) {
            let entries = || lists.acl_entries_of_name(of, &request.namespace.qualify(who));
            all.extend(entries().skip(skip).take(room).map(|entry| (of, who, entry)));
            count += entries().count();
        } else {
            let prefix = request.namespace.qualify("");
            let (len, entries) = lists.acl_entries_from(of, &prefix, skip);
            all.extend(entries.take(room).map(|(stored, entry)| (of, &stored[prefix.len()..], entry)));
            count += len;
        }
    }
    if !is_paged {
        page.limit = page.limit.max(count);
    }
    let listed = |(kind, name, rule)| ListedRule {
        rule: AclRule::new(kind, name, rule),
        all: (kind == Kind::All).then_some("$all"),
    };
    if is_filtered {
        let all = Vec::from_iter(all.into_iter().map(listed));
        drop(lists);
        let found = Vec::from_iter(all.into_iter().filter(|rule| matches_filters(&json!(rule), &request)));
        return Answer::list(&page.select_from(found.into_iter()), page);
    }
    let listing = Listing { items: all, count }.map(listed);
    drop(lists);
    Answer::list(&listing, page)
}

/// Query parameters that filter the rules. The `_like_` parameters match a substring of a name.
const FILTERS: [&str; 7] = ["clientid", "username", "topic", "action", "access", "_like_clientid", "_like_username"];

fn matches_filters(rule: &Value, request: &Request) -> bool {
    FILTERS.iter().all(|filter| {
        let Some(wanted) = request.query(filter) else { return true };
        match filter.strip_prefix("_like_") {
            Some(field) => rule[field].as_str().is_some_and(|text| text.contains(wanted)),
            None => rule[*filter] == wanted,
        }
    })
}

async fn grant(admin: &Admin, request: Request) -> Result<Answer> {
    let list = request.items()?;
    let is_list = list.is_some();
    let items = list.map_or_else(|| request.body().map(|item| vec![item]), Ok)?;
    let mut rules = Vec::new();
    let parsed = Vec::from_iter(items.iter().map(|item| parse_rule(item).map(|rule| rules.push(rule))));
    let mut written = acl::add_in_front(&admin.node, request.namespace.clone(), rules).await?.into_iter();
    let mut outcomes = parsed.into_iter().map(|outcome| outcome.and_then(|()| written.next().unwrap_or(Ok(()))));
    if is_list {
        let mut results = Vec::from_iter(items.iter().zip(outcomes).map(|(item, it)| GrantedRule::new(item, &it)));
        // As in EMQ X 4.4, the results are in the reverse order of the request.
        results.reverse();
        return Answer::data(&results);
    }
    let outcome = outcomes.next().unwrap_or(Ok(()));
    let granted = GrantedRule::new(&items[0], &outcome);
    match outcome {
        Ok(()) if request.needs_emqx4_format() => Answer::data(&granted),
        Ok(()) => Answer::ok(),
        Err(_) if request.needs_emqx4_format() && invalid_field(&items[0]).is_some() => Err(granted.into_refusal()),
        Err(refusal) => Err(refusal),
    }
}

fn parse_rule(item: &Value) -> Result<(Kind, String, auth::AclRule)> {
    if let Some((_, sentence)) = invalid_field(item) {
        return Err(Refusal::bad_parameter(sentence));
    }
    let rule: AclRule = request::parse_item(item.clone())?;
    if rule.clientid.is_some() && rule.username.is_some() {
        return Err(Refusal::bad_parameter("either clientid or username"));
    }
    let ((kind, name), allow) = (rule.subject(), rule.access == "allow");
    Ok((kind, name.to_owned(), auth::AclRule { topic: rule.topic, action: rule.action, allow, only: rule.only }))
}

async fn revoke(admin: &Admin, request: Request) -> Result<Answer> {
    let kind = request.optional_path_part("kind").map_or(Ok(Kind::All), |word| parse_subject_kind(&word))?;
    let (node, name, topic) = (&admin.node, request.path_part("name"), request.path_part("topic"));
    let unknown = Refusal::new(Code::BadParameter, "not_found", "there is no such right");
    Answer::ok_if(acl::delete_topic(node, &request.namespace, kind, &name, &topic).await?, unknown)
}

async fn cache(admin: &Admin, request: Request) -> Result<Answer> {
    let id = request.path_part("clientid");
    let found = query::find_client(admin, Scope::Cluster, ReadCache(request.client_id()), Option::is_some).await?;
    Answer::data(&found.ok_or_else(|| Refusal::no_client(&id))?)
}

async fn clear_cache(admin: &Admin, request: Request) -> Result<Answer> {
    let id = request.optional_path_part("clientid");
    let is_cleared =
        query::change_client(admin, request.scope(), ClearCache(id.as_ref().map(|_| request.client_id()))).await?;
    Answer::ok_if(is_cleared, Refusal::no_client(&id.unwrap_or_default()))
}

async fn local_acl_cache(node: &Node, clientid: &str) -> Option<Vec<CachedDecision>> {
    let (id, home) = (clientid.to_owned(), node.home_shard_index(clientid));
    let answers = node.query_shard(home, move |view| view.shard.acl_cache(&id, view.now)).await.ok()?;
    let Some(answers) = answers else { return is_client_listed(node, clientid).await.then(Vec::new) };
    let now = Clock::epoch().0;
    let decision = |answer: CachedAnswer| CachedDecision {
        access: if answer.operation.is_publish() { "publish" } else { "subscribe" }.to_owned(),
        topic: answer.topic,
        result: if answer.verdict == Verdict::Allow { "allow" } else { "deny" }.to_owned(),
        updated_time: now.saturating_sub(answer.age_ms),
        qos: answer.operation.qos() as u8,
        retain: matches!(answer.operation, Operation::Publish { retain: true, .. }),
    };
    Some(answers.into_iter().map(decision).collect())
}

async fn clear_local_acl_cache(node: &Node, clientid: Option<String>) -> bool {
    let Some(id) = &clientid else {
        node.clear_all_acl_caches().await;
        return true;
    };
    node.clear_acl_cache(id).await || is_client_listed(node, id).await
}
