//! Clients as observers see them.

use std::fmt;
use std::net::SocketAddr;
use std::sync::{Arc, LazyLock};

use config::Zone;
use model::access::{Attributes, Grant};
use model::{ClientIdentity, ClientInfo, Endpoint, Protocol};
use mqtt::Version;
use replica::notice::StoredProfile;

use crate::clients::client::{Client, LatestConnection, LoginAttributes, State};
use crate::clients::counts::Counts;

/// The client of an event. The full client information is built only on request.
#[derive(Clone, Copy)]
pub struct Profile<'a>(pub(crate) &'a Client);

impl<'a> Profile<'a> {
    /// The client id.
    pub fn id(self) -> &'a str {
        &self.0.id
    }

    /// Names and address of the client.
    pub fn identity(self) -> ClientIdentity<'a> {
        self.0.identity()
    }

    /// The client's zone.
    pub fn zone(self) -> &'a Arc<Zone> {
        &self.0.zone
    }

    /// False if the client is disconnected and only its session remains.
    pub fn is_connected(self) -> bool {
        self.0.is_connected()
    }

    /// The state of MQTT on its connection. The clients of gateways may sleep with messages in flight, and are left out.
    pub fn session(self) -> Option<&'a mqtt::session::Session> {
        match &self.0.state {
            State::Connected { session, .. } if self.0.info.listener.gateway.is_none() => Some(session),
            _ => None,
        }
    }

    /// The permissions and attributes from the client's authentication.
    pub fn grant(self) -> Option<&'a Grant> {
        self.0.grant()
    }

    /// The client's attributes. A session that was restored from a disk has none until its client connects.
    pub fn attributes(self) -> &'a Attributes {
        self.0.acl_subject().attributes
    }

    /// See [`Endpoint::address`].
    pub fn local_address(self) -> SocketAddr {
        self.0.info.listener.address
    }

    /// The protocol of the client's latest connection.
    pub fn protocol(self) -> Protocol {
        self.0.protocol()
    }

    /// The MQTT version in which the shard serves the client.
    pub fn version(self) -> Version {
        self.0.info.version
    }

    /// The prefix of the client's topics; usually empty.
    pub fn mountpoint(self) -> &'a str {
        self.0.mountpoint()
    }

    /// The client as it appears in client lists.
    pub fn info(self) -> ClientInfo {
        self.0.to_client_info()
    }
}

impl fmt::Debug for Profile<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.id.fmt(f)
    }
}

/// The [`Profile`] of a client that no shard has: its session has ended, or is only in the Raft log.
pub struct OwnedProfile(pub(crate) Box<Client>);

impl OwnedProfile {
    /// Creates a profile from only an identity, a version and a mountpoint. It has the default zone.
    pub fn new(identity: ClientIdentity<'_>, version: Version, mountpoint: &str) -> OwnedProfile {
        static ZONE: LazyLock<Arc<Zone>> = LazyLock::new(Arc::default);
        let info = LatestConnection {
            version,
            is_bridge: false,
            peer: identity.peer.into(),
            listener: Endpoint::from_listener_id(""),
            clean_start: false,
            discards_older: false,
            approval: Default::default(),
            keepalive: 0,
            created_at: 0,
            connected_at: 0,
            disconnected_at: 0,
            counts: Counts::default(),
            answers: 0,
        };
        let names = LoginAttributes {
            username: identity.username.map(Into::into),
            mount: Some(mountpoint.into()),
            is_mount_granted: false,
            grant: None,
        };
        OwnedProfile::from_parts(identity.client_id.into(), ZONE.clone(), info, Some(Box::new(names)))
    }

    /// Copies the identity and connection details of a client, but not its session.
    #[cold]
    pub(crate) fn from_client(client: &Client) -> OwnedProfile {
        OwnedProfile::from_parts(client.id.clone(), client.zone.clone(), client.info.clone(), client.names.clone())
    }

    fn from_parts(
        id: Arc<str>,
        zone: Arc<Zone>,
        info: LatestConnection,
        names: Option<Box<LoginAttributes>>,
    ) -> OwnedProfile {
        let bare = Client::from_parts(id, Default::default(), zone, State::Disconnected(Box::default()), info);
        OwnedProfile(Box::new(Client { names, ..bare }))
    }

    /// Borrows the profile for an event.
    pub fn view(&self) -> Profile<'_> {
        Profile(&self.0)
    }
}

impl From<StoredProfile> for OwnedProfile {
    #[cold]
    fn from(stored: StoredProfile) -> OwnedProfile {
        let identity =
            ClientIdentity { client_id: &stored.id, username: stored.username.as_deref(), peer: stored.peer };
        let version = [Version::V31, Version::V311].into_iter().find(|version| version.level() == stored.level);
        let mut client = OwnedProfile::new(identity, version.unwrap_or(Version::V5), &stored.mount);
        client.0.info.listener = Endpoint::from_listener_id(&stored.listener);
        client
    }
}

impl fmt::Debug for OwnedProfile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.view().fmt(f)
    }
}
