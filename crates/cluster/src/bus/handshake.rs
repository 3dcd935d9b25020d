//! The handshake of a connection between nodes. It verifies identity, cookie and protocol version, and agrees on the
//! purpose of the connection. One state machine implements both sides: bytes in, bytes out.
//!
//! ```text
//! dialler  → magic HELLO   versions, identity, purpose, the dialled name, a random challenge
//! acceptor → magic HELLO   versions, identity, a random challenge
//! both                     start TLS, if both have the capability [`ENCRYPTS`] and the connection has none
//! dialler  → PROOF         HMAC-SHA256 over both hellos, one with each cookie it holds
//! acceptor → ACCEPT        HMAC-SHA256 over both hellos with the matching cookie; or REFUSE
//! ```
//!
//! The cookie itself is never sent. A proof binds both challenges, both identities, the lane and the role, so it can be
//! neither replayed nor reflected. The dialler proves first, so an unverified peer learns nothing that helps to guess the
//! cookie. It also binds the capabilities and the TLS channel, so a man in the middle can neither relay it nor remove TLS.
//!
//! Nodes before release 0.6 announce the same protocol version, but lack a capability, and are refused.

use hmac::{Hmac, KeyInit, Mac};
use sha2::{Digest, Sha256};

use crate::cause::Cause;
use crate::id::{ClusterId, ClusterRank, Incarnation, NodeId, RankFactors};
use crate::name::NodeName;
use crate::now::Now;
use crate::wire::{ByteReader, as_u64, fields, put, put_u64, put_with};

/// The first bytes of each connection between nodes. The line end makes a server of a text protocol answer at once, so
/// that the dialler notices its mistake.
pub const MAGIC: [u8; 8] = *b"FLOCK\0\r\n";
/// The oldest supported protocol version.
pub const VERSION_MIN: u16 = 1;
/// The newest supported protocol version.
pub const VERSION_MAX: u16 = 1;
/// Time limit of a handshake in milliseconds.
pub const TIME_LIMIT: u64 = 10_000;
/// Maximum size of a handshake message. It bounds the memory that an unverified peer can use.
const MESSAGE_BYTES_MAX: usize = 4_096;
/// Maximum number of cookies tried.
pub const COOKIES_MAX: usize = 8;

/// The capability that each node has since release 0.6. A probe before a start announces none in any release.
pub const REQUIRED_CAPABILITY: u64 = 1 << 5;
/// The capability of a node that encrypts this connection, keeps the secret of its cluster, and gives receipts. Release 0.6 lacks it.
pub const ENCRYPTS: u64 = 1 << 6;
/// The last cookie of a node without `node.cookie`, and the shipped one of release 0.6. Everybody knows it, so it proves nothing.
pub const NO_COOKIE: &[u8] = b"emqxsecretcookie";

const HELLO: u8 = 1;
const PROOF: u8 = 2;
const ACCEPT: u8 = 3;
const REFUSE: u8 = 4;

/// The purpose of a connection.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum ConnectionPurpose {
    /// The control lane of [`crate::Machine`].
    Control,
    /// The data lane with this number, from the shard of that number at the dialler.
    Data(u16),
    /// The data lane with this number, from the shard of that number at the *acceptor*. The acceptor cannot connect to
    /// the dialler and has asked it to connect.
    Reverse(u16),
    /// A probe for the identity of the node at an address. The dialler closes the connection afterwards.
    Probe,
}

impl ConnectionPurpose {
    fn encode(self) -> u64 {
        match self {
            Self::Control => 0,
            Self::Probe => 1,
            Self::Data(lane) => 1 << 32 | u64::from(lane),
            Self::Reverse(lane) => 2 << 32 | u64::from(lane),
        }
    }

    fn decode(number: u64) -> Option<Self> {
        match number {
            0 => Some(Self::Control),
            1 => Some(Self::Probe),
            _ => {
                let lane = u16::try_from(number & 0xFFFF_FFFF).ok()?;
                match number >> 32 {
                    1 => Some(Self::Data(lane)),
                    2 => Some(Self::Reverse(lane)),
                    _ => None,
                }
            }
        }
    }
}

