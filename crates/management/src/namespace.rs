//! The translation between the names in a request or answer and the stored names (decisions/tenants.md#requests-act-in-a-namespace).

use std::borrow::Cow;

use broker::routing::routes::split_shared_filter;
use mqtt::tenant;
use serde::{Deserialize, Serialize};

/// The query parameter by which an account of the platform acts inside a tenant.
pub const TENANT_PARAMETER: &str = "_tenant";

/// The accounts that may use a route of either API, if they have its role (decisions/tenants.md#requests-act-in-a-namespace).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// Only accounts without a tenant. This is the default.
    Platform,
    /// Also the accounts of tenants. The handler must keep to the tenant of the request.
    Tenants,
}

/// The names that a request can reach. A tenant has its own, without their prefix. The platform has all, as they are stored.
#[derive(Debug, Clone, Default, Eq, Serialize, Deserialize)]
#[serde(transparent)]
pub struct Namespace {
    tenant: Option<String>,
    /// True for a request by an account of the tenant itself.
    #[serde(skip)]
    is_by_tenant: bool,
}

/// The names are the same, whoever asks.
impl PartialEq for Namespace {
    fn eq(&self, other: &Namespace) -> bool {
        self.tenant == other.tenant
    }
}

impl Namespace {
    pub const PLATFORM: Namespace = Namespace { tenant: None, is_by_tenant: false };

    pub fn new(tenant: Option<&str>) -> Namespace {
        Namespace { tenant: tenant.map(str::to_owned), is_by_tenant: false }
    }

    /// The namespace of an account that belongs to a tenant.
    pub fn of_account(tenant: &str) -> Namespace {
        Namespace { tenant: Some(tenant.to_owned()), is_by_tenant: true }
    }

    /// False if the platform acts, also inside a tenant.
    pub fn is_by_tenant(&self) -> bool {
        self.is_by_tenant
    }

    pub fn tenant(&self) -> Option<&str> {
        self.tenant.as_deref()
    }

    pub fn is_platform(&self) -> bool {
        self.tenant.is_none()
    }

    /// True if an object of this tenant, or with `None` of the platform, can be reached.
    pub fn includes(&self, owner: Option<&str>) -> bool {
        self.is_platform() || self.tenant() == owner
    }

    /// Returns the stored form of a name.
    pub fn qualify(&self, name: &str) -> String {
        self.tenant().map_or_else(|| name.to_owned(), |own| tenant::qualify(own, name))
    }

    /// Returns the shown form of a stored name; `None` if it cannot be reached.
    pub fn strip<'a>(&self, stored: &'a str) -> Option<&'a str> {
        self.tenant().map_or(Some(stored), |own| tenant::strip(own, stored))
    }

    /// Like [`Namespace::strip`], but a name that cannot be reached is empty.
    pub fn show(&self, stored: &str) -> String {
        self.strip(stored).unwrap_or_default().to_owned()
    }

    /// Returns the stored form of a subscription's filter. The prefix follows the name of a shared group.
    pub fn qualify_filter(&self, filter: &str) -> String {
        let (mode, plain) = split_mode(filter);
        [mode, &self.qualify(plain)].concat()
    }

    /// The reverse of [`Namespace::qualify_filter`].
    pub fn strip_filter<'a>(&self, stored: &'a str) -> Option<Cow<'a, str>> {
        if self.is_platform() {
            return Some(stored.into());
        }
        let (mode, plain) = split_mode(stored);
        Some([mode, self.strip(plain)?].concat().into())
    }
}

/// Removes a mount point from a listed filter; `None` if the filter is not below it.
pub fn unmounted_filter(listed: &str, mountpoint: &str) -> Option<String> {
    let (mode, plain) = split_mode(listed);
    Some([mode, plain.strip_prefix(mountpoint).filter(|rest| !rest.is_empty())?].concat())
}

/// Splits a filter behind `$share/GROUP/`, `$queue/` or `$exclusive/`.
fn split_mode(filter: &str) -> (&str, &str) {
    let plain = split_shared_filter(filter).map(|(_, plain)| plain).or_else(|| filter.strip_prefix("$exclusive/"));
    filter.split_at(filter.len() - plain.unwrap_or(filter).len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_filter_keeps_its_group_and_stays_inside_its_tenant() {
        let [acme, other] = ["acme", "acm"].map(|name| Namespace::new(Some(name)));
        for (shown, stored) in [
            ("#", "$tenants/acme/#"),
            ("$share/g/a", "$share/g/$tenants/acme/a"),
            ("$queue/a", "$queue/$tenants/acme/a"),
            ("$exclusive/a", "$exclusive/$tenants/acme/a"),
            ("$tenants/acm/a", "$tenants/acme/$tenants/acm/a"),
        ] {
            assert_eq!(acme.qualify_filter(shown), stored);
            assert_eq!((acme.strip_filter(stored), other.strip_filter(stored)), (Some(shown.into()), None));
            assert_eq!(Namespace::PLATFORM.qualify_filter(shown), shown);
        }
    }
}
