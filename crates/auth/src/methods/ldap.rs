//! LDAP: a directory with an entry for each client, which has its password hash and its ACL.

pub(crate) mod stored_password;

use std::time::Duration;

use config::{LdapBackEnd, LdapFilter};
use connectors::ldap::{BindClient, SearchClient, SearchEntry, SearchOutcome, dn_escape, ldap_escape, parse_filter};
use connectors::{Fault, Server, TimeLimits};
use model::access::rules::filter_covers;
use model::access::{Grant, Operation, Verdict};
use serde_json::Value;

use crate::back_end::{BackEnd, BackEndFuture, ClientProfile, LoginAnswer, request_time_limit, rule};
use crate::method::Denial;

const USER: &str = "${user}";
/// The LDAP attribute that holds ACL rules in the format of EMQX 5. A server whose schema lacks the attribute ignores the
/// request for it (RFC 4511, 4.5.1.8).
const RULES: &str = "mqttAclRule";
/// A filter that no entry matches.
const NOTHING: &str = "(!(objectClass=*))";

pub(crate) struct Ldap {
    searches: SearchClient,
    limits: TimeLimits,
    /// The connections for user binds; `Some` if `bind_as_user` is on.
    binds: Option<BindClient>,
    pool_size: usize,
    base_dn: String,
    filters: Vec<LdapFilter>,
    password_attribute: String,
}

impl Ldap {
    /// # Errors
    /// A message for the operator: a TLS file cannot be used, or a filter's key is not a valid attribute name.
    pub fn new(settings: &LdapBackEnd) -> Result<Ldap, String> {
        let limits = TimeLimits { connect: settings.connect_timeout, answer: settings.timeout };
        let servers = Server::for_addresses(&settings.addresses, settings.tls.as_ref(), limits)
            .map_err(|why| format!("auth.ldap: {why}"))?;
        let fixed = |text: &str| {
            text.replace("${username_attr}", &settings.username_attribute).replace("${device_dn}", &settings.device_dn)
        };
        let filter =
            |filter: &LdapFilter| LdapFilter { key: fixed(&filter.key), value: fixed(&filter.value), ..*filter };
        let filters: Vec<_> = settings.filters.iter().map(filter).collect();
        if let Some(wrong) = filters.iter().find(|filter| !is_attribute(&filter.key.replace(USER, "a"))) {
            return Err(format!("auth.ldap.filters: the key {:?} is not the name of an attribute", wrong.key));
        }
        Ok(Ldap {
            searches: SearchClient::new(&servers, &settings.bind_dn, &settings.bind_password),
            limits,
            binds: settings.bind_as_user.then(|| BindClient::new(&servers, settings.pool)),
            pool_size: settings.pool,
            base_dn: fixed(&settings.base_dn),
            filters,
            password_attribute: settings.password_attribute.clone(),
        })
    }

    /// Searches the entry of a user.
    async fn find_user_entry(&self, username: &str, attributes: &[&str]) -> Result<Option<SearchEntry>, Fault> {
        let (base, filter) = (self.base_dn.replace(USER, &dn_escape(username)), self.search_filter(username));
        match self.searches.find(&base, &filter, attributes).await? {
            SearchOutcome::Nothing => Ok(None),
            SearchOutcome::One(entry) => Ok(Some(entry)),
            SearchOutcome::Several => {
                Err(Fault::BadAnswer(format!("the directory has more than one entry for the user {username:?}")))
            }
        }
    }

    /// Builds the LDAP search filter for a user by joining the configured conditions from left to right.
    fn search_filter(&self, username: &str) -> String {
        let equal = |filter: &LdapFilter| {
            let key = filter.key.replace(USER, username);
            // Attribute names cannot be escaped, so special characters in a user name would be read as filter syntax.
            let is_plain = || username.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'-');
            if filter.key.contains(USER) && !(is_plain() && is_attribute(&key)) {
                return NOTHING.to_owned();
            }
            format!("({key}={})", ldap_escape(filter.value.replace(USER, username)))
        };
        let mut filters = self.filters.iter();
        let first = filters.next().map(equal).unwrap_or_default();
        filters.fold(first, |before, next| {
            let operator = if next.is_alternative { '|' } else { '&' };
            format!("({operator}{before}{})", equal(next))
        })
    }
}

fn is_attribute(key: &str) -> bool {
    parse_filter(format!("({key}=a)")).is_ok()
}

/// Returns the ACL rules of an LDAP entry. Each attribute value holds one JSON rule or a list of rules.
pub(crate) fn entry_acl_rules(entry: &SearchEntry, attribute: &str) -> Result<Vec<Value>, Fault> {
    let mut rules = Vec::new();
    for value in attribute_values(entry, attribute) {
        match serde_json::from_slice(value) {
            Ok(Value::Array(list)) => rules.extend(list),
            Ok(one) => rules.push(one),
            Err(why) => return Err(Fault::BadAnswer(format!("{attribute} of {:?} is no JSON: {why}", entry.dn))),
        }
    }
    Ok(rules)
}

