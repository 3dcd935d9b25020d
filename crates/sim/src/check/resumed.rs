//! A client that reconnects to any node finds its session, if the session's node runs and is reachable and the last fault is long
//! ago. If sessions are on disk, a client always finds its session on the node that had it.

use crate::world::World;

pub fn connected(world: &mut World, client: usize, host: usize, clean: bool, session_present: bool) {
    let same_cluster = world.in_same_cluster(host, world.oracle.sessions[client].host);
    let (now, keeps_sessions, oracle) = (world.now, world.keeps_sessions, &mut world.oracle);
    let session = &oracle.sessions[client];
    if clean && session_present {
        return oracle.violate("resumed", format!("c{client} wanted a new session at n{host} and got an old one"));
    }
    let must_resume = session.exists && !session.may_be_stale && !clean;
    if (oracle.is_settled(now) || keeps_sessions) && same_cluster && must_resume && !session_present {
        let what = format!("the session of c{client} was at n{} and was not found at n{host}", session.host);
        oracle.violate("resumed", what);
    }
}