/// The identity and the credentials that this node uses in handshakes.
#[derive(Debug, Clone)]
pub struct HandshakeIdentity {
    /// The identity of this node.
    pub id: NodeId,
    /// The name of this node.
    pub name: NodeName,
    /// The incarnation of this node's process.
    pub incarnation: Incarnation,
    /// The cluster that this node belongs to.
    pub cluster: ClusterId,
    /// The node's own cookie, followed by further cookies that peers may use; at most [`COOKIES_MAX`] are tried.
    pub cookies: Vec<Vec<u8>>,
    /// The capabilities of this node, one bit each.
    pub capabilities: u64,
    /// The factors of the cluster's merge precedence that can change while it runs, see [`ClusterRank`].
    pub standing: RankFactors,
}

impl HandshakeIdentity {
    /// Sets the cookies from those of the settings. With [`NO_COOKIE`] among them, the cluster's secret comes first, and that one last.
    pub fn set_cookies(&mut self, configured: &[Vec<u8>], secret: Option<&[u8]>) {
        self.cookies = configured.iter().filter(|cookie| *cookie != NO_COOKIE).cloned().collect();
        if self.cookies.len() < configured.len() {
            self.cookies.splice(..0, secret.map(<[u8]>::to_vec));
            self.cookies.truncate(COOKIES_MAX - 1);
            self.cookies.push(NO_COOKIE.to_vec());
        }
    }

    /// Returns the rank of this node's cluster, which decides who joins whom when two clusters meet.
    pub fn rank(&self) -> ClusterRank {
        ClusterRank { standing: self.standing, cluster: self.cluster }
    }
}

/// The standing of the node at the other end (decisions/cluster.md#the-secret-of-a-cluster).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Trust {
    /// The peer has proved a cookie, or the secret of the cluster.
    Proved,
    /// The peer has shown only [`NO_COOKIE`], and the driver has found that [`crate::Machine::admission_of`] lets it in.
    Admitted,
    /// The peer has shown only [`NO_COOKIE`]. This node may join it or tell it of a leave, and gives it no data.
    Guest,
}

/// The node at the other end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Peer {
    /// The identity of the peer.
    pub id: NodeId,
    /// The name of the peer.
    pub name: NodeName,
    /// The incarnation of the peer's process.
    pub incarnation: Incarnation,
    /// The cluster that the peer belongs to.
    pub cluster: ClusterId,
    /// The purpose of the connection.
    pub purpose: ConnectionPurpose,
    /// The capabilities that both nodes have.
    pub capabilities: u64,
    /// The factors of the peer cluster's merge precedence that can change while it runs, see [`ClusterRank`].
    pub standing: RankFactors,
    /// True if the proof used an additional cookie and not the first cookie of both sides, as during a cookie rotation.
    pub by_further_cookie: bool,
    /// The handshake yields [`Trust::Proved`] or [`Trust::Guest`].
    pub trust: Trust,
}

impl Peer {
    fn record_proof(&mut self, cookie: &[u8], is_further: bool) {
        if cookie != NO_COOKIE {
            (self.trust, self.by_further_cookie) = (Trust::Proved, is_further);
        }
    }

    /// Returns the rank of the peer's cluster, which decides who joins whom when two clusters meet.
    pub fn rank(&self) -> ClusterRank {
        ClusterRank { standing: self.standing, cluster: self.cluster }
    }
}

/// The progress of a handshake.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum HandshakeProgress {
    /// More bytes are needed.
    More,
    /// Write the output, start TLS with the dialler as its client, and call [`Handshake::bind_to_tls_channel`] when that is done.
    Encrypt,
    /// The handshake has succeeded. The first `used` bytes of the last input belonged to it; the rest is the lane's.
    Done {
        /// The node at the other end.
        peer: Peer,
        /// Number of bytes of the last input that were used.
        used: usize,
    },
    /// The handshake has failed: write the output, then close the connection.
    Close(Cause),
}

#[derive(Debug)]
enum HandshakeStep {
    /// Waiting for the other side's HELLO.
    Hello,
    /// Both HELLOs are exchanged; waiting for TLS.
    Tls {
        peer: Peer,
        dialled_name: Option<NodeName>,
        hello: Vec<u8>,
    },
    /// Waiting for the other side's proof.
    Proof {
        peer: Peer,
        dialled_name: Option<NodeName>,
        transcript: [u8; 32],
    },
    Over(Cause),
}

