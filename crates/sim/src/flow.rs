//! Flow control on the node's end of a client's connection.

use broker::AllowedPackets;
use mqtt::Packet;
use mqtt::packet::AckKind;

/// A shard may have paused its deliveries to an output of this size.
pub const SLOW_BYTES: usize = 512 << 10;

#[derive(Default)]
pub struct Flow {
    /// The shard takes only these packets for now.
    pub passing: Option<AllowedPackets>,
    /// The next packet waits until the memory is less short.
    pub awaits_memory: bool,
    /// The time at which the last bytes have reached the host.
    pub received_at: u64,
    /// The client has closed its side. The node notices that behind the last packet.
    pub has_eof: bool,
    /// The client does not read, and the buffers of the kernels are full.
    pub is_write_blocked: bool,
}

impl Flow {
    pub fn passes(&self, packet: &Packet<'_>) -> bool {
        self.passing.is_none_or(|passing| match packet {
            Packet::Subscribe(_) => passing == AllowedPackets::Subscriptions,
            Packet::Publish(_) => passing != AllowedPackets::Subscriptions,
            Packet::Ack(ack) => passing != AllowedPackets::Subscriptions && ack.kind != AckKind::Pubrel,
            _ => false,
        })
    }
}
