//! Fills in the placeholders of a mountpoint, so that no client can choose the prefix of another tenant.

use config::Zone;
use config::template::{self, Part, Placeholder};
use mqtt::Reason;
use mqtt::topic::has_discouraged_characters;

use super::{AclSubject, is_left_empty};

/// Returns the mountpoint of a client. A placeholder without a value stays as it is written, so the clients that lack the
/// value share a prefix that belongs to no tenant. An empty attribute from a back end is a value.
///
/// # Errors
/// The reason code for a client with a value that could reach the topics of others.
pub fn fill_mountpoint(mount: &str, client: &AclSubject<'_>) -> Result<String, Reason> {
    let mut filled = String::with_capacity(mount.len());
    for part in template::parts(mount) {
        match part {
            Part::Text(text) if client.placeholders.has_percent_forms => filled += &fill_percent_forms(text, client),
            Part::Text(text) | Part::Unknown(text) => filled += text,
            Part::Value(name, written) => match client.value_of(name).filter(|value| !is_left_empty(name, value)) {
                None => filled += written,
                Some(value) if is_fit(name, value, &filled, client) => filled += value,
                Some(_) if name == Placeholder::ClientId => return Err(Reason::ClientIdNotValid),
                Some(_) if name == Placeholder::Username => return Err(Reason::BadUserNameOrPassword),
                Some(_) => return Err(Reason::NotAuthorized),
            },
        }
    }
    if filled.len() < usize::from(u16::MAX) || !mount.contains("${") { Ok(filled) } else { Err(Reason::NotAuthorized) }
}

fn is_fit(name: Placeholder<'_>, value: &str, before: &str, client: &AclSubject<'_>) -> bool {
    // With `${` a value could equal the prefix of the clients that have no value.
    client.is_safe_in_topic(name, value, before)
        && !value.contains("${")
        && !value.contains('\0')
        && !has_discouraged_characters(value)
}

/// Checks the names that fill `%c` and `%u` in the mountpoint of a zone.
///
/// # Errors
/// The reason code for a name that adds a wildcard, a level, a `$` topic, or characters that subscribers refuse.
pub fn check_percent_forms(zone: &Zone, client_id: &str, username: Option<&str>) -> Result<(), Reason> {
    let Some(mount) = zone.mountpoint.as_deref().filter(|_| zone.placeholders.has_percent_forms) else { return Ok(()) };
    let is_unfit = |placeholder: &str, name: &str| {
        mount.contains(placeholder)
            && (name.contains(['+', '#'])
                || has_discouraged_characters(name)
                || (name.contains('/') && !zone.placeholders.allows_slashes)
                || (name.starts_with('$') && mount.starts_with(placeholder)))
    };
    match () {
        () if is_unfit("%c", client_id) => Err(Reason::ClientIdNotValid),
        () if username.is_some_and(|name| is_unfit("%u", name)) => Err(Reason::BadUserNameOrPassword),
        () => Ok(()),
    }
}

/// True if a `/` in one of these names keeps it out of the mountpoint of a zone.
pub fn has_refused_slash(zone: &Zone, client_id: &str, username: Option<&str>) -> bool {
    let mount = zone.mountpoint.as_deref().filter(|_| !zone.placeholders.allows_slashes).unwrap_or_default();
    let names = [(Some(client_id), ["%c", "${clientid}"]), (username, ["%u", "${username}"])];
    names
        .iter()
        .any(|(name, forms)| name.is_some_and(|it| it.contains('/')) && forms.iter().any(|it| mount.contains(it)))
}

/// Replaces `%c` and `%u` by the client id and the user name, which have passed [`check_percent_forms`].
pub fn fill_percent_forms(mount: &str, client: &AclSubject<'_>) -> String {
    // At the end, an empty user name would give the common prefix of all users.
    let username = client.username.filter(|name| !name.is_empty() || !mount.ends_with("%u"));
    // In one pass: the client id `%u` must not be replaced by the user name.
    let parts = mount.split("%c").map(|part| part.replace("%u", username.unwrap_or("%u")));
    parts.collect::<Vec<_>>().join(client.client_id)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::access::Attributes;

    fn fill(mount: &str, tenant: Option<&str>) -> Result<String, Reason> {
        let mut attributes = Attributes::default();
        tenant.into_iter().for_each(|tenant| attributes.insert_untrusted("t", tenant).unwrap());
        let client = AclSubject::new("%u", Some("a/b"), "127.0.0.1:1".parse().unwrap());
        fill_mountpoint(mount, &AclSubject { attributes: &attributes, zone: "z", ..client })
    }

    #[test]
    fn only_a_back_end_can_give_an_empty_prefix() {
        let mut attributes = Attributes::default();
        attributes.insert("t", "").unwrap();
        let user = |name| AclSubject {
            attributes: &attributes,
            ..AclSubject::new("c", Some(name), "127.0.0.1:1".parse().unwrap())
        };
        for (mount, filled) in
            [("${client_attrs.t}", ""), ("${username}", "${username}"), ("t/%u", "t/%u"), ("t/%u/", "t//")]
        {
            assert_eq!(fill_mountpoint(mount, &user("")).as_deref(), Ok(filled));
        }
        assert!(fill_mountpoint("${client_attrs.t}${username}/", &user("$SYS")).is_err());
    }

    #[test]
    fn a_mountpoint_gets_the_values_of_its_client() {
        assert_eq!(fill("${zone}/${client_attrs.t}/${clientid}/%c/", Some("acme")).as_deref(), Ok("z/acme/%u/%u/"));
        for missing in [None, Some("")] {
            assert_eq!(fill("${client_attrs.t}/", missing).as_deref(), Ok("${client_attrs.t}/"));
        }
    }

    #[test]
    fn a_value_that_could_reach_another_tenant_refuses_the_client() {
        for tenant in ["+", "#", "acme/x", "$SYS", "x${client_attrs.t}", "a\0", "a\n"] {
            assert_eq!(fill("${client_attrs.t}/", Some(tenant)), Err(Reason::NotAuthorized), "{tenant}");
        }
        assert_eq!(fill("${username}/", None), Err(Reason::BadUserNameOrPassword));
    }
}
