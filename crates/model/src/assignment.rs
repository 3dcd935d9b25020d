//! An *assigned* subscription is one that an operator has made for a login. The ACL does not judge it (decisions/access.md#assigned-subscriptions).
//!
//! On disk and between nodes its *marker* stands beside it in the list of subscriptions. A marker has a `+` inside its first level,
//! so no client can subscribe it, and it matches no topic.

use consensus::codec;
use sha2::{Digest, Sha256};

/// The start of a marker, with the number of its format. The login in hexadecimal digits, a `/` and the filter follow.
const PREFIX: &str = "$assigned1+";
/// The start of the other kind of marker, which has the position of a subscription in a stream (decisions/streams.md#a-stream-is-a-session-without-a-client).
pub const CURSOR_PREFIX: &str = "$assigned1+@";
const DIGITS: usize = 32;
/// Maximum length of an assigned filter with its group and mountpoint, so that its marker fits the stored formats.
pub const ASSIGNED_BYTES_MAX: usize = u16::MAX as usize - PREFIX.len() - DIGITS - 1;

/// Identifies the login for which a subscription was assigned.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LoginDigest([u8; DIGITS / 2]);

impl LoginDigest {
    /// `tenant` is the result of [`crate::access::Grant::encode_tenant`].
    pub fn new(zone: &str, username: Option<&str>, tenant: &[u8]) -> LoginDigest {
        let mut names = Vec::new();
        codec::put(&mut names, &(zone, username.unwrap_or_default()));
        let hash = Sha256::new().chain_update(names).chain_update(tenant).finalize();
        LoginDigest(std::array::from_fn(|at| hash[at]))
    }

    /// The marker of a filter, which is named with its group and mountpoint.
    pub fn marker(self, filter: &str) -> String {
        format!("{PREFIX}{:0DIGITS$x}/{filter}", u128::from_be_bytes(self.0))
    }
}

#[inline]
pub fn is_marker(text: &str) -> bool {
    text.starts_with(PREFIX)
}

/// The inverse of [`LoginDigest::marker`].
pub fn parse_marker(text: &str) -> Option<(LoginDigest, &str)> {
    let (digits, filter) = text.strip_prefix(PREFIX)?.split_once('/')?;
    Some((LoginDigest(u128::from_str_radix(digits, 16).ok()?.to_be_bytes()), filter))
}

/// The markers in a list that is sorted by `text`.
pub fn markers_in<T>(sorted: &[T], text: impl Fn(&T) -> &str) -> &[T] {
    let rest = &sorted[sorted.partition_point(|it| text(it) < PREFIX)..];
    &rest[..rest.partition_point(|it| is_marker(text(it)))]
}

#[cfg(test)]
mod tests {
    use mqtt::topic::{ParsedFilter, matches, valid_name};

    use super::*;

    #[test]
    fn no_client_can_subscribe_a_marker_or_publish_to_it() {
        let login = LoginDigest::new("z", Some("u"), &[]);
        for filter in ["a", "#", "$share/g/a/+"] {
            let marker = login.marker(filter);
            assert_eq!(parse_marker(&marker), Some((login, filter)));
            assert!(ParsedFilter::parse(&marker, None).is_none() && !valid_name(&marker, None));
            assert!(!matches(&marker, &login.marker("a").replace('+', "x")));
        }
        assert_eq!(login.marker(&"a".repeat(ASSIGNED_BYTES_MAX)).len(), usize::from(u16::MAX));
    }
}
