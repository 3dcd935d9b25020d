//! Bans of names and addresses, of networks, of the keys of certificates, and of the names that match a regular expression.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use config::Pattern;
use model::access::rules::ClientMatcher;
use mqtt::tenant;
use serde::{Deserialize, Serialize};

use super::{ByName, Kind, Lists, TenantCounts, is_valid_name, record_key};

pub(super) const BAN: &str = "ban";

/// A ban. Times are seconds since 1970.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ban {
    pub by: String,
    pub reason: String,
    pub at: u64,
    /// End of the ban; `None`: it has no end.
    pub until: Option<u64>,
    /// True if the account of a tenant has set it. Such accounts can change no other ban.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub by_tenant: bool,
    /// True if the ban ends only connections. Nobody has counted the messages of the persistent sessions, so these stay
    /// (decisions/management.md#nothing-deletes-waiting-data-unasked).
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub keeps_sessions: bool,
}

impl Ban {
    /// True if the ban is in force at `now` (seconds since 1970).
    pub fn is_active(&self, now: u64) -> bool {
        self.until.is_none_or(|until| until > now)
    }

    /// Returns the record key of a ban.
    pub fn key(kind: Kind, who: &str) -> Vec<u8> {
        record_key(BAN, kind, &Ban::canonical_name(kind, who))
    }

    /// Returns the name under which a ban is stored. An address or a network has several spellings.
    pub fn canonical_name(kind: Kind, who: &str) -> String {
        let (owner, who) = (tenant::of(who), tenant::device_name(who));
        let canonical = match kind {
            Kind::PeerHost => who.parse::<IpAddr>().ok().map(|ip| ip.to_canonical().to_string()),
            Kind::PeerHostNet => Network::parse(who).map(|network| network.to_string()),
            Kind::Certificate => Some(who.to_ascii_lowercase()),
            _ => None,
        };
        tenant::stored_name(owner, canonical.as_deref().unwrap_or(who)).into_owned()
    }
}

/// The clients that a ban is for.
#[derive(Clone, Debug)]
pub enum BanTarget {
    ClientId(String),
    Username(String),
    Network(Network),
    ClientIdPattern(Pattern),
    UsernamePattern(Pattern),
    /// The hash of a public key.
    Certificate(String),
    /// The clients of a tenant that match by the names of their devices.
    InTenant(String, Box<BanTarget>),
}

impl BanTarget {
    /// Parses the kind of a ban.
    ///
    /// # Errors
    /// A text for the operator.
    pub fn parse_kind(word: &str) -> Result<Kind, String> {
        let unknown = || {
            format!(
                "{word} is none of clientid, username, peerhost, peerhost_net, clientid_re, username_re, certificate"
            )
        };
        Kind::parse(word).filter(|kind| *kind != Kind::All).ok_or_else(unknown)
    }

    /// Checks the name of a ban, and compiles it.
    ///
    /// # Errors
    /// A text for the operator.
    pub fn parse(kind: Kind, who: &str) -> Result<BanTarget, String> {
        match tenant::split(who).filter(|_| is_valid_name(who)) {
            Some((owner, name)) => Ok(BanTarget::InTenant(owner.into(), BanTarget::parse_plain(kind, name)?.into())),
            None => BanTarget::parse_plain(kind, who),
        }
    }

    fn parse_plain(kind: Kind, who: &str) -> Result<BanTarget, String> {
        match kind {
            _ if !is_valid_name(who) => Err("a name of 1 to 65535 bytes without NUL is needed".to_owned()),
            Kind::All => Err("a ban cannot be for all clients".to_owned()),
            Kind::ClientId => Ok(BanTarget::ClientId(who.to_owned())),
            Kind::Username => Ok(BanTarget::Username(who.to_owned())),
            Kind::PeerHost => (Network::parse(who).filter(|_| !who.contains('/')).map(BanTarget::Network))
                .ok_or_else(|| format!("{who} is no address")),
            Kind::PeerHostNet => (Network::parse(who).map(BanTarget::Network))
                .ok_or_else(|| format!("{who} is no network such as 192.0.2.0/24")),
            Kind::ClientIdRe => Pattern::new(who).map(BanTarget::ClientIdPattern),
            Kind::UsernameRe => Pattern::new(who).map(BanTarget::UsernamePattern),
            Kind::Certificate if who.len() == 64 && who.bytes().all(|it| it.is_ascii_hexdigit()) => {
                Ok(BanTarget::Certificate(who.to_ascii_lowercase()))
            }
            Kind::Certificate => Err(format!(
                "{who} is not the SHA-256 of a public key in 64 hexadecimal digits. `flockmq cert revoke FILE` finds that"
            )),
        }
    }

