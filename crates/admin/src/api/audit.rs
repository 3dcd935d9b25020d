//! The audit log: the changes that operators have requested, with their results. It has no secrets and no payloads.

use axum::body::{Body, to_bytes};
use axum::extract::Request as HttpRequest;
use axum::http::{Method, Uri};
use axum::response::Response;
use management::Admin;
use management::audit::change::{Change, Details, sanitize_text};
use management::query::{self, REPLY_BYTES_MAX};
use platform::Clock;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::http::tenancy;
use crate::rest::answer::TOTAL_HEADER;
use crate::rest::{Answer, Endpoint, Listing, Principal, Request, Result, endpoint_table, query_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/audit" changes, "Lists the latest changes by operators on all running nodes, the newest first." -> Listing<Change>;
};

query_table! {
    "Changes" ListChanges -> Vec<Change> = |admin| local_audit_entries(admin);
}

/// The account and the address that a request comes from.
pub(crate) struct Author {
    pub account: String,
    pub tenant: Option<String>,
    /// False for an account of the platform, also if it acts inside a tenant.
    pub is_tenant_account: bool,
    pub from: String,
}

impl Author {
    pub fn new(caller: &Principal, uri: &Uri, from: String) -> Author {
        let tenant = tenancy::audited_tenant(caller.tenant.as_deref(), uri);
        Author { account: caller.name.clone(), tenant, is_tenant_account: caller.tenant.is_some(), from }
    }
}

/// Marks an answer without the field `code` as that of a change that was made.
#[derive(Clone, Copy)]
pub(crate) struct ChangeMade;

/// True if the request changes something. Publish requests are not audited, because programs send many of them.
pub(crate) fn is_audited_change(method: &Method, path: &str) -> bool {
    let changes = [Method::POST, Method::PUT, Method::DELETE, Method::PATCH].contains(method);
    changes
        && !["/api/v4/mqtt/publish", "/api/v4/mqtt/request", "/api/v5/publish"]
            .iter()
            .any(|start| path.starts_with(start))
}

/// True if the request changes something, or reads the messages of a queue.
fn is_audited(method: &Method, path: &str) -> bool {
    const READS: [&str; 3] = ["mqueue_messages", "inflight_messages", "mqueue_download"];
    // The routes of version 5 match decoded segments.
    let last = path.rsplit('/').find(|segment| !segment.is_empty()).and_then(config::percent::decode);
    is_audited_change(method, path) || last.is_some_and(|last| READS.contains(&&*last))
}

/// Lets `answer` handle a request, and writes the result to the audit log if it belongs there.
pub(crate) async fn audited<F: Future<Output = Response>>(
    admin: &Admin,
    author: Author,
    http: HttpRequest,
    answer: impl FnOnce(HttpRequest) -> F,
) -> Response {
    let (method, uri) = (http.method().clone(), http.uri().clone());
    let response = answer(http).await;
    match is_audited(&method, uri.path()) {
        true => Box::pin(write_audit_entry(admin, author, &method, uri.path(), response)).await,
        false => response,
    }
}

/// Writes a request and its result to the audit log. Returns the answer unchanged.
pub(crate) async fn write_audit_entry(
    admin: &Admin,
    author: Author,
    method: &Method,
    path: &str,
    answer: Response,
) -> Response {
    #[derive(Deserialize)]
    struct AnswerCode {
        code: Value,
    }
    let (mut parts, body) = answer.into_parts();
    let (body, stream) = if parts.headers.contains_key(TOTAL_HEADER) {
        parts.extensions.insert(ChangeMade);
        (Default::default(), Some(body))
    } else {
        // The other answers are complete in memory, so reading the body does not wait.
        (to_bytes(body, usize::MAX).await.unwrap_or_default(), None)
    };
    let code = serde_json::from_slice::<AnswerCode>(&body).ok().and_then(|coded| coded.code.as_u64());
    let is_of_settings = path.starts_with("/api/v4/settings") || path.ends_with("/settings/reload");
    let of_settings = is_of_settings.then(|| Details::from_settings_answer(&serde_json::from_slice(&body).ok()?));
    let of_manifest = (path == super::manifest::APPLY_PATH).then(|| Details::from_apply_answer(&body));
    let change = Change {
        at: Clock::epoch().0,
        node: admin.node.name().to_owned(),
        account: sanitize_text(&author.account),
        tenant: author.tenant.as_deref().map(sanitize_text),
        from: sanitize_text(&author.from),
        method: method.to_string(),
        path: sanitize_text(path),
        status: parts.status.as_u16(),
        code: code.and_then(|code| u16::try_from(code).ok()).or(parts.extensions.get::<ChangeMade>().map(|_| 0)),
        details: of_settings.or(of_manifest).flatten().or(parts.extensions.remove()),
    };
    admin.audit.record(change, author.tenant.filter(|_| author.is_tenant_account)).await;
    Response::from_parts(parts, stream.unwrap_or_else(|| Body::from(body)))
}

async fn changes(admin: &Admin, request: Request) -> Result<Answer> {
    let page = request.page()?;
    let mut all: Vec<_> = query::ask_cluster(admin, ListChanges).await?.into_iter().flatten().collect();
    all.sort_by_key(|change| std::cmp::Reverse(change.at));
    Answer::list(&page.select_from(all.into_iter()), page)
}

/// Returns the latest audit entries of this node, the newest first.
fn local_audit_entries(admin: &Admin) -> Vec<Change> {
    query::fitting(admin.audit.latest(), REPLY_BYTES_MAX, |change| json!(change).to_string().len() + 1).collect()
}