/// Returns the user name unless it is empty. A client without a user name has no LDAP entry.
fn username(client: &ClientProfile) -> Option<&str> {
    client.username.as_deref().filter(|name| !name.is_empty())
}

/// Returns the values of an attribute. The attribute name is compared case-insensitively.
pub(crate) fn attribute_values<'a>(entry: &'a SearchEntry, attribute: &str) -> Vec<&'a [u8]> {
    let is_it = |name: &String| name.eq_ignore_ascii_case(attribute);
    let texts = entry.attrs.iter().filter(|(name, _)| is_it(name)).flat_map(|(_, values)| values);
    // `ldap3` puts an attribute's values into `bin_attrs` if one of them is not UTF-8.
    let others = entry.bin_attrs.iter().filter(|(name, _)| is_it(name)).flat_map(|(_, values)| values);
    texts.map(String::as_bytes).chain(others.map(Vec::as_slice)).collect()
}

impl BackEnd for Ldap {
    fn name(&self) -> &'static str {
        "ldap"
    }

    fn pool_size(&self) -> Option<usize> {
        self.binds.as_ref().map(|_| self.pool_size)
    }

    fn bypassed_server(&self) -> Option<String> {
        self.searches.bypassed_server().or_else(|| self.binds.as_ref()?.bypassed_server())
    }

    fn time_limit(&self) -> Duration {
        request_time_limit(self.limits)
    }

    fn login<'a>(&'a self, client: &'a ClientProfile, password: Option<&'a [u8]>) -> BackEndFuture<'a, LoginAnswer> {
        Box::pin(async move {
            let Some(username) = username(client) else { return Ok(LoginAnswer::Unknown) };
            let attributes = ["isEnabled", &self.password_attribute];
            let needed = if self.binds.is_some() { &attributes[..1] } else { &attributes };
            let Some(entry) = self.find_user_entry(username, needed).await? else {
                return Ok(LoginAnswer::Unknown);
            };
            if attribute_values(&entry, "isEnabled").iter().any(|value| value.eq_ignore_ascii_case(b"FALSE")) {
                return Ok(LoginAnswer::Deny(Denial::NotAuthorized));
            }
            // A bind with an empty password is an anonymous bind, which succeeds for everybody (RFC 4513, 5.1.2).
            let Some(password) = password.filter(|password| !password.is_empty()) else {
                return Ok(LoginAnswer::Deny(Denial::BadUserNameOrPassword));
            };
            let (is_correct, denial) =
                match (&self.binds, attribute_values(&entry, &self.password_attribute).as_slice()) {
                    (Some(binds), _) => (binds.verify_password(&entry.dn, password).await?, Denial::NotAuthorized),
                    (None, []) => return Ok(LoginAnswer::Unknown),
                    (None, stored) => {
                        let of_entry = |fault: Fault| {
                            Fault::BadAnswer(format!(
                                "{} of {:?}: {}",
                                self.password_attribute,
                                entry.dn,
                                fault.reason()
                            ))
                        };
                        (
                            stored_password::any_matches(stored, password).await.map_err(of_entry)?,
                            Denial::BadUserNameOrPassword,
                        )
                    }
                };
            Ok(if is_correct { LoginAnswer::Allow(Grant::default()) } else { LoginAnswer::Deny(denial) })
        })
    }

    fn has_acl(&self) -> bool {
        true
    }

    fn authorize<'a>(
        &'a self,
        client: &'a ClientProfile,
        operation: Operation,
        topic: &'a str,
    ) -> BackEndFuture<'a, Option<Verdict>> {
        Box::pin(async move {
            let Some(username) = username(client) else { return Ok(None) };
            let attributes = match operation {
                Operation::Publish { .. } => ["mqttPublishTopic", "mqttPubSubTopic"],
                Operation::Subscribe { .. } | Operation::Receive { .. } => ["mqttSubscriptionTopic", "mqttPubSubTopic"],
            };
            let wanted = [&attributes[..], &[RULES]].concat();
            let Some(entry) = self.find_user_entry(username, &wanted).await? else { return Ok(None) };
            let who = client.as_subject();
            let mut filters = attributes.iter().flat_map(|attribute| attribute_values(&entry, attribute));
            let is_allowed = filters.any(|filter| {
                std::str::from_utf8(filter).is_ok_and(|filter| filter_covers(filter, topic, &who, Verdict::Allow))
            });
            if is_allowed {
                Ok(Some(Verdict::Allow))
            } else {
                rule::decide(&entry_acl_rules(&entry, RULES)?, client, operation, topic)
            }
        })
    }
}
