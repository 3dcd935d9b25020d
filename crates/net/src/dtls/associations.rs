//! The associations whose handshake is complete. Only an authentic record or another complete handshake changes one.

use std::collections::{BTreeMap, BTreeSet};

use super::engine::{Engine, Opened};
use super::eviction::EvictionOrder;
use super::output::{AssociationId, Device, Event, Output};
use super::record::{ALERT, APPLICATION_DATA, Hello, Record};
use super::roaming::Roaming;
use crate::tls::weak::Weaknesses;
use crate::udp::Path;

/// The most associations of each [`Standing`], and the milliseconds for which they may be silent.
pub(super) const STRANGERS_MAX: usize = 2048;
pub(super) const STRANGER_MS: u64 = 10 * 60_000;
const KNOWN_MAX: usize = 65_536;
pub(super) const KNOWN_MS: u64 = 48 * 3_600_000;
/// Most associations that expire in one turn.
const EXPIRING_MAX: usize = 512;
/// Most associations on one path. A NAT gives a device the port that a silent one had. The silent one stays, as the address of a
/// record proves nothing.
const SHARING_MAX: usize = 4;

/// The claim of an association to stay.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standing {
    /// Nobody has logged in over it, or its device has left it.
    Stranger,
    /// Its sessions have ended. Strangers do not evict it.
    Known,
    /// It has a session, and is never evicted.
    InUse,
}

pub(super) struct Association {
    device: Device,
    pub engine: Engine,
    pub path: Path,
    standing: Standing,
    /// The random of its ClientHello.
    random: [u8; 32],
    /// One more than the highest sequence number of its data.
    next: u64,
}

pub(super) struct Associations {
    all: BTreeMap<AssociationId, Association>,
    by_path: BTreeSet<(Path, AssociationId)>,
    roaming: Roaming,
    strangers: EvictionOrder<AssociationId>,
    known: EvictionOrder<AssociationId>,
    last_id: AssociationId,
}

impl Default for Associations {
    fn default() -> Associations {
        Associations {
            all: BTreeMap::new(),
            by_path: BTreeSet::new(),
            roaming: Roaming::default(),
            strangers: EvictionOrder::new(STRANGERS_MAX),
            known: EvictionOrder::new(KNOWN_MAX),
            last_id: AssociationId::MAX,
        }
    }
}

impl Associations {
    pub fn get(&self, id: AssociationId) -> Option<&Association> {
        self.all.get(&id)
    }

    /// Returns whether a ClientHello is a late copy from a handshake that is complete.
    pub fn began_with(&self, path: &Path, hello: &Hello<'_>) -> bool {
        on(&self.by_path, *path).any(|id| self.all[&id].random == *hello.random)
    }

    /// Adds an association, which replaces those of its path (RFC 6347 §4.2.8).
    pub fn insert(&mut self, path: Path, random: [u8; 32], engine: Engine, now: u64, output: &mut Output) {
        for replaced in on(&self.by_path, path).collect::<Vec<_>>() {
            // The device could not decrypt the alert.
            self.close(replaced, &mut Output::default());
        }
        let id = loop {
            self.last_id = self.last_id.checked_add(1).unwrap_or(AssociationId::MIN);
            if self.last_id != AssociationId::MAX && !self.all.contains_key(&self.last_id) {
                break self.last_id;
            }
        };
        let device = Device { id, origin: path, credential: engine.fingerprint() };
        let weak = engine.certificate().map(|der| Weaknesses::of_certificate(&der));
        output.events.push_back(Event::Established(device, weak.unwrap_or_default()));
        // The Finished had the number 0.
        let (standing, next) = (Standing::Stranger, 1);
        self.all.insert(id, Association { device, engine, path, standing, random, next });
        self.by_path.insert((path, id));
        self.roaming.insert(id, path.remote.ip(), next);
        self.set_standing(id, standing, now, output);
    }

    /// Offers a record to the associations of its path. Returns whether one has found data or its end in it.
    pub fn receive(&mut self, from: &Path, record: &Record<'_>, now: u64, output: &mut Output) -> bool {
        if !record.is_encrypted {
            return false;
        }
        let found = on(&self.by_path, *from).find_map(|id| self.all.get_mut(&id)?.open(record, output));
        let Some(found) = found else { return false };
        self.accept(found, from, record, now, output);
        true
    }

