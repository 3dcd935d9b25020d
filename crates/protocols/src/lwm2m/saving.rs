//! Builds the stored record of a device whose registration has changed, and reads the commands in it.

use mqtt::Now;

use super::activity::DeviceActivity;
use super::queue::CommandQueue;
use super::snapshot::Snapshot;
use super::storage::PendingWrite;
use super::store::{Record, address_hash, record_key};
use super::topics::DeviceTopic;
use super::turn::{DeviceEnvironment, Endpoint};

/// Minimum time between two writes of a device's changed address, because a NAT may give the device a new port for each
/// notification. The first change is written at once.
const MOVE_PAUSE_SECS: u32 = 3_600;

/// Runs after each input, and starts to write a changed device to the store. Returns the time of a postponed write, if any.
pub fn save_if_changed(activity: &mut DeviceActivity, turn: &mut DeviceEnvironment) -> Option<Now> {
    let postponed = [activity.queue.store_if_due(turn), store_move_if_due(turn)].into_iter().flatten().min();
    let Some(PendingWrite { is_removal, held }) = turn.shared.storage.change.take() else { return postponed };
    turn.endpoint.has_moved = false;
    let stored = std::mem::take(&mut activity.queue.stored);
    let record = if is_removal { None } else { build_record(activity, stored, turn) };
    turn.shared.storage.write(turn.session, record_key(&turn.endpoint.name), record, held);
    None
}

fn store_move_if_due(turn: &mut DeviceEnvironment) -> Option<Now> {
    let (storage, endpoint) = (&mut turn.shared.storage, &mut *turn.endpoint);
    if endpoint.has_moved && storage.change.is_none() {
        let seconds = (turn.now.0 / 1000) as u32;
        if seconds < endpoint.move_due_secs {
            return Some(Now(u64::from(endpoint.move_due_secs) * 1000));
        }
        (endpoint.has_moved, endpoint.move_due_secs) = (false, seconds + MOVE_PAUSE_SECS);
        storage.schedule_write();
    }
    None
}

/// `stored` is the number of commands that the present record has.
fn build_record(activity: &mut DeviceActivity, stored: usize, turn: &mut DeviceEnvironment) -> Option<Record> {
    let (endpoint, storage) = (&*turn.endpoint, &turn.shared.storage);
    let peer = endpoint.peer;
    // The credential may have to come from the stored record, as a device may close its DTLS association while it sleeps.
    let earlier =
        || storage.find_by_name(&endpoint.name).filter(|(_, it)| it.peer.credential == peer.credential)?.1.proof;
    let proof = if peer.credential.is_some() { Some(turn.fx.dtls_credential(&peer).or_else(earlier)?) } else { None };
    let source = storage.unheard.get(&turn.session);
    let mut snapshot = Snapshot {
        peer,
        local: turn.fx.local_address(&peer),
        first_ip: endpoint.first_ip,
        proof,
        registration: endpoint.registration.clone(),
        auto_observe: activity.queue.auto_observe_position(),
        observations: activity.inflight.observations.to_stored(),
        mount: turn.shared.mounts.get(&turn.session).map(ToString::to_string).unwrap_or_default(),
        commands: activity.queue.pack(endpoint.expires_at),
    };
    let store = storage.store.as_ref()?;
    let mut record = Record {
        key: record_key(&endpoint.name),
        left_ms: endpoint.expires_at.since(turn.now),
        home: source.map_or(store.home(), |source| source.home),
        address: if endpoint.owns_address && peer.association.is_none() { address_hash(peer.address()) } else { 0 },
        written: 0,
        body: Vec::new(),
    };
    // A full store would drop the whole registration for its commands. It gets no new ones then, or none at all.
    for count in [usize::MAX, stored, 0] {
        snapshot.commands.truncate(count);
        (record.body, activity.queue.stored) = (snapshot.clone().encode(), snapshot.commands.len());
        if snapshot.commands.is_empty() || store.has_room_for_commands(&record) {
            break;
        }
    }
    Some(record)
}

/// Returns the commands that an earlier registration has stored, if the new one has the same credential and subscription.
pub fn stored_commands_for_new_registration(turn: &mut DeviceEnvironment) -> CommandQueue {
    let Some((record, mut body)) = turn.shared.storage.find_by_name(&turn.endpoint.name) else {
        return CommandQueue::default();
    };
    let Endpoint { name, peer, first_ip, .. } = &*turn.endpoint;
    let [old, new] = [(body.peer, body.first_ip), (*peer, *first_ip)].map(|(peer, ip)| {
        let filter = turn.shared.topics.render(DeviceTopic::Command, name, ip).to_owned();
        (peer.credential, peer.association.is_some(), filter)
    });
    let mut commands = take_commands(&record, &mut body, turn);
    if old != new {
        commands.abandon(turn);
    }
    commands
}

/// Takes the commands of a stored registration. They are dropped if the device has another mount point now.
pub fn take_commands(record: &Record, body: &mut Snapshot, turn: &mut DeviceEnvironment) -> CommandQueue {
    let mut commands = CommandQueue::from_stored(std::mem::take(&mut body.commands), turn.now.plus(record.left_ms));
    if body.mount != turn.shared.mounts.get(&turn.session).map_or("", |mount| mount) {
        commands.abandon(turn);
    }
    commands
}
