//! Sends metrics and message traces to an OpenTelemetry receiver: JSON over HTTP, one request at a time. While the receiver
//! does not answer, nothing piles up here: the steps stay in the message trace, which has its own limits.

mod receiver;

use std::collections::HashMap;
use std::sync::Arc;
use std::time::Duration;

use config::{ClientTls, OpenTelemetry};
use net::http;
use node::Node;
use platform::product::VERSION;
use serde_json::{Value, json};

use crate::message_trace::{CAME_FROM, now_us};
use crate::metrics::{Kind, Metric, Metrics, Values};
use crate::traced_message::{TracedMessage, TracedStep};
use receiver::{ExportOutcome, OtlpEndpoint};

/// Minimum pause between two requests, even if the settings have a shorter interval.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
/// A traced message is exported when it has had no new step for this many milliseconds. Later steps follow in another span.
const QUIET_MS: f64 = 1_000.0;
/// Maximum number of traced messages in one request.
const MESSAGES_MAX: usize = 200;

/// Values of OTLP enums. The JSON encoding uses their numbers.
const KIND_INTERNAL: u8 = 1;
const KIND_SERVER: u8 = 2;
const KIND_PRODUCER: u8 = 4;
const STATUS_ERROR: u8 = 2;
const CUMULATIVE: u8 = 2;

/// Exports metrics and traces until the future is dropped. The first failure after a success is logged.
pub async fn export(node: Arc<Node>, source: Arc<Metrics>, traced: impl AsyncFn() -> Vec<TracedMessage>) {
    let started = format_nanos(now_us());
    let sending = |settings| export_with_settings(settings, &node, &source, &traced, &started);
    node.clone().run_with_settings(|settings| settings.opentelemetry.clone(), sending).await;
}

async fn export_with_settings(
    settings: Option<OpenTelemetry>,
    node: &Node,
    source: &Metrics,
    traced: &impl AsyncFn() -> Vec<TracedMessage>,
    started: &str,
) {
    let Some(settings) = settings else { return };
    let client = match http::Client::new(&settings.endpoint, &ClientTls::default()) {
        Ok(client) => client,
        Err(why) => return tracing::error!(why, "nothing can be sent to the receiver of OpenTelemetry"),
    };
    let [mut for_metrics, mut for_traces] =
        ["/v1/metrics", "/v1/traces"].map(|path| OtlpEndpoint::new(&client, &settings, path));
    let mut sent = HashMap::new();
    let mut timer = tokio::time::interval(settings.interval.max(INTERVAL_MIN));
    timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        timer.tick().await;
        let resource = json!({"attributes": [
            attribute("service.name", "flockmq"),
            attribute("service.version", VERSION),
            attribute("service.instance.id", node.name()),
        ]});
        let scope = json!({"name": "flockmq", "version": VERSION});
        if settings.metrics && !for_metrics.is_paused() {
            let metrics = metrics_to_otlp(&source.all().await, started, &format_nanos(now_us()));
            let scoped = json!([{"scope": scope, "metrics": metrics}]);
            let body = json!({"resourceMetrics": [{"resource": resource, "scopeMetrics": scoped}]});
            for_metrics.send(&body).await;
        }
        if settings.traces && !for_traces.is_paused() {
            let messages = traced().await;
            let (spans, steps) = spans_for_unsent_steps(&messages, &sent, now_us() as f64 / 1_000.0);
            if spans.is_empty() {
                continue;
            }
            let scoped = json!([{"scope": scope, "spans": spans}]);
            let body = json!({"resourceSpans": [{"resource": resource, "scopeSpans": scoped}]});
            if for_traces.send(&body).await != ExportOutcome::Retry {
                sent.retain(|id, _| messages.iter().any(|message| message.id == *id));
                sent.extend(steps);
            }
        }
    }
}

fn attribute(key: &str, value: impl Into<Value>) -> Value {
    let value = match value.into() {
        // The JSON encoding of OTLP has 64-bit integers as strings.
        Value::Number(number) => json!({"intValue": number.to_string()}),
        text => json!({"stringValue": text}),
    };
    json!({"key": key, "value": value})
}

/// Formats microseconds as nanoseconds.
fn format_nanos(us: u64) -> String {
    (us * 1_000).to_string()
}

