//! All built-in ACL rules of one client id or user, or of everybody, as one ordered list.

use auth::{AclRule, Action, Kind, Restriction};
use management::Admin;
use management::Policy;
use management::access::acl;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::{Answer, Code, Done, Endpoint, Refusal, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/acl_lists/$all" [Tenants] one, "Returns the ACL rules of everybody, in their order." -> RuleList;
    PUT "/api/v4/acl_lists/$all" [Tenants] replace, "Replaces all ACL rules of everybody in one step. Fields: rules." (RuleList) -> Done;
    DELETE "/api/v4/acl_lists/$all" [Tenants] delete, "Removes all ACL rules of everybody." -> Done;
    GET "/api/v4/acl_lists/{kind}/{name}" [Tenants] one, "Returns the ACL rules of a client id (clientid) or user (username), in their order." -> RuleList;
    PUT "/api/v4/acl_lists/{kind}/{name}" [Tenants] replace, "Replaces all ACL rules of a client id or user in one step. Fields: rules." (RuleList) -> Done;
    DELETE "/api/v4/acl_lists/{kind}/{name}" [Tenants] delete, "Removes all ACL rules of a client id or user." -> Done;
};

/// ACL rules in their order. The first one that matches decides.
#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AclRuleList")]
struct RuleList {
    rules: Vec<RuleJson>,
}

#[derive(Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AclListRule")]
struct RuleJson {
    topic: String,
    action: Action,
    access: Access,
    #[serde(flatten)]
    only: Restriction,
}

#[derive(PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "AclAccess")]
enum Access {
    Allow,
    Deny,
}

fn holder(request: &Request) -> Result<(Kind, String)> {
    let kind = match request.optional_path_part("kind").as_deref() {
        None => Kind::All,
        Some("clientid") => Kind::ClientId,
        Some("username") => Kind::Username,
        Some(other) => return Err(Refusal::bad_parameter(format!("{other} is neither clientid nor username"))),
    };
    Ok((kind, request.path_part("name")))
}

async fn one(admin: &Admin, request: Request) -> Result<Answer> {
    let (kind, name) = holder(&request)?;
    let rules =
        admin.node.access_control().lists().acl_rules(kind, &request.namespace.qualify(&name)).unwrap_or_default();
    let to_json = |AclRule { topic, action, allow, only }| RuleJson {
        topic,
        action,
        access: if allow { Access::Allow } else { Access::Deny },
        only,
    };
    Answer::data(&RuleList { rules: rules.into_iter().map(to_json).collect() })
}

async fn replace(admin: &Admin, request: Request) -> Result<Answer> {
    let (kind, name) = holder(&request)?;
    let RuleList { rules } = request.body()?;
    let to_rule =
        |RuleJson { topic, action, access, only }| AclRule { topic, action, allow: access == Access::Allow, only };
    let lists = [((kind, name), rules.into_iter().map(to_rule).collect())];
    acl::replace(&admin.node, request.namespace, lists.into(), Policy::Replace).await?;
    Answer::ok()
}

async fn delete(admin: &Admin, request: Request) -> Result<Answer> {
    let (kind, name) = holder(&request)?;
    let unknown = Refusal::new(Code::BadParameter, "not_found", "there are no such rules");
    Answer::ok_if(acl::delete(&admin.node, request.namespace, vec![(kind, name)]).await?, unknown)
}