    /// True if the ban is for the client with this stored id.
    pub fn matches(&self, client_id: &str, username: Option<&str>, peer: IpAddr) -> bool {
        match self {
            BanTarget::ClientId(id) => id == client_id,
            BanTarget::Username(name) => username == Some(name),
            BanTarget::Network(network) => Network::around(peer.to_canonical(), network.bits) == *network,
            BanTarget::ClientIdPattern(pattern) => !tenant::is_reserved(client_id) && pattern.is_match(client_id),
            BanTarget::InTenant(owner, target) => {
                tenant::strip(owner, client_id).is_some_and(|id| target.matches(id, username, peer))
            }
            BanTarget::UsernamePattern(pattern) => username.is_some_and(|name| pattern.is_match(name)),
            BanTarget::Certificate(_) => false,
        }
    }

    /// True if the ban is for a connection of that tenant whose certificate has this key. It is for no session.
    pub fn matches_key(&self, tenant: Option<&str>, key_hash: &str) -> bool {
        match self {
            BanTarget::Certificate(banned) => banned == key_hash,
            BanTarget::InTenant(owner, target) => tenant == Some(owner) && target.matches_key(None, key_hash),
            _ => false,
        }
    }
}

/// The addresses that share their first `bits` bits. The other bits of `first` are zero.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Network {
    first: IpAddr,
    bits: u8,
}

impl Network {
    fn parse(text: &str) -> Option<Network> {
        let ClientMatcher::Network(address, bits) = ClientMatcher::parse_network(text)? else { return None };
        // Clients are compared by their canonical addresses, so a network within `::ffff:0:0/96` is one of IPv4.
        Some(match (address.to_canonical(), bits.checked_sub(96)) {
            (mapped @ IpAddr::V4(_), Some(bits)) => Network::around(mapped, bits),
            _ => Network::around(address, bits),
        })
    }

    fn around(address: IpAddr, bits: u8) -> Network {
        let first = match address {
            IpAddr::V4(ip) => Ipv4Addr::from_bits(ip.to_bits() & !u32::MAX.unbounded_shr(bits.into())).into(),
            IpAddr::V6(ip) => Ipv6Addr::from_bits(ip.to_bits() & !u128::MAX.unbounded_shr(bits.into())).into(),
        };
        Network { first, bits }
    }
}

impl fmt::Display for Network {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.first, self.bits)
    }
}

/// All bans, by their stored names.
#[derive(Default)]
pub(super) struct Bans {
    by_name: ByName<Ban>,
    /// An index for each tenant that needs one. That of the platform has the empty name.
    indexes: BTreeMap<Box<str>, BanIndex>,
    counts: TenantCounts,
}

/// The bans of one tenant or of the platform that a client's own names do not find.
#[derive(Default)]
struct BanIndex {
    /// The names of banned networks, by their prefix length and first address. A client costs one look-up for each length.
    networks: BTreeMap<u8, HashMap<IpAddr, Box<str>>>,
    patterns: BTreeMap<(Kind, Box<str>), Pattern>,
}

impl Bans {
    /// Stores or removes a ban. Returns true if it was stored.
    pub fn set(&mut self, kind: Kind, name: &str, mut ban: Option<Ban>) -> bool {
        if kind.is_pattern() {
            let (owner, text) = tenant::split(name).filter(|(owner, _)| !owner.is_empty()).unwrap_or(("", name));
            let index = self.indexes.entry(owner.into()).or_default();
            match (BanTarget::parse_plain(kind, text), ban.is_some()) {
                (Ok(BanTarget::Network(Network { first, bits })), is_set) => {
                    let of_length = index.networks.entry(bits).or_default();
                    of_length.remove(&first);
                    of_length.extend(is_set.then(|| (first, name.into())));
                    index.networks.retain(|_, networks| !networks.is_empty());
                }
                (Ok(BanTarget::ClientIdPattern(pattern) | BanTarget::UsernamePattern(pattern)), true) => {
                    index.patterns.insert((kind, name.into()), pattern);
                }
                _ => {
                    index.patterns.remove(&(kind, name.into()));
                    ban = None;
                }
            }
            if index.networks.is_empty() && index.patterns.is_empty() {
                self.indexes.remove(owner);
            }
        }
        let is_stored = ban.is_some();
        self.counts.change(name, self.by_name.get(kind, name).is_some().into(), is_stored.into());
        self.by_name.set(kind, name, ban);
        is_stored
    }

    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    fn active(&self, kind: Kind, name: &str, now: u64) -> Option<(Kind, &Ban)> {
        self.by_name.get(kind, name).filter(|ban| ban.is_active(now)).map(|ban| (kind, ban))
    }

