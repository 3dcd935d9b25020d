//! The control thread of a node: handles the messages of its shards, and executes the effects of the cluster machine.

use std::time::Duration;

use broker::routing::exclusive::ClaimRequester;
use broker::routing::routes::{Change, Destination, GroupCount, RouteDemand};
use broker::sessions::handoff::holders::{HolderAnnouncement, HolderChange};
use broker::{RouteSyncScope, Stamp, Ticket};
use cluster::{NodeId, Now, RequestId};

use super::{Event, World};
use crate::control::{
    CLIENTS, Control, GROUPS, HANDOFF, HOLDERS, LASTING_GROUPS, MOVES, NodeEffect, ROUTES, SYNC, ShardMessage, Waiter,
};
use crate::network::{Role, Segment};
use crate::process::Process;
use crate::shard_io::ControlMessage;

/// Time that a shard waits until its peers know its routes.
const ROUTES_LIMIT: Duration = Duration::from_secs(5);

impl World {
    pub(super) fn control_message(&mut self, host: usize, shard: usize, message: ControlMessage) {
        self.log(|| format!("n{host}.{shard}: {message:?}"));
        let Some((process, now)) = self.process(host) else { return };
        process.control.now = now;
        match message {
            ControlMessage::Route { filter, demand } => set_route(process, shard, &filter, demand),
            ControlMessage::Members { key, count } => set_members(process, shard, &key, count),
            ControlMessage::Lasting { key, on } => set_lasting(process, shard, &key, on),
            ControlMessage::Holders(change) => change_holders(process, change, now),
            ControlMessage::Claim { client, stamp } => {
                let value = stamp.map(Stamp::encode);
                process.set_own(CLIENTS, client.as_bytes(), value.as_ref().map(|bytes| &bytes[..]));
            }
            ControlMessage::Handoff { peer, bytes } => {
                if let Some(id) = process.control.peer_in(peer.number()) {
                    // Casts fail only for peers that do not serve. The shards learn of that, and end their handoffs.
                    let _ = process.node.cast(id, HANDOFF, &bytes.0);
                }
            }
            ControlMessage::SyncRoutes { extent, ticket } => {
                sync_routes(process, shard, extent, ticket, now);
            }
            ControlMessage::AskExclusive { client, filters, ticket } => {
                let control = &mut process.control;
                let stamp = control.clock.next_stamp(process.node.identity().id, None, now);
                let asker = ClaimRequester { shard: shard as u16, ticket };
                control.exclusive.request_filters(asker, &client, filters, stamp, &mut control.exclusive_effects);
            }
            ControlMessage::GiveBack { filter, ticket } => {
                let control = &mut process.control;
                let asker = ClaimRequester { shard: shard as u16, ticket };
                control.exclusive.release_filter(asker, &filter, &mut control.exclusive_effects);
            }
        }
    }

    /// Executes the queued effects of the cluster machine and of control. Returns true if there were any.
    pub(super) fn node_effects(&mut self, host: usize) -> bool {
        let Some(process) = &mut self.hosts[host].process else { return false };
        let run = process.run;
        let effects = std::mem::take(&mut process.control.effects);
        let any = !effects.is_empty();
        let control = self.shards;
        for effect in effects {
            match effect {
                NodeEffect::Dial(dial, name) => {
                    let delay = self.network.delay(&mut self.rng) * 2;
                    self.push(self.now + delay, Event::Dialled { host, run, dial, name, timed_out: false });
                }
                NodeEffect::Send(link, bytes) => {
                    if let Some(end) = self.network.end_index(link.0, host, run, Role::Control(link)) {
                        self.send(link.0, 1 - end, Segment::Data(bytes));
                    }
                }
                NodeEffect::Close(link) => {
                    if let Some(end) = self.network.end_index(link.0, host, run, Role::Control(link)) {
                        self.close(link.0, end);
                    }
                }
                NodeEffect::Wipe(why) => self.wipe(host, &why),
                NodeEffect::ToShard(shard, message) => {
                    let at = self.queue_time(host, control, shard);
                    self.push(at, Event::ToShard { host, run, shard, message });
                }
                NodeEffect::Respond(asked) => {
                    if let Some((process, _)) = self.process(host) {
                        let positions = process.lane_positions();
                        process.control.sync_requests.push((asked, positions));
                    }
                }
                NodeEffect::Answered(request, sequence) => {
                    if let Some((process, _)) = self.process(host) {
                        sync_answered(&mut process.control, request, sequence);
                    }
                }
                NodeEffect::Reply(command, outcome) => {
                    self.log(|| format!("n{host}: command {} {outcome:?}", command.0));
                    let former = self.outcomes.insert(command, outcome);
                    assert!(former.is_none(), "a command has one outcome");
                }
                NodeEffect::Event(event) => {
                    self.log(|| format!("n{host}: {event:?}"));
                    self.hosts[host].replicated_mut().into_iter().for_each(|own| own.members_may_differ = true);
                }
                NodeEffect::Persist(state) => self.hosts[host].disk.state = Some(state),
            }
        }
        any
    }
}

