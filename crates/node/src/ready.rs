//! Reports the outcome of a start: to the console, or to the process that waits for it.

use std::fs::File;
use std::io::{self, Write};
use std::sync::Arc;

use parking_lot::Mutex;
use platform::product::{PRODUCT, VERSION};

use crate::service_manager;

/// Reports the outcome of the node's start. Only the first call of `report_ready` or `report_failure` on any clone counts.
#[derive(Debug, Clone)]
pub struct StartupReporter {
    waiter: Arc<Mutex<Option<File>>>,
    console: bool,
}

/// The reason why a node does not start: sentences for the operator.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StartError(pub String);

impl std::fmt::Display for StartError {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.0)
    }
}

impl std::error::Error for StartError {}

impl StartupReporter {
    /// Creates a reporter that prints startup messages to standard output. No process waits for the outcome.
    pub fn to_console() -> Self {
        Self { waiter: Arc::new(Mutex::new(None)), console: true }
    }

    /// Creates a reporter that discards all messages; for tests.
    pub fn without_output() -> Self {
        Self { waiter: Arc::new(Mutex::new(None)), console: false }
    }

    /// Creates a reporter for a process that waits for the outcome at the other end of this pipe.
    pub fn to_pipe(waiter: File) -> Self {
        Self { waiter: Arc::new(Mutex::new(Some(waiter))), console: false }
    }

    /// Prints a message of the start on the console, such as `Start mqtt:tcp:external listener on 0.0.0.0:1883 successfully.`
    pub fn print(&self, line: &str) {
        if self.console {
            // The node serves even if the console is gone.
            let _ = writeln!(io::stdout().lock(), "{line}");
        }
    }

    /// Reports a fault that does not keep the node from starting.
    pub fn warn(&self, line: &str) {
        self.print(line);
        if let Some(waiter) = &mut *self.waiter.lock() {
            let _ = writeln!(waiter, "{line}");
        }
    }

    /// Reports that the node has started and serves clients.
    pub fn report_ready(&self) {
        self.print(&format!("{} {} is running now!", PRODUCT, VERSION));
        self.send("ready\n");
        if self.console {
            service_manager::notify_ready();
        }
    }

    /// Reports that the node does not start; `text` is the reason.
    pub fn report_failure(&self, text: &str) {
        self.send(&format!("failed: {text}\n"));
    }

    fn send(&self, text: &str) {
        if let Some(mut waiter) = self.waiter.lock().take() {
            // The node runs on even if the waiting process was interrupted.
            let _ = waiter.write_all(text.as_bytes());
        }
    }
}
