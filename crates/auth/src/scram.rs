//! SCRAM (RFC 5802, RFC 7677): a client proves that it knows its password without sending it.
//!
//! The crate `rsasl` also implements SCRAM, but panics on malformed messages, which any unauthenticated client can send.

use std::sync::Arc;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use hmac::{Hmac, KeyInit, Mac};
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256, Sha512};

use crate::membership::Membership;
use crate::method::{Answer, CheckOutcome, Denial};
use crate::passwords::constant_time_eq;
use crate::usage::SourceUsage;

/// Number of PBKDF2 iterations. The client computes them at each login, possibly on a slow processor.
const ROUNDS: u32 = 16_384;

/// A kind of SCRAM, by its hash function.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mechanism {
    Sha256,
    Sha512,
}

impl Mechanism {
    /// Returns the mechanism with this name in the `Authentication Method` of MQTT 5.0.
    pub fn parse(name: &str) -> Option<Mechanism> {
        [Mechanism::Sha256, Mechanism::Sha512].into_iter().find(|mechanism| mechanism.name() == name)
    }

    /// Returns the mechanism of a named source.
    pub fn of_source(source: config::ScramSource) -> Mechanism {
        if source.is_sha512 { Mechanism::Sha512 } else { Mechanism::Sha256 }
    }

    /// Returns the SASL name of the mechanism.
    pub fn name(self) -> &'static str {
        match self {
            Mechanism::Sha256 => "SCRAM-SHA-256",
            Mechanism::Sha512 => "SCRAM-SHA-512",
        }
    }

    fn hash(self, data: &[u8]) -> Vec<u8> {
        match self {
            Mechanism::Sha256 => Sha256::digest(data).to_vec(),
            Mechanism::Sha512 => Sha512::digest(data).to_vec(),
        }
    }

    fn mac(self, key: &[u8], data: &[u8]) -> Vec<u8> {
        fn mac<M: Mac + KeyInit>(key: &[u8], data: &[u8]) -> Vec<u8> {
            let mac = M::new_from_slice(key).expect("HMAC takes keys of any length");
            mac.chain_update(data).finalize().into_bytes().to_vec()
        }
        match self {
            Mechanism::Sha256 => mac::<Hmac<Sha256>>(key, data),
            Mechanism::Sha512 => mac::<Hmac<Sha512>>(key, data),
        }
    }

    fn derive_keys(self, password: &str, salt: &[u8], rounds: u32) -> KeyPair {
        let salted = match self {
            Mechanism::Sha256 => pbkdf2::pbkdf2_hmac_array::<Sha256, 32>(password.as_bytes(), salt, rounds).to_vec(),
            Mechanism::Sha512 => pbkdf2::pbkdf2_hmac_array::<Sha512, 64>(password.as_bytes(), salt, rounds).to_vec(),
        };
        let client = self.mac(&salted, b"Client Key");
        KeyPair {
            stored: BASE64_STANDARD.encode(self.hash(&client)),
            server: BASE64_STANDARD.encode(self.mac(&salted, b"Server Key")),
        }
    }
}

/// The SCRAM keys derived from a password, for each mechanism. These keys alone are not enough to log in.
#[derive(Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct ScramKeys {
    /// The salt in base64, like all binary values in this type.
    salt: String,
    pub(crate) rounds: u32,
    sha256: KeyPair,
    sha512: KeyPair,
}

/// Empty keys match no password.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
struct KeyPair {
    /// Hash of the key that the client proves to have.
    stored: String,
    /// Key with which the server proves that it knows the client.
    server: String,
}

impl ScramKeys {
    /// Derives the keys, which takes tens of milliseconds. Returns `None` if the password has characters that SCRAM forbids.
    pub fn from_password(password: &str) -> Option<ScramKeys> {
        ScramKeys::with_rounds(password, ROUNDS)
    }

    /// Like [`ScramKeys::from_password`], with this number of iterations.
    pub fn with_rounds(password: &str, rounds: u32) -> Option<ScramKeys> {
        ScramKeys::derive(password, &platform::random::bytes::<16>(), rounds)
    }

