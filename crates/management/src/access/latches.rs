//! Closes the latches whose cause is a setting, a login source or a resource, and stores all closed ones (decisions/access.md#closed-defaults-and-latches).

use std::sync::Arc;
use std::time::Duration;

use auth::Latch;
use config::{Listener, Settings};
use integration::record_kinds::RESOURCES;
use node::{Node, RecordKind};

/// Interval between two checks for the latches that a login source or an ACL source has closed, as those announce no change.
const CHECK_EVERY: Duration = Duration::from_secs(1);

/// Repeats [`store`] after each change that can close a latch.
pub async fn run(node: Arc<Node>) {
    let (has_news, mut settings) = (node.watch_records(&[RecordKind(auth::LATCH), RESOURCES]), node.live_settings());
    loop {
        store(&node).await;
        tokio::select! {
            () = has_news.notified() => {}
            Ok(()) = settings.changed() => {}
            () = tokio::time::sleep(CHECK_EVERY) => {}
        }
    }
}

/// Closes the latches that are due on this node.
pub fn close_due(node: &Node) {
    let (access, settings) = (node.access_control(), node.settings());
    if access.sources().has_external_logins() || has_logins_by_tls(&settings) {
        access.close(Latch::Logins);
    }
    if access.sources().has_closing_acl_source() {
        access.close(Latch::Acl(None));
    }
    if has_secrets(&settings) || !node.records(RESOURCES).all().is_empty() {
        access.close(Latch::Joins);
    }
}

/// Writes the missing records with the lowest priority. So they do not count as the data of an operator when two clusters meet.
async fn store(node: &Node) {
    close_due(node);
    let missing: Vec<_> =
        node.access_control().lists().latches.unstored_latches().map(|it| (it.key(), Some(b"{}".to_vec()))).collect();
    if !missing.is_empty() {
        node.write_records_low_priority(missing).await;
    }
}

/// True if a certificate or a pre-shared key names the clients of a listener.
fn has_logins_by_tls(settings: &Settings) -> bool {
    let has_keys = |it: &Listener| it.tls.as_ref().is_some_and(|tls| tls.psk.is_some());
    settings.all_listeners().any(|it| has_keys(it) || it.peer_cert_as_username.or(it.peer_cert_as_clientid).is_some())
}

/// True if the settings have a login of an operator, or send messages elsewhere.
fn has_secrets(settings: &Settings) -> bool {
    let is_chosen = |key| settings.values.text(key).is_some_and(|password| !["", "public"].contains(&password));
    ["dashboard.default_user.password", "management.default_application.secret"].into_iter().any(is_chosen)
        || settings.management.bootstrap_apps_file.is_some()
        || settings.management.sso.is_enabled
        || ["emqx_bridge_mqtt", "emqx_web_hook"].into_iter().any(|plugin| settings.modules.plugins.is_on(plugin))
}
