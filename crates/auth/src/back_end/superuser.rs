//! The outcome of a query for superusers.

use std::sync::atomic::{AtomicBool, Ordering};

use connectors::Fault;

/// Takes a query for superusers that the server refuses for "no", as 4.4 does: the shipped files have such queries, and many
/// databases lack their columns.
#[derive(Default)]
pub(crate) struct SuperuserErrors {
    has_warned: AtomicBool,
}

impl SuperuserErrors {
    /// Logs the first error.
    ///
    /// # Errors
    /// No server answers. The client should come again, as a superuser would lack its privileges for the whole connection.
    pub fn tolerate(&self, back_end: &str, fault: Fault) -> Result<bool, Fault> {
        if matches!(fault, Fault::NoAnswer(_)) {
            return Err(fault);
        }
        if !self.has_warned.swap(true, Ordering::Relaxed) {
            tracing::warn!(
                back_end,
                error = fault.why(),
                "the query for superusers fails, so the client is none"
            );
        }
        Ok(false)
    }
}
