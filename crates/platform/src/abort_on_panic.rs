//! Aborts the process if an essential thread panics.

/// A guard that aborts the process if it is dropped during a panic. A node without one of its shard threads or its control
/// thread would silently lose clients and messages, while a service manager restarts an aborted process. The panic is
/// logged.
pub struct AbortOnPanic;

impl Drop for AbortOnPanic {
    fn drop(&mut self) {
        if std::thread::panicking() {
            crate::log::flush_and_stop();
            std::process::abort();
        }
    }
}
