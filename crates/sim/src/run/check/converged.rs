//! Once there are no more faults, all nodes of a cluster agree on its members, tables and maps, and each node's `Interest` equals
//! the subscriptions of all nodes.

use std::collections::BTreeSet;

use broker::routing::routes::{Destination, GroupCount};
use cluster::Records;
use mqtt::{Epoch, MessageRef};

use crate::process::Process;
use crate::run::history::will_of;
use crate::violation::{Check, Verdict, violated};
use crate::world::World;
use control::wire_ids::{GROUPS, ROUTES};

/// Filter, destination, shared group (empty for plain subscriptions) and members of an entry of an `Interest`.
type Share = (String, Destination, String, [u8; 8]);

pub fn nodes_agree(world: &World) -> Verdict {
    first_difference(world).map_or(Ok(()), |what| violated(Check::Converged, None, what))
}

/// Describes the first difference between nodes of the same cluster.
fn first_difference(world: &World) -> Option<String> {
    let running = Vec::from_iter(world.processes());
    running.iter().find_map(|(n, process)| {
        let in_cluster = |(_, p): &&(usize, &Process)| p.identity().cluster == process.identity().cluster;
        let members: Vec<_> = running.iter().filter(in_cluster).copied().collect();
        different_state(world, *n, process, &members).or_else(|| different_interest(*n, process, &members))
    })
}

/// Compares a node's members, tables and retained messages with those of the first node of its cluster.
fn different_state(world: &World, n: usize, process: &Process, members: &[(usize, &Process)]) -> Option<String> {
    let mut names: Vec<_> = members.iter().map(|(m, _)| world.hosts[*m].name.clone()).collect();
    names.sort();
    let status = process.control.node.status();
    if status.running != names || !status.stopped.is_empty() {
        return Some(format!("n{n} sees {status:?}, there are {names:?}"));
    }
    let (m, first) = members[0];
    if process.control.node.members_digest() != first.control.node.members_digest() {
        return Some(format!("n{n} and n{m} have different members"));
    }
    if process.control.node.table_digests() != first.control.node.table_digests() {
        return Some(format!("n{n} and n{m} have different tables"));
    }
    let digest = |p: &Process| p.control.driver().store.buckets().digest();
    if digest(process) != digest(first) {
        return Some(format!("n{n} and n{m} have different maps"));
    }
    // A will that has come twice has one stamp, and each node keeps the time of the publication that it has got first.
    let undated = |it: MessageRef<'_>| match will_of(it.payload) {
        Some(_) => MessageRef { created: Epoch(0), ..it }.to_message(),
        None => it.to_message(),
    };
    let retained = |p: &Process| -> Vec<_> {
        p.control.driver().store.retained.iter().map(|(m, s)| (undated(m.view()).as_bytes().to_vec(), s)).collect()
    };
    if retained(process) != retained(first) {
        return Some(format!("n{n} and n{m} retain different messages"));
    }
    None
}

/// Compares a node's `Interest` with the tables of its peers and the subscriptions of its own shards.
fn different_interest(n: usize, process: &Process, members: &[(usize, &Process)]) -> Option<String> {
    let mut wanted: BTreeSet<Share> = BTreeSet::new();
    for (m, peer) in members.iter().filter(|(m, _)| *m != n) {
        let Some(destination) = process.control.destination_of(peer.identity().id) else {
            return Some(format!("n{n} has no destination for n{m}"));
        };
        for (filter, _) in &peer.control.own_entries(ROUTES) {
            wanted.insert(plain_share(&text(filter), destination));
        }
        for (key, count) in &peer.control.own_entries(GROUPS) {
            wanted.insert(group_share(&text(key), destination, GroupCount::from_bytes(count)));
        }
    }
    // A single shard has no sibling that needs its routes.
    for worker in process.workers.iter().filter(|_| process.workers.len() > 1) {
        let (plain, groups) = worker.shard.subscriptions().announced_interest();
        wanted.extend(plain.into_iter().map(|filter| plain_share(filter, worker.io.destination)));
        // The Raft log announces the members with replicated sessions.
        let groups = groups.into_iter().filter(|(_, count)| count.members > 0);
        wanted.extend(groups.map(|(key, count)| group_share(&key, worker.io.destination, count)));
    }
    process.workers.iter().map(|worker| &worker.io.interest).find_map(|interest| {
        let known =
            interest.iter().filter(|(_, share)| share.destination.session_group().is_none()).map(|(filter, share)| {
                let group = share.group.map_or(String::new(), |group| interest.group_name(group).to_owned());
                (filter.to_owned(), share.destination, group, share.count.to_bytes())
            });
        let known: BTreeSet<Share> = known.collect();
        let surplus: Vec<_> = known.difference(&wanted).collect();
        let missing: Vec<_> = wanted.difference(&known).collect();
        (known != wanted).then(|| format!("the interest of n{n} has {surplus:?} too much, and lacks {missing:?}"))
    })
}

fn plain_share(filter: &str, destination: Destination) -> Share {
    (filter.to_owned(), destination, String::new(), GroupCount::default().to_bytes())
}

fn group_share(key: &str, destination: Destination, count: GroupCount) -> Share {
    let (group, filter) = broker::routing::routes::split_shared_filter(key).expect("the table has only shared filters");
    (filter.to_owned(), destination, group.to_owned(), count.to_bytes())
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