/// One side of a handshake.
#[derive(Debug)]
pub struct Handshake {
    local: HandshakeIdentity,
    /// The name of the node that was dialled; `None` on the accepting side.
    dialled_name: Option<NodeName>,
    purpose: ConnectionPurpose,
    hello: Vec<u8>,
    partial: Vec<u8>,
    magic_seen: bool,
    step: HandshakeStep,
    give_up_at: u64,
    /// The wall clock at the start.
    began_unix: u64,
    binding: Vec<u8>,
    /// True if the HELLO is that of a release before 0.6.
    is_peer_old: bool,
    refused_old_peer: Option<NodeName>,
}

impl Handshake {
    /// Starts the handshake on the dialling side. The nonce must be cryptographically random.
    pub fn dial(
        local: HandshakeIdentity,
        dialled_name: NodeName,
        purpose: ConnectionPurpose,
        nonce: [u8; 32],
        now: Now,
        out: &mut Vec<u8>,
    ) -> Self {
        let this = Self::new(local, Some(dialled_name), purpose, nonce, now);
        this.write_hello(out);
        this
    }

    /// Starts the handshake on the accepting side.
    pub fn accept(local: HandshakeIdentity, nonce: [u8; 32], now: Now) -> Self {
        Self::new(local, None, ConnectionPurpose::Probe, nonce, now)
    }

    fn new(
        local: HandshakeIdentity,
        dialled_name: Option<NodeName>,
        purpose: ConnectionPurpose,
        nonce: [u8; 32],
        now: Now,
    ) -> Self {
        let mut hello = Vec::with_capacity(256);
        put_u64(&mut hello, 1, u64::from(VERSION_MIN));
        put_u64(&mut hello, 2, u64::from(VERSION_MAX));
        put(&mut hello, 3, &local.id.0);
        put(&mut hello, 4, local.name.as_str().as_bytes());
        put_u64(&mut hello, 5, local.incarnation);
        put(&mut hello, 6, &local.cluster.encode());
        put_u64(&mut hello, 7, local.capabilities);
        put(&mut hello, 8, &nonce);
        if let Some(dialled_name) = &dialled_name {
            put_u64(&mut hello, 9, purpose.encode());
            put(&mut hello, 10, dialled_name.as_str().as_bytes());
        }
        put_u64(&mut hello, 11, u64::from(local.standing.is_blank));
        put_u64(&mut hello, 12, u64::from(local.standing.stays_out));
        put_u64(&mut hello, 13, local.rank().age(now.unix));
        Self {
            local,
            dialled_name,
            purpose,
            hello,
            partial: Vec::new(),
            magic_seen: false,
            step: HandshakeStep::Hello,
            give_up_at: now.at + TIME_LIMIT,
            began_unix: now.unix,
            binding: Vec::new(),
            is_peer_old: false,
            refused_old_peer: None,
        }
    }

    /// Binds the proofs to the underlying TLS channel by its keying material. That differs for each channel, so a man in the
    /// middle cannot relay proofs. To be called before [`Self::receive`] gets bytes of that channel.
    pub fn bind_to_tls_channel(&mut self, material: &[u8], out: &mut Vec<u8>) {
        self.binding = material.to_vec();
        match std::mem::replace(&mut self.step, HandshakeStep::Hello) {
            HandshakeStep::Tls { peer, dialled_name, hello } => self.begin_proofs(peer, dialled_name, &hello, out),
            step => self.step = step,
        }
    }

    /// Returns the message that an acceptor sends in place of its last output, if it does not admit the peer after all.
    pub fn refusal(cause: Cause) -> Vec<u8> {
        let mut out = Vec::new();
        write_frame(&mut out, REFUSE, |out| put_cause(out, cause));
        out
    }

