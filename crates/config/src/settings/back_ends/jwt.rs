//! `etc/plugins/emqx_auth_jwt.conf`: authentication by a signed token (JWT).

use std::path::PathBuf;
use std::time::Duration;

use super::server::time_limit;
use crate::reader::{Setting, duration, flag, http_url, nonempty_secret, optional, path, string};
use crate::table::{Row, rows, settings};
use crate::value::Secret;

settings! {
    /// `auth.jwt.*`.
    #[derive(Debug, Clone)]
    pub struct JwtBackEnd(reader) @ AtOnce {
        /// Secret of tokens that are signed with HS256, HS384 or HS512. Everybody knows `emqxsecret`: it does not count beside a public
        /// key or a key set.
        secret: Option<Secret> = nonempty_secret, ["auth.jwt.secret": Text];
        /// URL of a key set, and the time after which it is fetched again.
        jwks: Option<(Secret, Duration)> = read_jwks_settings, {
            /// URL of a key set (JWKS). Tokens that name one of its keys (`kid`) are checked with that key.
            "auth.jwt.jwks": Text;
            /// Time after which the node fetches the key set again. It also does so when a token names an unknown key.
            "auth.jwt.jwks.refresh_interval": Duration = "5m";
        };
        /// Time limit for fetching the key set, with DNS and TLS.
        jwks_timeout: Duration = time_limit, ["auth.jwt.jwks.timeout": Duration = "10s"];
        /// Field of the CONNECT packet with the token: `password` or `username`.
        from_username: bool = is_token_in_username, ["auth.jwt.from": Atom = "password"];
        /// File with the public key of tokens that are signed with RSA, ECDSA or EdDSA, in PEM format.
        pubkey: Option<PathBuf> = optional(path), ["auth.jwt.pubkey": Text];
        /// Claims with the texts that they must have, or `%u` or `%c`.
        claims: Vec<(String, String)> = read_required_claims, {
            /// `on`: a token must have the claims of the lines `auth.jwt.verify_claims.NAME`.
            "auth.jwt.verify_claims": Flag = "off";
            /// Text that the claim of this name must have. `%u` is the user name of the client, `%c` its client id. `aud` may be
            /// a list that has this text.
            "auth.jwt.verify_claims.$name": Text;
        };
        /// Disconnects a client when its token expires.
        disconnects: bool = flag, ["auth.jwt.disconnect_after_expire": Boolean = "true"];
        /// Claim with the ACL of the client: an object with lists of topic filters, `pub`, `sub` and `all`.
        acl_claim_name: String = string, ["auth.jwt.acl_claim_name": Text = "acl"];
    }
}

impl JwtBackEnd {
    /// False if no token can be verified.
    pub fn has_key(&self) -> bool {
        self.secret.is_some() || self.pubkey.is_some() || self.jwks.is_some()
    }

    /// True if the secret is that of EMQ X, which everybody knows.
    pub fn has_shipped_secret(&self) -> bool {
        self.secret.as_ref().is_some_and(|secret| secret.reveal() == "emqxsecret")
    }

    /// Returns a warning if the shipped secret verifies tokens. It does not beside a public key or a key set.
    pub fn exposure(&self) -> Option<&'static str> {
        (self.has_shipped_secret() && self.pubkey.is_none() && self.jwks.is_none())
            .then_some("auth.jwt.secret is the published one of EMQ X: everybody can sign tokens with it")
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [JwtBackEnd::rows(), IGNORED.to_vec()].concat()
}

fn read_jwks_settings([url, refresh]: &[Setting; 2]) -> Option<(Secret, Duration)> {
    let (url, interval) = (optional(http_url)(url), duration(refresh));
    refresh.require(!interval.is_zero(), "must be more than 0");
    Some((Secret::new(url?), interval))
}

fn is_token_in_username(setting: &Setting) -> bool {
    setting.require(setting.has_value("password") || setting.has_value("username"), "must be password or username");
    setting.has_value("username")
}

fn read_required_claims([on, claims]: &[Setting; 2]) -> Vec<(String, String)> {
    let checked = claims.instances().into_iter().filter(|_| flag(on));
    checked.map(|(name, text)| (name.replace("\\.", "."), string(&text))).collect()
}

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "auth.jwt.signature_format": OneOf["raw", "der"] = "der" => NoEffect("it has none in 4.4 either: signatures have the format of RFC 7518");
};
