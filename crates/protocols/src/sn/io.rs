//! The state and the effects that one device can use while it handles an input.

use std::sync::Arc;

use config::gateways::Sn;
use mqtt::Now;

use super::packet::Packet;
use super::storage::Storage;
use super::trust::AddressVerification;
use crate::allowance::AmplificationLimiter;
use crate::datagram::{Effects, Peer};
use crate::seed::{Map, Seed};
use crate::session::{Request, SessionId};

/// Maximum number of bytes in the tables and queues of all devices.
pub const GATEWAY_BYTES_MAX: usize = 256 << 20;
/// Each device may use this many bytes, however much the other devices use.
pub const DEVICE_BYTES_GRANTED: usize = 2 << 10;

/// The state that all devices use.
pub struct GatewayTables {
    pub settings: Arc<Sn>,
    pub predefined_ids: Map<Box<[u8]>, u16>,
    pub seed: Seed,
    pub storage: Storage,
    /// The memory used by devices that have logged in. The next field counts the devices whose login is pending.
    pub bytes: usize,
    pub unverified_bytes: usize,
    pub buffer: Vec<u8>,
    /// Rate limit for the bytes sent to unverified addresses. `guesses` limits their wrong answers to address checks.
    pub allowance: AmplificationLimiter,
    pub guesses: AmplificationLimiter,
    pub random_ids: u64,
}

impl GatewayTables {
    pub fn new(settings: Arc<Sn>, seed: Seed) -> GatewayTables {
        let mut predefined_ids = Map::with_hasher(seed);
        predefined_ids.extend(settings.predefined.iter().map(|(id, name)| (name.as_bytes().into(), *id)));
        GatewayTables {
            settings,
            predefined_ids,
            seed,
            storage: Storage::default(),
            bytes: 0,
            unverified_bytes: 0,
            buffer: Vec::new(),
            allowance: AmplificationLimiter::new(seed),
            guesses: AmplificationLimiter::new(seed),
            random_ids: 0,
        }
    }
}

/// Access to one device's address and broker session, and to the shared state, while the device handles an input.
pub struct DeviceIo<'a> {
    pub session: SessionId,
    /// `None` if the device has no address of its own.
    pub peer: Option<Peer>,
    /// The memory of the device in bytes, as it is included in the total in `shared`.
    pub bytes: usize,
    /// The state of the device's address verification. The gateway copies it back to the device after the input.
    pub trust: AddressVerification,
    pub now: Now,
    pub shared: &'a mut GatewayTables,
    pub fx: &'a mut dyn Effects,
}

impl DeviceIo<'_> {
    pub fn send(&mut self, packet: Packet<'_>) {
        let datagram = packet.encode(&mut self.shared.buffer);
        if let Some(peer) = &self.peer
            && !self.shared.storage.withhold_datagram(self.session, datagram)
        {
            self.fx.send(peer, datagram);
        }
    }

    pub fn request(&mut self, request: Request<'_>) {
        self.fx.request(self.session, request);
    }

    /// Returns whether the topic ids of the device are being written to disk.
    pub fn is_saving(&self) -> bool {
        self.shared.storage.is_waiting(self.session)
    }

    /// Returns whether the memory limits allow this device to use `bytes` more.
    pub fn has_memory_for(&self, bytes: usize) -> bool {
        self.shared.bytes + bytes <= GATEWAY_BYTES_MAX || self.bytes + bytes <= DEVICE_BYTES_GRANTED
    }

    /// Milliseconds until a packet is retransmitted. UDP needs retransmission, so a `retry_interval` of 0 means the default.
    pub fn retry_ms(&self) -> u64 {
        match self.fx.zone().retry_interval.as_secs() {
            0 => 30_000,
            seconds => seconds.min(u16::MAX.into()) * 1_000,
        }
    }
}
