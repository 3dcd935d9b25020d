//! Reads `etc/plugins/emqx_auth_jwt.conf`.

use super::super::reader::Reader;
use super::servers;
use crate::settings::{BackEndSettings, JwtBackEnd};
use crate::value::Secret;

const CLAIMS: &str = "auth.jwt.verify_claims";

pub(super) fn jwt(reader: &mut Reader) -> BackEndSettings {
    let from = reader.string("auth.jwt.from");
    if !["password", "username"].contains(&from.as_str()) {
        reader.invalid("auth.jwt.from", "must be password or username");
    }
    let secret = reader.secret("auth.jwt.secret").filter(|secret| !secret.reveal().is_empty());
    let jwks = reader.set("auth.jwt.jwks").filter(|url| !url.is_empty());
    if jwks.as_ref().is_some_and(|url| !["http://", "https://"].iter().any(|scheme| url.starts_with(scheme)))
    {
        reader.invalid("auth.jwt.jwks", "must begin with http:// or https://");
    }
    let refresh_interval = reader.duration("auth.jwt.jwks.refresh_interval");
    if refresh_interval.is_zero() {
        reader.invalid("auth.jwt.jwks.refresh_interval", "must be more than 0");
    }
    let has_key = reader.set("auth.jwt.pubkey").is_some_and(|path| !path.is_empty());
    let is_checked = reader.flag(CLAIMS);
    let mut claims = Vec::new();
    for name in reader.names_under(CLAIMS) {
        let text = reader.string(&format!("{CLAIMS}.{name}"));
        claims.push((name.replace("\\.", "."), text));
    }
    if !is_checked {
        claims.clear();
    }
    BackEndSettings::Jwt(JwtBackEnd {
        secret,
        pubkey: has_key.then(|| reader.path("auth.jwt.pubkey")).flatten(),
        jwks: jwks.map(|url| (Secret::new(url), refresh_interval)),
        jwks_timeout: servers::time_limit(reader, "auth.jwt.jwks.timeout"),
        from_username: from == "username",
        claims,
        acl_claim_name: reader.string("auth.jwt.acl_claim_name"),
    })
}
