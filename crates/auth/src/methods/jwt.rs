//! Login by a signed token (`emqx_auth_jwt` of 4.4).

mod acl;
mod jwk;
mod key_set;
mod keys;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::{BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD};
use broker::access::{Grant, TokenAcl};
use config::JwtBackEnd;
use connectors::Fault;
use serde_json::Value;

use crate::back_end::{Answering, BackEnd, ClientProfile, LoginAnswer};
use crate::method::Denial;
use key_set::{KeySet, Lookup};
use keys::Key;

/// The secret in the shipped configuration, which everybody knows.
const SHIPPED_SECRET: &str = "emqxsecret";
/// Longest token that a shard checks itself, and its longest signature: that of RSA with 4,096 bits.
const QUICK_TOKEN_BYTES: usize = 4 << 10;
const QUICK_SIGNATURE_BYTES: usize = 512;
const ED25519_SIGNATURE_BYTES: usize = 64;

/// Keys that vouch for tokens, and the claims that a token must have.
pub(crate) struct Tokens {
    settings: JwtBackEnd,
    /// Keys of `secret` and `pubkey`.
    fixed: Vec<Key>,
    key_set: Option<KeySet>,
}

impl Tokens {
    /// Reads the public key. The key set is fetched when the first token names one of its keys.
    ///
    /// # Errors
    /// The setting or file that cannot be used, and the reason.
    pub fn new(settings: &JwtBackEnd) -> Result<Tokens, String> {
        let mut fixed = Vec::new();
        if let Some(secret) = &settings.secret {
            let is_alone = settings.pubkey.is_none() && settings.jwks.is_none();
            if secret.reveal() != SHIPPED_SECRET {
                fixed.extend(keys::of_secret(secret.reveal().as_bytes()));
            } else if is_alone {
                tracing::warn!("auth.jwt.secret is the shipped one: everybody can sign tokens with it");
                fixed.extend(keys::of_secret(SHIPPED_SECRET.as_bytes()));
            } else {
                tracing::warn!("auth.jwt.secret is the shipped one, which everybody knows, and is not used");
            }
        }
        if let Some(path) = &settings.pubkey {
            fixed.extend(
                keys::read(path).map_err(|why| format!("auth.jwt.pubkey: {}: {why}", path.display()))?,
            );
        }
        let key_set = settings
            .jwks
            .as_ref()
            .map(|(url, interval)| KeySet::new(url, *interval, settings.jwks_timeout))
            .transpose()?;
        Ok(Tokens { settings: settings.clone(), fixed, key_set })
    }

    async fn check(&self, client: &ClientProfile, text: &[u8]) -> Result<LoginAnswer, Fault> {
        let Some(token) = Token::parse(text) else { return Ok(LoginAnswer::Unknown) };
        let is_signed = match (&self.key_set, &token.key_id) {
            (Some(set), Some(id)) => match set.find(id).await {
                Lookup::Found(keys) => token.is_signed(&keys),
                Lookup::Unknown => return Ok(LoginAnswer::Unknown),
                // As in 4.4, fixed keys may vouch for the token until the set is there.
                Lookup::NeverFetched(_) if token.is_signed(&self.fixed) => true,
                Lookup::NeverFetched(why) if self.fixed.is_empty() => return Err(Fault::NoAnswer(why)),
                // Not a fault: the keys that are there still serve other clients, which a pause after faults would refuse.
                Lookup::NeverFetched(_) | Lookup::NotRenewed => {
                    return Ok(LoginAnswer::Deny(Denial::ServerUnavailable));
                }
            },
            _ if self.fixed.is_empty() => return Ok(LoginAnswer::Unknown),
            _ => token.is_signed(&self.fixed),
        };
        Ok(self.judge(client, &token, is_signed))
    }

    fn judge(&self, client: &ClientProfile, token: &Token<'_>, is_signed: bool) -> LoginAnswer {
        let claims = is_signed.then(|| token.claims()).flatten();
        let claims = claims.filter(|claims| is_valid_now(claims) && self.has_claims(client, claims));
        match claims {
            Some(claims) => {
                let acl = claims.get(&self.settings.acl_claim_name).map(|claim| TokenAcl {
                    rules: acl::rules(claim),
                    expires_at: claims.get("exp").and_then(seconds),
                });
                LoginAnswer::Allow(Grant { acl, ..Grant::default() })
            }
            None => LoginAnswer::Deny(Denial::NotAuthorized),
        }
    }

    /// Returns the text that should be a token.
    fn text<'a>(&self, client: &'a ClientProfile, password: Option<&'a [u8]>) -> Option<&'a [u8]> {
        if self.settings.from_username { client.username.as_deref().map(str::as_bytes) } else { password }
    }

