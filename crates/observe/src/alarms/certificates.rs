//! Alarms about certificates that expire soon or cannot be renewed: those of listeners and HTTP ports, and the one for connections between nodes.

use std::collections::BTreeMap;
use std::time::Duration;

use net::tls::installation::Certificate;
use node::AlarmHandle;
use platform::Clock;
use serde_json::json;

const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Days before a certificate expires at which its alarm is activated, or activated again.
const WARN_DAYS: [u64; 3] = [30, 7, 0];
const DAY_MS: u64 = 86_400_000;

/// Activates and deactivates the alarms about certificates, until the future is dropped.
pub async fn watch(alarms: AlarmHandle, in_use: impl Fn() -> Vec<Certificate>) {
    // For each certificate, the number of `WARN_DAYS` thresholds that it has reached so far.
    let mut known: BTreeMap<String, usize> = BTreeMap::new();
    loop {
        let mut ends: BTreeMap<String, u64> = BTreeMap::new();
        for certificate in in_use() {
            let end = ends.entry(certificate.listener).or_insert(u64::MAX);
            *end = certificate.not_after.min(*end);
        }
        for (user, end) in ends {
            let due = warning_thresholds_reached(end, Clock::epoch().0);
            if known.insert(user.clone(), due).unwrap_or(0) == due {
                continue;
            }
            let name = format!("certificate_expires/{user}");
            alarms.deactivate(&name);
            if due > 0 {
                alarms.activate(&name, json!({ "expires_at": end / 1000 }), expiry_message(&user, end, due));
            }
        }
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

/// Keeps an alarm for each listener whose changed TLS files cannot be used, until the future is dropped.
pub async fn watch_reloads(alarms: &AlarmHandle, faults: impl Fn() -> Vec<(String, String)>) {
    let mut known: BTreeMap<String, String> = BTreeMap::new();
    loop {
        let current = BTreeMap::from_iter(faults());
        for id in known.keys().filter(|id| !current.contains_key(*id)) {
            alarms.deactivate(&format!("tls_file_invalid/{id}"));
        }
        for (id, why) in current.iter().filter(|(id, why)| known.get(*id) != Some(why)) {
            let message = format!("{id} still uses an old TLS file: {why}");
            alarms.update(&format!("tls_file_invalid/{id}"), json!({ "error": why }), message);
        }
        known = current;
        tokio::time::sleep(CHECK_EVERY).await;
    }
}

fn warning_thresholds_reached(end: u64, now: u64) -> usize {
    WARN_DAYS.iter().filter(|days| end <= now + *days * DAY_MS).count()
}

fn expiry_message(user: &str, end: u64, due: usize) -> String {
    let verb = if due == WARN_DAYS.len() { "has expired" } else { "expires" };
    let end = platform::format::local_time(end);
    if user == "cluster" {
        return format!(
            "The certificate for connections between nodes {verb}: {end}. Replace the files that node.ssl_dist_optfile names"
        );
    }
    format!("The certificate of {user} {verb}: {end}. Replace its files")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_reported_30_and_7_days_before_its_end_and_after_it() {
        let now = 100 * DAY_MS;
        for (days_left, due) in [(31, 0), (30, 1), (8, 1), (7, 2), (1, 2), (0, 3), (-1, 3)] {
            assert_eq!(
                warning_thresholds_reached(now.saturating_add_signed(days_left * DAY_MS as i64), now),
                due,
                "{days_left}"
            );
        }
    }
}
