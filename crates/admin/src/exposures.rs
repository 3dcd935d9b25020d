//! Alarms about shipped defaults that admit unauthenticated clients (ADR 0073). They are warnings: the node stays ready.

use std::sync::Arc;

use config::Exposure;
use node::Node;
use serde_json::json;

/// The name prefix of the alarms about insecure defaults.
pub const ALARM: &str = "open_access/";

pub fn alarm_name(exposure: &Exposure) -> String {
    format!("{ALARM}{}", exposure.name)
}

/// Updates the alarms whenever the settings change. An alarm that an operator has cleared returns only if its text changes.
pub async fn maintain_alarms(node: Arc<Node>) {
    let (mut settings, mut before) = (node.live_settings(), Vec::<Exposure>::new());
    loop {
        let now = settings.borrow_and_update().exposures();
        for ended in before.iter().filter(|old| now.iter().all(|new| new.name != old.name)) {
            node.alarms().deactivate(&alarm_name(ended));
        }
        for new in now.iter().filter(|new| !before.contains(new)) {
            node.alarms().update(&alarm_name(new), json!({"cause": new.name}), new.text.clone());
        }
        before = now;
        if settings.changed().await.is_err() {
            return;
        }
    }
}
