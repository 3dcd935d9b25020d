//! In the end only one node of a cluster has the session of a client id, and only that node claims the client id.

use std::collections::BTreeMap;

use cluster::ClusterId;

use crate::violation::{Check, Verdict, violated};
use crate::world::World;
use control::wire_ids::CLIENTS;

pub fn is_single(world: &World) -> Verdict {
    let mut claims: BTreeMap<(ClusterId, String), Vec<usize>> = BTreeMap::new();
    let mut sessions: BTreeMap<(ClusterId, String), Vec<usize>> = BTreeMap::new();
    for (n, process) in world.processes() {
        let cluster = process.identity().cluster;
        for (id, _) in &process.control.own_entries(CLIENTS) {
            let id = String::from_utf8_lossy(id).into_owned();
            claims.entry((cluster, id)).or_default().push(n);
        }
        for worker in &process.workers {
            for client in worker.shard.directory().clients() {
                sessions.entry((cluster, client.client_id)).or_default().push(n);
            }
        }
    }
    let many = claims.iter().chain(&sessions).find(|(_, nodes)| nodes.len() > 1);
    let many = many.map(|((_, id), nodes)| format!("{id} belongs to the nodes {nodes:?}"));
    let differ = (claims != sessions).then(|| format!("claims {claims:?}, sessions {sessions:?}"));
    many.or(differ).map_or(Ok(()), |what| violated(Check::Owner, None, what))
}
