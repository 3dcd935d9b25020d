//! An exclusive filter has at most one client in a cluster, and in the end the claims are those of the shards. A
//! session that is moving can be on two nodes, which is still one client.

use std::collections::BTreeMap;

use crate::allowed;
use crate::process::Process;
use crate::run::Run;
use crate::violation::{Check, Verdict, require, violated};
use crate::world::World;
use control::wire_ids::EXCLUSIVE;

/// The filters that the clients of a node hold, each with its client id.
fn held(process: &Process) -> impl Iterator<Item = (&str, &str)> {
    process.workers.iter().flat_map(|it| it.shard.subscriptions().exclusive_holders(it.shard.directory()))
}

pub fn claims_match(world: &World) -> Verdict {
    world.processes().try_for_each(|(n, process)| {
        let claims = process.control.exclusive_claims();
        let (mut in_shards, mut claimed) = (Vec::from_iter(held(process)), Vec::from_iter(claims.held_claims()));
        in_shards.sort_unstable();
        claimed.sort_unstable();
        let (entries, rounds) = (process.control.own_entries(EXCLUSIVE).len(), claims.open_round_count());
        require(in_shards == claimed && entries == claimed.len() && rounds == 0, Check::Exclusive, || {
            format!(
                "n{n}: the shards have {in_shards:?}, control claims {claimed:?} in {entries} entries, {rounds} rounds"
            )
        })
    })
}

pub fn has_one_client(run: &Run<'_>) -> Verdict {
    let mut holders = BTreeMap::new();
    for (host, process) in run.world.processes() {
        for (filter, client) in held(process) {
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
