//! The state and the counters of an authenticator or an ACL source on all nodes.

use auth::{SourceState, SourceStatus};
use config::{NamedSource, SourcePurpose, SourceType};
use serde_json::{Value, json};

use crate::api::back_ends::status_on_all_nodes;
use crate::state::Admin;
use crate::v5::{Reply, Result};

/// The answers of a source: allowed, denied, without a match, and failed.
type Counts = [u64; 4];

pub(in crate::v5) async fn reply(admin: &Admin, source: &NamedSource) -> Result<Reply> {
    let nodes = status_on_all_nodes(admin, &source.key()).await?;
    let has_server = !matches!(source.kind, SourceType::BuiltIn | SourceType::File | SourceType::Jwt);
    let of_server = |[allowed, denied, no_match, failed]: Counts| {
        let answered = allowed + denied + no_match;
        let counters = json!({"matched": answered + failed, "success": answered, "failed": failed});
        if has_server { with_rates(counters) } else { json!({}) }
    };
    let of_source = |[allowed, denied, no_match, failed]: Counts| {
        let total = allowed + denied + no_match + failed;
        with_rates(match source.purpose {
            SourcePurpose::Login => {
                json!({"nomatch": no_match + failed, "total": total, "success": allowed, "failed": denied})
            }
            SourcePurpose::Acl => {
                json!({"ignore": failed, "nomatch": no_match, "total": total, "allow": allowed, "deny": denied})
            }
        })
    };
    let per_node = |field: &str, value: &dyn Fn(&Option<SourceStatus>) -> Value| -> Vec<Value> {
        nodes.iter().map(|(node, status)| json!({"node": node, field: value(status)})).collect()
    };
    let sum: Counts = std::array::from_fn(|at| nodes.iter().map(|(_, status)| counts(status)[at]).sum());
    let mut states: Vec<&str> = nodes.iter().map(|(_, status)| state(status)).collect();
    states.dedup();
    let errors = nodes.iter().filter(|(_, status)| state(status) != "connected");
    let errors =
        errors.filter_map(|(node, status)| Some(json!({"node": node, "error": status.as_ref()?.error.as_ref()?})));
    Reply::ok(&json!({
        "status": if let [only] = states[..] { only } else { "inconsistent" },
        "node_status": per_node("status", &|status| state(status).into()),
        "metrics": of_source(sum),
        "node_error": errors.collect::<Vec<_>>(),
        "node_metrics": per_node("metrics", &|status| of_source(counts(status))),
        "node_resource_metrics": per_node("metrics", &|status| of_server(counts(status))),
        "resource_metrics": of_server(sum),
    }))
}

fn counts(status: &Option<SourceStatus>) -> Counts {
    let answers = status.as_ref().and_then(|status| status.answers.as_ref());
    answers.map_or([0; 4], |it| [it.allowed, it.denied, it.no_match, it.failed])
}

fn state(status: &Option<SourceStatus>) -> &'static str {
    match status.as_ref().map(|status| status.state) {
        Some(SourceState::Up | SourceState::Unused) => "connected",
        Some(SourceState::Failing | SourceState::Down) | None => "disconnected",
    }
}

/// Adds the rates, which are not measured.
fn with_rates(mut counters: Value) -> Value {
    for rate in ["rate", "rate_last5m", "rate_max"] {
        counters[rate] = 0.0.into();
    }
    counters
}
