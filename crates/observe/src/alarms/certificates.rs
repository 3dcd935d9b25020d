//! Alarms about certificates and revocation lists that expire soon, are missing or cannot be renewed: those of listeners and HTTP ports,
//! and those for connections to nodes and other servers.

use std::collections::BTreeMap;
use std::time::Duration;

use net::tls::expiry::{Dated, Expiry};
use node::{AlarmHandle, AlarmKind, AlarmName};
use platform::Clock;
use serde_json::{Value, json};

const CHECK_EVERY: Duration = Duration::from_secs(5);
/// Days before an end at which its alarm is activated, or activated again.
const WARN_DAYS: [u64; 3] = [30, 7, 0];
const DAY_MS: u64 = 86_400_000;

/// The state of all ports. Each pair has the name of a port, and a text.
pub struct TlsState {
    pub expiries: Vec<Expiry>,
    pub missing_lists: Vec<(String, String)>,
    pub reload_faults: Vec<(String, String)>,
}

/// The details and the message of an alarm, and the number of `WARN_DAYS` that it has reached.
type Alarm = (Value, String, usize);

/// Activates and deactivates the alarms, until the future is dropped.
pub async fn watch(alarms: &AlarmHandle, look: impl Fn() -> TlsState) {
    let mut known: BTreeMap<AlarmName, Alarm> = BTreeMap::new();
    loop {
        _ = platform::task::spawn_blocking(net::tls::in_use::follow_changes).await;
        let current = alarms_of(look(), Clock::epoch().0);
        for (name, _) in known.iter().filter(|(name, was)| current.get(*name).is_none_or(|is| is.2 != was.2)) {
            alarms.deactivate(name);
        }
        for (name, (details, message, _)) in current.iter().filter(|(name, is)| known.get(*name) != Some(is)) {
            alarms.update(name, details.clone(), message.clone());
        }
        known = current;
        platform::task::tick(CHECK_EVERY).await;
    }
}

fn alarms_of(mut state: TlsState, now: u64) -> BTreeMap<AlarmName, Alarm> {
    let mut all = BTreeMap::new();
    // Of each port and kind, the earliest end counts.
    state.expiries.sort_by_key(|expiry| expiry.end);
    for expiry in &state.expiries {
        let due @ 1.. = warning_thresholds_reached(expiry.end, expiry.notice, now) else { continue };
        let suffix = match expiry.kind {
            Dated::Chain => "",
            Dated::Authority | Dated::ServerAuthority => "/ca",
            Dated::List => "/crl",
        };
        let alarm =
            || (json!({ "expires_at": expiry.end / 1000, "file": expiry.file }), expiry_message(expiry, due), due);
        all.entry(AlarmKind::CertificateExpires.of(format_args!("{}{suffix}", expiry.user))).or_insert_with(alarm);
    }
    for (id, lists) in state.missing_lists {
        let message = format!("{id} lacks the revocation list of {lists}. Clients that need a full list are refused");
        all.insert(AlarmKind::CrlMissing.of(id), (json!({ "lists": lists }), message, 0));
    }
    for (id, why) in state.reload_faults {
        let message = format!("{id} still uses an old TLS file: {why}");
        all.insert(AlarmKind::TlsFileInvalid.of(id), (json!({ "error": why }), message, 0));
    }
    all
}

fn warning_thresholds_reached(end: u64, notice: Duration, now: u64) -> usize {
    WARN_DAYS.iter().filter(|days| end <= now + (*days * DAY_MS).min(notice.as_millis() as u64)).count()
}

fn expiry_message(Expiry { user, kind, file, name, end, .. }: &Expiry, due: usize) -> String {
    let verb = if due == WARN_DAYS.len() { "has expired" } else { "expires" };
    let end = platform::format::local_time(*end);
    match kind {
        Dated::Chain if user == "cluster" => format!(
            "The certificate for connections between nodes {verb}: {end}. Replace the files that node.ssl_dist_optfile names. The end is that of {name} in {file}"
        ),
        Dated::Chain => {
            format!("The certificate of {user} {verb}: {end}. Replace its files. The end is that of {name} in {file}")
        }
        Dated::Authority => format!(
            "A CA that {user} trusts {verb}: {end}. Renew or remove {name} in {file}, as its clients are refused from then on"
        ),
        Dated::ServerAuthority => format!(
            "A CA that {user} trusts {verb}: {end}. Renew or remove {name} in {file}, as its servers are refused from then on"
        ),
        Dated::List => format!(
            "A revocation list of {user} {verb}: {end}. Renew {file}, as the clients of {name} are refused from then on"
        ),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_certificate_is_reported_30_and_7_days_before_its_end_and_after_it() {
        let (now, notice) = (100 * DAY_MS, Duration::from_millis(30 * DAY_MS));
        for (days_left, due) in [(31, 0), (30, 1), (8, 1), (7, 2), (1, 2), (0, 3), (-1, 3)] {
            let end = now.saturating_add_signed(days_left * DAY_MS as i64);
            assert_eq!(warning_thresholds_reached(end, notice, now), due, "{days_left}");
        }
    }

    #[test]
    fn a_list_with_a_short_life_is_reported_only_near_its_end() {
        let due = [3_601_000, 3_600_000, 0].map(|left| warning_thresholds_reached(left, Duration::from_secs(3_600), 0));
        assert_eq!(due, [0, 2, 3]);
    }
}
