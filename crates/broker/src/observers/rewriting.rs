//! Types for asking observers whether they rewrite a topic or a filter. The ACL has already checked the original.

use crate::Profile;

/// A topic with its mountpoint, or a filter without its mountpoint and its group. Neither has the prefix of the client's tenant.
#[derive(Clone, Copy, Debug)]
pub enum Rewritable<'a> {
    Topic(&'a str),
    Filter(&'a str),
}

/// The names of a publisher or subscriber. An unknown name is empty.
#[derive(Clone, Copy, Debug, Default)]
pub struct ClientNames<'a> {
    pub client_id: &'a str,
    pub username: &'a str,
}

impl<'a> From<Profile<'a>> for ClientNames<'a> {
    fn from(client: Profile<'a>) -> Self {
        let identity = client.identity();
        ClientNames {
            client_id: mqtt::tenant::device_name(identity.client_id),
            username: identity.username.unwrap_or_default(),
        }
    }
}

/// The error that a rewrite rule applies, but gives no valid topic or filter. The message or the subscription is refused.
#[derive(Debug, PartialEq, Eq)]
pub struct InvalidRewrite;

/// The replacement; `None` if the original stays.
pub type Rewritten<T = String> = Result<Option<T>, InvalidRewrite>;
