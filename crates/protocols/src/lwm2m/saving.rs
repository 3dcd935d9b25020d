//! Turns a device that has changed into its record.

use mqtt::Now;

use super::activity::Activity;
use super::snapshot::Snapshot;
use super::storage::Change;
use super::store::{Record, address_hash, key_of};
use super::turn::Turn;

/// A NAT may give a device a new port for each notification, so only the first move in this time is written at once.
const MOVE_PAUSE_SECS: u32 = 3_600;

/// Ends a turn: begins the write of a device that has changed. Returns the time at which its new address is due, if that waits.
pub fn save(activity: &Activity, turn: &mut Turn) -> Option<Now> {
    let (storage, endpoint) = (&mut turn.shared.storage, &mut *turn.endpoint);
    if endpoint.has_moved && storage.change.is_none() {
        let seconds = (turn.now.0 / 1000) as u32;
        if seconds < endpoint.move_due_secs {
            return Some(Now(u64::from(endpoint.move_due_secs) * 1000));
        }
        endpoint.move_due_secs = seconds + MOVE_PAUSE_SECS;
        storage.note_change();
    }
    endpoint.has_moved = false;
    let Change { is_removal, held } = storage.change.take()?;
    let record = if is_removal { None } else { record(activity, turn) };
    turn.shared.storage.write(turn.session, key_of(&turn.endpoint.name), record, held);
    None
}

fn record(activity: &Activity, turn: &mut Turn) -> Option<Record> {
    let (endpoint, storage) = (&*turn.endpoint, &turn.shared.storage);
    let peer = endpoint.peer;
    // A device may close its association while it sleeps.
    let earlier =
        || storage.named(&endpoint.name).filter(|(_, it)| it.peer.credential == peer.credential)?.1.proof;
    let proof = if peer.credential.is_some() { Some(turn.fx.proof(&peer).or_else(earlier)?) } else { None };
    let source = storage.unheard.get(&turn.session);
    let snapshot = Snapshot {
        peer,
        local: turn.fx.local_address(&peer),
        first_ip: endpoint.first_ip,
        proof,
        registration: endpoint.registration.clone(),
        auto_observe: activity.queue.auto_observe_position(),
        observations: activity.inflight.observations.stored(),
    };
    Some(Record {
        key: key_of(&endpoint.name),
        left_ms: endpoint.expires_at.since(turn.now),
        home: source.map_or(storage.store.as_ref()?.home(), |source| source.home),
        address: if endpoint.owns_address && peer.association.is_none() {
            address_hash(peer.address())
        } else {
            0
        },
        written: 0,
        body: snapshot.encode(),
    })
}
