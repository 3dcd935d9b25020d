//! Codec for the datagrams of multicast discovery. Each names a node and its cluster, and is authenticated with the cookie.
//!
//! ```text
//! magic "FMQD" 1 · kind · nonce (16) · length, cluster name · length, node name · HMAC-SHA256 (32)
//! ```
//!
//! The HMAC covers everything before it. Its key is the cookie, which is never sent. A PONG repeats the nonce of the PING, so
//! that recorded answers cannot be replayed. Without a cookie the HMAC is a mere checksum, and a name gets no right by it.

use cluster::NodeName;
use hmac::{Hmac, KeyInit, Mac};
use sha2::Sha256;

const MAGIC: [u8; 5] = *b"FMQD\x01";
const MAC_BYTES: usize = 32;
/// Maximum size of a datagram, in bytes.
pub(super) const BYTES_MAX: usize = 1024;

/// Random bytes that match a PONG to its PING.
pub(super) type Nonce = [u8; 16];

/// Type of a datagram.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Kind {
    Ping,
    Pong,
}

/// Reason why a datagram is ignored.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum RejectReason {
    /// The datagram does not belong to this protocol.
    Malformed,
    /// The sender has another `cluster.name`.
    Cluster,
    /// The sender has another cookie.
    Cookie,
}

/// Creates and checks the datagrams of this node.
pub(super) struct Codec {
    pub node: NodeName,
    pub cluster: String,
    /// This node's cookie, followed by the other cookies that it accepts.
    pub cookies: Vec<Vec<u8>>,
}

/// An authenticated datagram.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Datagram {
    pub kind: Kind,
    pub nonce: Nonce,
    pub node: NodeName,
}

impl Codec {
    /// Returns a datagram from this node.
    pub fn encode(&self, kind: Kind, nonce: &Nonce) -> Vec<u8> {
        let mut out = MAGIC.to_vec();
        out.push(match kind {
            Kind::Ping => 1,
            Kind::Pong => 2,
        });
        out.extend_from_slice(nonce);
        for text in [&self.cluster, self.node.as_str()] {
            // Valid names are shorter than a datagram; receivers reject a name that is too long.
            out.extend_from_slice(&u16::try_from(text.len()).unwrap_or(u16::MAX).to_be_bytes());
            out.extend_from_slice(text.as_bytes());
        }
        let cookie = self.cookies.first().map_or([].as_slice(), Vec::as_slice);
        let mac = hmac(cookie, &out).finalize().into_bytes();
        out.extend_from_slice(&mac);
        out
    }

    /// Parses and authenticates a received datagram.
    pub fn decode(&self, bytes: &[u8]) -> Result<Datagram, RejectReason> {
        let (kind, nonce, cluster, node, signed, mac) = parse(bytes).ok_or(RejectReason::Malformed)?;
        if cluster != self.cluster.as_bytes() {
            return Err(RejectReason::Cluster);
        }
        if !self.cookies.iter().any(|cookie| hmac(cookie, signed).verify_slice(mac).is_ok()) {
            return Err(RejectReason::Cookie);
        }
        Ok(Datagram { kind, nonce, node })
    }
}

type DatagramFields<'a> = (Kind, Nonce, &'a [u8], NodeName, &'a [u8], &'a [u8]);

fn parse(bytes: &[u8]) -> Option<DatagramFields<'_>> {
    let (signed, mac) = bytes.split_at_checked(bytes.len().checked_sub(MAC_BYTES)?)?;
    let rest = signed.strip_prefix(&MAGIC)?;
    let (kind, rest) = rest.split_first()?;
    let kind = match kind {
        1 => Kind::Ping,
        2 => Kind::Pong,
        _ => return None,
    };
    let (nonce, rest) = rest.split_first_chunk::<16>()?;
    let (cluster, rest) = split_length_prefixed(rest)?;
    let (node, rest) = split_length_prefixed(rest)?;
    let node = NodeName::parse(std::str::from_utf8(node).ok()?).ok()?;
    rest.is_empty().then_some((kind, *nonce, cluster, node, signed, mac))
}

pub(super) fn split_length_prefixed(bytes: &[u8]) -> Option<(&[u8], &[u8])> {
    let (length, rest) = bytes.split_first_chunk::<2>()?;
    rest.split_at_checked(usize::from(u16::from_be_bytes(*length)))
}

fn hmac(cookie: &[u8], signed: &[u8]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(cookie).expect("HMAC takes keys of any length");
    mac.update(b"flockmq discovery 1 ");
    mac.update(signed);
    mac
}

#[cfg(test)]
mod tests {
    use super::*;

    fn codec(node: &str, cluster: &str, cookies: &[&str]) -> Codec {
        Codec {
            node: NodeName::parse(node).expect("a name"),
            cluster: cluster.into(),
            cookies: cookies.iter().map(|cookie| cookie.as_bytes().to_vec()).collect(),
        }
    }

    #[test]
    fn only_nodes_with_the_same_cluster_name_and_cookie_accept_each_other() {
        let (a, b) = (codec("a@h", "c", &["secret"]), codec("b@h", "c", &["new", "secret"]));
        let ping = a.encode(Kind::Ping, &[7; 16]);
        let received = b.decode(&ping).expect("accepted");
        assert_eq!((received.kind, received.nonce, received.node.as_str()), (Kind::Ping, [7; 16], "a@h"));
        assert!(ping.len() < BYTES_MAX && !ping.windows(6).any(|part| part == b"secret"));
        assert_eq!(a.decode(&b.encode(Kind::Pong, &[7; 16])), Err(RejectReason::Cookie));
        assert_eq!(codec("b@h", "other", &["secret"]).decode(&ping), Err(RejectReason::Cluster));
    }

    #[test]
    fn malformed_truncated_and_changed_datagrams_are_rejected() {
        let own = codec("a@h", "c", &["secret"]);
        let ping = own.encode(Kind::Ping, &[1; 16]);
        for cut in 0..ping.len() {
            assert!(own.decode(&ping[..cut]).is_err(), "{cut}");
        }
        for index in 0..ping.len() {
            let mut changed = ping.clone();
            changed[index] ^= 0x40;
            assert!(own.decode(&changed).is_err(), "{index}");
        }
        // A datagram of EMQ X itself.
        assert_eq!(own.decode(b"\x83h\x04d\0\x04pingd\0\x0eemqx@127.0.0.1"), Err(RejectReason::Malformed));
        assert_eq!(own.decode(&[0xFF; 2000]), Err(RejectReason::Malformed));
    }
}
