//! The log lines and errors of one client of the library.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The time of the last warning about a cluster. It outlives the clients, which are replaced at each retry in an outage.
#[derive(Default)]
pub(super) struct WarningThrottle(Mutex<Option<Instant>>);

pub(super) struct ClientLog {
    throttle: Arc<WarningThrottle>,
    /// The last connection failure, such as refused authentication. A request itself only reports a timeout.
    pub failure: Mutex<Option<String>>,
}

impl ClientLog {
    pub fn new(throttle: Arc<WarningThrottle>) -> ClientLog {
        ClientLog { throttle, failure: Mutex::default() }
    }

    pub fn handle_log_line(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        // Remove a misleading hint: librdkafka suspects a very old broker version whenever a broker hangs.
        let text = text.split(": probably due to broker version").next().unwrap_or(text);
        if facility == "FAIL" {
            *self.failure.lock() = Some(net::tls::outbound::with_advice(text.to_owned()));
        }
        // Configuration warnings (`CONFWARN`) are only debug lines, as an operator cannot change those settings.
        if level as u8 <= RDKafkaLogLevel::Warning as u8 && facility != "CONFWARN" {
            self.warn(text);
        } else {
            tracing::debug!(text, "a Kafka client reports");
        }
    }

    pub fn warn(&self, text: &str) {
        let mut last = self.throttle.0.lock();
        if last.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *last = Some(Instant::now());
            tracing::warn!(text, "a Kafka client reports a problem");
        } else {
            tracing::debug!(text, "a Kafka client reports a problem");
        }
    }
}
