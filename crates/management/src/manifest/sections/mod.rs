//! Each file has one kind of entry. `check` needs no cluster, `plan` returns the writes that the cluster needs, and `dump` the
//! entries that it has.

pub mod accounts;
pub mod acl;
pub mod bans;
pub mod declared;
pub mod rules;
pub mod schemas;
pub mod settings;
pub mod tenants;
pub mod users;

use auth::Kind;

use crate::access::check_name;
use crate::refusal::Mistake;

/// Returns the kind and the name that `username` or `clientid` give; `None` without both.
fn login_of<'a>(
    username: &'a Option<String>,
    clientid: &'a Option<String>,
) -> Result<Option<(Kind, &'a str)>, Mistake> {
    let (kind, name) = match (username, clientid) {
        (Some(_), Some(_)) => return Err(("clientid", "an entry has either username or clientid".to_owned())),
        (Some(name), None) => (Kind::Username, name),
        (None, Some(name)) => (Kind::ClientId, name),
        (None, None) => return Ok(None),
    };
    check_name(kind, name)?;
    Ok(Some((kind, name)))
}

/// Splits a stored name into its tenant and the name inside it.
fn split_tenant(stored: &str) -> (Option<String>, &str) {
    mqtt::tenant::split(stored).map_or((None, stored), |(tenant, name)| (Some(tenant.to_owned()), name))
}

/// The stored secret may be one that the former tenant has chosen.
fn moved_without_secret(field: &str) -> Mistake {
    ("tenant", format!("this login exists with another tenant or none; to move it, give its {field} too"))
}