/// Returns the data points of a metric. Each has the fields of `base`.
fn data_points(values: &Values, base: &Value) -> Vec<Value> {
    let labelled = |values: &Values, attributes: Value| {
        let mut base = base.clone();
        base["attributes"] = attributes;
        data_points(values, &base)
    };
    let mut point = base.clone();
    match values {
        Values::One(value) => point["asDouble"] = json!(value),
        Values::Histogram { bounds, counts, sum } => {
            point["count"] = counts.iter().sum::<u64>().to_string().into();
            point["sum"] = json!(sum);
            point["bucketCounts"] = counts.iter().map(u64::to_string).collect();
            point["explicitBounds"] = json!(bounds);
        }
        Values::Labelled(label, all) => {
            return all
                .iter()
                .flat_map(|(word, value)| labelled(&Values::One(*value), json!([attribute(label, *word)])))
                .collect();
        }
        Values::Series(all) => {
            let attributes =
                |labels: &[(&str, String)]| labels.iter().map(|(label, text)| attribute(label, &**text)).collect();
            return all.iter().flat_map(|(labels, values)| labelled(values, attributes(labels))).collect();
        }
    }
    vec![point]
}

/// Converts metrics to OTLP JSON. Counters are cumulative since `start`.
fn metrics_to_otlp(metrics: &[Metric], start: &str, now: &str) -> Vec<Value> {
    let one = |metric: &Metric| {
        let points =
            data_points(&metric.values, &json!({"startTimeUnixNano": start, "timeUnixNano": now, "attributes": []}));
        let data = match metric.kind {
            Kind::Histogram => {
                json!({"histogram": {"dataPoints": points, "aggregationTemporality": CUMULATIVE}})
            }
            Kind::Counter => {
                json!({"sum": {"dataPoints": points, "aggregationTemporality": CUMULATIVE, "isMonotonic": true}})
            }
            _ => json!({"gauge": {"dataPoints": points}}),
        };
        let mut document = json!({"name": format!("emqx.{}", metric.name), "description": metric.help});
        if let (Value::Object(document), Value::Object(data)) = (&mut document, data) {
            document.extend(data);
        }
        document
    };
    metrics.iter().map(one).collect()
}

/// Returns spans for the trace steps that were not exported yet. Also returns, for each of their messages, the number of
/// steps that are exported once these spans are sent.
fn spans_for_unsent_steps(
    messages: &[TracedMessage],
    sent: &HashMap<String, usize>,
    now: f64,
) -> (Vec<Value>, Vec<(String, usize)>) {
    let (mut spans, mut steps) = (Vec::new(), Vec::new());
    for message in messages.iter().rev() {
        let done = sent.get(&message.id).copied().unwrap_or_default();
        let is_quiet = message.steps.last().is_some_and(|step| now - step.at >= QUIET_MS);
        if message.steps.len() > done && is_quiet && steps.len() < MESSAGES_MAX {
            spans.extend(spans_for_message(message, &message.steps[done..], done == 0));
            steps.push((message.id.clone(), message.steps.len()));
        }
    }
    (spans, steps)
}

