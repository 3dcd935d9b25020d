//! Maps claims to a name, a role and a tenant. There is no default role and no default tenant.

use auth::Role;
use config::SingleSignOn;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use sha2::{Digest, Sha256};

use crate::claims::Claims;
use crate::failure::Failure;

/// Maximum length of the name of a person or a tenant, in bytes.
const NAME_BYTES_MAX: usize = 256;

/// A person to whom the claims give access.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Person {
    /// `sso:` and the value of the name claim.
    pub name: String,
    pub role: Role,
    /// Null for the platform.
    pub tenant: Option<String>,
}

impl Person {
    /// Gives the highest role that matches. The caller checks that the tenant exists.
    pub fn from_claims(settings: &SingleSignOn, claims: &Claims) -> Result<Person, Failure> {
        let name = person_name(settings, claims)?;
        let path = &settings.role_claim;
        let values = required_values(claims, path)?;
        let roles = [
            (Role::Administrator, &settings.administrators),
            (Role::Operator, &settings.operators),
            (Role::Viewer, &settings.viewers),
        ];
        let found = roles.into_iter().find(|(_, listed)| values.iter().any(|value| is_listed(listed, value)));
        let (role, _) = found.ok_or_else(|| Failure::NoAccess(format!("no value of the claim {path} has a role")))?;
        let tenant = settings.tenant_claim.as_ref().map(|path| single_value(claims, path)).transpose()?;
        Ok(Person { name, role, tenant: tenant.filter(|value| Some(value) != settings.platform_value.as_ref()) })
    }
}

/// Returns the name that a person has in the audit log. It decides nothing, so the provider's id of the person can stand in.
pub fn person_name(settings: &SingleSignOn, claims: &Claims) -> Result<String, Failure> {
    Ok(format!("sso:{}", single_value(claims, &settings.name_claim).or_else(|_| single_value(claims, "sub"))?))
}

/// True if a role's setting lists the value. The setting comes split at its commas, without the blanks beside them. The parts
/// between two quotes are one value, and those after a quote that is not closed are none.
fn is_listed(parts: &[String], value: &str) -> bool {
    let value = value.split(',').collect::<Vec<_>>();
    let last = value.len() - 1;
    let trimmed = value.iter().enumerate().map(|(at, part)| {
        let part = if at > 0 { part.trim_start_matches(' ') } else { part };
        if at < last { part.trim_end_matches(' ') } else { part }
    });
    let value = trimmed.collect::<Vec<_>>().join(",");
    let mut is_quoted = false;
    let is_separator = |character: char| {
        is_quoted ^= character == '"';
        character == ',' && !is_quoted
    };
    let is_value =
        |item: &str| item.strip_prefix('"').map_or(Some(item), |it| it.strip_suffix('"')) == Some(value.as_str());
    !value.is_empty() && parts.join(",").split(is_separator).any(is_value)
}

/// Returns a digest of the settings on which the rights of a session rest; `None` while single sign-on is off.
pub fn mapping_digest(settings: &SingleSignOn) -> Option<String> {
    let provider = json!([settings.issuer, settings.client_id, settings.scopes, settings.session_lifetime.as_secs()]);
    let roles = json!([settings.role_claim, settings.administrators, settings.operators, settings.viewers]);
    let all = json!([provider, roles, settings.name_claim, settings.tenant_claim, settings.platform_value]);
    settings.is_enabled.then(|| auth::passwords::hex(&Sha256::digest(all.to_string())))
}

/// True if the claim for the role or the tenant is missing.
pub(crate) fn lacks_claim_of_access(settings: &SingleSignOn, claims: &Claims) -> bool {
    let mut paths = [&settings.role_claim].into_iter().chain(&settings.tenant_claim);
    paths.any(|path| claims.find(path).is_none())
}

fn required_values(claims: &Claims, path: &str) -> Result<Vec<String>, Failure> {
    match claims.find(path) {
        Some(_) => Ok(claims.values(path)),
        None if path == "email" => Err(Failure::NoAccess("the claim email is missing or not verified".into())),
        None if claims.id_token["_claim_names"].get(path).is_some() => Err(Failure::NoAccess(format!(
            "the provider has left out the claim {path}, as it has too many values. Use application roles, or send fewer groups"
        ))),
        None => Err(Failure::NoAccess(format!("the claim {path} is missing"))),
    }
}

fn single_value(claims: &Claims, path: &str) -> Result<String, Failure> {
    match &required_values(claims, path)?[..] {
        [one] if (1..=NAME_BYTES_MAX).contains(&one.len()) && !one.contains(char::is_control) => Ok(one.clone()),
        _ => Err(Failure::NoAccess(format!("the claim {path} is not a single name"))),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::Value;

    use super::*;

    fn settings() -> SingleSignOn {
        SingleSignOn {
            is_enabled: true,
            name_claim: "sub".into(),
            role_claim: "groups".into(),
            administrators: vec!["MQ admins".into()],
            viewers: vec!["staff".into()],
            tenant_claim: Some("org".into()),
            platform_value: Some("@us".into()),
            ..SingleSignOn::default()
        }
    }

    fn person(claim: &str, value: Value) -> Option<Person> {
        let mut id_token = json!({"sub": "admin", "groups": "staff", "org": "acme"});
        id_token[claim] = value;
        Person::from_claims(&settings(), &Claims { id_token, user_info: Value::Null }).ok()
    }

    #[test]
    fn the_highest_role_counts_and_only_whole_values_match() {
        let expected = Person { name: "sso:admin".into(), role: Role::Administrator, tenant: Some("acme".into()) };
        assert_eq!(person("groups", json!(["staff", "MQ admins"])), Some(expected));
        for groups in [json!(null), json!([]), json!("MQ"), json!("Staff"), json!("staff,x"), json!({"staff": 1})] {
            assert_eq!(person("groups", groups), None);
        }
    }

    #[test]
    fn only_the_platform_value_gives_the_platform() {
        assert_eq!(person("org", json!(["@us"])).map(|it| it.tenant), Some(None));
        let odd = [
            json!(null),
            json!(""),
            json!([]),
            json!({}),
            json!(["acme", "@us"]),
            json!("a\nb"),
            json!("x".repeat(257)),
        ];
        for value in odd {
            assert_eq!((person("org", value.clone()), person("sub", value)), (None, None));
        }
    }

    #[test]
    fn a_new_mapping_has_a_new_digest_and_a_new_secret_has_not() {
        let is_same = |other| mapping_digest(&other) == mapping_digest(&settings());
        assert!(is_same(SingleSignOn { client_secret: Some(config::Secret::new("new".into())), ..settings() }));
        assert!(!is_same(SingleSignOn { operators: settings().viewers, viewers: Vec::new(), ..settings() }));
        assert!(!is_same(SingleSignOn { tenant_claim: None, ..settings() }));
        assert!(!is_same(SingleSignOn { is_enabled: false, ..settings() }));
    }

    #[test]
    fn quotes_keep_a_name_with_commas_whole() {
        let parts = ["a", "\"CN=MQ", "OU=x", "DC=y\"", "\"b c\"", "\"open", "d"].map(str::to_owned);
        for value in ["a", "CN=MQ,OU=x,DC=y", "CN=MQ, OU=x, DC=y", "b c"] {
            assert!(is_listed(&parts, value), "{value}");
        }
        for value in ["", " a", "a ", "a,", "OU=x", "\"CN=MQ", "CN=MQ,OU=x", "open", "open,d", "d"] {
            assert!(!is_listed(&parts, value) && !is_listed(&[], value), "{value}");
        }
    }
}
