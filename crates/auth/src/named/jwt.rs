//! Signed tokens as a named source. A token that none of its keys has signed is left to the next source.

use std::sync::Arc;

use config::JwtSource;
use connectors::{Fault, TimeLimits};
use model::access::Grant;
use platform::Clock;
use serde_json::{Map, Value};

use super::answers::{pass_on, read_grant, refuse};
use super::http::Endpoint;
use super::remote::{Explained, Remote};
use super::values::{Values, json_object};
use crate::back_end::tenant_fields;
use crate::back_end::{BackEndFuture, LoginAnswer};
use crate::methods::jwt::key_set::{Download, KeySet};
use crate::methods::jwt::keys::{self, Key};
use crate::methods::jwt::{QUICK_TOKEN_BYTES, Token, claim_unix_seconds, decode_base64};
use crate::proof::{self, ComparedNames};

pub(super) struct Verifier {
    settings: JwtSource,
    fixed: Vec<Key>,
    key_set: Option<KeySet>,
    claims: Map<String, Value>,
}

impl Verifier {
    pub fn new(settings: &JwtSource) -> Result<Verifier, String> {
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
        let open = |url| Endpoint::new(url, settings.headers.as_ref(), &settings.connection).map(Arc::new);
        let key_set = settings.jwks_url.as_ref().map(open).transpose()?.map(|endpoint| {
            let shown = endpoint.shown.clone();
            let download: Download = Box::new(move || {
                let endpoint = endpoint.clone();
                Box::pin(async move { endpoint.download().await })
            });
            KeySet::with_download(shown, download, settings.refresh_interval)
        });
        if fixed.is_empty() && key_set.is_none() {
            return Err("it needs secret, pubkey, public_key or jwks_url".into());
        }
        let claims = json_object("claims", settings.claims.as_deref())?;
        Ok(Verifier { settings: settings.clone(), fixed, key_set, claims })
    }

    fn token_text<'a>(&self, values: Values<'a>) -> &'a [u8] {
        let username = values.client.username.as_deref().map(str::as_bytes);
        if self.settings.from_username { username } else { values.password }.unwrap_or_default()
    }

    fn answer(&self, token: &Token<'_>, is_signed: bool, values: Values<'_>) -> Explained<LoginAnswer> {
        match is_signed.then(|| token.claims()).flatten().map(|claims| self.read_claims(&claims, values)) {
            None => pass_on("no key of this source has signed the token"),
            Some(Ok(grant)) => (LoginAnswer::Allow(grant), "the token is valid".into()),
            Some(Err(why)) => refuse(why),
        }
    }

    fn read_claims(&self, claims: &Value, values: Values<'_>) -> Result<Grant, String> {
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
        for (name, wanted) in &self.claims {
            if values.json(wanted).is_none_or(|wanted| claims.get(name) != Some(&wanted)) {
                return Err(format!("the claim {name} is missing or has another value"));
            }
        }
        let expires_at = end.filter(|_| self.settings.disconnects).map(|end| (end * 1_000.0) as u64);
        let grant = Grant { expires_at, ..read_grant(claims, claims.get(&self.settings.acl_claim_name), end)? };
        let compares = |placeholder| self.settings.claims.as_deref().is_some_and(|text| text.contains(placeholder));
        let username = self.settings.from_username || compares("${username}");
        let compared = ComparedNames { username, client_id: compares("${clientid}") };
        let grant = proof::of_token(grant, claims, values.client, compared);
        Ok(tenant_fields::with_plain(grant, values.client, |name| claims.get(name).cloned()))
    }
}

/// Restores the lines of a PEM text that has blanks in their place.
fn pem_from_line(line: &str) -> String {
    let part = |(number, part): (usize, &str)| match number % 2 {
        0 => part.split_whitespace().map(|word| format!("{word}\n")).collect(),
        _ => format!("-----{part}-----\n"),
    };
    line.split("-----").enumerate().map(part).collect()
}

impl Remote for Verifier {
    fn limits(&self) -> TimeLimits {
        TimeLimits { connect: self.settings.connection.connect_timeout, answer: self.settings.connection.timeout }
    }

    fn login<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>> {
        Box::pin(async move {
            let Some(token) = Token::parse(self.token_text(values)) else { return Ok(pass_on("it sends no token")) };
            let mut is_signed = token.is_signed_by_any(&self.fixed);
            if let Some(set) = self.key_set.as_ref().filter(|_| !is_signed) {
                // This class leaves the circuit breaker closed. The key set limits its own requests.
                let keys = set.candidates(token.key_id.as_deref()).await.map_err(Fault::BadQuery)?;
                is_signed = keys.iter().any(|keys| token.is_signed_by_any(keys));
            }
            Ok(self.answer(&token, is_signed, values))
        })
    }

    fn try_login_inline(&self, values: Values<'_>) -> Option<LoginAnswer> {
        let text = Some(self.token_text(values)).filter(|text| text.len() <= QUICK_TOKEN_BYTES)?;
        let Some(token) = Token::parse(text) else { return Some(LoginAnswer::Unknown) };
        token.is_cheap_to_verify().then_some(())?;
        let is_signed = match &self.key_set {
            _ if token.is_signed_by_any(&self.fixed) => true,
            Some(set) => token.is_signed_by_any(&set.cached_keys(token.key_id.as_deref()?)?),
            None => false,
        };
        Some(self.answer(&token, is_signed, values).0)
    }
}