/// Returns a span for the path of a message through this node, and a span for each client that gets it. The span of the
/// publisher's node is the parent of the others. Its id is a part of the message's id, so all nodes know it.
fn spans_for_message(message: &TracedMessage, steps: &[TracedStep], is_first: bool) -> Vec<Value> {
    let TracedMessage { id, topic, publisher, qos, size, .. } = message;
    let root = &id[..16];
    let came = |step: &TracedStep| step.step == "received" && step.text.starts_with(CAME_FROM);
    let is_root = is_first && steps.first().is_some_and(|step| step.step == "received" && !came(step));
    let span_id = if is_root { root.to_owned() } else { random_span_id() };
    let span = |id: &str, parent: &str, name: String, kind: u8, steps: &[&TracedStep]| {
        let event = |step: &&TracedStep| json!({"timeUnixNano": step_time_nanos(step), "name": step.step, "attributes": [attribute("text", step.text.as_str())]});
        let fault =
            steps.iter().find(|step| ["denied", "dropped", "expired", "failed", "dead_letter"].contains(&&*step.step));
        json!({
            "traceId": message.id, "spanId": id, "parentSpanId": parent, "name": name, "kind": kind,
            "startTimeUnixNano": steps.first().map(|step| step_time_nanos(step)),
            "endTimeUnixNano": steps.last().map(|step| step_time_nanos(step)),
            "attributes": [
                attribute("messaging.system", "mqtt"),
                attribute("messaging.destination.name", topic.as_str()),
                attribute("messaging.client.id", publisher.as_str()),
                attribute("messaging.message.body.size", *size),
                attribute("mqtt.qos", *qos),
            ],
            "events": steps.iter().map(event).collect::<Vec<_>>(),
            "status": fault.map_or(json!({}), |step| json!({"code": STATUS_ERROR, "message": step.text})),
        })
    };
    let is_delivery =
        |step: &&TracedStep| step.client.is_some() && !["received", "allowed", "denied"].contains(&&*step.step);
    let (deliveries, own): (Vec<_>, Vec<_>) = steps.iter().partition(is_delivery);
    let mut spans = Vec::new();
    let mut parent = root.to_owned();
    if !own.is_empty() {
        let (kind, verb, above) = if is_root { (KIND_SERVER, "publish", "") } else { (KIND_INTERNAL, "forward", root) };
        spans.push(span(&span_id, above, format!("{verb} {topic}"), kind, &own));
        parent = span_id;
    }
    let mut clients: Vec<(&str, Vec<&TracedStep>)> = Vec::new();
    for step in deliveries {
        let client = step.client.as_deref().unwrap_or_default();
        match clients.iter_mut().find(|(known, _)| *known == client) {
            Some((_, steps)) => steps.push(step),
            None => clients.push((client, vec![step])),
        }
    }
    spans.extend(clients.into_iter().map(|(client, steps)| {
        span(&random_span_id(), &parent, format!("deliver to {client}"), KIND_PRODUCER, &steps)
    }));
    spans
}

fn step_time_nanos(step: &TracedStep) -> String {
    format_nanos((step.at * 1_000.0).round() as u64)
}

fn random_span_id() -> String {
    let id = u64::from_be_bytes(platform::random::bytes());
    format!("{:016x}", id.max(1))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn step(at: f64, word: &str, client: Option<&str>, text: &str) -> TracedStep {
        TracedStep {
            at,
            node: "a".into(),
            step: word.into(),
            client: client.map(str::to_owned),
            group: None,
            text: text.into(),
        }
    }

    fn message(steps: Vec<TracedStep>) -> TracedMessage {
        let id = "0123456789abcdeffedcba9876543210".to_owned();
        let (topic, publisher) = ("a/b".to_owned(), "p".to_owned());
        TracedMessage { id, topic, publisher, qos: 1, size: 2, at: 5, steps }
    }

    #[test]
    fn the_spans_of_all_nodes_belong_to_the_one_where_the_message_was_published() {
        let here = message(vec![
            step(5.001, "received", Some("p"), "p has published it"),
            step(5.002, "delivered", Some("c"), "it was sent to c with QoS 1"),
            step(7.5, "acknowledged", Some("c"), "c has received it (PUBACK)"),
        ]);
        let (spans, sent) = spans_for_unsent_steps(std::slice::from_ref(&here), &HashMap::new(), 2_000.0);
        assert_eq!((spans.len(), sent[0].1), (2, 3));
        assert_eq!((&spans[0]["spanId"], &spans[0]["parentSpanId"]), (&json!("0123456789abcdef"), &json!("")));
        assert_eq!(spans[1]["parentSpanId"], "0123456789abcdef");
        assert_eq!(
            (&spans[1]["startTimeUnixNano"], &spans[1]["endTimeUnixNano"]),
            (&json!("5002000"), &json!("7500000"))
        );
        assert!(
            spans_for_unsent_steps(&[here], &sent.into_iter().collect(), 2_000.0).0.is_empty(),
            "they are sent once"
        );
        let there = message(vec![
            step(6.0, "received", None, "it came from a"),
            step(6.1, "dropped", Some("d"), "d does not get it: why"),
        ]);
        let (spans, _) = spans_for_unsent_steps(std::slice::from_ref(&there), &HashMap::new(), 2_000.0);
        assert_eq!(spans[0]["parentSpanId"], "0123456789abcdef");
        assert_eq!((&spans[1]["parentSpanId"], &spans[1]["status"]["code"]), (&spans[0]["spanId"], &json!(2)));
        assert!(spans_for_unsent_steps(&[there], &HashMap::new(), 500.0).0.is_empty(), "more steps may come");
    }
}
