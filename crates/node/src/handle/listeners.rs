//! Lists, starts and stops the listeners of the node.

use std::sync::Arc;

use super::Node;
use crate::control::message::AlarmCommand;
use crate::listener::Listener;
use crate::listeners::{ListenerControlError, Listeners};

type ChangedListener = Result<Arc<Listener>, ListenerControlError>;

impl Node {
    pub fn listeners(&self) -> &Listeners {
        &self.listeners
    }

    /// Opens a listener that was stopped.
    pub async fn start_listener(&self, id: &str) -> ChangedListener {
        self.with_fault_alarm(self.listeners.start(id, &self.shards)).await
    }

    /// Closes the listening sockets of a listener. Its clients stay connected.
    pub async fn stop_listener(&self, id: &str) -> ChangedListener {
        self.with_fault_alarm(self.listeners.stop(id, &self.shards)).await
    }

    /// Reloads the certificates of a listener and replaces its sockets, or opens it if it was stopped.
    pub async fn restart_listener(&self, id: &str) -> ChangedListener {
        self.with_fault_alarm(self.listeners.restart(id, &self.shards)).await
    }

    /// Runs a change, and then updates the alarm about closed listeners.
    async fn with_fault_alarm(&self, change: impl Future<Output = ChangedListener>) -> ChangedListener {
        let before = self.listeners.faults();
        let changed = change.await;
        let faults = self.listeners.faults();
        if faults != before {
            self.control.tell(AlarmCommand::ListenerFaults(faults));
        }
        changed
    }
}
