//! Packets and messages of a client's latest connection, for operators.

use model::{DropReason, IncomingDropCounts, MessageCounts, OutgoingDropCounts};
use mqtt::QoS;

/// Packet and message counters of a client. QoS 0 has no counter: its count is the total minus QoS 1 and QoS 2.
#[derive(Clone, Debug, Default)]
pub(crate) struct Counts {
    pub(crate) packets_in: u64,
    messages_in: u64,
    messages_out: u64,
    rare: Option<Box<RareCounts>>,
}

/// The counters that stay zero for many clients, and are allocated on first use.
#[derive(Clone, Copy, Debug, Default)]
struct RareCounts {
    in_qos1: u64,
    in_qos2: u64,
    in_dropped: IncomingDropCounts,
    out_qos1: u64,
    out_qos2: u64,
    out_dropped: OutgoingDropCounts,
    /// PUBREL and PUBCOMP packets sent.
    releases_out: u64,
}

impl Counts {
    /// The counters of a connection that has received only its CONNECT packet.
    pub(crate) fn for_new_connection() -> Counts {
        Counts { packets_in: 1, ..Counts::default() }
    }

    /// Counts messages from the client.
    #[inline]
    pub(crate) fn count_received(&mut self, qos: QoS, count: u64) {
        self.messages_in += count;
        match qos {
            QoS::AtMostOnce => {}
            QoS::AtLeastOnce => self.rare_counts_mut().in_qos1 += count,
            QoS::ExactlyOnce => self.rare_counts_mut().in_qos2 += count,
        }
    }

    /// Counts messages of QoS 0 that were sent to the client.
    #[inline]
    pub(crate) fn count_sent_qos0(&mut self, count: u64) {
        self.messages_out += count;
    }

    /// Counts a message that was sent to the client.
    #[inline(always)]
    pub(crate) fn count_sent(&mut self, qos: u8) {
        self.messages_out += 1;
        match qos {
            0 => {}
            1 => self.rare_counts_mut().out_qos1 += 1,
            _ => self.rare_counts_mut().out_qos2 += 1,
        }
    }

    /// Counts dropped messages from or for the client, but only for the reasons that client lists show.
    #[inline(always)]
    pub(crate) fn count_dropped(&mut self, reason: DropReason, count: u64) {
        use DropReason::*;
        match reason {
            NotAuthorized | MemoryShort | Quota | InvalidTopic | Delayed => {
                return self.rare_counts_mut().in_dropped.refused += count;
            }
            NotReleased => return self.rare_counts_mut().in_dropped.not_released += count,
            Expired => self.rare_counts_mut().out_dropped.expired += count,
            TooLarge => self.rare_counts_mut().out_dropped.too_large += count,
            QueueFull => self.rare_counts_mut().out_dropped.queue_full += count,
            SlowReader | Offline | Rejected => {}
            _ => return,
        }
        self.rare_counts_mut().out_dropped.total += count;
    }

    /// Counts a PUBREL or PUBCOMP packet that was sent.
    pub(crate) fn count_pubrel_or_pubcomp(&mut self) {
        self.rare_counts_mut().releases_out += 1;
    }

    /// Messages from the client.
    pub(crate) fn messages_in(&self) -> MessageCounts<IncomingDropCounts> {
        let rare = self.rare_counts_or_zero();
        let qos0 = self.messages_in - rare.in_qos1 - rare.in_qos2;
        MessageCounts { by_qos: [qos0, rare.in_qos1, rare.in_qos2], dropped: rare.in_dropped }
    }

    pub(crate) fn messages_out_total(&self) -> u64 {
        self.messages_out
    }

    /// Messages sent to the client.
    pub(crate) fn messages_out(&self) -> MessageCounts<OutgoingDropCounts> {
        let rare = self.rare_counts_or_zero();
        let qos0 = self.messages_out - rare.out_qos1 - rare.out_qos2;
        MessageCounts { by_qos: [qos0, rare.out_qos1, rare.out_qos2], dropped: rare.out_dropped }
    }

    /// Number of PUBLISH and acknowledgement packets sent to the client. Each received QoS 1 or 2 message counts as
    /// answered.
    pub(crate) fn packets_out(&self) -> u64 {
        let rare = self.rare_counts_or_zero();
        self.messages_out + rare.in_qos1 + rare.in_qos2 + rare.releases_out
    }

    fn rare_counts_mut(&mut self) -> &mut RareCounts {
        self.rare.get_or_insert_default()
    }

    fn rare_counts_or_zero(&self) -> RareCounts {
        self.rare.as_deref().copied().unwrap_or_default()
    }
}