    /// Processes bytes from the socket. Appends the bytes to write to `out`.
    pub fn receive(&mut self, bytes: &[u8], out: &mut Vec<u8>) -> HandshakeProgress {
        if let HandshakeStep::Over(cause) = self.step {
            return HandshakeProgress::Close(cause);
        }
        let before = self.partial.len();
        // Only as many bytes as a handshake can need are buffered. The rest belongs to the lane.
        let capacity = MAGIC.len() + MESSAGE_BYTES_MAX + 2;
        let mut fed = 0;
        loop {
            let more = bytes.len().min(fed + capacity.saturating_sub(self.partial.len()));
            self.partial.extend_from_slice(&bytes[fed..more]);
            fed = more;
            let progress = self.process_buffered_messages(out);
            match progress {
                Ok(Some(peer)) => {
                    let used = fed - self.partial.len();
                    debug_assert!(before == 0 || used > 0);
                    self.step = HandshakeStep::Over(Cause::Closed);
                    return HandshakeProgress::Done { peer, used };
                }
                Ok(None) if fed < bytes.len() => {}
                Ok(None) if matches!(self.step, HandshakeStep::Tls { .. }) => return HandshakeProgress::Encrypt,
                Ok(None) => return HandshakeProgress::More,
                Err(cause) => {
                    self.step = HandshakeStep::Over(cause);
                    self.partial = Vec::new();
                    return HandshakeProgress::Close(cause);
                }
            }
        }
    }

    /// Ends a handshake that has exceeded its time limit. To be called when [`Self::wake_at`] has come.
    pub fn expire(&mut self, now: Now) -> Option<Cause> {
        if now.at < self.give_up_at || matches!(self.step, HandshakeStep::Over(_)) {
            return None;
        }
        self.step = HandshakeStep::Over(Cause::TimedOut);
        Some(Cause::TimedOut)
    }

    /// The time at which [`Self::expire`] is to be called, by the clock of [`Now::at`].
    pub fn wake_at(&self) -> Option<u64> {
        (!matches!(self.step, HandshakeStep::Over(_))).then_some(self.give_up_at)
    }

    /// The name of the other node, if the handshake has failed because that node runs a release before 0.6.
    pub fn refused_old_peer(&self) -> Option<&NodeName> {
        self.refused_old_peer.as_ref()
    }

    fn refuse_if_old(&mut self, peer: &Peer, out: &mut Vec<u8>) -> Result<(), Cause> {
        if !self.is_peer_old {
            return Ok(());
        }
        self.refused_old_peer = Some(peer.name.clone());
        write_frame(out, REFUSE, |out| put_cause(out, Cause::IncompatibleVersion));
        Err(Cause::IncompatibleVersion)
    }

    /// Processes all complete messages in `partial`.
    fn process_buffered_messages(&mut self, out: &mut Vec<u8>) -> Result<Option<Peer>, Cause> {
        loop {
            // Bytes from before TLS must not count as bytes of its channel.
            if matches!(self.step, HandshakeStep::Tls { .. }) && !self.partial.is_empty() {
                return Err(Cause::NotAPeer);
            }
            if !self.magic_seen {
                let length = self.partial.len().min(MAGIC.len());
                if self.partial[..length] != MAGIC[..length] {
                    return Err(Cause::NotAPeer);
                }
                if length < MAGIC.len() {
                    return Ok(None);
                }
                self.partial.drain(..MAGIC.len());
                self.magic_seen = true;
            }
            let Some(length) = ByteReader(&self.partial).u16().map(usize::from) else { return Ok(None) };
            if length == 0 || length > MESSAGE_BYTES_MAX {
                return Err(Cause::NotAPeer);
            }
            if self.partial.len() < 2 + length {
                return Ok(None);
            }
            let message: Vec<u8> = self.partial.drain(..2 + length).skip(2).collect();
            if let Some(peer) = self.handle_message(message[0], &message[1..], out)? {
                return Ok(Some(peer));
            }
        }
    }

    fn handle_message(&mut self, kind: u8, body: &[u8], out: &mut Vec<u8>) -> Result<Option<Peer>, Cause> {
        if kind == REFUSE {
            return Err(Cause::from_byte(ByteReader(body).byte().unwrap_or_default()));
        }
        match std::mem::replace(&mut self.step, HandshakeStep::Over(Cause::NotAPeer)) {
            HandshakeStep::Hello if kind == HELLO => {
                let (peer, dialled_name) = self.read_hello(body).map_err(|cause| write_refusal(out, cause))?;
                if self.dialled_name.is_none() {
                    self.write_hello(out);
                } else if self.purpose != ConnectionPurpose::Probe {
                    // An old node must not get a link. A probe may reach a node of any cluster, so it checks the cookie first.
                    self.refuse_if_old(&peer, out)?;
                }
                if peer.capabilities & ENCRYPTS != 0 && self.binding.is_empty() {
                    self.step = HandshakeStep::Tls { peer, dialled_name, hello: body.to_vec() };
                } else {
                    self.begin_proofs(peer, dialled_name, body, out);
                }
                Ok(None)
            }
            HandshakeStep::Proof { peer, dialled_name, transcript } if kind == PROOF && self.dialled_name.is_none() => {
                self.check_proof(body, peer, dialled_name.as_ref(), &transcript, out).map(Some)
            }
            HandshakeStep::Proof { peer, transcript, .. } if kind == ACCEPT && self.dialled_name.is_some() => {
                let peer = self.check_acceptance(body, peer, &transcript)?;
                // The other side has ended its handshake, and expects no refusal.
                self.refuse_if_old(&peer, &mut Vec::new())?;
                Ok(Some(peer))
            }
            _ => Err(Cause::NotAPeer),
        }
    }

