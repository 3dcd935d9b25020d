//! An exclusive filter has at most one client in a cluster: always once the cluster has settled after a fault, and in the end. A
//! session that is moving can be on two nodes, which is still one client.

use std::collections::BTreeMap;

use crate::world::World;
use control::wire_ids::EXCLUSIVE;

pub fn now(world: &mut World) {
    if world.uses_exclusive && world.oracle.is_settled(world.now) {
        one_client_each(world);
    }
}

pub fn at_rest(world: &mut World) {
    one_client_each(world);
    let mut found = None;
    for (n, host) in world.hosts.iter().enumerate() {
        let Some(process) = &host.process else { continue };
        let mut in_shards: Vec<_> =
            process.workers.iter().flat_map(|worker| worker.shard.exclusive_filters()).collect();
        let mut claimed: Vec<_> = process.control.exclusive_claims().held_claims().collect();
        in_shards.sort_unstable();
        claimed.sort_unstable();
        let entries = process.control.own_entries(EXCLUSIVE).len();
        let rounds = process.control.exclusive_claims().open_round_count();
        if in_shards != claimed || entries != claimed.len() || rounds > 0 {
            found = Some(format!(
                "n{n}: the shards have {in_shards:?}, control claims {claimed:?} in {entries} entries, {rounds} rounds"
            ));
        }
    }
    if let Some(what) = found {
        world.oracle.violate("exclusive", what);
    }
}

fn one_client_each(world: &mut World) {
    let mut holders = BTreeMap::new();
    let mut found = None;
    for (host, filter, client) in world.exclusive_subscriptions() {
        let Some(process) = &world.hosts[host].process else { continue };
        let key = (process.identity().cluster, filter);
        let (first, holder) = holders.entry(key.clone()).or_insert((host, client.clone()));
        if *holder != client {
            found = Some(format!("{holder} on n{first} and {client} on n{host} both have {}", key.1));
        }
    }
    if let Some(what) = found {
        world.oracle.violate("exclusive", what);
    }
}
