//! The members whose part of an answer is missing, because they are down or have not answered. The code that asks other nodes notes
//! them, and the envelope of the answer names them in `meta.silent`. So no endpoint can forget to.

use std::cell::RefCell;
use std::collections::BTreeSet;

tokio::task_local! {
    static SILENT: RefCell<BTreeSet<String>>;
}

/// Notes members that are missing in the answer to the present request. Outside a request it does nothing.
pub fn note(nodes: impl IntoIterator<Item = String>) {
    let _ = SILENT.try_with(|all| all.borrow_mut().extend(nodes));
}

/// Runs the handler of a request with an empty list.
pub async fn noting<T>(handler: impl Future<Output = T>) -> T {
    SILENT.scope(RefCell::default(), handler).await
}

/// The noted members, sorted.
pub fn noted() -> Vec<String> {
    SILENT.try_with(|all| all.borrow().iter().cloned().collect()).unwrap_or_default()
}