    /// Finds a ban of the tenant `owner`, or of the platform, by the names that a device uses.
    fn of_names(
        &self,
        owner: Option<&str>,
        client_id: Option<&str>,
        username: Option<&str>,
        now: u64,
    ) -> Option<(Kind, &Ban)> {
        let exact = |kind, name: Option<&str>| {
            let name = name.filter(|name| owner.is_some() || !tenant::is_reserved(name))?;
            self.active(kind, &tenant::stored_name(owner, name), now)
        };
        let of_pattern = |((kind, text), pattern): (&(Kind, Box<str>), &Pattern)| {
            let name = if *kind == Kind::ClientIdRe { client_id? } else { username? };
            pattern.is_match(name).then(|| self.active(*kind, text, now))?
        };
        exact(Kind::ClientId, client_id)
            .or_else(|| exact(Kind::Username, username))
            .or_else(|| self.indexes.get(owner.unwrap_or_default())?.patterns.iter().find_map(of_pattern))
    }

    fn of_address(&self, owner: Option<&str>, peer: IpAddr, now: u64) -> Option<(Kind, &Ban)> {
        let of_host = || self.active(Kind::PeerHost, &tenant::stored_name(owner, &peer.to_string()), now);
        self.by_name.0.get(&Kind::PeerHost).and_then(|_| of_host()).or_else(|| {
            let networks = &self.indexes.get(owner.unwrap_or_default())?.networks;
            let mut names = networks.iter().filter_map(|(bits, all)| all.get(&Network::around(peer, *bits).first));
            names.find_map(|name| self.active(Kind::PeerHostNet, name, now))
        })
    }
}

impl Lists {
    /// True for the record key of a ban.
    pub fn is_ban_key(key: &[u8]) -> bool {
        key.split(|byte| *byte == 0).next() == Some(BAN.as_bytes())
    }

    /// Returns the number of the bans of a tenant. A ban that has ended counts until it is removed.
    pub fn ban_count_of(&self, tenant: &str) -> usize {
        self.bans.counts.of(tenant)
    }

    /// The same for the bans with a regular expression. `None` stands for the platform.
    pub fn ban_pattern_count_of(&self, tenant: Option<&str>) -> usize {
        self.bans.indexes.get(tenant.unwrap_or_default()).map_or(0, |index| index.patterns.len())
    }

    /// Returns a ban of the client's stored id, user name or address at `now` (seconds since 1970). While the stored id is unknown,
    /// only the platform's bans of user names and addresses count.
    pub(crate) fn ban_of(
        &self,
        stored_id: Option<&str>,
        username: Option<&str>,
        peer: IpAddr,
        now: u64,
    ) -> Option<(Kind, &Ban)> {
        if self.bans.by_name.0.is_empty() {
            return None;
        }
        let find = |owner, id| {
            self.bans
                .of_names(owner, id, username, now)
                .or_else(|| self.bans.of_address(owner, peer.to_canonical(), now))
        };
        match stored_id.and_then(tenant::split) {
            Some((owner, id)) => find(Some(owner), Some(id)).or_else(|| find(None, None)),
            None => find(None, stored_id),
        }
    }

    /// True if the bans of client ids are checked after the authentication, which may put the id into a tenant.
    pub(crate) fn defers_client_id_bans(&self) -> bool {
        !self.tenants.is_empty()
    }

    /// Returns the ban for exactly this name at `now` (seconds since 1970).
    pub fn ban(&self, kind: Kind, name: &str, now: u64) -> Option<&Ban> {
        self.bans.active(kind, &Ban::canonical_name(kind, name), now).map(|(_, ban)| ban)
    }

    /// True if a client id is banned at `now` (seconds since 1970), itself or by a regular expression.
    pub fn is_client_id_banned(&self, client_id: &str, now: u64) -> bool {
        self.bans.len() > 0
            && self.bans.of_names(tenant::of(client_id), Some(tenant::device_name(client_id)), None, now).is_some()
    }

    /// True if the platform or that tenant has banned the key of a certificate at `now` (seconds since 1970).
    pub fn is_key_banned(&self, owner: Option<&str>, key_hash: &str, now: u64) -> bool {
        let has_ban = |owner| self.bans.active(Kind::Certificate, &tenant::stored_name(owner, key_hash), now).is_some();
        has_ban(None) || has_ban(owner)
    }

    /// Returns the bans that are in force at `now` (seconds since 1970).
    pub fn bans(&self, now: u64) -> Vec<(Kind, &str, &Ban)> {
        self.bans.by_name.all().into_iter().filter(|(_, _, ban)| ban.is_active(now)).collect()
    }

    /// Returns the record keys of the bans that have ended by `now` (seconds since 1970).
    pub fn expired_bans(&self, now: u64) -> Vec<Vec<u8>> {
        let ended = self.bans.by_name.all().into_iter().filter(|(_, _, ban)| !ban.is_active(now));
        ended.map(|(kind, name, _)| record_key(BAN, kind, name)).collect()
    }
}
