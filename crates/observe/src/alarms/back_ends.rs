//! An alarm for each external back end that does not answer authentication and ACL requests, or only by another server.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use auth::{AccessControl, BackEndMetrics, FailingDefaultAcl};
use serde_json::{Value, json};

use node::{AlarmHandle, AlarmKind, AlarmName};

/// Interval at which the back ends are checked.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Activates and deactivates the alarms about back ends, until the future is dropped.
pub async fn watch(access_control: Arc<AccessControl>, alarms: AlarmHandle) {
    let mut active = BTreeSet::new();
    loop {
        let before = std::mem::take(&mut active);
        let back_ends = access_control.back_end_metrics();
        let outages = back_ends.iter().filter_map(|it| outage_alarm(it).or_else(|| failover_alarm(it)));
        for (name, details, message) in
            outages.chain(access_control.failing_default_acls().into_iter().map(unanswered_acl_alarm))
        {
            alarms.activate(&name, details, message);
            active.insert(name);
        }
        before.difference(&active).for_each(|name| alarms.deactivate(name));
        platform::task::tick(CHECK_EVERY).await;
    }
}

/// The name, the details and the message of an alarm.
type Alarm = (AlarmName, Value, String);

fn outage_alarm(BackEndMetrics { name, down, .. }: &BackEndMetrics) -> Option<Alarm> {
    let error = down.as_ref()?;
    let message = format!(
        "{name} does not answer ({error}). Clients that only it knows are refused until it does; connected ones stay. \
         The node tries it again when a client asks"
    );
    Some((AlarmKind::LoginBackEndDown.of(name), json!({ "back_end": name, "error": error }), message))
}

fn failover_alarm(BackEndMetrics { name, bypassed_server, .. }: &BackEndMetrics) -> Option<Alarm> {
    let server = bypassed_server.as_ref()?;
    let message = format!(
        "{name} uses another server, because {server} has failed or was too slow. The node tries that one again once a minute, \
         when a client asks"
    );
    Some((AlarmKind::LoginBackEndFailover.of(name), json!({ "back_end": name, "server": server }), message))
}

fn unanswered_acl_alarm(FailingDefaultAcl { back_end, line, error }: FailingDefaultAcl) -> Alarm {
    let (key, origin) = (line.key, line.origin.to_string());
    let message = format!(
        "{key} has its shipped value and was never answered ({error}), so the other sources decide about rights. If {back_end} is \
         for logins only, remove that setting ({origin}) and run `flockmq plugins reload emqx_auth_{back_end}`"
    );
    let details = json!({ "back_end": back_end, "setting": key, "origin": origin, "error": error });
    (AlarmKind::ShippedAclUnanswered.of(back_end), details, message)
}
