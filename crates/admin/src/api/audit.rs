//! The audit: the changes that operators have requested, with their results. It has no secrets and no payloads.

use std::future::Future;
use std::sync::Arc;

use axum::body::{Body, to_bytes};
use axum::http::Method;
use axum::response::Response;
use platform::Clock;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Map, Value};

use super::answer::Answer;
use super::endpoint::{Endpoint, endpoint_table};
use super::page::{Listing, Page};
use super::refusal::Result;
use super::request::Request;
use crate::ctl::plain;

/// Longest text in an entry, in characters.
const CHARS_MAX: usize = 512;

/// Bytes of [`Details`] after which the further items of a list are only counted.
const DETAILS_BYTES_MAX: usize = 4_096;

/// The fields of requests that the audit keeps. All others are left out, so a new field cannot bring a secret into it.
const FIELDS: &str = "as who clientid username ip_address app_id name node filename type topic topics action access qos retain \
                      retained role status enabled expired until start_at end_at seconds interval level dry_run reason tags \
                      conn_bytes_in conn_messages_in conn_messages_routing";

pub(super) fn endpoints<N: Audit>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/api/v4/audit" changes, "Lists the latest changes by operators on all running nodes, the newest first." -> Listing<Change>;
    }
}

pub trait Audit: Send + Sync + 'static {
    /// The latest changes on all running nodes, the newest first.
    fn changes(&self, page: Page) -> impl Future<Output = Result<Listing<Change>>> + Send;

    /// Writes a change that was requested from this node to its audit.
    fn record_change(&self, change: Change) -> impl Future<Output = ()> + Send;
}

/// `GET /audit`: a request that was to change something.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Change {
    /// Milliseconds since 1970.
    pub at: u64,
    /// The node that was asked.
    pub node: String,
    /// The account on a port, the user of the host on the Unix socket.
    pub account: String,
    /// Address of the client, or `socket`.
    pub from: String,
    pub method: String,
    /// Without the query, which may contain a password.
    pub path: String,
    /// Status of the HTTP answer.
    pub status: u16,
    /// `code` in the answer. It is 0 if the change was made.
    pub code: Option<u16>,
    /// Missing if the path says it all, or if the request was refused before its body was read.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub details: Option<Details>,
}

/// The subject of a change, such as who was banned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Details {
    /// Fields of the request, or of each item if its body is a list.
    pub items: Vec<Map<String, Value>>,
    /// Number of items of a long list that are left out.
    pub omitted: usize,
}

impl Details {
    pub(super) fn of(request: &Request) -> Option<Details> {
        let given = match request.body().ok()? {
            Value::Array(items) => items,
            one => vec![one],
        };
        let (mut items, mut bytes) = (Vec::new(), 0);
        for item in &given {
            if bytes >= DETAILS_BYTES_MAX {
                break;
            }
            let field = |name: &str| Some((name.to_owned(), kept(item.get(name)?)?));
            let fields: Map<String, Value> = FIELDS.split(' ').filter_map(field).collect();
            bytes += serde_json::json!(fields).to_string().len();
            items.push(fields);
        }
        let omitted = given.len() - items.len();
        (omitted > 0 || items.iter().any(|fields| !fields.is_empty())).then_some(Details { items, omitted })
    }
}

/// Returns a value as the audit keeps it. Objects are left out, as their fields are unknown.
fn kept(value: &Value) -> Option<Value> {
    match value {
        Value::Bool(_) | Value::Number(_) => Some(value.clone()),
        Value::String(given) => Some(text(given).into()),
        Value::Array(all) if all.iter().all(|one| one.is_number() || one.is_string()) => {
            Some(text(&value.to_string()).into())
        }
        _ => None,
    }
}

/// Cuts a text from a request, and escapes its control characters.
fn text(given: &str) -> String {
    plain(&given.chars().take(CHARS_MAX).collect::<String>())
}

/// The sender of a request.
pub(crate) struct Author {
    pub account: String,
    pub from: String,
}

/// True if the request is to change something. Published messages do not count: programs send many of them.
pub(crate) fn is_change(method: &Method, path: &str) -> bool {
    let changes = [Method::POST, Method::PUT, Method::DELETE, Method::PATCH].contains(method);
    changes && !path.starts_with("/api/v4/mqtt/publish")
}

/// Writes a request and its result to the audit. Returns the answer.
pub(crate) async fn record<N: super::Node>(
    node: &N,
    author: Author,
    method: &Method,
    path: &str,
    answer: Response,
) -> Response {
    #[derive(Deserialize)]
    struct Coded {
        code: Value,
    }
    let (mut parts, body) = answer.into_parts();
    // The answers of this API are complete in memory, so this waits for nothing.
    let body = to_bytes(body, usize::MAX).await.unwrap_or_default();
    let code = serde_json::from_slice::<Coded>(&body).ok().and_then(|coded| coded.code.as_u64());
    let change = Change {
        at: Clock::epoch().0,
        node: node.name(),
        account: text(&author.account),
        from: text(&author.from),
        method: method.to_string(),
        path: text(path),
        status: parts.status.as_u16(),
        code: code.and_then(|code| u16::try_from(code).ok()),
        details: parts.extensions.remove(),
    };
    node.record_change(change).await;
    Response::from_parts(parts, Body::from(body))
}

async fn changes<N: Audit>(node: Arc<N>, request: Request) -> Result<Answer> {
    let page = request.page()?;
    Answer::list(&node.changes(page).await?, page)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, Server};

    impl Audit for FakeNode {
        async fn changes(&self, page: Page) -> Result<Listing<Change>> {
            let all = self.changes.lock().clone();
            Ok(page.of(all.into_iter().rev()))
        }

        async fn record_change(&self, change: Change) {
            self.changes.lock().push(change);
        }
    }

    #[test]
    fn changes_over_the_socket_are_recorded_with_their_results() {
        let server = Server::start(FakeNode::default());
        server.get("/api/v4/alarms");
        server.send("DELETE", "/api/v4/auth_username/joe?password=secret", "");
        server.send("DELETE", "/api/v4/auth_username/%0Anobody", "");
        server.send("POST", "/api/v4/mqtt/publish", r#"{"topic": "t"}"#);
        server.send("POST", "/api/v4/none", "");
        let audit = server.get("/api/v4/audit?_limit=2");
        assert_eq!(audit["meta"], json!({"page": 1, "limit": 2, "count": 3, "hasnext": true}));
        let change = |n: usize| {
            let change = &audit["data"][n];
            (change["path"].as_str(), change["status"].as_u64(), change["code"].as_u64())
        };
        assert_eq!(change(0), (Some("/api/v4/none"), Some(404), Some(102)));
        assert_eq!(change(1), (Some("/api/v4/auth_username/%0Anobody"), Some(200), Some(108)));
        let first = &server.get("/api/v4/audit?_page=2&_limit=2")["data"][0];
        assert_eq!((&first["path"], &first["code"]), (&json!("/api/v4/auth_username/joe"), &json!(0)));
        assert_eq!((&first["from"], &first["node"]), (&json!("socket"), &json!("emqx@s1.emqx.io")));
        assert!(!first["account"].as_str().unwrap_or_default().is_empty(), "{first}");
    }
}
