//! The health of a node for load balancers, and the problems of the cluster for operators.

use std::future::Future;
use std::sync::Arc;

use axum::http::StatusCode;
pub use node::status::Impact;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::answer::Answer;
use super::endpoint::{Endpoint, endpoint_table};
use super::openapi::Text;
use super::refusal::Result;
use super::request::Request;

pub(super) fn endpoints<N: Health>() -> Vec<Endpoint<N>> {
    endpoint_table! {
        GET "/ready" ready, "Tells a load balancer whether the node should get new clients: 200 or 503, and its problems as text. With `?ignore=cluster` a node that only waits for other members is ready." -> Text where ["ignore", "listener"];
    }
}

pub trait Health: Send + Sync + 'static {
    /// Whether this node should get new clients, of that listener if one is named. Takes up to half a second.
    fn readiness(&self, listener: Option<&str>) -> impl Future<Output = Readiness> + Send;

    /// The problems of all members, the most urgent first. Takes up to a second.
    fn problems(&self) -> impl Future<Output = Vec<Problem>> + Send;
}

/// An active alarm that affects clients or data, or a member whose state is unknown.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Problem {
    pub node: String,
    /// The name of the alarm; `no_answer` for a member that is down or silent.
    pub name: String,
    pub impact: Impact,
    pub message: String,
}

/// The answer to a load balancer, with the reasons or the problems as short sentences.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Readiness {
    Ready(Vec<String>),
    /// The node runs, but has a problem with [`Impact::Unavailable`].
    AwaitsCluster(Vec<String>),
    Unready(Vec<String>),
}

async fn ready<N: Health>(node: Arc<N>, request: Request) -> Result<Answer> {
    let with_problems = |all: Vec<String>| format!("ready, with problems: {}\n", all.join("; "));
    Ok(match node.readiness(request.query("listener")).await {
        Readiness::Ready(all) if all.is_empty() => Answer::Text(StatusCode::OK, "ready\n".into()),
        Readiness::Ready(all) => Answer::Text(StatusCode::OK, with_problems(all)),
        Readiness::AwaitsCluster(all) if request.query("ignore") == Some("cluster") => {
            Answer::Text(StatusCode::OK, with_problems(all))
        }
        Readiness::AwaitsCluster(all) | Readiness::Unready(all) => {
            Answer::Text(StatusCode::SERVICE_UNAVAILABLE, format!("not ready: {}\n", all.join("; ")))
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::api::fake::{FakeNode, check_endpoints};

    impl Health for FakeNode {
        async fn readiness(&self, _: Option<&str>) -> Readiness {
            Readiness::Ready(Vec::new())
        }

        async fn problems(&self) -> Vec<Problem> {
            Vec::new()
        }
    }

    #[test]
    fn every_endpoint_answers() {
        check_endpoints(&endpoints(), json!({}));
    }
}
