//! The log lines and errors of one client of the library.

use std::sync::Arc;
use std::time::{Duration, Instant};

use parking_lot::Mutex;
use rdkafka::config::RDKafkaLogLevel;

const WARNING_INTERVAL: Duration = Duration::from_secs(60);

/// The time of the last warning about a cluster. It outlives the clients, which are replaced at each attempt of an outage.
#[derive(Default)]
pub(super) struct Throttle(Mutex<Option<Instant>>);

pub(super) struct Log {
    throttle: Arc<Throttle>,
    /// The last failure of a connection, such as a refused login. A request only learns that it has timed out.
    pub failure: Mutex<Option<String>>,
}

impl Log {
    pub fn new(throttle: Arc<Throttle>) -> Log {
        Log { throttle, failure: Mutex::default() }
    }

    pub fn line(&self, level: RDKafkaLogLevel, facility: &str, text: &str) {
        // The library takes each broker that hangs for a very old one.
        let text = text.split(": probably due to broker version").next().unwrap_or(text);
        if facility == "FAIL" {
            *self.failure.lock() = Some(text.to_owned());
        }
        // An operator cannot change the settings that the library remarks on.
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
