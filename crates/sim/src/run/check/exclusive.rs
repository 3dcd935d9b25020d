//! An exclusive filter has at most one client in a cluster, and in the end the claims are those of the shards. A
//! session that is moving can be on two nodes, which is still one client.

use std::collections::BTreeMap;

use crate::allowed;
use crate::run::Run;
use crate::violation::{Check, Verdict, violated};
use crate::world::World;
use control::wire_ids::EXCLUSIVE;

pub fn claims_match(world: &World) -> Verdict {
    let mut found = None;
    for (n, host) in world.hosts.iter().enumerate() {
        let Some(process) = &host.process else { continue };
        let mut in_shards: Vec<_> = process
            .workers
            .iter()
            .flat_map(|worker| worker.shard.subscriptions().exclusive_holders(worker.shard.directory()))
            .collect();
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
    found.map_or(Ok(()), |what| violated(Check::Exclusive, None, what))
}

pub fn has_one_client(run: &Run<'_>) -> Verdict {
    let mut holders = BTreeMap::new();
    for (host, process) in run.world.hosts.iter().enumerate().filter_map(|(n, host)| Some((n, host.process.as_ref()?)))
    {
        for (filter, client) in process
            .workers
            .iter()
            .flat_map(|worker| worker.shard.subscriptions().exclusive_holders(worker.shard.directory()))
        {
            // A replicated session has released its filters while it was offline, and asks for them again when it resumes.
            let is_claimed = || process.control.exclusive_claims().held_claims().any(|it| it == (filter, client));
            if run.plan.is_quorum() && !is_claimed() {
                continue;
            }
            let (first, holder) = *holders.entry((process.identity().cluster, filter)).or_insert((host, client));
            if holder != client {
                let allowance = run.troubles.split.is_recent(run.world.now).then_some(allowed::SPLIT_EXCLUSIVE);
                return violated(
                    Check::Exclusive,
                    allowance,
                    format!("{holder} on n{first} and {client} on n{host} both have {filter}"),
                );
            }
        }
    }
    Ok(())
}
