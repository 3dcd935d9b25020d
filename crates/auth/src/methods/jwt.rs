//! Authentication by JSON Web Token. The plugin refuses a token with a wrong signature, and a named source leaves it to the next one.

mod jwk;
mod key_set;
mod keys;

use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use base64::Engine;
use base64::prelude::{BASE64_STANDARD_NO_PAD, BASE64_URL_SAFE_NO_PAD};
use config::{JwtBackEnd, JwtSource};
use connectors::Fault;
use model::access::rules::Topics;
use model::access::{Grant, TokenAcl};
use platform::Clock;
use serde_json::{Map, Value};

use super::answers::{json_object, read_grant};
use super::http::named::Endpoint;
use crate::back_end::question::Question;
use crate::back_end::{
    BackEnd, BackEndFuture, ClientProfile, Explained, LoginAnswer, Opened, Outline, rule, tenant_fields,
};
use crate::method::Denial;
use crate::proof::{self, ComparedNames};
use key_set::{KeyLookup, KeySet};
use keys::Key;

/// Maximum size of a token that is verified directly on a shard thread. It is enough for a 4,096-bit RSA signature.
const QUICK_TOKEN_BYTES: usize = 4 << 10;
const QUICK_SIGNATURE_BYTES: usize = 512;
const ED25519_SIGNATURE_BYTES: usize = 64;

/// The keys that verify tokens, and the claims that a token must have.
struct Verifier {
    outline: Outline,
    /// The keys in the settings.
    fixed: Vec<Key>,
    key_set: Option<KeySet>,
    /// True if the user name has the token, and not the password.
    from_username: bool,
    compared: ComparedNames,
    dialect: TokenDialect,
}

enum TokenDialect {
    Plugin(Box<JwtBackEnd>),
    /// The settings, and the claims that they demand.
    Named(Box<JwtSource>, Map<String, Value>),
}

/// Reads the public key. The key set is fetched when the first token names one of its keys.
pub(super) fn plugin(settings: &JwtBackEnd) -> Opened {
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
    let key_set =
        settings.jwks.as_ref().map(|(url, interval)| KeySet::of_plugin(url, *interval, settings.jwks_timeout));
    if !settings.has_key() {
        tracing::warn!("no token can log in: set auth.jwt.secret, auth.jwt.pubkey or auth.jwt.jwks");
    }
    let compares = |placeholder| settings.claims.iter().any(|(_, wanted)| wanted == placeholder);
    // A login may wait for a fetch of the key set that is in flight, and then for its own.
    let time_limit = settings.jwks_timeout.saturating_mul(2);
    Ok(Arc::new(Verifier {
        outline: Outline { name: "jwt", time_limit, pool_size: None, has_acl: false, is_named: false },
        fixed,
        key_set: key_set.transpose()?,
        from_username: settings.from_username,
        compared: ComparedNames { username: settings.from_username || compares("%u"), client_id: compares("%c") },
        dialect: TokenDialect::Plugin(Box::new(settings.clone())),
    }))
}

pub(super) fn named(settings: &JwtSource, outline: Outline) -> Opened {
    let mut fixed = Vec::new();
    if let Some(secret) = settings.secret.as_ref().map(|secret| secret.reveal().as_bytes()) {
        let bytes = if settings.is_base64 { decode_base64(secret.trim_ascii()) } else { Some(secret.to_vec()) };
        fixed.extend(keys::from_secret(&bytes.filter(|it| !it.is_empty()).ok_or("the secret is not base64")?));
    }
    if let Some(path) = &settings.pubkey {
        fixed.extend(keys::read(path).map_err(|why| format!("{}: {why}", path.display()))?);
    }
    if let Some(line) = &settings.public_key {
        fixed.extend(keys::from_pem(pem_from_line(line).as_bytes()).map_err(|why| format!("public_key: {why}"))?);
    }
    let endpoint =
        settings.jwks_url.as_ref().map(|url| Endpoint::new(url, settings.headers.as_ref(), &settings.connection));
    let key_set = endpoint.transpose()?.map(|endpoint| KeySet::of_named(endpoint, settings.refresh_interval));
    if fixed.is_empty() && key_set.is_none() {
        return Err("it needs secret, pubkey, public_key or jwks_url".into());
    }
    let compares = |placeholder| settings.claims.as_deref().is_some_and(|text| text.contains(placeholder));
    let username = settings.from_username || compares("${username}");
    Ok(Arc::new(Verifier {
        outline: Outline { pool_size: None, ..outline },
        fixed,
        key_set,
        from_username: settings.from_username,
        compared: ComparedNames { username, client_id: compares("${clientid}") },
        dialect: TokenDialect::Named(Box::new(settings.clone()), json_object("claims", settings.claims.as_deref())?),
    }))
}

