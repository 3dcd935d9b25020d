//! The kinds of replicated sessions. Only that of a client has connections; the others use the queue of a session as their storage.

/// The purpose of a session. It follows from the id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Client,
    /// The waiting records of a sink.
    Buffer,
    /// The records that a sink has given up.
    DeadLetters,
    /// The messages that wait for another session group.
    Relay,
    Stream,
    /// A declared queue. The session has its dead letters, and its shared group has its jobs.
    Queue,
}

impl Kind {
    /// No client id has U+0000 [MQTT-1.5.4-2]. Each other id has that, and then a word whose first letter tells the kind.
    #[inline]
    pub fn of(id: &str) -> Kind {
        match id.as_bytes() {
            [0, b's', ..] => Kind::Stream,
            [0, b'q', ..] => Kind::Queue,
            [0, b'r', ..] => Kind::Relay,
            [0, b'd', ..] => Kind::DeadLetters,
            [0, ..] => Kind::Buffer,
            _ => Kind::Client,
        }
    }

    /// True for the two sessions of a sink.
    pub fn is_of_sink(self) -> bool {
        match self {
            Kind::Buffer | Kind::DeadLetters => true,
            Kind::Client | Kind::Relay | Kind::Stream | Kind::Queue => false,
        }
    }

    /// True if the session has a declaration in its facts.
    pub fn is_declared(self) -> bool {
        match self {
            Kind::Stream | Kind::Queue => true,
            Kind::Client | Kind::Buffer | Kind::DeadLetters | Kind::Relay => false,
        }
    }
}

#[cfg(test)]
mod tests {
    use model::SessionGroup;
    use streams::declaration;

    use super::*;
    use crate::records::Buffer;
    use crate::relays::formats::queue_id;

    #[test]
    fn the_id_tells_the_kind() {
        let buffer = Buffer::new("stream x");
        for (id, kind) in [
            ("stream x", Kind::Client),
            ("", Kind::Client),
            (&buffer.id, Kind::Buffer),
            (&buffer.dead_id, Kind::DeadLetters),
            (queue_id(SessionGroup::FIRST), Kind::Relay),
            (&declaration::Kind::Stream.id("buffer"), Kind::Stream),
            (&declaration::Kind::Queue.id("$tenants/a/q"), Kind::Queue),
        ] {
            assert_eq!(Kind::of(id), kind, "{id:?}");
        }
    }
}
