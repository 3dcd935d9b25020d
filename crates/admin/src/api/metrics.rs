//! The metrics of this node for Prometheus.
//!
//! The names, the groups and the defaults are those of the plugin `emqx_prometheus` of 4.4.

use std::collections::BTreeMap;

use axum::http::StatusCode;
use management::Admin;
use observe::metrics::{Kind, Metric, Values, prometheus_text};
use serde_json::{Map, Value, json};

use crate::rest::schema::{JsonOrText, Text};
use crate::rest::{Answer, Endpoint, Request, Result, endpoint_table};

pub(super) const ENDPOINTS: &[Endpoint] = endpoint_table! {
    GET "/metrics" text, "Returns all metrics of this node as text for Prometheus." -> Text;
    GET "/api/v4/emqx_prometheus" by_type, "Returns the metrics of this node: `type=prometheus` as that text, `type=json` (default) as JSON." -> JsonOrText<BTreeMap<String, BTreeMap<String, f64>>> where ["type"];
    GET "/api/v4/metrics/descriptions" descriptions, "Returns the meaning of each metric, by its name." -> BTreeMap<String, String>;
};

async fn descriptions(admin: &Admin, _: Request) -> Result<Answer> {
    let all = admin.metrics.all().await;
    Answer::data(&all.iter().map(|metric| (&metric.name, &metric.help)).collect::<BTreeMap<_, _>>())
}

async fn text(admin: &Admin, _: Request) -> Result<Answer> {
    Ok(Answer::Text(StatusCode::OK, prometheus_text(&admin.metrics.all().await)))
}

async fn by_type(admin: &Admin, request: Request) -> Result<Answer> {
    match request.query("type").unwrap_or("json") {
        "prometheus" => text(admin, request).await,
        "json" => Answer::data(&grouped_metrics_json(&admin.metrics.all().await)),
        _ => Ok(Answer::Text(StatusCode::INTERNAL_SERVER_ERROR, "Internal Error".into())),
    }
}

/// Formats the metrics as the JSON of EMQ X 4.4: seven groups of metrics with their Prometheus names.
fn grouped_metrics_json(metrics: &[Metric]) -> Value {
    let groups = ["stats", "metrics", "packets", "messages", "delivery", "client", "session"];
    let group = |name: &str| -> Map<String, Value> {
        let of_group = metrics.iter().filter(|metric| group_of(metric) == Some(name));
        let numbers = of_group.filter_map(|metric| match metric.values {
            Values::One(value) => Some((metric.prometheus_name(), json_number(value))),
            _ => None,
        });
        numbers.collect()
    };
    groups.iter().map(|name| ((*name).to_owned(), json!(group(name)))).collect::<Map<_, _>>().into()
}

/// Returns the group of a metric in the JSON of EMQ X 4.4. `None` for a metric that fits no group.
pub fn group_of(metric: &Metric) -> Option<&'static str> {
    match (metric.kind, metric.name.split('.').next()) {
        (Kind::Stat, _) => Some("stats"),
        (Kind::Gauge, Some("vm")) => Some("metrics"),
        (Kind::Counter, Some("bytes" | "packets")) => Some("packets"),
        (Kind::Counter, Some("messages")) => Some("messages"),
        (Kind::Counter, Some("delivery")) => Some("delivery"),
        (Kind::Counter, Some("client")) => Some("client"),
        (Kind::Counter, Some("session")) => Some("session"),
        _ => None,
    }
}

/// Converts a value to JSON. A whole number gets no decimal point.
pub fn json_number(value: f64) -> Value {
    if value.fract() == 0.0 { json!(value as i64) } else { json!(value) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn metrics() -> Vec<Metric> {
        let one = |name: &'static str, kind, value| Metric::new(name, kind, "Help.", Values::One(value));
        let latency = Values::Histogram { bounds: &[0.001, 0.5], counts: vec![2, 0, 1], sum: 1.25 };
        vec![
            one("connections.count", Kind::Stat, 2.0),
            one("vm.cpu_use", Kind::Gauge, 12.5),
            one("packets.connect.received", Kind::Counter, 3.0),
            one("bytes.sent", Kind::Counter, 3_000_000_000_000.0),
            Metric::new("latency.seconds", Kind::Histogram, "Help.", latency),
            Metric::new(
                "table.entries",
                Kind::Gauge,
                "Help.",
                Values::Labelled("table", vec![("routes", 7.0), ("members", 1.0)]),
            ),
        ]
    }

    #[test]
    fn prometheus_gets_each_type_of_metric_as_text() {
        let text = prometheus_text(&metrics());
        let lines = text.lines().filter(|line| !line.starts_with("# HELP"));
        let expected = "\
# TYPE emqx_connections_count gauge
emqx_connections_count 2
# TYPE emqx_vm_cpu_use gauge
emqx_vm_cpu_use 12.5
# TYPE emqx_packets_connect counter
emqx_packets_connect 3
# TYPE emqx_bytes_sent counter
emqx_bytes_sent 3000000000000
# TYPE emqx_latency_seconds histogram
emqx_latency_seconds_bucket{le=\"0.001\"} 2
emqx_latency_seconds_bucket{le=\"0.5\"} 2
emqx_latency_seconds_bucket{le=\"+Inf\"} 3
emqx_latency_seconds_sum 1.25
emqx_latency_seconds_count 3
# TYPE emqx_table_entries gauge
emqx_table_entries{table=\"routes\"} 7
emqx_table_entries{table=\"members\"} 1

";
        assert_eq!(lines.map(|line| format!("{line}\n")).collect::<String>(), expected);
    }

    #[test]
    fn labels_that_users_choose_are_escaped() {
        let delays = Values::Histogram { bounds: &[], counts: vec![2], sum: 1.5 };
        let values = Values::Series(vec![(vec![("rule", "a\"\\".into())], delays)]);
        let text = prometheus_text(&[Metric::new("d", Kind::Histogram, "Help.", values)]);
        assert!(text.contains(r#"emqx_d_bucket{rule="a\"\\",le="+Inf"} 2"#), "{text}");
    }

    #[test]
    fn json_has_the_groups_of_4_4() {
        let expected = json!({
            "stats": {"emqx_connections_count": 2},
            "metrics": {"emqx_vm_cpu_use": 12.5},
            "packets": {"emqx_packets_connect": 3, "emqx_bytes_sent": 3_000_000_000_000_u64},
            "messages": {}, "delivery": {}, "client": {}, "session": {},
        });
        assert_eq!(grouped_metrics_json(&metrics()), expected);
    }
}
