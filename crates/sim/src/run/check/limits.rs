//! Every queue keeps its limit: mailboxes, windows, lanes.

use crate::violation::{Check, Verdict, violated};
use crate::world::World;
use control::wire_ids::LANE_LIMITS;

/// Largest backlog of a control lane in bytes: its limit, and one frame that an empty lane accepts.
const CONTROL_LANE_MAX: usize = 9 << 20;
/// Retained messages that are added to a mailbox at once.
const REPLAY: usize = 64;

pub fn are_kept(world: &World) -> Verdict {
    let mut found = None;
    for (n, process) in world.processes() {
        // A merge adds the packet identifiers that the client has to release to its window.
        let may_merge = world.hosts[n].replication.alone_after.is_some();
        for worker in &process.workers {
            for client in worker.shard.directory().clients() {
                let is_limited = client.mqueue_max > 0;
                if (is_limited && client.mqueue_len > client.mqueue_max + if client.connected { REPLAY } else { 0 })
                    || (client.inflight > client.inflight_max && !may_merge)
                {
                    found = Some(format!("at n{n} {client:?}"));
                }
            }
            for lane in &worker.io.lanes.all {
                if lane.lane.unacknowledged_bytes() > LANE_LIMITS.buffer_bytes_max + LANE_LIMITS.frame_bytes_max {
                    found = Some(format!("the lane from n{n} holds {} bytes", lane.lane.unacknowledged_bytes()));
                }
            }
            if worker.shard.stats().frames_bad > 0 {
                found = Some(format!("n{n} got a frame of a peer that it could not read"));
            }
        }
        for (member, _) in process.control.node.members() {
            if process.control.node.queued_bytes_for(member.id) > CONTROL_LANE_MAX {
                found = Some(format!("the control lane from n{n} to {} is too long", member.name));
            }
        }
    }
    found.map_or(Ok(()), |what| violated(Check::Limits, None, what))
}
