//! The receivers to which a node sends its metrics and traces.

use std::time::Duration;

use crate::reader::{Setting, duration, flag, http_url, number, string};
use crate::table::{Row, rows, settings};
use crate::value::Secret;

settings! {
    /// A receiver of the OpenTelemetry protocol over HTTP. `/v1/metrics` and `/v1/traces` are added to its URL.
    #[derive(Debug, Clone, PartialEq)]
    pub struct OpenTelemetry(reader) @ AtOnce {
        /// URL of a receiver that takes the OpenTelemetry protocol over HTTP, `http://127.0.0.1:4318`. Without it nothing is sent.
        endpoint: String = http_url, ["opentelemetry.endpoint": Text];
        /// Headers of each request, `Authorization=Bearer TOKEN,NAME=VALUE`. They are not shown anywhere.
        headers: Vec<(String, Secret)> = |it| if endpoint.is_empty() { Vec::new() } else { headers(it) },
            ["opentelemetry.headers": Text];
        /// Time between two requests.
        interval: Duration = duration, ["opentelemetry.interval": Duration = "10s"];
        /// Sends the metrics of `GET /metrics`.
        metrics: bool = flag, ["opentelemetry.metrics": Flag = "on"];
        /// Sends the message traces, as spans.
        traces: bool = flag, ["opentelemetry.traces": Flag = "on"];
    }

    /// A push gateway of Prometheus.
    #[derive(Debug, Clone, PartialEq, Eq)]
    pub struct PushGateway(reader) @ AtOnce {
        /// URL of a push gateway to which the node sends its metrics while the plugin `emqx_prometheus` is on. Without this line it
        /// sends none.
        server: String = string, ["prometheus.push.gateway.server": Text];
        /// Time between two pushes, in milliseconds.
        interval: Duration = |it| Duration::from_millis(number(it)), ["prometheus.interval": Integer = "15000"];
    }
}

/// `etc/plugins/emqx_prometheus.conf`.
pub(crate) fn prometheus_rows() -> Vec<Row> {
    [PushGateway::rows(), IGNORED.to_vec()].concat()
}

fn headers(setting: &Setting) -> Vec<(String, Secret)> {
    let mut headers = Vec::new();
    for header in string(setting).split(',').filter(|header| !header.trim().is_empty()) {
        match header.split_once('=') {
            Some((name, value)) => headers.push((name.trim().into(), Secret::new(value.trim().into()))),
            None => setting.report_invalid("must be a list of NAME=VALUE"),
        }
    }
    headers
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "prometheus.collector.$name": Atom => NoEffect("these collectors are about Erlang");
};

const NO_TELEMETRY: &str = "FlockMQ never sends usage data";

/// `etc/plugins/emqx_telemetry.conf`.
pub(crate) const TELEMETRY: &[Row] = rows! {
    "telemetry.enabled": Boolean = "true" => NoEffect(NO_TELEMETRY);
    "telemetry.url": Text => NoEffect(NO_TELEMETRY);
    "telemetry.report_interval": Seconds = "7d" => NoEffect(NO_TELEMETRY);
};

/// The telemetry keys that EMQ X 4.4 also has in `etc/emqx.conf`, where their defaults differ.
pub(crate) const CORE_TELEMETRY: &[Row] = rows! {
    "telemetry.enabled": Boolean = "false" => NoEffect(NO_TELEMETRY);
    "telemetry.url": Text => NoEffect(NO_TELEMETRY);
    "telemetry.report_interval": Seconds = "7d" => NoEffect(NO_TELEMETRY);
};