    fn begin_proofs(&mut self, peer: Peer, dialled_name: Option<NodeName>, hello: &[u8], out: &mut Vec<u8>) {
        let transcript = self.transcript_hash(hello);
        if self.dialled_name.is_some() {
            self.write_proof(&transcript, out);
        }
        self.step = HandshakeStep::Proof { peer, dialled_name, transcript };
    }

    fn write_hello(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&MAGIC);
        write_frame(out, HELLO, |out| out.extend_from_slice(&self.hello));
    }

    fn read_hello(&mut self, body: &[u8]) -> Result<(Peer, Option<NodeName>), Cause> {
        let (mut low, mut high, mut id, mut name, mut incarnation) = (None, None, None, None, None);
        let (mut cluster, mut capabilities, mut nonce, mut purpose, mut dialled_name) = (None, 0, false, None, None);
        let (mut standing, mut age) = (RankFactors::default(), None);
        for (number, content) in fields(body) {
            match number {
                1 => low = as_u64(content),
                2 => high = as_u64(content),
                3 => id = NodeId::from_slice(content),
                4 => name = NodeName::decode(content),
                5 => incarnation = as_u64(content),
                6 => cluster = ClusterId::decode(content),
                7 => capabilities = as_u64(content).unwrap_or(0),
                8 => nonce = content.len() == 32,
                9 => purpose = as_u64(content).and_then(ConnectionPurpose::decode),
                10 => dialled_name = NodeName::decode(content),
                11 => standing.is_blank = as_u64(content) == Some(1),
                12 => standing.stays_out = as_u64(content) == Some(1),
                13 => age = as_u64(content),
                _ => {}
            }
        }
        let (Some(low), Some(high)) = (low, high) else { return Err(Cause::NotAPeer) };
        let version = high.min(u64::from(VERSION_MAX));
        if low > version || version < u64::from(VERSION_MIN) {
            return Err(Cause::IncompatibleVersion);
        }
        let (Some(id), Some(name), Some(incarnation), Some(cluster), true) = (id, name, incarnation, cluster, nonce)
        else {
            return Err(Cause::NotAPeer);
        };
        if id == self.local.id {
            return Err(Cause::Myself);
        }
        // A join would bring the sessions and jobs of the one into the other a second time.
        if cluster != self.local.cluster && cluster.lineage() == self.local.cluster.lineage() {
            return Err(Cause::RestoredCopy);
        }
        let purpose = if self.dialled_name.is_some() { Some(self.purpose) } else { purpose };
        let is_starting = capabilities == 0 && self.dialled_name.is_none() && purpose == Some(ConnectionPurpose::Probe);
        self.is_peer_old = capabilities & REQUIRED_CAPABILITY == 0 && !is_starting;
        standing.birth_shift = age.map_or(0, |age| cluster.creation_time_correction(age, self.began_unix));
        let peer = Peer {
            id,
            name,
            incarnation,
            cluster,
            purpose: purpose.ok_or(Cause::IncompatibleVersion)?,
            capabilities: capabilities & self.local.capabilities,
            standing,

            by_further_cookie: false,
            trust: Trust::Guest,
        };
        Ok((peer, dialled_name))
    }

    fn transcript_hash(&self, other: &[u8]) -> [u8; 32] {
        let (dialler, acceptor) =
            if self.dialled_name.is_some() { (self.hello.as_slice(), other) } else { (other, self.hello.as_slice()) };
        let mut hash = Sha256::new();
        for part in [dialler, acceptor, &self.binding] {
            hash.update((part.len() as u64).to_be_bytes());
            hash.update(part);
        }
        hash.finalize().into()
    }

    fn cookies(&self) -> impl Iterator<Item = &[u8]> {
        self.local.cookies.iter().take(COOKIES_MAX).map(Vec::as_slice)
    }

    fn write_proof(&self, transcript: &[u8; 32], out: &mut Vec<u8>) {
        write_frame(out, PROOF, |out| {
            for cookie in self.cookies() {
                put(out, 1, &mac(cookie, b"dialler", transcript).finalize().into_bytes());
            }
        });
    }

    fn check_proof(
        &mut self,
        body: &[u8],
        mut peer: Peer,
        dialled_name: Option<&NodeName>,
        transcript: &[u8; 32],
        out: &mut Vec<u8>,
    ) -> Result<Peer, Cause> {
        let mut shown = 0u64;
        for (number, proof) in fields(body) {
            if number != 1 || shown >= COOKIES_MAX as u64 {
                continue;
            }
            let fits =
                self.cookies().position(|cookie| mac(cookie, b"dialler", transcript).verify_slice(proof).is_ok());
            if let Some(index) = fits {
                // A probe may reach a node of any name.
                let sought = peer.purpose != ConnectionPurpose::Probe;
                if sought && dialled_name.is_some_and(|dialled_name| *dialled_name != self.local.name) {
                    return Err(write_refusal(out, Cause::NameMismatch));
                }
                self.refuse_if_old(&peer, out)?;
                let cookie = self.local.cookies[index].as_slice();
                write_frame(out, ACCEPT, |out| {
                    put(out, 1, &mac(cookie, b"acceptor", transcript).finalize().into_bytes());
                    put_u64(out, 2, shown);
                });
                peer.record_proof(cookie, index > 0 || shown > 0);
                return Ok(peer);
            }
            shown += 1;
        }
        Err(write_refusal(out, Cause::BadCookie))
    }

    fn check_acceptance(&self, body: &[u8], mut peer: Peer, transcript: &[u8; 32]) -> Result<Peer, Cause> {
        let (mut proof, mut index) = (None, None);
        for (number, content) in fields(body) {
            match number {
                1 => proof = Some(content),
                2 => index = as_u64(content).and_then(|i| usize::try_from(i).ok()),
                _ => {}
            }
        }
        let (Some(proof), Some(index)) = (proof, index) else { return Err(Cause::NotAPeer) };
        let cookie = self.cookies().nth(index).ok_or(Cause::BadCookie)?;
        mac(cookie, b"acceptor", transcript).verify_slice(proof).map_err(|_| Cause::BadCookie)?;
        if self.purpose != ConnectionPurpose::Probe
            && self.dialled_name.as_ref().is_some_and(|dialled_name| *dialled_name != peer.name)
        {
            return Err(Cause::NameMismatch);
        }
        peer.record_proof(cookie, index > 0);
        Ok(peer)
    }
}

