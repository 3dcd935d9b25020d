//! Bans of names and addresses, of networks, and of the names that match a regular expression.

use std::collections::{BTreeMap, HashMap};
use std::fmt;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr};

use broker::access::rules::ClientMatcher;
use config::Pattern;
use serde::{Deserialize, Serialize};

use super::{ByName, Kind, Lists, is_valid_name, record_key};

pub(super) const BAN: &str = "ban";

/// A ban. Times are seconds since 1970.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ban {
    pub by: String,
    pub reason: String,
    pub at: u64,
    /// End of the ban; `None`: it has no end.
    pub until: Option<u64>,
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
        let canonical = match kind {
            Kind::PeerHost => who.parse::<IpAddr>().ok().map(|ip| ip.to_canonical().to_string()),
            Kind::PeerHostNet => Network::parse(who).map(|network| network.to_string()),
            _ => None,
        };
        canonical.unwrap_or_else(|| who.to_owned())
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
}

impl BanTarget {
    /// Parses the kind of a ban.
    ///
    /// # Errors
    /// A text for the operator.
    pub fn parse_kind(word: &str) -> Result<Kind, String> {
        let unknown =
            || format!("{word} is none of clientid, username, peerhost, peerhost_net, clientid_re, username_re");
        Kind::parse(word).filter(|kind| *kind != Kind::All).ok_or_else(unknown)
    }

    /// Checks the name of a ban, and compiles it.
    ///
    /// # Errors
    /// A text for the operator.
    pub fn parse(kind: Kind, who: &str) -> Result<BanTarget, String> {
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
        }
    }

    pub fn matches(&self, client_id: &str, username: Option<&str>, peer: IpAddr) -> bool {
        match self {
            BanTarget::ClientId(id) => id == client_id,
            BanTarget::Username(name) => username == Some(name),
            BanTarget::Network(network) => Network::around(peer.to_canonical(), network.bits) == *network,
            BanTarget::ClientIdPattern(pattern) => pattern.is_match(client_id),
            BanTarget::UsernamePattern(pattern) => username.is_some_and(|name| pattern.is_match(name)),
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

/// All bans, with indexes for those that a client's own names do not find.
#[derive(Default)]
pub(super) struct Bans {
    by_name: ByName<Ban>,
    /// The names of banned networks, by their prefix length and first address. A client costs one look-up for each length.
    networks: BTreeMap<u8, HashMap<IpAddr, Box<str>>>,
    patterns: BTreeMap<(Kind, Box<str>), Pattern>,
}

impl Bans {
    /// Stores or removes a ban. Returns true if it was stored.
    pub fn set(&mut self, kind: Kind, name: &str, mut ban: Option<Ban>) -> bool {
        if kind.is_pattern() {
            match (BanTarget::parse(kind, name), ban.is_some()) {
                (Ok(BanTarget::Network(Network { first, bits })), is_set) => {
                    let of_length = self.networks.entry(bits).or_default();
                    of_length.remove(&first);
                    of_length.extend(is_set.then(|| (first, name.into())));
                    self.networks.retain(|_, networks| !networks.is_empty());
                }
                (Ok(BanTarget::ClientIdPattern(pattern) | BanTarget::UsernamePattern(pattern)), true) => {
                    self.patterns.insert((kind, name.into()), pattern);
                }
                _ => {
                    self.patterns.remove(&(kind, name.into()));
                    ban = None;
                }
            }
        }
        let is_stored = ban.is_some();
        self.by_name.set(kind, name, ban);
        is_stored
    }

    pub fn len(&self) -> usize {
        self.by_name.len()
    }

    fn active(&self, kind: Kind, name: &str, now: u64) -> Option<(Kind, &Ban)> {
        self.by_name.get(kind, name).filter(|ban| ban.is_active(now)).map(|ban| (kind, ban))
    }

    fn of_names(&self, client_id: &str, username: Option<&str>, now: u64) -> Option<(Kind, &Ban)> {
        let of_pattern = |((kind, text), pattern): (&(Kind, Box<str>), &Pattern)| {
            let name = if *kind == Kind::ClientIdRe { client_id } else { username? };
            pattern.is_match(name).then(|| self.active(*kind, text, now))?
        };
        (self.active(Kind::ClientId, client_id, now))
            .or_else(|| self.active(Kind::Username, username?, now))
            .or_else(|| self.patterns.iter().find_map(of_pattern))
    }

    fn of_address(&self, peer: IpAddr, now: u64) -> Option<(Kind, &Ban)> {
        let of_host =
            self.by_name.0.get(&Kind::PeerHost).and_then(|_| self.active(Kind::PeerHost, &peer.to_string(), now));
        of_host.or_else(|| {
            let mut names = self.networks.iter().filter_map(|(bits, all)| all.get(&Network::around(peer, *bits).first));
            names.find_map(|name| self.active(Kind::PeerHostNet, name, now))
        })
    }
}

impl Lists {
    /// Returns a ban of the client's id, user name or address at `now` (seconds since 1970).
    pub(crate) fn ban_of(
        &self,
        client_id: &str,
        username: Option<&str>,
        peer: IpAddr,
        now: u64,
    ) -> Option<(Kind, &Ban)> {
        if self.bans.by_name.0.is_empty() {
            return None;
        }
        self.bans.of_names(client_id, username, now).or_else(|| self.bans.of_address(peer.to_canonical(), now))
    }

    /// Returns the ban for exactly this name at `now` (seconds since 1970).
    pub fn ban(&self, kind: Kind, name: &str, now: u64) -> Option<&Ban> {
        self.bans.active(kind, &Ban::canonical_name(kind, name), now).map(|(_, ban)| ban)
    }

    /// True if there is a ban for exactly this name at `now` (seconds since 1970).
    pub fn is_banned_as(&self, kind: Kind, name: &str, now: u64) -> bool {
        self.ban(kind, name, now).is_some()
    }

    /// True if a client id is banned at `now` (seconds since 1970), itself or by a regular expression.
    pub fn is_client_id_banned(&self, client_id: &str, now: u64) -> bool {
        self.bans.of_names(client_id, None, now).is_some()
    }

    /// Returns the number of bans with a regular expression. Each CONNECT is matched against all of them.
    pub fn count_ban_patterns(&self) -> usize {
        self.bans.patterns.len()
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
