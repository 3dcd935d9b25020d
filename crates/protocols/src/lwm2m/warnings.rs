//! The log of refusals and losses. Devices and applications cause them, so their rate is limited.

use std::collections::BTreeMap;
use std::fmt::Display;

use mqtt::Now;

const PERIOD_MS: u64 = 60_000;
/// Maximum number of warnings for each cause in one period. Further lines have the level `debug`.
const WARNINGS_MAX: u64 = 10;

/// A rate limit for warnings: the number of lines logged in the current period, by cause.
#[derive(Default)]
pub struct RateLimitedLog {
    counts: BTreeMap<&'static str, u64>,
    period_end: Now,
}

impl RateLimitedLog {
    /// Logs an event. `detail` must contain no value of a command or a query, because that may be a secret.
    pub fn log(&mut self, event: &str, cause: &'static str, name: &str, detail: impl Display, now: Now) {
        if now >= self.period_end {
            self.counts.clear();
            self.period_end = now.plus(PERIOD_MS);
        }
        let count = self.counts.entry(cause).or_default();
        *count += 1;
        let short = |text: &str| format!("{text:.255}").escape_debug().to_string();
        if *count <= WARNINGS_MAX {
            tracing::warn!(endpoint = short(name), cause, detail = short(&detail.to_string()), "{event}");
        } else {
            tracing::debug!(endpoint = short(name), cause, detail = short(&detail.to_string()), "{event}");
        }
    }
}
