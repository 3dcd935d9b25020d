//! The alarms about shipped values that let strangers in (ADR 0073). They are warnings: the node stays ready.

use std::sync::Arc;

use config::Exposure;
use node::Node;
use serde_json::json;

/// The beginning of the names of these alarms.
pub const ALARM: &str = "open_access/";

pub fn alarm_name(exposure: &Exposure) -> String {
    format!("{ALARM}{}", exposure.name)
}

/// Keeps the alarms true to the settings in force. An alarm that an operator has cleared stays so until its text changes.
pub async fn watch(node: Arc<Node>) {
    let (mut settings, mut before) = (node.live_settings(), Vec::<Exposure>::new());
    loop {
        let now = settings.borrow_and_update().exposures();
        for ended in before.iter().filter(|old| now.iter().all(|new| new.name != old.name)) {
            node.control.deactivate(&alarm_name(ended));
        }
        for new in now.iter().filter(|new| !before.contains(new)) {
            node.control.update_alarm(&alarm_name(new), json!({"cause": new.name}), new.text.clone());
        }
        before = now;
        if settings.changed().await.is_err() {
            return;
        }
    }
}