/// Restores the lines of a PEM text that has blanks in their place.
fn pem_from_line(line: &str) -> String {
    let part = |(number, part): (usize, &str)| match number % 2 {
        0 => part.split_whitespace().map(|word| format!("{word}\n")).collect(),
        _ => format!("-----{part}-----\n"),
    };
    line.split("-----").enumerate().map(part).collect()
}

impl BackEnd for Verifier {
    fn outline(&self) -> Outline {
        self.outline
    }

    fn ask_login<'a>(&'a self, question: Question<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>> {
        Box::pin(async move {
            let Some(token) = Token::parse(self.token_text(question)) else {
                return Ok((LoginAnswer::Unknown, "it sends no token".into()));
            };
            let is_signed = match (&self.dialect, &self.key_set, token.key_id.as_deref()) {
                (TokenDialect::Named(..), Some(_), _) if token.is_signed_by_any(&self.fixed) => true,
                (TokenDialect::Named(..), Some(set), id) => {
                    // This class leaves the circuit breaker closed. The key set limits its own requests.
                    let keys = set.candidates(id).await.map_err(Fault::BadQuery)?;
                    keys.iter().any(|keys| token.is_signed_by_any(keys))
                }
                (TokenDialect::Plugin(_), Some(set), Some(id)) => match set.find(id).await {
                    KeyLookup::Found(keys) => token.is_signed_by_any(&keys),
                    KeyLookup::Unknown => return Ok((LoginAnswer::Unknown, "".into())),
                    // As in 4.4, the configured keys may verify the token until the key set has been fetched once.
                    KeyLookup::NeverFetched(_) if token.is_signed_by_any(&self.fixed) => true,
                    KeyLookup::NeverFetched(why) if self.fixed.is_empty() => return Err(Fault::NoAnswer(why)),
                    // Do not return a `Fault`: it could open the circuit breaker, and so refuse other clients whose keys are
                    // cached.
                    KeyLookup::NeverFetched(_) | KeyLookup::NotRenewed => {
                        return Ok((LoginAnswer::Deny(Denial::ServerUnavailable), "".into()));
                    }
                },
                _ if self.fixed.is_empty() => return Ok((LoginAnswer::Unknown, "".into())),
                _ => token.is_signed_by_any(&self.fixed),
            };
            Ok(self.judge(is_signed.then(|| token.claims()).flatten(), question))
        })
    }

    fn try_login_inline(&self, client: &ClientProfile, password: Option<&[u8]>) -> Option<LoginAnswer> {
        let question = Question::of_login(client, password);
        let text = Some(self.token_text(question)).filter(|text| text.len() <= QUICK_TOKEN_BYTES)?;
        let Some(token) = Token::parse(text) else { return Some(LoginAnswer::Unknown) };
        token.is_cheap_to_verify().then_some(())?;
        let is_signed = match (&self.dialect, &self.key_set, token.key_id.as_deref()) {
            (TokenDialect::Named(..), Some(_), _) if token.is_signed_by_any(&self.fixed) => true,
            (_, Some(set), Some(id)) => token.is_signed_by_any(&set.cached_keys(id)?),
            (TokenDialect::Named(..), Some(_), None) => return None,
            _ if self.fixed.is_empty() => return None,
            _ => token.is_signed_by_any(&self.fixed),
        };
        Some(self.judge(is_signed.then(|| token.claims()).flatten(), question).0)
    }
}

impl Verifier {
    fn token_text<'a>(&self, question: Question<'a>) -> &'a [u8] {
        let username = question.client.username.as_deref().map(str::as_bytes);
        if self.from_username { username } else { question.password }.unwrap_or_default()
    }

    /// Judges the claims of a token; `None` if no key has signed it.
    fn judge(&self, claims: Option<Value>, question: Question<'_>) -> Explained<LoginAnswer> {
        let (grant, claims) = match (&self.dialect, claims) {
            (TokenDialect::Plugin(settings), Some(claims)) if suit_plugin(&claims, settings, question) => {
                (plugin_grant(&claims, settings), claims)
            }
            (TokenDialect::Plugin(_), _) => return (LoginAnswer::Deny(Denial::NotAuthorized), "".into()),
            (TokenDialect::Named(settings, wanted), Some(claims)) => {
                match named_grant(&claims, settings, wanted, question) {
                    Ok(grant) => (grant, claims),
                    Err(why) => return (LoginAnswer::Deny(Denial::BadUserNameOrPassword), why.into()),
                }
            }
            (TokenDialect::Named(..), None) => {
                return (LoginAnswer::Unknown, "no key of this source has signed the token".into());
            }
        };
        let grant = proof::of_token(grant, &claims, question.client, self.compared);
        let grant = tenant_fields::with_plain(grant, question.client, |name| claims.get(name).cloned());
        (LoginAnswer::Allow(grant), "the token is valid".into())
    }
}