fn mac(cookie: &[u8], role: &[u8], transcript: &[u8; 32]) -> Hmac<Sha256> {
    let mut mac = Hmac::<Sha256>::new_from_slice(cookie).expect("HMAC takes keys of any length");
    mac.update(b"flockmq bus 1 ");
    mac.update(role);
    mac.update(transcript);
    mac
}

fn write_frame(out: &mut Vec<u8>, kind: u8, body: impl FnOnce(&mut Vec<u8>)) {
    let at = out.len();
    out.extend_from_slice(&[0, 0, kind]);
    body(out);
    let length = u16::try_from(out.len() - at - 2).expect("messages of a handshake are short");
    out[at..at + 2].copy_from_slice(&length.to_be_bytes());
}

fn write_refusal(out: &mut Vec<u8>, cause: Cause) -> Cause {
    // The acceptor's first bytes must be the magic, also in a refusal.
    if out.is_empty() && cause != Cause::BadCookie && cause != Cause::NameMismatch {
        out.extend_from_slice(&MAGIC);
    }
    write_frame(out, REFUSE, |out| put_cause(out, cause));
    cause
}

fn put_cause(out: &mut Vec<u8>, cause: Cause) {
    out.push(cause as u8);
    put_with(out, 1, |out| out.extend_from_slice(cause.name().as_bytes()));
}

#[cfg(test)]
#[path = "handshake/tests.rs"]
mod tests;
