//! Counters of a shard's sockets.

broker::counters! {
    /// Bytes and frames on a shard's sockets, and clients that were refused or paused.
    Traffic {
        /// Bytes from clients.
        bytes_received = "bytes.received",
        /// Bytes to clients.
        bytes_sent = "bytes.sent",
        /// TLS handshakes with clients that succeeded, without those over QUIC.
        tls_handshakes = "tls.handshakes",
        /// TLS handshakes with clients that failed or took too long.
        tls_failures = "tls.failures",
        /// Reads and writes that shared a system call with others, by io_uring.
        batched = "sockets.batched",
        /// Turns after which a thread slept briefly, to find more messages in the next one (`node.coalesce_wakeups`).
        coalesced = "sockets.coalesced",
        /// Large messages of clients that were read straight into the buffer in which they stay.
        in_place = "sockets.read_in_place",
        /// Frames sent to other nodes.
        forwarded = "frames.forwarded",
        /// Frames dropped because a lane was full or absent, their node was lost, or a sibling shard was too far behind.
        dropped = "frames.dropped",
        /// Connections refused because the node was short of memory, or had too many passwords to compare.
        turned_away = "overload.connects",
        /// Pauses in reading from clients before 5.0 because the node was short of memory.
        paused = "overload.paused",
    }
}
