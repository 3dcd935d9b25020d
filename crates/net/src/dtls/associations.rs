//! The DTLS associations whose handshake is complete. Only an authentic record or a new complete handshake changes them.

use std::collections::{BTreeMap, BTreeSet};

use super::engine::{DecryptOutcome, DtlsEngine};
use super::eviction::EvictionOrder;
use super::output::{AssociationId, AssociationInfo, Event, Output};
use super::record::{ALERT, APPLICATION_DATA, ClientHello, Record};
use super::roaming::RoamingIndex;
use crate::tls::weak::TlsWeaknesses;
use crate::udp::UdpPath;

/// Maximum number of associations in each [`EvictionClass`], and their idle timeouts in milliseconds.
pub(super) const UNVERIFIED_MAX: usize = 2048;
pub(super) const UNVERIFIED_MS: u64 = 10 * 60_000;
const KNOWN_MAX: usize = 65_536;
pub(super) const KNOWN_MS: u64 = 48 * 3_600_000;
/// Maximum number of associations that expire in one call of `expire`.
const EXPIRING_MAX: usize = 512;
/// Maximum number of DTLS associations with the same addresses and ports. A NAT may give a device the port of an idle
/// device. The idle device's association is kept, because a source address can be forged.
const SHARING_MAX: usize = 4;

/// Decides how long an idle association is kept, and which associations may evict it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EvictionClass {
    /// No client has authenticated over this association, or its device has moved to another association.
    Unverified,
    /// The sessions of the association have ended. Unauthenticated clients cannot evict it.
    Known,
    /// The association has a session, and is never evicted.
    InUse,
}

pub(super) struct Association {
    device: AssociationInfo,
    pub engine: DtlsEngine,
    pub path: UdpPath,
    standing: EvictionClass,
    /// The `random` field of the ClientHello that began the association.
    random: [u8; 32],
    /// The next expected sequence number: one more than the highest in the data records received.
    next: u64,
}

pub(super) struct Associations {
    all: BTreeMap<AssociationId, Association>,
    by_path: BTreeSet<(UdpPath, AssociationId)>,
    roaming: RoamingIndex,
    unverified: EvictionOrder<AssociationId>,
    known: EvictionOrder<AssociationId>,
    last_id: AssociationId,
}

