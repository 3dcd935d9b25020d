//! The backlog and the dead letters of the plugin `emqx_web_hook`.

use integration::delivery::{DeadLetter, Queue, QueueMetrics};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::dead_letters::{Changed, change, total};
use crate::rest::paging::{self, Part, Slice};
use crate::rest::{
    Answer, Done, Endpoint, Listing, Request, Result, Scope, endpoint_table, query, query_table,
};
use crate::state::Admin;

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/web_hook" status, "Returns the backlog and the last error of the web hook on each running node." -> Vec<WebHookStatus>;
    GET "/api/v4/web_hook/dead_letters" list, "Lists the events that the web server has refused, on each node the newest first." -> Listing<RefusedEvent>;
    POST "/api/v4/web_hook/dead_letters/resend" resend, "Posts the refused events again." -> Done;
    DELETE "/api/v4/web_hook/dead_letters" delete, "Deletes the refused events." -> Done;
};

query_table! {
    "WebHook" ReadStatus -> WebHookStatus = |admin| local_status(admin);
    "WebHookDeadLetters" ListRefused(part: Part) -> Slice<RefusedEvent> = |admin| local_refused(admin, part).await;
    "ResendWebHookDeadLetters" Resend -> Changed = |admin| change(admin.integration.web_hook.queue(), Queue::resend_dead_letters).await;
    "DeleteWebHookDeadLetters" Delete -> Changed = |admin| change(admin.integration.web_hook.queue(), Queue::delete_dead_letters).await;
}

/// `GET /web_hook`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct WebHookStatus {
    pub node: String,
    /// New events are posted.
    pub active: bool,
    /// The invalid setting that keeps the plugin from running.
    pub error: Option<String>,
    #[serde(flatten)]
    pub buffer: QueueMetrics,
}

/// `GET /web_hook/dead_letters`.
#[derive(Debug, Serialize, Deserialize, JsonSchema)]
pub struct RefusedEvent {
    pub node: String,
    pub id: u64,
    /// Time of the refusal, in milliseconds since 1970.
    pub time: u64,
    pub error: String,
    /// The body of the request.
    pub payload: String,
}

async fn status(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::of_cluster(&query::cluster(admin, ReadStatus).await?)
}

async fn list(admin: &Admin, request: Request) -> Result<Answer> {
    let page = request.page()?;
    Answer::cluster_list(&paging::collect(admin, Scope::Cluster, page, ListRefused).await?, page)
}

async fn resend(admin: &Admin, _: Request) -> Result<Answer> {
    total(query::cluster(admin, Resend).await?)?;
    Answer::ok()
}

async fn delete(admin: &Admin, _: Request) -> Result<Answer> {
    total(query::cluster(admin, Delete).await?)?;
    Answer::ok()
}

fn local_status(admin: &Admin) -> WebHookStatus {
    let hook = &admin.integration.web_hook;
    let buffer = hook.queue().map(|queue| queue.metrics()).unwrap_or_default();
    WebHookStatus { node: admin.node.name.clone(), active: hook.is_active(), error: hook.error(), buffer }
}

async fn local_refused(admin: &Admin, part: Part) -> Slice<RefusedEvent> {
    let (letters, count) = match admin.integration.web_hook.queue() {
        Some(queue) => queue.dead_letters(part.skip, part.limit).await,
        None => (Vec::new(), 0),
    };
    let event = |letter: &DeadLetter| RefusedEvent {
        node: admin.node.name.clone(),
        id: letter.id,
        time: letter.time.0,
        error: letter.error.to_string(),
        payload: String::from_utf8_lossy(&letter.record.data).into_owned(),
    };
    Slice::new(letters.iter().map(event).collect(), count, part)
}
