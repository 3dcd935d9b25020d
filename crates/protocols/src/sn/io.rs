//! The surroundings of one device while it handles an input.

use std::sync::Arc;

use config::gateways::Sn;
use mqtt::Now;

use super::packet::Packet;
use super::storage::Storage;
use super::trust::Trust;
use crate::allowance::Allowance;
use crate::datagram::{Effects, Peer};
use crate::seed::{Map, Seed};
use crate::session::{Request, SessionId};

/// The limit on the tables and queues of all devices.
pub const GATEWAY_BYTES_MAX: usize = 256 << 20;
/// Each device may hold so much, whatever the others do.
pub const DEVICE_BYTES_GRANTED: usize = 2 << 10;

/// The state that all devices use.
pub struct Shared {
    pub settings: Arc<Sn>,
    pub predefined_ids: Map<Box<[u8]>, u16>,
    pub seed: Seed,
    pub storage: Storage,
    /// The memory of devices that have logged in, and that of the others.
    pub bytes: usize,
    pub stranger_bytes: usize,
    pub buffer: Vec<u8>,
    /// For addresses without a proof: the bytes that they may get, and their wrong answers.
    pub allowance: Allowance,
    pub guesses: Allowance,
    pub random_ids: u64,
}

impl Shared {
    pub fn new(settings: Arc<Sn>, seed: Seed) -> Shared {
        let mut predefined_ids = Map::with_hasher(seed);
        predefined_ids.extend(settings.predefined.iter().map(|(id, name)| (name.as_bytes().into(), *id)));
        Shared {
            settings,
            predefined_ids,
            seed,
            storage: Storage::default(),
            bytes: 0,
            stranger_bytes: 0,
            buffer: Vec::new(),
            allowance: Allowance::new(seed),
            guesses: Allowance::new(seed),
            random_ids: 0,
        }
    }
}

/// The ways to one device and to its session.
pub struct Io<'a> {
    pub session: SessionId,
    /// `None` if the device has no address of its own.
    pub peer: Option<Peer>,
    /// The memory of the device, as `shared` has counted it.
    pub bytes: usize,
    /// The gateway stores it with the device after the input.
    pub trust: Trust,
    pub now: Now,
    pub shared: &'a mut Shared,
    pub fx: &'a mut dyn Effects,
}

impl Io<'_> {
    pub fn send(&mut self, packet: Packet<'_>) {
        let datagram = packet.encode(&mut self.shared.buffer);
        if let Some(peer) = &self.peer
            && !self.shared.storage.hold(self.session, datagram)
        {
            self.fx.send(peer, datagram);
        }
    }

    pub fn request(&mut self, request: Request<'_>) {
        self.fx.request(self.session, request);
    }

    /// Returns whether the topic ids of the device are on their way to the disk.
    pub fn is_saving(&self) -> bool {
        self.shared.storage.is_waiting(self.session)
    }

    /// Returns whether the gateway has memory for so many more bytes of this device.
    pub fn may_grow(&self, bytes: usize) -> bool {
        self.shared.bytes + bytes <= GATEWAY_BYTES_MAX || self.bytes + bytes <= DEVICE_BYTES_GRANTED
    }

    /// Milliseconds until a packet is sent again. UDP needs that, so 0 means the default.
    pub fn retry_ms(&self) -> u64 {
        match self.fx.zone().retry_interval.as_secs() {
            0 => 30_000,
            seconds => seconds.min(u16::MAX.into()) * 1_000,
        }
    }
}