    /// Takes the keys that another broker has stored for one mechanism. The other mechanism admits nobody.
    pub fn import(mechanism: Mechanism, [stored, server]: [&[u8]; 2], salt: &[u8], rounds: u32) -> ScramKeys {
        let pair = KeyPair { stored: BASE64_STANDARD.encode(stored), server: BASE64_STANDARD.encode(server) };
        let (sha256, sha512) = match mechanism {
            Mechanism::Sha256 => (pair, KeyPair::default()),
            Mechanism::Sha512 => (KeyPair::default(), pair),
        };
        ScramKeys { salt: BASE64_STANDARD.encode(salt), rounds, sha256, sha512 }
    }

    fn derive(password: &str, salt: &[u8], rounds: u32) -> Option<ScramKeys> {
        let password = stringprep::saslprep(password).ok()?;
        Some(ScramKeys {
            salt: BASE64_STANDARD.encode(salt),
            rounds,
            sha256: Mechanism::Sha256.derive_keys(&password, salt, rounds),
            sha512: Mechanism::Sha512.derive_keys(&password, salt, rounds),
        })
    }

    /// Returns dummy keys for an unknown user, which match no password. The salt is derived from the cluster's `secret`, so
    /// it is the same in every attempt, like the salt of a real user.
    pub(crate) fn dummy(username: &str, secret: &[u8]) -> ScramKeys {
        let salt = Mechanism::Sha256.mac(secret, format!("scram {username}").as_bytes());
        let none = || KeyPair { stored: String::new(), server: String::new() };
        ScramKeys { salt: BASE64_STANDARD.encode(&salt[..16]), rounds: ROUNDS, sha256: none(), sha512: none() }
    }
}

/// The state of a SCRAM login that waits for the client's second message.
pub struct ScramExchange {
    mechanism: Mechanism,
    /// The user name that the client claims.
    pub username: String,
    /// The membership of the user whose keys are checked. The name may belong to another user by the end of the exchange.
    pub membership: Membership,
    /// The first messages of client and server, which the client's proof signs.
    begin: String,
    /// The prefix that the client's second message must have.
    expected: String,
    stored: Vec<u8>,
    server: Vec<u8>,
    /// The counters of the named source that checks the client.
    pub(crate) usage: Option<Arc<SourceUsage>>,
}

impl std::fmt::Debug for ScramExchange {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("ScramExchange").field("username", &self.username).finish_non_exhaustive()
    }
}

impl ScramExchange {
    /// Handles the client's first message, and returns the server's reply. Returns `None` if the message is not valid SCRAM,
    /// or requests a feature that the node does not support.
    pub(crate) fn begin(
        mechanism: Mechanism,
        message: &[u8],
        keys_of: impl FnOnce(&str) -> ScramKeys,
    ) -> Option<(ScramExchange, String)> {
        let nonce = BASE64_STANDARD.encode(platform::random::bytes::<18>());
        ScramExchange::begin_with_nonce(mechanism, message, keys_of, &nonce)
    }

    fn begin_with_nonce(
        mechanism: Mechanism,
        message: &[u8],
        keys_of: impl FnOnce(&str) -> ScramKeys,
        own_nonce: &str,
    ) -> Option<(ScramExchange, String)> {
        let message = std::str::from_utf8(message).ok()?;
        let mut parts = message.splitn(3, ',');
        let (binding, on_behalf, bare) = (parts.next()?, parts.next()?, parts.next()?);
        // `p=…` requests TLS channel binding, which the node does not support.
        if !["n", "y"].contains(&binding) {
            return None;
        }
        let mut attributes = bare.split(',');
        let name = attributes.next()?.strip_prefix("n=")?;
        let client_nonce = attributes.next()?.strip_prefix("r=").filter(|nonce| !nonce.is_empty())?;
        let username = name.replace("=2C", ",").replace("=3D", "=");
        if !on_behalf.is_empty() && on_behalf.strip_prefix("a=") != Some(name) {
            return None;
        }
        let keys = keys_of(&username);
        let pair = match mechanism {
            Mechanism::Sha256 => &keys.sha256,
            Mechanism::Sha512 => &keys.sha512,
        };
        let nonce = format!("{client_nonce}{own_nonce}");
        let answer = format!("r={nonce},s={},i={}", keys.salt, keys.rounds);
        let header = BASE64_STANDARD.encode(format!("{binding},{on_behalf},"));
        let exchange = ScramExchange {
            mechanism,
            username,
            membership: Membership::default(),
            begin: format!("{bare},{answer}"),
            expected: format!("c={header},r={nonce}"),
            stored: BASE64_STANDARD.decode(&pair.stored).ok()?,
            server: BASE64_STANDARD.decode(&pair.server).ok()?,
            usage: None,
        };
        Some((exchange, answer))
    }