impl Default for Associations {
    fn default() -> Associations {
        Associations {
            all: BTreeMap::new(),
            by_path: BTreeSet::new(),
            roaming: RoamingIndex::default(),
            unverified: EvictionOrder::new(UNVERIFIED_MAX),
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
    pub fn is_duplicate_hello(&self, path: &UdpPath, hello: &ClientHello<'_>) -> bool {
        associations_on_path(&self.by_path, *path).any(|id| self.all[&id].random == *hello.random)
    }

    /// Adds an association, which replaces all associations on the same path (RFC 6347 §4.2.8).
    pub fn insert(&mut self, path: UdpPath, random: [u8; 32], engine: DtlsEngine, now: u64, output: &mut Output) {
        for replaced in associations_on_path(&self.by_path, path).collect::<Vec<_>>() {
            // Send no close_notify: the device could not decrypt it with its new keys.
            self.close(replaced, &mut Output::default());
        }
        let id = loop {
            self.last_id = self.last_id.checked_add(1).unwrap_or(AssociationId::MIN);
            if self.last_id != AssociationId::MAX && !self.all.contains_key(&self.last_id) {
                break self.last_id;
            }
        };
        let device = AssociationInfo { id, origin: path, credential: engine.credential_fingerprint() };
        let weak = engine.certificate().map(|der| TlsWeaknesses::from_certificate(&der));
        output.events.push_back(Event::Established(device, weak.unwrap_or_default()));
        // The Finished message had the sequence number 0, so data records start at 1.
        let (standing, next) = (EvictionClass::Unverified, 1);
        self.all.insert(id, Association { device, engine, path, standing, random, next });
        self.by_path.insert((path, id));
        self.roaming.insert(id, path.remote.ip(), next);
        self.set_eviction_class(id, standing, now, output);
    }

    /// Tries to decrypt a record with each association of its source address. Returns whether one of them succeeded.
    pub fn receive(&mut self, from: &UdpPath, record: &Record<'_>, now: u64, output: &mut Output) -> bool {
        if !record.is_encrypted {
            return false;
        }
        let found = associations_on_path(&self.by_path, *from)
            .find_map(|id| self.all.get_mut(&id)?.decrypt_record(record, output));
        let Some(found) = found else { return false };
        self.handle_decrypted_record(found, from, record, now, output);
        true
    }

    /// Tries to decrypt a record with the associations of other addresses, in case a device has moved. A replayed record
    /// never changes an association's address (RFC 9146 §6).
    pub fn receive_from_new_path(&mut self, from: &UdpPath, record: &Record<'_>, now: u64, output: &mut Output) {
        let may_move = record.is_encrypted && matches!(record.kind, APPLICATION_DATA | ALERT);
        if !may_move || associations_on_path(&self.by_path, *from).count() >= SHARING_MAX {
            return;
        }
        let ip = from.remote.ip();
        let found = [Some(ip), None].into_iter().find_map(|scope| {
            self.roaming.search(scope, record, now, |id| {
                let candidate = self.all.get_mut(&id)?;
                let is_tried = candidate.path == *from || (scope.is_none() && candidate.path.remote.ip() == ip);
                if is_tried { None } else { candidate.decrypt_record(record, output) }
            })
        });
        if let Some(found) = found {
            self.handle_decrypted_record(found, from, record, now, output);
        }
    }

    fn handle_decrypted_record(
        &mut self,
        (id, opened): (AssociationId, DecryptOutcome),
        from: &UdpPath,
        record: &Record<'_>,
        now: u64,
        output: &mut Output,
    ) {
        let (Some(it), DecryptOutcome::Data(text)) = (self.all.get_mut(&id), opened) else {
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
        if let standing @ (EvictionClass::Unverified | EvictionClass::Known) = it.standing {
            self.set_eviction_class(id, standing, now, output);
        }
    }

    pub fn send(&mut self, id: AssociationId, text: &[u8], output: &mut Output) {
        let Some(it) = self.all.get_mut(&id) else { return };
        if !it.engine.encrypt_record(text) {
            tracing::warn!(peer = %it.path.remote, bytes = text.len(), "a datagram is too long for a client's DTLS records");
        }
        it.engine.flush(&it.path, output);
    }

    /// Sets the eviction class of an association, and makes it the last of that class to be evicted.
    pub fn set_eviction_class(&mut self, id: AssociationId, standing: EvictionClass, now: u64, output: &mut Output) {
        let Some(it) = self.all.get_mut(&id) else { return };
        it.standing = standing;
        self.unverified.remove(id);
        self.known.remove(id);
        let order = match standing {
            EvictionClass::Unverified => &mut self.unverified,
            EvictionClass::Known => &mut self.known,
            EvictionClass::InUse => return,
        };
        // Count the association against the address of its handshake, the only address that a cookie has verified.
        let ip = it.device.origin.remote.ip();
        let evicted = order.eviction_candidates(ip).and_then(BTreeSet::first).copied();
        order.insert(id, ip, now);
        if let Some((_, evicted)) = evicted {
            self.close(evicted, output);
        }
    }

    pub fn has_evictable(&self) -> bool {
        self.unverified.oldest().or(self.known.oldest()).is_some()
    }

    pub fn expire(&mut self, now: u64, output: &mut Output) {
        for _ in 0..EXPIRING_MAX {
            let Some(id) =
                self.unverified.oldest_expired(UNVERIFIED_MS, now).or(self.known.oldest_expired(KNOWN_MS, now))
            else {
                return;
            };
            self.close(id, output);
        }
    }

    pub fn evict_oldest(&mut self, count: usize, output: &mut Output) {
        for _ in 0..count {
            let Some(id) = self.unverified.oldest().or(self.known.oldest()) else { return };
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
        self.unverified.remove(id);
        self.known.remove(id);
        if !output.events.is_empty() {
            output.ended.extend(it.engine.credential().map(|credential| (id, credential)));
        }
        it.engine.close();
        it.engine.flush(&it.path, output);
    }
}

impl Association {
    fn decrypt_record(&mut self, record: &Record<'_>, output: &mut Output) -> Option<(AssociationId, DecryptOutcome)> {
        let opened = self.engine.decrypt_record(record);
        // OpenSSL answers a retransmitted Finished by sending its own last flight again.
        self.engine.flush(&self.path, output);
        (!matches!(opened, DecryptOutcome::Nothing)).then_some((self.device.id, opened))
    }
}

/// Returns the associations of a path.
fn associations_on_path(
    by_path: &BTreeSet<(UdpPath, AssociationId)>,
    path: UdpPath,
) -> impl Iterator<Item = AssociationId> {
    by_path.range((path, AssociationId::MIN)..=(path, AssociationId::MAX)).map(|(_, id)| *id)
}