    /// Looks for the association of a record among those of other paths. A copy of an earlier record moves none (RFC 9146 §6).
    pub fn follow(&mut self, from: &Path, record: &Record<'_>, now: u64, output: &mut Output) {
        let may_move = record.is_encrypted && matches!(record.kind, APPLICATION_DATA | ALERT);
        if !may_move || on(&self.by_path, *from).count() >= SHARING_MAX {
            return;
        }
        let ip = from.remote.ip();
        let found = [Some(ip), None].into_iter().find_map(|scope| {
            self.roaming.search(scope, record, now, |id| {
                let candidate = self.all.get_mut(&id)?;
                let is_tried =
                    candidate.path == *from || (scope.is_none() && candidate.path.remote.ip() == ip);
                if is_tried { None } else { candidate.open(record, output) }
            })
        });
        if let Some(found) = found {
            self.accept(found, from, record, now, output);
        }
    }

    fn accept(
        &mut self,
        (id, opened): (AssociationId, Opened),
        from: &Path,
        record: &Record<'_>,
        now: u64,
        output: &mut Output,
    ) {
        let (Some(it), Opened::Data(text)) = (self.all.get_mut(&id), opened) else {
            return self.close(id, output);
        };
        self.roaming.remove(id, it.path.remote.ip(), it.next);
        it.next = it.next.max(record.sequence + 1);
        self.roaming.insert(id, from.remote.ip(), it.next);
        if it.path != *from {
            self.by_path.remove(&(it.path, id));
            self.by_path.insert((*from, id));
            it.path = *from;
            output.events.push_back(Event::Moved(id, from.remote));
        }
        output.events.push_back(Event::Data(it.device, text));
        if let standing @ (Standing::Stranger | Standing::Known) = it.standing {
            self.set_standing(id, standing, now, output);
        }
    }

    pub fn send(&mut self, id: AssociationId, text: &[u8], output: &mut Output) {
        let Some(it) = self.all.get_mut(&id) else { return };
        if !it.engine.seal(text) {
            tracing::warn!(peer = %it.path.remote, bytes = text.len(), "a datagram is too long for a client's DTLS records");
        }
        it.engine.flush(&it.path, output);
    }

    /// Makes an association the youngest of its standing.
    pub fn set_standing(&mut self, id: AssociationId, standing: Standing, now: u64, output: &mut Output) {
        let Some(it) = self.all.get_mut(&id) else { return };
        it.standing = standing;
        self.strangers.remove(id);
        self.known.remove(id);
        let order = match standing {
            Standing::Stranger => &mut self.strangers,
            Standing::Known => &mut self.known,
            Standing::InUse => return,
        };
        // Only the address of the handshake is proved.
        let ip = it.device.origin.remote.ip();
        let evicted = order.rivals(ip).and_then(BTreeSet::first).copied();
        order.insert(id, ip, now);
        if let Some((_, evicted)) = evicted {
            self.close(evicted, output);
        }
    }

    pub fn has_evictable(&self) -> bool {
        self.strangers.oldest().or(self.known.oldest()).is_some()
    }

    pub fn expire(&mut self, now: u64, output: &mut Output) {
        for _ in 0..EXPIRING_MAX {
            let Some(id) = self.strangers.overdue(STRANGER_MS, now).or(self.known.overdue(KNOWN_MS, now))
            else {
                return;
            };
            self.close(id, output);
        }
    }

    pub fn shed(&mut self, count: usize, output: &mut Output) {
        for _ in 0..count {
            let Some(id) = self.strangers.oldest().or(self.known.oldest()) else { return };
            self.close(id, output);
        }
    }

    pub fn close_all(&mut self, output: &mut Output) {
        while let Some((&id, _)) = self.all.first_key_value() {
            self.close(id, output);
        }
    }

    pub fn close(&mut self, id: AssociationId, output: &mut Output) {
        let Some(mut it) = self.all.remove(&id) else { return };
        self.by_path.remove(&(it.path, id));
        self.roaming.remove(id, it.path.remote.ip(), it.next);
        self.strangers.remove(id);
        self.known.remove(id);
        if !output.events.is_empty() {
            output.ended.extend(it.engine.credential().map(|credential| (id, credential)));
        }
        it.engine.close();
        it.engine.flush(&it.path, output);
    }
}

impl Association {
    fn open(&mut self, record: &Record<'_>, output: &mut Output) -> Option<(AssociationId, Opened)> {
        let opened = self.engine.open(record);
        // The library answers a repeated Finished with its own last flight.
        self.engine.flush(&self.path, output);
        (!matches!(opened, Opened::Nothing)).then_some((self.device.id, opened))
    }
}

/// Returns the associations of a path.
fn on(by_path: &BTreeSet<(Path, AssociationId)>, path: Path) -> impl Iterator<Item = AssociationId> {
    by_path.range((path, AssociationId::MIN)..=(path, AssociationId::MAX)).map(|(_, id)| *id)
}
