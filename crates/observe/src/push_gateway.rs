//! Sends the metrics to a push gateway of Prometheus, for networks in which Prometheus cannot reach the nodes.

use std::sync::Arc;
use std::time::Duration;

use config::secrets::concealed_url;
use config::{ClientTls, PushGateway};
use net::http;
use node::Node;

use crate::metrics::{Metrics, prometheus_text};

/// Minimum pause between two pushes, even if the settings have a shorter interval.
const INTERVAL_MIN: Duration = Duration::from_millis(100);
const ANSWER_BYTES_MAX: usize = 4 << 10;

/// Pushes the metrics to the push gateway of the current settings, until the future is dropped.
pub async fn run(node: Arc<Node>, metrics: Arc<Metrics>) {
    let pushing = async |gateway: Option<PushGateway>| {
        if let Some(gateway) = gateway {
            push(node.name(), &metrics, &gateway).await;
        }
    };
    node.clone().run_with_settings(|settings| settings.modules.push_gateway.clone(), pushing).await;
}

/// Pushes the metrics periodically, until the future is dropped. The first failure after a success is logged.
async fn push(node: &str, metrics: &Metrics, gateway: &PushGateway) {
    let url = push_url(&gateway.server, node);
    let shown = concealed_url(&url);
    let client = match http::Client::new(&url, &ClientTls::default()) {
        Ok(client) => client,
        Err(why) => return tracing::error!(url = shown, why, "metrics cannot be pushed"),
    };
    let mut has_failed = false;
    let mut timer = tokio::time::interval(gateway.interval.max(INTERVAL_MIN));
    timer.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    loop {
        timer.tick().await;
        let text = prometheus_text(&metrics.all().await);
        let sent = client.post(&url).header("content-type", "text/plain").body(text).send().await;
        let fault = match sent.and_then(http::Response::require_success) {
            // The connection is reused only if the response body was read.
            Ok(answer) => answer.body_prefix(ANSWER_BYTES_MAX).await.err(),
            Err(why) => Some(why),
        };
        let is_new = fault.is_some() != std::mem::replace(&mut has_failed, fault.is_some());
        match fault {
            Some(why) if is_new => {
                tracing::warn!(url = shown, why, "the push gateway does not take the metrics")
            }
            None if is_new => tracing::info!(url = shown, "the push gateway takes the metrics again"),
            _ => {}
        }
    }
}

/// The address of this node's group of metrics: `…/metrics/job/emqx/instance/emqx~10.0.0.1`.
fn push_url(server: &str, node: &str) -> String {
    let (name, host) = node.split_once('@').unwrap_or((node, ""));
    format!("{}/metrics/job/{name}/instance/{name}~{host}", server.trim_end_matches('/'))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_address_has_the_name_of_the_node_as_in_4_4() {
        let expected = "http://127.0.0.1:9091/metrics/job/emqx/instance/emqx~10.0.0.1";
        assert_eq!(push_url("http://127.0.0.1:9091", "emqx@10.0.0.1"), expected);
        assert_eq!(push_url("http://127.0.0.1:9091/", "emqx@10.0.0.1"), expected);
    }
}
