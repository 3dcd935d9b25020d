//! Tracks the members that are missing from an answer, because they are down or have not replied. The code that queries
//! other nodes records them, and the answer lists them in `meta.silent`. So no endpoint can forget to report them.

use std::cell::RefCell;
use std::collections::BTreeSet;

tokio::task_local! {
    static SILENT: RefCell<BTreeSet<String>>;
}

/// Records members that are missing from the answer to the current request. Outside a request it does nothing.
pub fn record_missing_nodes(nodes: impl IntoIterator<Item = String>) {
    let _ = SILENT.try_with(|all| all.borrow_mut().extend(nodes));
}

/// Runs the handler of a request with a new, empty list of missing members.
pub fn with_node_tracking<T>(handler: impl Future<Output = T>) -> impl Future<Output = T> {
    SILENT.scope(RefCell::default(), handler)
}

/// Returns the sorted names of the members that were recorded as missing in the current request.
pub fn missing_nodes() -> Vec<String> {
    SILENT.try_with(|all| all.borrow().iter().cloned().collect()).unwrap_or_default()
}
