//! The state and the counters of an authenticator or an ACL source on all nodes.

use auth::{SourceAnswers, SourceState, SourceStatus};
use config::{NamedSource, SourcePurpose, SourceType};
use management::Admin;
use serde_json::{Value, json};

use crate::api::back_ends::status_on_all_nodes;
use crate::v5::{Reply, Result};

pub(in crate::v5) async fn reply(admin: &Admin, source: &NamedSource) -> Result<Reply> {
    let nodes = status_on_all_nodes(admin, &source.key()).await?;
    let has_server =
        !matches!(source.kind, SourceType::BuiltIn | SourceType::File | SourceType::Jwt | SourceType::Scram);
    let of_server = |answers: SourceAnswers| {
        let SourceAnswers { allowed, denied, no_match, failed, .. } = answers;
        let answered = allowed + denied + no_match;
        let counters = json!({"matched": answered + failed, "success": answered, "failed": failed});
        if has_server { with_rates(&answers, counters) } else { json!({}) }
    };
    let of_source = |answers: SourceAnswers| {
        let SourceAnswers { allowed, denied, no_match, failed, .. } = answers;
        let total = allowed + denied + no_match + failed;
        let counters = match source.purpose {
            SourcePurpose::Login => {
                json!({"nomatch": no_match + failed, "total": total, "success": allowed, "failed": denied})
            }
            SourcePurpose::Acl => {
                json!({"ignore": failed, "nomatch": no_match, "total": total, "allow": allowed, "deny": denied})
            }
        };
        with_rates(&answers, counters)
    };
    let per_node = |field: &str, value: &dyn Fn(&Option<SourceStatus>) -> Value| -> Vec<Value> {
        nodes.iter().map(|(node, status)| json!({"node": node, field: value(status)})).collect()
    };
    let sum = nodes.iter().map(|(_, status)| counts(status)).fold(SourceAnswers::default(), add);
    let mut states: Vec<&str> = nodes.iter().map(|(_, status)| state(status)).collect();
    states.dedup();
    let errors = nodes.iter().filter(|(_, status)| state(status) != "connected");
    let errors =
        errors.filter_map(|(node, status)| Some(json!({"node": node, "error": status.as_ref()?.error.as_ref()?})));
    Reply::ok(&json!({
        "status": if let [only] = states[..] { only } else { "inconsistent" },
        "node_status": per_node("status", &|status| state(status).into()),
        "metrics": of_source(sum.clone()),
        "node_error": errors.collect::<Vec<_>>(),
        "node_metrics": per_node("metrics", &|status| of_source(counts(status))),
        "node_resource_metrics": per_node("metrics", &|status| of_server(counts(status))),
        "resource_metrics": of_server(sum),
    }))
}

/// Returns the answers of a source. It has given none where it is switched off.
fn counts(status: &Option<SourceStatus>) -> SourceAnswers {
    status.as_ref().and_then(|status| status.answers.clone()).unwrap_or_default()
}

fn add(a: SourceAnswers, b: SourceAnswers) -> SourceAnswers {
    SourceAnswers {
        allowed: a.allowed + b.allowed,
        denied: a.denied + b.denied,
        no_match: a.no_match + b.no_match,
        failed: a.failed + b.failed,
        speed: a.speed + b.speed,
        speed_max: a.speed_max + b.speed_max,
        speed_last5m: a.speed_last5m + b.speed_last5m,
    }
}

fn state(status: &Option<SourceStatus>) -> &'static str {
    match status.as_ref().map(|status| status.state) {
        Some(SourceState::Up | SourceState::Unused) => "connected",
        Some(SourceState::Failing | SourceState::Down) | None => "disconnected",
    }
}

fn with_rates(answers: &SourceAnswers, mut counters: Value) -> Value {
    counters["rate"] = answers.speed.into();
    counters["rate_last5m"] = answers.speed_last5m.into();
    counters["rate_max"] = answers.speed_max.into();
    counters
}