/// Checks the claims `exp`, `iat` and `nbf`, if present, and those in `verify_claims`. No clock skew is tolerated.
fn suit_plugin(claims: &Value, settings: &JwtBackEnd, question: Question<'_>) -> bool {
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    let is_reached =
        |name: &str| claims.get(name).is_none_or(|claim| claim_unix_seconds(claim).is_some_and(|at| at <= now));
    let is_over = claims.get("exp").is_some_and(|claim| claim_unix_seconds(claim).is_none_or(|end| end <= now));
    let has_claim = |(name, wanted): &(String, String)| {
        let wanted = match wanted.as_str() {
            "%u" => question.client.username.as_deref(),
            "%c" => Some(question.client.client_id.as_str()),
            text => Some(text),
        };
        let is_wanted = |claim: &Value| wanted.is_some() && claim.as_str() == wanted;
        match &claims[name] {
            // Only this claim may be a list of strings (RFC 7519 §4.1.3).
            Value::Array(audiences) if name == "aud" => audiences.iter().any(is_wanted),
            claim => is_wanted(claim),
        }
    };
    !is_over && is_reached("iat") && is_reached("nbf") && settings.claims.iter().all(has_claim)
}

/// The ACL in a token has lists of topics as in EMQ X 4.4, or a list of rules as in EMQX 5. An invalid one allows nothing.
fn plugin_grant(claims: &Value, settings: &JwtBackEnd) -> Grant {
    let end = claims.get("exp").and_then(claim_unix_seconds);
    let rules = claims.get(&settings.acl_claim_name).map(|claim| match claim {
        Value::Array(list) => rule::parse_rules(list).unwrap_or_default(),
        lists => rule::from_topic_lists(lists, |topic| Topics::Filter(topic.to_owned())),
    });
    Grant {
        acl: rules.map(|rules| TokenAcl { rules, expires_at: end, falls_through: false }),
        expires_at: end.filter(|_| settings.disconnects).map(|end| (end * 1_000.0) as u64),
        ..tenant_fields::from_object(|name| claims.get(name).cloned())
    }
}

fn named_grant(
    claims: &Value,
    settings: &JwtSource,
    wanted: &Map<String, Value>,
    question: Question<'_>,
) -> Result<Grant, String> {
    let time = |name: &str| {
        let seconds = |claim| claim_unix_seconds(claim).ok_or_else(|| format!("the claim {name} is no time"));
        claims.get(name).map(seconds).transpose()
    };
    let (now, end) = (Clock::epoch().0 as f64 / 1_000.0, time("exp")?);
    if end.is_some_and(|end| end <= now) {
        return Err("the token has expired".into());
    }
    if time("nbf")?.is_some_and(|begin| begin > now) {
        return Err("the token is not valid yet".into());
    }
    for (name, wanted) in wanted {
        if question.json(wanted).is_none_or(|wanted| claims.get(name) != Some(&wanted)) {
            return Err(format!("the claim {name} is missing or has another value"));
        }
    }
    let expires_at = end.filter(|_| settings.disconnects).map(|end| (end * 1_000.0) as u64);
    Ok(Grant { expires_at, ..read_grant(claims, claims.get(&settings.acl_claim_name), end)? })
}

/// Reads a time claim in seconds since 1970, given as a number or as a numeric string.
fn claim_unix_seconds(claim: &Value) -> Option<f64> {
    let number = claim.as_f64().or_else(|| claim.as_str()?.parse().ok());
    number.filter(|number| number.is_finite())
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
    /// Parses a JWT without verifying it. Returns `None` if the text is not a JWT.
    fn parse(text: &'a [u8]) -> Option<Token<'a>> {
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
    fn is_signed_by_any(&self, keys: &[Key]) -> bool {
        keys.iter()
            .any(|key| key.supports_algorithm(&self.algorithm) && key.verify_signature(self.signed, &self.signature))
    }

    /// Returns whether verifying the token's signature takes at most about 0.1 ms.
    fn is_cheap_to_verify(&self) -> bool {
        match &*self.algorithm {
            "ES384" | "ES512" | "ES256K" => false,
            "EdDSA" | "Ed25519" | "Ed448" => self.signature.len() == ED25519_SIGNATURE_BYTES,
            _ => self.signature.len() <= QUICK_SIGNATURE_BYTES,
        }
    }

    fn claims(&self) -> Option<Value> {
        serde_json::from_slice(&decode_base64(self.payload)?).ok().filter(Value::is_object)
    }
}

/// Decodes base64url, and the output of ordinary encoders: with padding, `+` and `/`.
fn decode_base64(text: &[u8]) -> Option<Vec<u8>> {
    let text = text.strip_suffix(b"==").or_else(|| text.strip_suffix(b"=")).unwrap_or(text);
    BASE64_URL_SAFE_NO_PAD.decode(text).or_else(|_| BASE64_STANDARD_NO_PAD.decode(text)).ok()
}
