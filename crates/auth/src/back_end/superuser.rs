//! Error handling for superuser queries.

use std::sync::atomic::{AtomicBool, Ordering};

use connectors::Fault;

/// Treats a superuser query that the server rejects as "not a superuser", as EMQ X 4.4 does: the default settings have such
/// queries, and many databases lack their columns.
#[derive(Default)]
pub(crate) struct SuperuserErrors {
    has_warned: AtomicBool,
}

impl SuperuserErrors {
    /// Turns a rejected superuser query into `Ok(false)`. Only the first such error is logged.
    ///
    /// # Errors
    /// No server responds. The client should retry, as a superuser would otherwise lack its privileges until it reconnects.
    pub fn treat_as_not_superuser(&self, back_end: &str, fault: Fault) -> Result<bool, Fault> {
        if matches!(fault, Fault::NoAnswer(_)) {
            return Err(fault);
        }
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(back_end, error = fault.reason(), "the query for superusers fails, so the client is none");
        }
        Ok(false)
    }
}
