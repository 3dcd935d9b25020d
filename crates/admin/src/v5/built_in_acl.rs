//! The ACL rules of the built-in database.

use std::collections::BTreeMap;

use auth::{AclRule, Action, Kind, Restriction};
use config::SourcePurpose;
use management::Admin;
use management::Policy;
use management::access::acl;
use serde::Deserialize;
use serde_json::{Value, json};

use super::{Error, Reply, Request, Result, Route, route_table};

pub(super) const ROUTES: &[Route] = route_table! {
    GET "authorization/sources/built_in_database/rules/users" [Tenants] Viewer list(Kind::Username), "Lists the users with their ACL rules. Filter: like_username.";
    POST "authorization/sources/built_in_database/rules/users" [Tenants] Administrator add(Kind::Username), "Adds the ACL rules of users that have none.";
    GET "authorization/sources/built_in_database/rules/users/{name}" [Tenants] Viewer one(Kind::Username), "Returns the ACL rules of a user.";
    PUT "authorization/sources/built_in_database/rules/users/{name}" [Tenants] Administrator replace(Kind::Username), "Replaces the ACL rules of a user.";
    DELETE "authorization/sources/built_in_database/rules/users/{name}" [Tenants] Administrator delete(Kind::Username), "Removes the ACL rules of a user.";
    GET "authorization/sources/built_in_database/rules/clients" [Tenants] Viewer list(Kind::ClientId), "Lists the client ids with their ACL rules. Filter: like_clientid.";
    POST "authorization/sources/built_in_database/rules/clients" [Tenants] Administrator add(Kind::ClientId), "Adds the ACL rules of client ids that have none.";
    GET "authorization/sources/built_in_database/rules/clients/{name}" [Tenants] Viewer one(Kind::ClientId), "Returns the ACL rules of a client id.";
    PUT "authorization/sources/built_in_database/rules/clients/{name}" [Tenants] Administrator replace(Kind::ClientId), "Replaces the ACL rules of a client id.";
    DELETE "authorization/sources/built_in_database/rules/clients/{name}" [Tenants] Administrator delete(Kind::ClientId), "Removes the ACL rules of a client id.";
    GET "authorization/sources/built_in_database/rules/all" [Tenants] Viewer one(Kind::All), "Returns the ACL rules of all clients.";
    POST "authorization/sources/built_in_database/rules/all" [Tenants] Administrator replace(Kind::All), "Replaces the ACL rules of all clients.";
    DELETE "authorization/sources/built_in_database/rules/all" [Tenants] Administrator delete(Kind::All), "Removes the ACL rules of all clients.";
    DELETE "authorization/sources/built_in_database/rules" Administrator delete_all, "Removes all ACL rules. The source must be disabled.";
};

