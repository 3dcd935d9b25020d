//! Requests to a receiver, with the rules of OTLP/HTTP for failures, throttling and partial success.

use std::time::{Duration, Instant};

use config::OpenTelemetry;
use config::secrets::concealed_url;
use net::http;
use serde_json::Value;

/// The only statuses after which a request may be repeated.
const RETRYABLE: [u16; 4] = [429, 502, 503, 504];
/// Longest pause of the exponential backoff.
const BACKOFF_MAX: Duration = Duration::from_secs(30);
/// Longest pause that a receiver can ask for.
const RETRY_AFTER_MAX: Duration = Duration::from_secs(3600);
/// Maximum number of bytes that are read from a response.
const ANSWER_BYTES_MAX: usize = 1 << 20;

/// One URL path of the OpenTelemetry receiver. Metrics and traces fail and pause separately.
pub(super) struct OtlpEndpoint<'a> {
    client: &'a http::Client,
    settings: &'a OpenTelemetry,
    url: String,
    last: ExportOutcome,
    backoff: Duration,
    paused_until: Instant,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum ExportOutcome {
    Accepted,
    /// The receiver has rejected a part of the data, or has answered with a warning.
    Partial,
    /// The data must not be sent again.
    Rejected,
    /// The data may be sent again after a pause.
    Retry,
}

impl<'a> OtlpEndpoint<'a> {
    pub fn new(client: &'a http::Client, settings: &'a OpenTelemetry, path: &str) -> OtlpEndpoint<'a> {
        let url = format!("{}{path}", settings.endpoint.trim_end_matches('/'));
        OtlpEndpoint {
            client,
            settings,
            url,
            last: ExportOutcome::Accepted,
            backoff: Duration::ZERO,
            paused_until: Instant::now(),
        }
    }

    pub fn is_paused(&self) -> bool {
        Instant::now() < self.paused_until
    }

    /// Sends a document. An outcome is logged if it differs from the last one.
    pub async fn send(&mut self, body: &Value) -> ExportOutcome {
        let (outcome, why) = self.request(body).await;
        if outcome != ExportOutcome::Retry {
            self.backoff = Duration::ZERO;
        }
        if outcome != std::mem::replace(&mut self.last, outcome) {
            let url = concealed_url(&self.url);
            match outcome {
                ExportOutcome::Accepted => tracing::info!(url, "the receiver of OpenTelemetry answers again"),
                ExportOutcome::Partial => {
                    tracing::warn!(url, why, "the receiver of OpenTelemetry reports a partial success")
                }
                ExportOutcome::Rejected => {
                    tracing::warn!(url, why, "the receiver of OpenTelemetry takes nothing; the data is dropped")
                }
                ExportOutcome::Retry => {
                    tracing::warn!(url, why, "the receiver of OpenTelemetry takes nothing")
                }
            }
        }
        outcome
    }

    /// Posts a document, and returns the outcome with its cause.
    async fn request(&mut self, body: &Value) -> (ExportOutcome, String) {
        let mut request = self.client.post(&self.url).header("content-type", "application/json");
        for (name, value) in &self.settings.headers {
            request = request.header(name, value.reveal());
        }
        let answer = match request.body(body.to_string()).send().await {
            Ok(answer) => answer,
            Err(error) => {
                self.pause(None);
                return (ExportOutcome::Retry, error);
            }
        };
        let why = format!("the answer is {}", answer.status());
        if answer.status().is_success() {
            let body = answer.body(ANSWER_BYTES_MAX).await.unwrap_or_default();
            partial_success(&body).map_or((ExportOutcome::Accepted, why), |why| (ExportOutcome::Partial, why))
        } else if RETRYABLE.contains(&answer.status().as_u16()) {
            self.pause(answer.headers().get("retry-after").and_then(|value| http::parse_retry_after(value.as_bytes())));
            (ExportOutcome::Retry, why)
        } else {
            (ExportOutcome::Rejected, why)
        }
    }

    /// Pauses for the time that the receiver has asked for, or else by exponential backoff.
    fn pause(&mut self, asked: Option<Duration>) {
        self.backoff = (self.backoff * 2).max(self.settings.interval).clamp(super::INTERVAL_MIN, BACKOFF_MAX);
        // The jitter keeps the nodes of a cluster from retrying at the same moment.
        let [jitter] = platform::random::bytes();
        let backoff = self.backoff * (256 + u32::from(jitter)) / 512;
        self.paused_until = Instant::now() + asked.unwrap_or(backoff).min(RETRY_AFTER_MAX);
    }
}

/// Describes the `partialSuccess` field of a response. An empty field means full success, and gives `None`.
fn partial_success(body: &[u8]) -> Option<String> {
    let answer: Value = serde_json::from_slice(body).ok()?;
    let partial = &answer["partialSuccess"];
    let count = |name: &str| partial[name].as_u64().or_else(|| partial[name].as_str()?.parse().ok());
    let rejected = count("rejectedSpans").or_else(|| count("rejectedDataPoints")).unwrap_or(0);
    let message = partial["errorMessage"].as_str().unwrap_or_default();
    (rejected > 0 || !message.is_empty()).then(|| format!("{rejected} rejected: {message:.200}"))
}
