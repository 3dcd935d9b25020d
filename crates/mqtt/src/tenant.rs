//! Qualified names: the topics, filters and client ids of a tenant, as the cluster stores them (decisions/tenants.md#a-tenant-is-a-prefix).

use std::borrow::Cow;

/// The reserved first level of all qualified names, with its slash.
pub const PREFIX: &str = "$tenants/";

/// Maximum length of the name of a tenant, in bytes.
pub const NAME_BYTES_MAX: usize = 64;

/// True if a tenant may have this name: lower-case ASCII letters and digits, and `-`, `_` or `.` after the first of them.
pub fn is_valid_name(tenant: &str) -> bool {
    let is_plain = |character: char| character.is_ascii_lowercase() || character.is_ascii_digit();
    tenant.len() <= NAME_BYTES_MAX
        && tenant.starts_with(is_plain)
        && tenant.chars().all(|character| is_plain(character) || matches!(character, '-' | '_' | '.'))
}

/// Puts the prefix of a tenant before a name that its devices use.
pub fn qualify(tenant: &str, name: &str) -> String {
    [PREFIX, tenant, "/", name].concat()
}

/// True if a topic, filter or client id is below the reserved level.
#[inline]
pub fn is_reserved(name: &str) -> bool {
    name.starts_with(PREFIX)
}

/// Splits a qualified name into its tenant and the name that the devices use.
#[inline]
pub fn split(qualified: &str) -> Option<(&str, &str)> {
    qualified.strip_prefix(PREFIX)?.split_once('/')
}

/// Returns the tenant of a qualified name.
#[inline]
pub fn of(qualified: &str) -> Option<&str> {
    split(qualified).map(|(tenant, _)| tenant)
}

/// Returns the name that the devices of `tenant` use; `None` if the name does not belong to that tenant.
pub fn strip<'a>(tenant: &str, qualified: &'a str) -> Option<&'a str> {
    split(qualified).filter(|(owner, _)| *owner == tenant).map(|(_, name)| name)
}

/// Returns the name that a device uses: a qualified name without its prefix, and any other name as it is.
#[inline]
pub fn device_name(stored: &str) -> &str {
    split(stored).map_or(stored, |(_, name)| name)
}

/// Returns the stored form of a name that the devices of a tenant, or those without one, use.
pub fn stored_name<'a>(tenant: Option<&str>, name: &'a str) -> Cow<'a, str> {
    tenant.map_or(Cow::Borrowed(name), |tenant| Cow::Owned(qualify(tenant, name)))
}

/// Returns the part of a topic or filter that is below the reserved level, also behind `$delayed/`, `$share/` and the like.
pub fn reserved_target(mut text: &str) -> Option<&str> {
    while !is_reserved(text) {
        text = match text.strip_prefix('$')?.split_once('/')? {
            ("delayed" | "share", rest) => rest.split_once('/')?.1,
            ("queue" | "exclusive", rest) => rest,
            _ => return None,
        };
    }
    Some(text)
}

/// True if two topics lead into the same tenant, or both into none.
pub fn is_same_owner(first: &str, second: &str) -> bool {
    let [first, second] = [first, second].map(|topic| reserved_target(topic).and_then(|it| it.split('/').nth(1)));
    first == second
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_prefix_hides_the_reserved_level() {
        for before in ["", "$delayed/5/", "$share/g/", "$queue/", "$exclusive/", "$share/g/$queue/$delayed/1/"] {
            assert_eq!(reserved_target(&format!("{before}$tenants/+/a")), Some("$tenants/+/a"), "{before}");
        }
        for text in ["", "#", "$tenants", "$tenantsx/a", "a/$tenants/b/c", "$share/$tenants/a/b", "$SYS/$tenants/a/b"] {
            assert_eq!(reserved_target(text), None, "{text}");
        }
    }

    #[test]
    fn each_name_of_a_device_stays_inside_its_tenant() {
        for name in ["", "a/b", "/", "#", "$SYS/x", "$tenants/bolt/a", "../bolt/a"] {
            let qualified = qualify("acme", name);
            assert_eq!(split(&qualified), Some(("acme", name)));
            assert_eq!((strip("acm", &qualified), strip("bolt", &qualified)), (None, None));
        }
    }

    #[test]
    fn the_name_of_a_tenant_is_one_plain_level() {
        assert!(["acme", "7", "a-b_c.d", &"a".repeat(NAME_BYTES_MAX)].into_iter().all(is_valid_name));
        for name in ["", "Acme", "a/b", "+", "#", "$a", "..", "-a", "a b", "a\0", "é", &"a".repeat(NAME_BYTES_MAX + 1)]
        {
            assert!(!is_valid_name(name), "{name}");
        }
    }
}
