//! `etc/plugins/emqx_auth_jwt.conf`: login by a signed token (JWT).

use crate::table::{Row, rows};

pub const ROWS: &[Row] = rows! {
    /// Secret of tokens that are signed with HS256, HS384 or HS512. Everybody knows the shipped one: it does not count beside a public
    /// key or a key set.
    "auth.jwt.secret": Text ships "emqxsecret";
    /// URL of a key set (JWKS). Tokens that name one of its keys (`kid`) are checked with that key.
    "auth.jwt.jwks": Text;
    /// Time after which the node fetches the key set again. It also does so when a token names an unknown key.
    "auth.jwt.jwks.refresh_interval": Duration = "5m";
    /// Time limit for fetching the key set, with DNS and TLS.
    "auth.jwt.jwks.timeout": Duration = "10s";
    /// Field of the CONNECT packet with the token: `password` or `username`.
    "auth.jwt.from": Atom = "password" ships "password";
    /// File with the public key of tokens that are signed with RSA, ECDSA or EdDSA, in PEM format.
    "auth.jwt.pubkey": Text;
    "auth.jwt.signature_format": OneOf["raw", "der"] = "der" => NoEffect("it has none in 4.4 either: signatures have the format of RFC 7518");
    /// `on`: a token must have the claims of the lines `auth.jwt.verify_claims.NAME`.
    "auth.jwt.verify_claims": Flag = "off" ships "off";
    /// Text that the claim of this name must have. `%u` is the user name of the client, `%c` its client id. `aud` may be
    /// a list that has this text.
    "auth.jwt.verify_claims.$name": Text;
    /// Claim with the rights of the client: an object with lists of topic filters, `pub`, `sub` and `all`.
    "auth.jwt.acl_claim_name": Text = "acl";
};
