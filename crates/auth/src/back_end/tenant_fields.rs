//! The fields by which a back end that sets no attributes names the tenant of a client, or marks a platform client.

use model::access::Grant;
use serde_json::Value;

use super::ClientProfile;

pub(crate) const IS_PLATFORM: &str = "is_platform";
pub(crate) const CLIENT_ATTRS: &str = "client_attrs";
/// Names in [`Grant::extra_fields`] that no attribute can have: the plain claim or field that is named as the tenant's attribute, and
/// the mark of a login that is no built-in user.
pub(crate) const PLAIN_FIELD: &str = "\0plain";
pub(crate) const EXTERNAL: &str = "\0external";
/// The columns that have another meaning.
const KNOWN_COLUMNS: [&str; 5] = ["password", "password_hash", "salt", "is_superuser", IS_PLATFORM];

/// Reads the columns of a row.
pub(crate) fn from_columns<'a>(columns: impl Iterator<Item = (&'a String, Value)>) -> Grant {
    let (known, others): (Vec<_>, Vec<_>) = columns.partition(|(name, _)| KNOWN_COLUMNS.contains(&name.as_str()));
    let is_platform = known.iter().any(|(name, value)| *name == IS_PLATFORM && is_set(value));
    let extra_fields = others.iter().filter_map(|(name, value)| field(name, value)).collect();
    Grant { is_platform, extra_fields, ..Grant::default() }
}

/// Reads `is_platform` and `client_attrs` of an answer, a token or a document.
pub(crate) fn from_object(member: impl Fn(&str) -> Option<Value>) -> Grant {
    let attributes = member(CLIENT_ATTRS).unwrap_or_default();
    let extra_fields =
        attributes.as_object().into_iter().flatten().filter_map(|(name, value)| field(name, value)).collect();
    Grant { is_platform: member(IS_PLATFORM).as_ref().is_some_and(is_set), extra_fields, ..Grant::default() }
}

/// Adds the plain member of an answer, a token or a document that may name the tenant of this client.
pub(crate) fn with_plain(
    mut grant: Grant,
    client: &ClientProfile,
    member: impl FnOnce(&str) -> Option<Value>,
) -> Grant {
    if let Some((_, text)) = client.tenant_field.as_deref().and_then(member).and_then(|value| field("", &value)) {
        add_field(&mut grant, PLAIN_FIELD, text);
    }
    grant
}

pub(crate) fn add_field(grant: &mut Grant, name: &str, value: String) {
    grant.extra_fields =
        std::mem::take(&mut grant.extra_fields).into_iter().chain([(name.to_owned(), value)]).collect();
}

pub(crate) fn is_set(flag: &Value) -> bool {
    *flag == true || *flag == "true" || *flag == "1" || flag.as_f64() == Some(1.0)
}

fn field(name: &str, value: &Value) -> Option<(String, String)> {
    (!value.is_null()).then(|| (name.to_owned(), value.as_str().map_or_else(|| value.to_string(), str::to_owned)))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn a_row_offers_its_other_columns_and_no_secret() {
        let row = json!({"password_hash": "h", "salt": "s", "is_platform": 1, "customer": 7, "unset": null});
        let grant = from_columns(row.as_object().unwrap().iter().map(|(name, value)| (name, value.clone())));
        assert!(grant.is_platform);
        assert_eq!(*grant.extra_fields, [("customer".to_owned(), "7".to_owned())]);
    }
}
