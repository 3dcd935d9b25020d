//! Builds the stored record of a device whose registration has changed.

use mqtt::Now;

use super::activity::DeviceActivity;
use super::snapshot::Snapshot;
use super::storage::PendingWrite;
use super::store::{Record, address_hash, record_key};
use super::turn::DeviceEnvironment;

/// Minimum time between two writes of a device's changed address, because a NAT may give the device a new port for each
/// notification. The first change is written at once.
const MOVE_PAUSE_SECS: u32 = 3_600;

/// Runs after each input, and starts to write a changed device to the store. Returns the time of a postponed address write,
/// if any.
pub fn save_if_changed(activity: &DeviceActivity, turn: &mut DeviceEnvironment) -> Option<Now> {
    let (storage, endpoint) = (&mut turn.shared.storage, &mut *turn.endpoint);
    if endpoint.has_moved && storage.change.is_none() {
        let seconds = (turn.now.0 / 1000) as u32;
        if seconds < endpoint.move_due_secs {
            return Some(Now(u64::from(endpoint.move_due_secs) * 1000));
        }
        endpoint.move_due_secs = seconds + MOVE_PAUSE_SECS;
        storage.schedule_write();
    }
    endpoint.has_moved = false;
    let PendingWrite { is_removal, held } = storage.change.take()?;
    let record = if is_removal { None } else { build_record(activity, turn) };
    turn.shared.storage.write(turn.session, record_key(&turn.endpoint.name), record, held);
    None
}

fn build_record(activity: &DeviceActivity, turn: &mut DeviceEnvironment) -> Option<Record> {
    let (endpoint, storage) = (&*turn.endpoint, &turn.shared.storage);
    let peer = endpoint.peer;
    // The credential may have to come from the stored record, as a device may close its DTLS association while it sleeps.
    let earlier =
        || storage.find_by_name(&endpoint.name).filter(|(_, it)| it.peer.credential == peer.credential)?.1.proof;
    let proof = if peer.credential.is_some() { Some(turn.fx.dtls_credential(&peer).or_else(earlier)?) } else { None };
    let source = storage.unheard.get(&turn.session);
    let snapshot = Snapshot {
        peer,
        local: turn.fx.local_address(&peer),
        first_ip: endpoint.first_ip,
        proof,
        registration: endpoint.registration.clone(),
        auto_observe: activity.queue.auto_observe_position(),
        observations: activity.inflight.observations.to_stored(),
    };
    Some(Record {
        key: record_key(&endpoint.name),
        left_ms: endpoint.expires_at.since(turn.now),
        home: source.map_or(storage.store.as_ref()?.home(), |source| source.home),
        address: if endpoint.owns_address && peer.association.is_none() { address_hash(peer.address()) } else { 0 },
        written: 0,
        body: snapshot.encode(),
    })
}
