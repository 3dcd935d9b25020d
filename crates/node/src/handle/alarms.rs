//! The alarms of the node, as features raise and read them.

use serde_json::Value;

use crate::alarms::{Alarm, AlarmName};
use crate::control::message::{AlarmCommand, ControlHandle};

/// Raises, ends and lists the alarms of this node, from any thread.
#[derive(Clone)]
pub struct AlarmHandle(pub(crate) ControlHandle);

impl AlarmHandle {
    /// Activates an alarm unless it is active.
    pub fn activate(&self, name: impl Into<AlarmName>, details: Value, message: String) {
        self.0.activate_alarm(name, details, message);
    }

    /// Activates an alarm, or updates its details and message if it is already active.
    pub fn update(&self, name: impl Into<AlarmName>, details: Value, message: String) {
        self.0.update_alarm(name, details, message);
    }

    /// Deactivates an alarm if it is active.
    pub fn deactivate(&self, name: impl Into<AlarmName>) {
        self.0.deactivate_alarm(name);
    }

    /// Deactivates an alarm, and returns whether it was active.
    pub async fn try_deactivate(&self, name: String) -> bool {
        self.0.ask(|reply| AlarmCommand::Deactivate { name, reply }).await == Ok(true)
    }

    /// Returns the active alarms, sorted by name.
    pub async fn active(&self) -> Vec<Alarm> {
        self.0.ask(AlarmCommand::Active).await.unwrap_or_default()
    }

    /// Returns the past alarms, the latest first.
    pub async fn past(&self) -> Vec<Alarm> {
        self.0.ask(AlarmCommand::Past).await.unwrap_or_default()
    }

    pub fn clear_past(&self) {
        self.0.tell(AlarmCommand::ClearPast);
    }
}
