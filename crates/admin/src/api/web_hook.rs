//! The state and the backlog of the plugin `emqx_web_hook`.

use integration::delivery::QueueMetrics;
use management::Admin;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::rest::{Answer, Endpoint, Request, Result, endpoint_table, query, query_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/api/v4/web_hook" status, "Returns the backlog and the last error of the web hook on each running node." -> Vec<WebHookStatus>;
};

query_table! {
    "WebHook" ReadStatus -> WebHookStatus = |admin| local_status(admin);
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

async fn status(admin: &Admin, _: Request) -> Result<Answer> {
    Answer::from_all_nodes(query::ask_cluster(admin, ReadStatus).await?)
}

fn local_status(admin: &Admin) -> WebHookStatus {
    let hook = &admin.integration.web_hook;
    let buffer = hook.queue().map(|queue| queue.metrics()).unwrap_or_default();
    WebHookStatus { node: admin.node.name().to_owned(), active: hook.is_active(), error: hook.error(), buffer }
}