/// Adds or removes a shard's plain subscription to a filter.
fn set_route(process: &mut Process, shard: usize, filter: &str, demand: Option<RouteDemand>) {
    let control = &mut process.control;
    let destination = Destination::shard(shard as u16);
    let shards = control.filter_shards.entry(filter.to_owned()).or_default();
    let former = match demand {
        Some(demand) => shards.insert(shard as u16, demand),
        None => shards.remove(&(shard as u16)),
    };
    assert!(former != demand, "a shard reports only changes: {filter} {demand:?} of shard {shard}");
    let has_subscribers = !shards.is_empty();
    control.interest.apply(&Change::for_route(destination, filter.into(), demand));
    let value = has_subscribers.then_some(control.route_value(filter));
    process.set_own(ROUTES, filter.as_bytes(), value);
}

/// Sets the number of members of a shared group in a shard.
fn set_members(process: &mut Process, shard: usize, key: &str, count: GroupCount) {
    let control = &mut process.control;
    let destination = Destination::shard(shard as u16);
    control.interest.apply(&Change::Members { destination, key: key.into(), count });
    let shards = control.members.entry(key.to_owned()).or_default();
    shards.insert(shard as u16, count);
    let sum = shards.values().fold(GroupCount::default(), |sum, count| GroupCount {
        members: sum.members + count.members,
        online: sum.online + count.online,
    });
    let bytes = sum.to_bytes();
    process.set_own(GROUPS, key.as_bytes(), (sum.members > 0).then_some(&bytes[..]));
}

/// Notes whether a shard has sessions that outlive their connections among the subscribers of a plain or shared filter.
fn set_lasting(process: &mut Process, shard: usize, key: &str, on: bool) {
    let control = &mut process.control;
    let shards = control.lasting_shards.entry(key.to_owned()).or_default();
    let has_changed = if on { shards.insert(shard as u16) } else { shards.remove(&(shard as u16)) };
    assert!(has_changed, "a shard reports only changes: {key} {on} of shard {shard}");
    let is_lasting = !shards.is_empty();
    if broker::routing::routes::split_shared_filter(key).is_some() {
        process.set_own(LASTING_GROUPS, key.as_bytes(), is_lasting.then_some(&b""[..]));
    } else if control.own_tables[&ROUTES].contains_key(key.as_bytes()) {
        let value = control.route_value(key);
        process.set_own(ROUTES, key.as_bytes(), Some(value));
    }
}

/// Passes a change of the holders on to the peers.
fn change_holders(process: &mut Process, change: HolderChange, now: Now) {
    match process.control.holders.apply_shard_change(change) {
        Some(HolderAnnouncement::Entry { key, is, .. }) => process.set_own(HOLDERS, &key, is.as_ref().map(|b| &b[..])),
        Some(HolderAnnouncement::Move(bytes)) => {
            // The changes of the own tables are sent first, so that the move arrives after them.
            process.node_input(now, |node, fx| node.expire(now, fx));
            for peer in process.control.serving.keys() {
                // A peer that misses a move keeps more messages than it has to.
                let _ = process.node.cast(*peer, MOVES, &bytes);
            }
        }
        None => {}
    }
}

/// Tells a shard when its routes are known to all destinations of the extent.
fn sync_routes(process: &mut Process, shard: usize, extent: RouteSyncScope, ticket: Ticket, now: Now) {
    let waiter = Waiter::Shard(shard, ticket);
    if extent != RouteSyncScope::Node {
        // The changes of the own tables are sent first, so that the request arrives after them.
        process.node_input(now, |node, fx| node.expire(now, fx));
        let peers: Vec<NodeId> = process.control.serving.keys().copied().collect();
        for peer in peers {
            if let Ok(request) = process.node.request_idempotent(peer, SYNC, &[], ROUTES_LIMIT, now) {
                process.control.waiters.insert(request, waiter);
            }
        }
    }
    if !process.control.waiters.values().any(|other| *other == waiter) {
        process.control.effects.push(NodeEffect::ToShard(shard, ShardMessage::RoutesIn(ticket)));
    }
}

/// Handles a peer's answer to a sync request, or its failure.
fn sync_answered(control: &mut Control, request: RequestId, sequence: Option<u64>) {
    match control.waiters.remove(&request) {
        Some(waiter @ Waiter::Shard(shard, ticket)) if !control.waiters.values().any(|other| *other == waiter) => {
            control.effects.push(NodeEffect::ToShard(shard, ShardMessage::RoutesIn(ticket)));
        }
        Some(Waiter::Round(round, peer)) => {
            if let Some(round) = control.rounds.get_mut(&round) {
                round.unanswered -= 1;
                match sequence {
                    Some(sequence) => round.sequences.push((peer, sequence)),
                    None => round.silent.push(peer),
                }
            }
        }
        Some(Waiter::Shard(..)) | None => {}
    }
}
