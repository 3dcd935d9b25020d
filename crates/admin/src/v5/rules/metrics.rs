//! The counters of rules, actions and sources under their names in EMQX 5.

use std::collections::BTreeMap;

use integration::engine::{ActionMetrics, RuleStatus};
use integration::source::SourceMetrics;
use management::Admin;
use management::rule_engine::tables::Tables;
use serde_json::{Value, json};

use super::documents::Item;
use crate::api::{resources, rules};
use crate::v5::Result;

pub(super) async fn of_rule(admin: &Admin, id: &str) -> Result<Value> {
    let by_node = rules::statuses_by_node(admin, &[id.to_owned()]).await?;
    let counters = |(node, mut statuses): (String, BTreeMap<String, RuleStatus>)| {
        let RuleStatus { metrics: rule, actions } = statuses.remove(id).unwrap_or_default();
        let sum = |count: fn(&ActionMetrics) -> u64| actions.values().map(count).sum::<u64>();
        let metrics = json!({
            "matched": rule.matched,
            "failed": rule.failed,
            "passed": rule.passed,
            "failed.exception": rule.exception,
            "failed.no_result": rule.no_result,
            "actions.total": sum(|it| it.taken),
            "actions.success": sum(|it| it.queue.success),
            "actions.failed": sum(|it| it.queue.failed),
            "actions.failed.out_of_service": sum(|it| it.queue.dropped),
            "actions.failed.unknown": sum(|it| it.queue.failed.saturating_sub(it.queue.dropped)),
            "actions.discarded": sum(|it| it.discarded),
            "matched.rate": rule.speed,
            "matched.rate.last5m": rule.speed_last5m,
            "matched.rate.max": rule.speed_max,
        });
        (node, metrics)
    };
    let mut answer = with_sums(by_node.into_iter().map(counters).collect());
    answer["id"] = id.into();
    Ok(answer)
}

/// The counters that make up those of an action or a source.
pub(in crate::v5) enum Counted {
    /// The ids of each rule and of its action.
    Actions(Vec<(String, String)>),
    Source(String),
}

impl Counted {
    pub fn new(item: Item<'_>, tables: &Tables) -> Counted {
        let Item::Action(shared) = item else { return Counted::Source(item.id().to_owned()) };
        let (implicit, mut ids) = (shared.implicit_rule(), Vec::new());
        for rule in item.rules(tables).into_iter().chain(&implicit) {
            let own = rule.all_actions().filter(|action| action.shared_id() == Some(&shared.id));
            ids.extend(own.map(|action| (rule.id.clone(), action.id.clone())));
        }
        Counted::Actions(ids)
    }

    pub async fn read(self, admin: &Admin) -> Result<Value> {
        Ok(with_sums(match self {
            Counted::Actions(ids) => {
                // An empty id belongs to no rule. It makes each node answer, also for an action without a rule.
                let rules: Vec<_> = ids.iter().map(|(rule, _)| rule.clone()).chain([String::new()]).collect();
                let by_node = rules::statuses_by_node(admin, &rules).await?.into_iter();
                let counters = by_node.map(|(node, statuses)| {
                    let own: Vec<_> =
                        ids.iter().filter_map(|(rule, action)| statuses.get(rule)?.actions.get(action)).collect();
                    (node, channel_counters(&own, &SourceMetrics::default()))
                });
                counters.collect()
            }
            Counted::Source(id) => {
                let by_node = resources::statuses_by_node(admin, None).await?.into_iter();
                let counters = by_node.map(|(node, mut statuses)| {
                    let source = statuses.remove(&id).and_then(|status| status.source).unwrap_or_default();
                    (node, channel_counters(&[], &source))
                });
                counters.collect()
            }
        }))
    }
}

fn channel_counters(actions: &[&ActionMetrics], source: &SourceMetrics) -> Value {
    let sum = |count: fn(&ActionMetrics) -> u64| actions.iter().map(|action| count(action)).sum::<u64>();
    let rate = |speed: fn(&ActionMetrics) -> f64| actions.iter().map(|action| speed(action)).sum::<f64>();
    let other_drops = sum(|it| it.queue.dropped.saturating_sub(it.queue.dropped_full + it.queue.dropped_expired));
    json!({
        "matched": sum(|it| it.taken),
        "success": sum(|it| it.queue.success),
        "failed": sum(|it| it.queue.failed.saturating_sub(it.queue.dropped)) + source.failed,
        "dropped": sum(|it| it.queue.dropped + it.discarded) + source.skipped,
        "dropped.resource_stopped": sum(|it| it.discarded),
        "dropped.queue_full": sum(|it| it.queue.dropped_full),
        "dropped.expired": sum(|it| it.queue.dropped_expired),
        "dropped.other": other_drops + source.skipped,
        "retried": sum(|it| it.queue.retried),
        "queuing": sum(|it| it.queue.queued),
        "queuing_bytes": sum(|it| it.queue.queued_bytes),
        "inflight": sum(|it| it.queue.inflight) + source.waiting,
        "received": source.published + source.waiting,
        "rate": rate(|it| it.speed) + source.speed,
        "rate_last5m": rate(|it| it.speed_last5m) + source.speed_last5m,
        "rate_max": rate(|it| it.speed_max) + source.speed_max,
        // Neither can happen: a connector in use cannot be deleted, and a timeout ends its request.
        "dropped.resource_not_found": 0,
        "late_reply": 0,
    })
}

/// Returns `node_metrics`, and their sums as `metrics`.
fn with_sums(by_node: Vec<(String, Value)>) -> Value {
    let mut sums = json!({});
    for (name, value) in by_node.iter().filter_map(|(_, metrics)| metrics.as_object()).flatten() {
        sums[name] = match value.as_u64() {
            Some(count) => (sums[name].as_u64().unwrap_or(0) + count).into(),
            None => (sums[name].as_f64().unwrap_or(0.0) + value.as_f64().unwrap_or(0.0)).into(),
        };
    }
    let nodes: Value = by_node.into_iter().map(|(node, metrics)| json!({"node": node, "metrics": metrics})).collect();
    json!({"metrics": sums, "node_metrics": nodes})
}
