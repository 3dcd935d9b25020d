//! The setup of a broker for a load: its nodes, their settings and their cores.

/// The way in which a broker runs.
#[derive(Clone, Copy)]
pub(crate) struct Setup<'s> {
    pub nodes: usize,
    pub profile: Profile,
    pub needs: Needs,
    /// More lines for the `emqx.conf` of FlockMQ.
    pub settings: &'s str,
    /// Peers get larger buffers.
    pub has_large_messages: bool,
    /// It runs under callgrind.
    pub is_counted: bool,
    /// The core of the broker and that of the load generator, for `taskset -c`. Without them both share all cores.
    pub cores: Option<(&'s str, &'s str)>,
}

/// The settings with which FlockMQ begins.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Profile {
    /// The limits of the peers: windows of 100, and unlimited queues. It needs only the program.
    Bare,
    /// The same with the access rules of its installation, on a core of its own.
    Compared,
    /// The `etc` of its installation, with two shards.
    Shipped,
}

/// The feature of a broker that a load uses.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Needs {
    /// None.
    Plain,
    /// A TLS listener.
    Tls,
    /// A WebSocket listener.
    WebSocket,
    /// Passwords, and the user of [`crate::fleet::LOGIN`].
    Login,
    /// An ACL that is checked for each delivery.
    ReadCheck,
    /// Persistent sessions that are kept in memory.
    Memory,
    /// Persistent sessions on the disk, also with a peer.
    Disk,
    /// The first node has its core to itself. The others get the time that the load generator leaves of its core.
    Hosts,
    /// A broker that may also use the core of the load generator.
    TwoCores,
}

impl<'s> Setup<'s> {
    pub const fn new(profile: Profile, nodes: usize) -> Self {
        Setup {
            nodes,
            profile,
            needs: Needs::Plain,
            settings: "",
            has_large_messages: false,
            is_counted: false,
            cores: None,
        }
    }

    pub const fn bare(nodes: usize) -> Self {
        Setup::new(Profile::Bare, nodes)
    }

    pub const fn shipped(nodes: usize) -> Self {
        Setup::new(Profile::Shipped, nodes)
    }

    pub const fn needing(self, needs: Needs) -> Self {
        Setup { needs, ..self }
    }

    pub const fn in_memory(self) -> Self {
        self.needing(Needs::Memory)
    }

    pub const fn with(self, settings: &'s str) -> Self {
        Setup { settings, ..self }
    }

    pub const fn counted(self) -> Self {
        Setup { is_counted: true, ..self }
    }

    /// Returns the cores of the node with this index.
    pub fn cores_of(&self, index: usize) -> Option<String> {
        self.cores.map(|(own, spare)| match self.needs {
            Needs::TwoCores => format!("{own},{spare}"),
            Needs::Hosts if index > 0 => spare.to_owned(),
            _ => own.to_owned(),
        })
    }
}
