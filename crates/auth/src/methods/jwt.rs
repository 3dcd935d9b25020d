//! Authentication by JSON Web Token (`emqx_auth_jwt` of EMQ X 4.4).

mod acl;
mod jwk;
pub(crate) mod key_set;
pub(crate) mod keys;

use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::{BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD};
use config::JwtBackEnd;
use connectors::Fault;
use model::access::{Grant, TokenAcl};
use serde_json::Value;

use crate::back_end::{BackEnd, BackEndFuture, ClientProfile, LoginAnswer, tenant_fields};
use crate::method::Denial;
use crate::proof::{self, ComparedNames};
use key_set::{KeyLookup, KeySet};
use keys::Key;

/// Maximum size of a token that is verified directly on a shard thread. It is enough for a 4,096-bit RSA signature.
pub(crate) const QUICK_TOKEN_BYTES: usize = 4 << 10;
const QUICK_SIGNATURE_BYTES: usize = 512;
const ED25519_SIGNATURE_BYTES: usize = 64;

/// The JWT back end: the keys that verify tokens, and the claims that a token must have.
pub(crate) struct JwtVerifier {
    settings: JwtBackEnd,
    /// The keys from the settings `secret` and `pubkey`.
    fixed: Vec<Key>,
    key_set: Option<KeySet>,
}

impl JwtVerifier {
    /// Reads the public key. The key set is fetched when the first token names one of its keys.
    ///
    /// # Errors
    /// The setting or file that cannot be used, and the reason.
    pub fn new(settings: &JwtBackEnd) -> Result<JwtVerifier, String> {
        let mut fixed = Vec::new();
        if let Some(secret) = &settings.secret {
            let exposure = settings.exposure().inspect(|warning| tracing::warn!("{warning}"));
            if exposure.is_none() && settings.has_shipped_secret() {
                tracing::warn!("auth.jwt.secret is the published one of EMQ X, which everybody knows, and is not used");
            } else {
                fixed.extend(keys::from_secret(secret.reveal().as_bytes()));
            }
        }
        if let Some(path) = &settings.pubkey {
            fixed.extend(keys::read(path).map_err(|why| format!("auth.jwt.pubkey: {}: {why}", path.display()))?);
        }
        let key_set = settings
            .jwks
            .as_ref()
            .map(|(url, interval)| KeySet::new(url, *interval, settings.jwks_timeout))
            .transpose()?;
        if !settings.has_key() {
            tracing::warn!("no token can log in: set auth.jwt.secret, auth.jwt.pubkey or auth.jwt.jwks");
        }
        Ok(JwtVerifier { settings: settings.clone(), fixed, key_set })
    }

    async fn verify_token(&self, client: &ClientProfile, text: &[u8]) -> Result<LoginAnswer, Fault> {
        let Some(token) = Token::parse(text) else { return Ok(LoginAnswer::Unknown) };
        let is_signed = match (&self.key_set, &token.key_id) {
            (Some(set), Some(id)) => match set.find(id).await {
                KeyLookup::Found(keys) => token.is_signed_by_any(&keys),
                KeyLookup::Unknown => return Ok(LoginAnswer::Unknown),
                // As in 4.4, the configured keys may verify the token until the key set has been fetched once.
                KeyLookup::NeverFetched(_) if token.is_signed_by_any(&self.fixed) => true,
                KeyLookup::NeverFetched(why) if self.fixed.is_empty() => return Err(Fault::NoAnswer(why)),
                // Do not return a `Fault`: it could open the circuit breaker, and so refuse other clients whose keys are
                // cached.
                KeyLookup::NeverFetched(_) | KeyLookup::NotRenewed => {
                    return Ok(LoginAnswer::Deny(Denial::ServerUnavailable));
                }
            },
            _ if self.fixed.is_empty() => return Ok(LoginAnswer::Unknown),
            _ => token.is_signed_by_any(&self.fixed),
        };
        Ok(self.answer_for_token(client, &token, is_signed))
    }

    fn answer_for_token(&self, client: &ClientProfile, token: &Token<'_>, is_signed: bool) -> LoginAnswer {
        let claims = is_signed.then(|| token.claims()).flatten();
        let claims = claims.filter(|claims| is_valid_now(claims) && self.has_required_claims(client, claims));
        match claims {
            Some(claims) => {
                let acl = claims.get(&self.settings.acl_claim_name).map(|claim| TokenAcl {
                    rules: acl::rules_from_claim(claim),
                    expires_at: claims.get("exp").and_then(claim_unix_seconds),
                    falls_through: false,
                });
                let end = claims.get("exp").and_then(claim_unix_seconds).filter(|_| self.settings.disconnects);
                let expires_at = end.map(|end| (end * 1_000.0) as u64);
                let member = |name: &str| claims.get(name).cloned();
                let grant = Grant {
                    acl,
                    expires_at,
                    ..tenant_fields::with_plain(tenant_fields::from_object(member), client, member)
                };
                let compares = |placeholder| self.settings.claims.iter().any(|(_, wanted)| wanted == placeholder);
                let compared = ComparedNames {
                    username: self.settings.from_username || compares("%u"),
                    client_id: compares("%c"),
                };
                LoginAnswer::Allow(proof::of_token(grant, &claims, client, compared))
            }
            None => LoginAnswer::Deny(Denial::NotAuthorized),
        }
    }

