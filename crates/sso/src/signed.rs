//! Reads and checks the documents that a provider signs: the ID token, and UserInfo.
//!
//! The library verifies the signature. Its types for the claims are not used, as they refuse a whole token for an odd claim that nobody reads.

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use config::SingleSignOn;
use openidconnect::JsonWebKey;
use openidconnect::core::{CoreJsonWebKeySet, CoreJwsSigningAlgorithm as Algorithm};
use serde_json::Value;

/// Only public keys count, whatever the provider offers.
const ALGORITHMS: [Algorithm; 9] = [
    Algorithm::RsaSsaPkcs1V15Sha256,
    Algorithm::RsaSsaPkcs1V15Sha384,
    Algorithm::RsaSsaPkcs1V15Sha512,
    Algorithm::RsaSsaPssSha256,
    Algorithm::RsaSsaPssSha384,
    Algorithm::RsaSsaPssSha512,
    Algorithm::EcdsaP256Sha256,
    Algorithm::EcdsaP384Sha384,
    Algorithm::EdDsa,
];
/// Seconds by which the clock of the provider may be ahead.
const LEEWAY_SECS: f64 = 30.0;

/// A JSON Web Token whose signature is not checked yet.
pub(crate) struct Signed<'a> {
    header: Value,
    claims: Value,
    message: &'a str,
    signature: Vec<u8>,
}

impl Signed<'_> {
    pub fn parse(text: &str) -> Option<Signed<'_>> {
        let (message, signature) = text.trim().rsplit_once('.')?;
        let decode = |part: &str| BASE64_URL_SAFE_NO_PAD.decode(part).ok();
        let object = |part: &str| serde_json::from_slice(&decode(part)?).ok().filter(Value::is_object);
        let (header, claims) = message.split_once('.')?;
        Some(Signed { header: object(header)?, claims: object(claims)?, message, signature: decode(signature)? })
    }

    pub fn algorithm(&self) -> Result<Algorithm, &'static str> {
        let kind = self.header["typ"].as_str().unwrap_or("jwt").to_ascii_lowercase();
        if !["jwt", "jose"].contains(&kind.trim_start_matches("application/")) || self.header.get("crit").is_some() {
            return Err("it is another kind of token");
        }
        let algorithm = serde_json::from_value(self.header["alg"].clone()).ok().filter(|it| ALGORITHMS.contains(it));
        algorithm.ok_or("it is not signed with a public key. Choose RS256 or ES256 at the provider")
    }

    /// Returns the claims, if one of these keys has signed them.
    pub fn verified_claims(&self, keys: &CoreJsonWebKeySet) -> Option<Value> {
        let (algorithm, wanted) = (self.algorithm().ok()?, self.header["kid"].as_str());
        let mut keys =
            keys.keys().iter().filter(|key| wanted.is_none_or(|id| key.key_id().is_some_and(|it| **it == id)));
        let has_signed =
            keys.any(|key| key.verify_signature(&algorithm, self.message.as_bytes(), &self.signature).is_ok());
        has_signed.then(|| self.claims.clone())
    }
}

/// Checks the verified claims of an ID token (OpenID Connect Core, 3.1.3.7). `now` is in seconds since 1970.
pub(crate) fn check_id_token(claims: &Value, settings: &SingleSignOn, nonce: &str, now: f64) -> Result<(), String> {
    let audiences = match &claims["aud"] {
        Value::Array(all) => Vec::from_iter(all.iter().map(Value::as_str)),
        one => vec![one.as_str()],
    };
    let (own, has_party) = (Some(settings.client_id.as_str()), !claims["azp"].is_null());
    let is_trusted =
        |it: &Option<&str>| *it == own || settings.trusted_audiences.iter().any(|trusted| Some(&**trusted) == *it);
    let time = |name: &str| claims[name].as_f64().or_else(|| claims[name].as_str()?.parse().ok());
    let audience = &claims["aud"];
    let checks = [
        (claims["iss"] == settings.issuer, "it is from another issuer"),
        (
            audiences.contains(&own) && (!has_party || claims["azp"].as_str() == own),
            &format!("it was issued to another client: its audience is {audience}"),
        ),
        (
            has_party || audiences.iter().all(is_trusted),
            &format!("it has a further audience, which dashboard.sso.trusted_audiences lacks: {audience}"),
        ),
        (time("exp").is_some_and(|end| now < end), "it has expired"),
        (
            claims["nbf"].is_null() || time("nbf").is_some_and(|start| start <= now + LEEWAY_SECS),
            "it is not valid yet. Compare the clocks",
        ),
        (claims["nonce"] == nonce, "it belongs to another login"),
        (claims["sub"].as_str().is_some_and(|it| !it.is_empty()), "it names no person"),
    ];
    checks.into_iter().find(|(holds, _)| !holds).map_or(Ok(()), |(_, why)| Err(why.to_owned()))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn each_claim_of_an_id_token_is_checked() {
        let settings = SingleSignOn {
            issuer: "i".into(),
            client_id: "mq".into(),
            trusted_audiences: vec!["api".into()],
            ..SingleSignOn::default()
        };
        for (changes, refusal) in [
            (json!({"address": "here", "exp": "1001", "nbf": 1_030}), ""),
            (json!({"aud": ["mq", "api"]}), ""),
            (json!({"aud": ["other", "mq"], "azp": "mq"}), ""),
            (json!({"aud": ["mq", "other"]}), "trusted_audiences"),
            (json!({"aud": ["mq", "api"], "azp": "api"}), "another client"),
            (json!({"aud": "api", "azp": "mq"}), "another client: its audience is \"api\""),
            (json!({"aud": null}), "another client"),
            (json!({"iss": "i/"}), "another issuer"),
            (json!({"exp": 1_000}), "expired"),
            (json!({"exp": null}), "expired"),
            (json!({"nbf": 1_031}), "not valid yet"),
            (json!({"nbf": "soon"}), "not valid yet"),
            (json!({"nonce": null}), "another login"),
            (json!({"sub": ""}), "no person"),
        ] {
            let mut claims = json!({"iss": "i", "aud": "mq", "exp": 1_001, "nonce": "n", "sub": "7"});
            claims.as_object_mut().unwrap().extend(changes.as_object().unwrap().clone());
            let why = check_id_token(&claims, &settings, "n", 1_000.0).err().unwrap_or_default();
            assert!(why.contains(refusal) && why.is_empty() == refusal.is_empty(), "{changes}: {why}");
        }
    }
}
