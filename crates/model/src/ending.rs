//! The ways in which a connection or a session ends.

use config::Zone;
use config::gateways::Kind;
use mqtt::Reason;
use mqtt::gateway::EndReason;
use mqtt::packet::Disconnect;

/// The session expiry of a session that does not expire.
pub const NEVER: u32 = u32::MAX;

/// The expiry of a persistent session whose client cannot set one.
pub fn zone_expiry_secs(zone: &Zone) -> u32 {
    u32::try_from(zone.session_expiry_interval.as_secs()).unwrap_or(NEVER)
}

/// A step in the life of a session.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SessionChange {
    Created,
    /// A newer connection has taken over the session. The event describes the client of the older connection.
    TakenOver,
    Resumed,
    /// The session ends because its client begins a new session.
    Discarded,
    /// The session ends for another reason: `expired`, or the name of a [`ConnectionEndCause`].
    Terminated(&'static str),
}

impl SessionChange {
    pub const EXPIRED: SessionChange = SessionChange::Terminated("expired");

    /// Returns the change for a session that ends together with its connection.
    pub fn ended_by(cause: ConnectionEndCause, packet: Option<Disconnect<'_>>) -> SessionChange {
        match cause {
            ConnectionEndCause::TakenOver => SessionChange::TakenOver,
            ConnectionEndCause::Discarded => SessionChange::Discarded,
            _ => SessionChange::Terminated(cause.name_with_reason_code(packet)),
        }
    }
}

/// The reason for the end of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ConnectionEndCause {
    /// The client sent DISCONNECT.
    Normal,
    /// The stream ended without a DISCONNECT packet.
    Lost,
    /// The client was silent longer than its keep-alive allows.
    KeepAlive,
    /// The client broke a rule, or was refused.
    Refused(Reason),
    /// A newer connection has the session.
    TakenOver,
    /// A newer connection has begun a new session.
    Discarded,
    /// An operator has kicked the client.
    Kicked,
    /// More messages waited for the client than its zone allows.
    Overfull,
    /// The node is short of memory, and this client is among those for which the most bytes are buffered.
    Overload,
    /// The node stops, or joins or leaves a cluster.
    Stopping,
    /// An evacuation or a rebalance sends the client to another node.
    Evacuated,
    /// This node could not keep the client's replicated session up to date.
    NoQuorum,
    /// The client has kept a job of a declared queue for too long.
    AckTimeout,
    /// The client's session moves from memory into the Raft log.
    Adopted,
    /// The client's listener was removed from the settings.
    ListenerRemoved,
    /// The client's gateway has ended the connection.
    Gateway(Kind, EndReason),
}

impl ConnectionEndCause {
    /// The name of the cause in listener counters and in client events.
    pub fn name(self) -> &'static str {
        match self {
            ConnectionEndCause::Gateway(kind, EndReason::Normal) => kind.properties().normal_reason,
            ConnectionEndCause::Gateway(kind, EndReason::TimedOut) => kind.properties().timeout_reason,
            ConnectionEndCause::Gateway(kind, EndReason::Lost) => kind.properties().lost_reason,
            ConnectionEndCause::Gateway(_, EndReason::Overslept) => "asleep_timeout",
            ConnectionEndCause::Gateway(_, EndReason::ProtocolError) => "frame_error",
            ConnectionEndCause::Normal | ConnectionEndCause::Gateway(_, EndReason::Unwanted) => "normal",
            ConnectionEndCause::Lost => "tcp_closed",
            ConnectionEndCause::KeepAlive => "keepalive_timeout",
            ConnectionEndCause::Refused(reason) => reason.name(),
            ConnectionEndCause::TakenOver => "takeovered",
            ConnectionEndCause::Discarded => "discarded",
            ConnectionEndCause::Kicked => "kicked",
            ConnectionEndCause::Overfull => "message_queue_too_long",
            ConnectionEndCause::Overload => "overload",
            ConnectionEndCause::Stopping | ConnectionEndCause::Gateway(_, EndReason::Shutdown) => {
                "server_shutting_down"
            }
            ConnectionEndCause::Evacuated => "use_another_server",
            ConnectionEndCause::NoQuorum => "no_quorum",
            ConnectionEndCause::AckTimeout => "ack_timeout",
            ConnectionEndCause::ListenerRemoved => "listener_removed",
            ConnectionEndCause::Adopted => "session_replicated",
        }
    }

    /// True if the client has ended or replaced the connection, has fallen silent, or has sent what no broker may take.
    pub fn is_by_client(self) -> bool {
        use ConnectionEndCause::{Discarded, Gateway, KeepAlive, Lost, Normal, Refused, TakenOver};
        use Reason::{KeepAliveTimeout, MalformedPacket, PacketTooLarge, ProtocolError};
        matches!(self, Normal | Lost | KeepAlive | TakenOver | Discarded)
            || matches!(self, Refused(KeepAliveTimeout | MalformedPacket | PacketTooLarge | ProtocolError))
            || matches!(self, Gateway(_, EndReason::Normal | EndReason::Lost | EndReason::TimedOut))
    }

    /// Like `name`, but returns the name of the reason code if the DISCONNECT has one other than success.
    pub fn name_with_reason_code(self, packet: Option<Disconnect<'_>>) -> &'static str {
        let reason = packet.map(|packet| packet.reason).filter(|reason| *reason != Reason::Success);
        reason.map_or(self.name(), Reason::name)
    }
}