    /// Handles the client's second message. Returns the server's reply if the client has proved that it knows the password.
    pub fn finish(&self, message: &[u8]) -> Option<String> {
        let reply = self.check_proof(message);
        if let Some(usage) = &self.usage {
            let answer = if reply.is_some() { Answer::Allow(None) } else { Answer::Deny(Denial::NotAuthorized) };
            usage.instrument_check(CheckOutcome::Done(answer));
        }
        reply
    }

    fn check_proof(&self, message: &[u8]) -> Option<String> {
        let message = std::str::from_utf8(message).ok()?;
        let (without_proof, proof) = message.rsplit_once(",p=")?;
        let extensions = without_proof.strip_prefix(&*self.expected)?;
        if !extensions.is_empty() && !extensions.starts_with(',') {
            return None;
        }
        let proof = BASE64_STANDARD.decode(proof).ok()?;
        let about = format!("{},{without_proof}", self.begin);
        let signature = self.mechanism.mac(&self.stored, about.as_bytes());
        if proof.len() != signature.len() {
            return None;
        }
        let client_key: Vec<u8> = proof.iter().zip(&signature).map(|(a, b)| a ^ b).collect();
        let is_valid = constant_time_eq(&self.mechanism.hash(&client_key), &self.stored);
        let answer = self.mechanism.mac(&self.server, about.as_bytes());
        is_valid.then(|| format!("v={}", BASE64_STANDARD.encode(answer)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example of RFC 7677.
    const FIRST: &[u8] = b"n,,n=user,r=rOprNGfwEbeRWgbNEkqO";
    const NONCE: &str = "%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0";
    const SECOND: &str =
        "c=biws,r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,p=dHzbZapWIk4jUhN+Ute9ytag9zjfMHgsqmmiz7AndVQ=";

    fn example() -> (ScramExchange, String) {
        let salt = BASE64_STANDARD.decode("W22ZaJ0SNY7soEsUEjb6gQ==").expect("base64");
        let keys = ScramKeys::derive("pencil", &salt, 4_096).expect("keys");
        ScramExchange::begin_with_nonce(Mechanism::Sha256, FIRST, |_| keys, NONCE).expect("a valid message")
    }

    #[test]
    fn the_example_of_the_standard_holds() {
        let (exchange, answer) = example();
        assert_eq!(exchange.username, "user");
        assert_eq!(answer, "r=rOprNGfwEbeRWgbNEkqO%hvYDpWUa2RaTCAfuxFIlj)hNlF$k0,s=W22ZaJ0SNY7soEsUEjb6gQ==,i=4096");
        let last = exchange.finish(SECOND.as_bytes());
        assert_eq!(last.as_deref(), Some("v=6rriTRBi23WpRR/wtup+mMhUZUn/dB5nLTJRsjl95G4="));
    }

    #[test]
    fn other_messages_are_refused_and_none_panics() {
        let (exchange, _) = example();
        for at in 0..SECOND.len() {
            let mut changed = SECOND.as_bytes().to_vec();
            changed[at] ^= 1;
            assert_eq!(exchange.finish(&changed), None, "byte {at}");
            assert_eq!(exchange.finish(&SECOND.as_bytes()[..at]), None, "length {at}");
        }
        let keys = |name: &str| ScramKeys::dummy(name, b"secret");
        let begin = |message: &[u8]| ScramExchange::begin(Mechanism::Sha512, message, keys);
        for at in 0..FIRST.len() - 19 {
            assert!(begin(&FIRST[..at]).is_none(), "length {at}");
        }
        for message in ["p=tls-unique,,n=u,r=x", "n,a=other,n=u,r=x", "n,,m=1,n=u,r=x", "n,,n=u,r="] {
            assert!(begin(message.as_bytes()).is_none(), "{message}");
        }
    }

    #[test]
    fn an_unknown_user_looks_like_a_known_one_and_never_gets_in() {
        let begin = |secret: &str| {
            let keys = |name: &str| ScramKeys::dummy(name, str::as_bytes(secret));
            ScramExchange::begin_with_nonce(Mechanism::Sha256, FIRST, keys, NONCE).expect("a valid message")
        };
        let (exchange, answer) = begin("one");
        assert_eq!((answer == begin("one").1, answer == begin("two").1), (true, false));
        assert_eq!(exchange.finish(SECOND.as_bytes()), None);
    }
}