    /// Compares the claims of `verify_claims`, which must be texts. `aud` may be a list of them (RFC 7519 §4.1.3).
    fn has_claims(&self, client: &ClientProfile, claims: &Value) -> bool {
        self.settings.claims.iter().all(|(name, wanted)| {
            let wanted = match wanted.as_str() {
                "%u" => client.username.as_deref(),
                "%c" => Some(client.client_id.as_str()),
                text => Some(text),
            };
            let is_wanted = |claim: &Value| wanted.is_some() && claim.as_str() == wanted;
            match &claims[name] {
                Value::Array(audiences) if name == "aud" => audiences.iter().any(is_wanted),
                claim => is_wanted(claim),
            }
        })
    }
}

impl BackEnd for Tokens {
    fn name(&self) -> &'static str {
        "jwt"
    }

    /// A login may wait for a fetch that is in flight, and for its own.
    fn time_limit(&self) -> Duration {
        self.settings.jwks_timeout.saturating_mul(2)
    }

    fn login<'a>(
        &'a self,
        client: &'a ClientProfile,
        password: Option<&'a [u8]>,
    ) -> Answering<'a, LoginAnswer> {
        Box::pin(async move {
            match self.text(client, password) {
                Some(text) => self.check(client, text).await,
                None => Ok(LoginAnswer::Unknown),
            }
        })
    }

    fn login_at_once(&self, client: &ClientProfile, password: Option<&[u8]>) -> Option<LoginAnswer> {
        let text = self.text(client, password).filter(|text| text.len() <= QUICK_TOKEN_BYTES)?;
        let Some(token) = Token::parse(text) else { return Some(LoginAnswer::Unknown) };
        token.is_quick().then_some(())?;
        let is_signed = match (&self.key_set, &token.key_id) {
            (Some(set), Some(id)) => token.is_signed(&set.known(id)?),
            _ if self.fixed.is_empty() => return None,
            _ => token.is_signed(&self.fixed),
        };
        Some(self.judge(client, &token, is_signed))
    }
}

/// A token with its header decoded.
struct Token<'a> {
    algorithm: String,
    key_id: Option<String>,
    payload: &'a [u8],
    /// Header and payload as they were signed.
    signed: &'a [u8],
    signature: Vec<u8>,
}

impl<'a> Token<'a> {
    /// Returns `None` if the text is no token.
    fn parse(text: &'a [u8]) -> Option<Token<'a>> {
        let mut dots = text.iter().enumerate().filter(|(_, byte)| **byte == b'.').map(|(at, _)| at);
        let (first, second, None) = (dots.next()?, dots.next()?, dots.next()) else { return None };
        let header: Value = serde_json::from_slice(&decode(&text[..first])?).ok()?;
        let text_of = |name: &str| header.get(name).and_then(Value::as_str).map(str::to_owned);
        // An extension that the receiver must understand (RFC 7515 §4.1.11) leaves no algorithm that a key could have.
        let algorithm = if header.get("crit").is_some() { String::new() } else { text_of("alg")? };
        Some(Token {
            algorithm,
            key_id: text_of("kid"),
            payload: &text[first + 1..second],
            signed: &text[..second],
            signature: decode(&text[second + 1..])?,
        })
    }

    /// Returns whether one of the keys has signed the token, with an algorithm of that key.
    fn is_signed(&self, keys: &[Key]) -> bool {
        keys.iter().any(|key| key.serves(&self.algorithm) && key.has_signed(self.signed, &self.signature))
    }

    /// Returns whether the check of its signature takes no more than about 0.1 ms.
    fn is_quick(&self) -> bool {
        match &*self.algorithm {
            "ES384" | "ES512" | "ES256K" => false,
            "EdDSA" | "Ed25519" | "Ed448" => self.signature.len() == ED25519_SIGNATURE_BYTES,
            _ => self.signature.len() <= QUICK_SIGNATURE_BYTES,
        }
    }

    fn claims(&self) -> Option<Value> {
        serde_json::from_slice(&decode(self.payload)?).ok().filter(Value::is_object)
    }
}

/// Decodes base64url, and the output of ordinary encoders: with padding, `+` and `/`.
fn decode(text: &[u8]) -> Option<Vec<u8>> {
    let text = text.strip_suffix(b"==").or_else(|| text.strip_suffix(b"=")).unwrap_or(text);
    BASE64_URL_SAFE_NO_PAD.decode(text).or_else(|_| BASE64_STANDARD_NO_PAD.decode(text)).ok()
}

/// Checks `exp`, `iat` and `nbf`, if they are there, with no tolerance for clocks.
fn is_valid_now(claims: &Value) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let is_reached =
        |name: &str| claims.get(name).is_none_or(|claim| seconds(claim).is_some_and(|at| at <= now));
    let is_over = claims.get("exp").is_some_and(|claim| seconds(claim).is_none_or(|end| end <= now));
    !is_over && is_reached("iat") && is_reached("nbf")
}

/// Returns a time in seconds since 1970: a number, or a text with a number.
fn seconds(claim: &Value) -> Option<f64> {
    let number = claim.as_f64().or_else(|| claim.as_str()?.parse().ok());
    number.filter(|number| number.is_finite())
}