/// EMQX 5 lacks `receive`. It is listed, so that a list that is read and written back keeps those rules.
const ACTIONS: [(Action, &str); 4] =
    [(Action::Pub, "publish"), (Action::Sub, "subscribe"), (Action::PubSub, "all"), (Action::Receive, "receive")];

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct ListJson {
    username: Option<String>,
    clientid: Option<String>,
    rules: Vec<RuleJson>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct RuleJson {
    topic: String,
    permission: String,
    action: String,
    #[serde(default)]
    qos: Value,
    #[serde(default)]
    retain: Value,
}

impl ListJson {
    /// Returns the name and the rules. The list must have the field of that kind, and no other name.
    fn parse(self, kind: Kind) -> Result<((Kind, String), Vec<AclRule>)> {
        let name = match (kind, self.username, self.clientid) {
            (Kind::Username, Some(name), None) | (Kind::ClientId, None, Some(name)) => name,
            (Kind::All, None, None) => String::new(),
            (Kind::All, ..) => return Err(Error::bad_request("the rules of all clients have no name")),
            _ => return Err(Error::bad_request(format!("a list has the fields {} and rules", kind.as_str()))),
        };
        let parse = |(number, rule): (usize, RuleJson)| {
            rule.parse().map_err(|why| Error::bad_request(format!("rule {number}: {why}")))
        };
        Ok(((kind, name), (1..).zip(self.rules).map(parse).collect::<Result<_>>()?))
    }
}

impl RuleJson {
    fn parse(self) -> std::result::Result<AclRule, String> {
        let allow = match self.permission.as_str() {
            "allow" => true,
            "deny" => false,
            other => return Err(format!("permission is {other}, not allow or deny")),
        };
        let action = ACTIONS.into_iter().find(|(_, word)| *word == self.action).map(|(action, _)| action);
        let action = action.ok_or_else(|| format!("action is {}, not publish, subscribe or all", self.action))?;
        let mut only = Restriction::from_json_fields(&json!({"qos": self.qos, "retain": self.retain}))?;
        // Version 5 ignores the retain flag of a right to subscribe.
        only.retain.take_if(|_| !action.covers_publishing());
        Ok(AclRule { topic: self.topic, action, allow, only })
    }
}

fn list_json(kind: Kind, name: &str, rules: Vec<AclRule>) -> Value {
    let rule_json = |AclRule { topic, action, allow, only }| {
        json!({
            "topic": topic,
            "permission": if allow { "allow" } else { "deny" },
            "action": ACTIONS.into_iter().find(|(known, _)| *known == action).map(|(_, word)| word),
            "qos": if only.qos.is_empty() { json!([0, 1, 2]) } else { json!(only.qos) },
            "retain": only.retain.map_or_else(|| json!("all"), Value::Bool),
        })
    };
    let mut list = json!({"rules": rules.into_iter().map(rule_json).collect::<Value>()});
    if kind != Kind::All {
        list[kind.as_str()] = name.into();
    }
    list
}

/// Returns whether the source is enabled. All routes need it to exist.
fn find_source(admin: &Admin) -> Result<bool> {
    let settings = admin.node.settings();
    let is_enabled = settings.back_ends.built_in(SourcePurpose::Acl).map(|(source, _)| source.is_enabled).max();
    is_enabled.ok_or_else(|| Error::not_found("Not found: built_in_database"))
}

async fn list(admin: &Admin, kind: Kind, request: Request) -> Result<Reply> {
    find_source(admin)?;
    let (page, part) = (request.page()?, request.query(&format!("like_{}", kind.as_str())));
    let lists = admin.node.access_control().lists();
    let names = acl::holders(&lists, &request.namespace, kind).rev();
    let listing = page.select_counting(names.filter(|name| part.is_none_or(|part| name.contains(part))));
    let listing = listing
        .map(|name| list_json(kind, name, lists.acl_rules(kind, &request.namespace.qualify(name)).unwrap_or_default()));
    if part.is_some() { Reply::uncounted_page(&listing, page) } else { Reply::page(&listing, page) }
}

async fn add(admin: &Admin, kind: Kind, request: Request) -> Result<Reply> {
    find_source(admin)?;
    let lists: Vec<ListJson> = request.body()?;
    let lists = lists.into_iter().map(|list| list.parse(kind)).collect::<Result<BTreeMap<_, _>>>()?;
    acl::replace(&admin.node, request.namespace, lists, Policy::Add).await?;
    Reply::no_content()
}

async fn one(admin: &Admin, kind: Kind, request: Request) -> Result<Reply> {
    find_source(admin)?;
    let name = request.path_part("name");
    let rules = admin.node.access_control().lists().acl_rules(kind, &request.namespace.qualify(&name));
    let rules = rules.or_else(|| (kind == Kind::All).then(Vec::new)).ok_or_else(|| Error::not_found("Not Found"))?;
    Reply::ok(&list_json(kind, &name, rules))
}

async fn replace(admin: &Admin, kind: Kind, request: Request) -> Result<Reply> {
    find_source(admin)?;
    let (holder, rules) = request.body::<ListJson>()?.parse(kind)?;
    if holder.1 != request.path_part("name") {
        return Err(Error::bad_request(format!("the {} in the body is not that of the path", kind.as_str())));
    }
    acl::replace(&admin.node, request.namespace, [(holder, rules)].into(), Policy::Replace).await?;
    Reply::no_content()
}

async fn delete(admin: &Admin, kind: Kind, request: Request) -> Result<Reply> {
    find_source(admin)?;
    match (acl::delete(&admin.node, request.namespace.clone(), vec![(kind, request.path_part("name"))]).await?, kind) {
        (false, Kind::Username) => Err(Error::not_found("Username Not Found")),
        (false, Kind::ClientId) => Err(Error::not_found("ClientID Not Found")),
        _ => Reply::no_content(),
    }
}

async fn delete_all(admin: &Admin, _: Request) -> Result<Reply> {
    if find_source(admin)? {
        return Err(Error::bad_request("disable the source built_in_database before all its rules are removed"));
    }
    acl::delete_all(&admin.node).await?;
    Reply::no_content()
}
