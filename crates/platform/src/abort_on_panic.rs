//! Ends the process if a thread panics that the node cannot do without.

/// Aborts the process if it is dropped by a panic. Without one of its shards, or without its control thread, a node would lose
/// clients and messages unnoticed. A service manager restarts a process that has ended. The panic is in the log.
pub struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            crate::log::end();
            std::process::abort();
        }
    }
}
