//! Names and connects the clients of a load.

use crate::Fallible;
use crate::connections::Connections;
use crate::fleet::{ClientSpec, Subscriptions, connect_all, connect_and_disconnect};
use crate::load::RunOptions;

/// Clients that connect at the same time.
pub(super) const AT_ONCE: usize = 100;

pub(super) fn names(what: &str, count: usize) -> Vec<String> {
    let me = std::process::id();
    (0..count).map(|n| format!("bench-{me}-{what}-{n}")).collect()
}

pub(super) fn connect_clean(connections: &mut Connections, what: &str, count: usize) -> Fallible<Vec<usize>> {
    let specs: Vec<ClientSpec> = names(what, count).into_iter().map(ClientSpec::clean).collect();
    connect_all(connections, &specs, AT_ONCE)
}

/// Returns clients that use the nodes of a cluster in turn.
pub(super) fn spread(what: &str, count: usize) -> Vec<ClientSpec> {
    (0..).zip(names(what, count)).map(|(address, name)| ClientSpec::clean(name).at(address)).collect()
}

pub(super) fn one_filter_each(ids: &[usize], filter: impl Fn(usize) -> String) -> Vec<Subscriptions> {
    ids.iter().enumerate().map(|(n, &id)| Subscriptions { id, filters: vec![filter(n)] }).collect()
}

/// Deletes the persistent sessions of clients, by connecting them with clean ones.
pub(super) fn delete_sessions(options: &RunOptions, what: &str, count: usize) -> Fallible<()> {
    let clean: Vec<ClientSpec> = names(what, count).into_iter().map(ClientSpec::clean).collect();
    connect_and_disconnect(&mut options.connections()?, &clean, AT_ONCE)
}