    /// Returns the login field that should contain the token: the user name or the password, depending on the settings.
    fn token_text<'a>(&self, client: &'a ClientProfile, password: Option<&'a [u8]>) -> Option<&'a [u8]> {
        if self.settings.from_username { client.username.as_deref().map(str::as_bytes) } else { password }
    }

    /// Checks the claims in `verify_claims`, which must be strings. `aud` may be a list of strings (RFC 7519 §4.1.3).
    fn has_required_claims(&self, client: &ClientProfile, claims: &Value) -> bool {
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

impl BackEnd for JwtVerifier {
    fn name(&self) -> &'static str {
        "jwt"
    }

    /// Allows for two fetches of the key set: a login may wait for a fetch that is in flight, and then for its own.
    fn time_limit(&self) -> Duration {
        self.settings.jwks_timeout.saturating_mul(2)
    }

    fn login<'a>(&'a self, client: &'a ClientProfile, password: Option<&'a [u8]>) -> BackEndFuture<'a, LoginAnswer> {
        Box::pin(async move {
            match self.token_text(client, password) {
                Some(text) => self.verify_token(client, text).await,
                None => Ok(LoginAnswer::Unknown),
            }
        })
    }

    fn try_login_inline(&self, client: &ClientProfile, password: Option<&[u8]>) -> Option<LoginAnswer> {
        let text = self.token_text(client, password).filter(|text| text.len() <= QUICK_TOKEN_BYTES)?;
        let Some(token) = Token::parse(text) else { return Some(LoginAnswer::Unknown) };
        token.is_cheap_to_verify().then_some(())?;
        let is_signed = match (&self.key_set, &token.key_id) {
            (Some(set), Some(id)) => token.is_signed_by_any(&set.cached_keys(id)?),
            _ if self.fixed.is_empty() => return None,
            _ => token.is_signed_by_any(&self.fixed),
        };
        Some(self.answer_for_token(client, &token, is_signed))
    }
}

/// A token with its header decoded.
pub(crate) struct Token<'a> {
    algorithm: String,
    pub key_id: Option<String>,
    payload: &'a [u8],
    /// Header and payload as they were signed.
    signed: &'a [u8],
    signature: Vec<u8>,
}

impl<'a> Token<'a> {
    /// Parses a JWT without verifying it. Returns `None` if the text is not a JWT.
    pub fn parse(text: &'a [u8]) -> Option<Token<'a>> {
        let mut dots = text.iter().enumerate().filter(|(_, byte)| **byte == b'.').map(|(at, _)| at);
        let (first, second, None) = (dots.next()?, dots.next()?, dots.next()) else { return None };
        let header: Value = serde_json::from_slice(&decode_base64(&text[..first])?).ok()?;
        let text_of = |name: &str| header.get(name).and_then(Value::as_str).map(str::to_owned);
        // Critical extensions (RFC 7515 §4.1.11) are not supported: use an empty algorithm name, which matches no key.
        let algorithm = if header.get("crit").is_some() { String::new() } else { text_of("alg")? };
        Some(Token {
            algorithm,
            key_id: text_of("kid"),
            payload: &text[first + 1..second],
            signed: &text[..second],
            signature: decode_base64(&text[second + 1..])?,
        })
    }

    /// Returns whether one of the keys has signed the token, with an algorithm of that key.
    pub fn is_signed_by_any(&self, keys: &[Key]) -> bool {
        keys.iter()
            .any(|key| key.supports_algorithm(&self.algorithm) && key.verify_signature(self.signed, &self.signature))
    }

    /// Returns whether verifying the token's signature takes at most about 0.1 ms.
    pub fn is_cheap_to_verify(&self) -> bool {
        match &*self.algorithm {
            "ES384" | "ES512" | "ES256K" => false,
            "EdDSA" | "Ed25519" | "Ed448" => self.signature.len() == ED25519_SIGNATURE_BYTES,
            _ => self.signature.len() <= QUICK_SIGNATURE_BYTES,
        }
    }

    pub fn claims(&self) -> Option<Value> {
        serde_json::from_slice(&decode_base64(self.payload)?).ok().filter(Value::is_object)
    }
}

/// Decodes base64url, and the output of ordinary encoders: with padding, `+` and `/`.
pub(crate) fn decode_base64(text: &[u8]) -> Option<Vec<u8>> {
    let text = text.strip_suffix(b"==").or_else(|| text.strip_suffix(b"=")).unwrap_or(text);
    BASE64_URL_SAFE_NO_PAD.decode(text).or_else(|_| BASE64_STANDARD_NO_PAD.decode(text)).ok()
}

/// Checks the claims `exp`, `iat` and `nbf`, if present. No clock skew is tolerated.
fn is_valid_now(claims: &Value) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let is_reached =
        |name: &str| claims.get(name).is_none_or(|claim| claim_unix_seconds(claim).is_some_and(|at| at <= now));
    let is_over = claims.get("exp").is_some_and(|claim| claim_unix_seconds(claim).is_none_or(|end| end <= now));
    !is_over && is_reached("iat") && is_reached("nbf")
}

/// Reads a time claim in seconds since 1970, given as a number or as a numeric string.
pub(crate) fn claim_unix_seconds(claim: &Value) -> Option<f64> {
    let number = claim.as_f64().or_else(|| claim.as_str()?.parse().ok());
    number.filter(|number| number.is_finite())
}
