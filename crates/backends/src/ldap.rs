//! LDAP: a directory with an entry for each client, which has its password hash and its rights.

mod directory;
mod stored_password;

use broker::access::rules::covers;
use broker::access::{Operation, Verdict};
use config::{LdapBackEnd, LdapFilter};
use ldap3::{SearchEntry, dn_escape, ldap_escape};
use login::{Answering, BackEnd, ClientProfile, Denial, Fault, Grant, LoginAnswer};
use serde_json::Value;

use crate::connection::{Servers, Shared};
use crate::placeholders::subject;
use crate::rule;
use directory::{Binds, Directory, result, search};

const USER: &str = "${user}";
/// The attribute with rules of EMQX 5. A directory whose schema lacks it leaves it out (RFC 4511, 4.5.1.8).
const RULES: &str = "mqttAclRule";

// Result codes (RFC 4511, appendix A).
const SUCCESS: u32 = 0;
const SIZE_LIMIT_EXCEEDED: u32 = 4;
const NO_SUCH_OBJECT: u32 = 32;
const INAPPROPRIATE_AUTHENTICATION: u32 = 48;
const INVALID_CREDENTIALS: u32 = 49;
const INSUFFICIENT_ACCESS_RIGHTS: u32 = 50;
const UNWILLING_TO_PERFORM: u32 = 53;

pub struct Ldap {
    searches: Shared<Directory>,
    /// `bind_as_user` is on.
    binds: Option<Binds>,
    base_dn: String,
    filters: Vec<LdapFilter>,
    password_attribute: String,
}

impl Ldap {
    /// # Errors
    /// A text for the operator: a file for TLS cannot be used.
    pub fn new(settings: &LdapBackEnd) -> Result<Ldap, String> {
        let servers = Servers::new(&settings.addresses, settings.tls.as_ref())
            .map_err(|why| format!("auth.ldap: {why}"))?;
        let fixed = |text: &str| {
            text.replace("${username_attr}", &settings.username_attribute)
                .replace("${device_dn}", &settings.device_dn)
        };
        let filter = |filter: &LdapFilter| LdapFilter { value: fixed(&filter.value), ..filter.clone() };
        let account = Some((settings.bind_dn.clone(), settings.bind_password.clone()));
        Ok(Ldap {
            searches: Shared::new(Directory { servers: servers.clone(), account }, settings.timeout),
            binds: settings.bind_as_user.then(|| Binds::new(servers, settings.pool, settings.timeout)),
            base_dn: fixed(&settings.base_dn),
            filters: settings.filters.iter().map(filter).collect(),
            password_attribute: settings.password_attribute.clone(),
        })
    }

    /// Searches the entry of a user.
    async fn entry(&self, username: &str, attributes: &[&str]) -> Result<Option<SearchEntry>, Fault> {
        let (base, filter) = (self.base_dn.replace(USER, &dn_escape(username)), self.filter(username));
        let found = self.searches.ask(|handle| search(handle, &base, &filter, attributes)).await;
        let (mut entries, end) = found.map_err(no_answer)?;
        match (end.rc, entries.len()) {
            (NO_SUCH_OBJECT, _) | (SUCCESS, 0) => Ok(None),
            (SUCCESS, 1) => Ok(entries.pop()),
            (SUCCESS | SIZE_LIMIT_EXCEEDED, _) => Err(Fault::BadAnswer(format!(
                "the directory has more than one entry for the user {username:?}"
            ))),
            _ => Err(Fault::BadAnswer(format!("the directory refuses the search: {}", result(&end)))),
        }
    }

    /// Joins the conditions from left to right.
    fn filter(&self, username: &str) -> String {
        let equal = |filter: &LdapFilter| {
            format!("({}={})", filter.key, ldap_escape(filter.value.replace(USER, username)))
        };
        let mut filters = self.filters.iter();
        let first = filters.next().map(equal).unwrap_or_default();
        filters.fold(first, |before, next| {
            let operator = if next.is_alternative { '|' } else { '&' };
            format!("({operator}{before}{})", equal(next))
        })
    }

    async fn check(&self, client: &ClientProfile, password: Option<&[u8]>) -> Result<LoginAnswer, Fault> {
        let Some(username) = username(client) else { return Ok(LoginAnswer::Unknown) };
        let attributes = ["isEnabled", &self.password_attribute];
        let needed = if self.binds.is_some() { &attributes[..1] } else { &attributes };
        let Some(entry) = self.entry(username, needed).await? else {
            return Ok(LoginAnswer::Unknown);
        };
        if values(&entry, "isEnabled").iter().any(|value| value.eq_ignore_ascii_case(b"FALSE")) {
            return Ok(LoginAnswer::Deny(Denial::NotAuthorized));
        }
        // A bind with an empty password succeeds for everybody: it is an anonymous one (RFC 4513, 5.1.2).
        let Some(password) = password.filter(|password| !password.is_empty()) else {
            return Ok(LoginAnswer::Deny(Denial::BadUserNameOrPassword));
        };
        let (is_right, denial) = match (&self.binds, values(&entry, &self.password_attribute).as_slice()) {
            (Some(binds), _) => (can_bind(binds, &entry.dn, password).await?, Denial::NotAuthorized),
            (None, []) => return Ok(LoginAnswer::Unknown),
            (None, [stored]) => {
                (stored_password::matches(stored, password).await?, Denial::BadUserNameOrPassword)
            }
            (None, _) => {
                return Err(Fault::BadAnswer(format!(
                    "the entry {:?} has several values of {}",
                    entry.dn, self.password_attribute
                )));
            }
        };
        Ok(if is_right { LoginAnswer::Allow(Grant::default()) } else { LoginAnswer::Deny(denial) })
    }

    async fn decide(
        &self,
        client: &ClientProfile,
        operation: Operation,
        topic: &str,
    ) -> Result<Option<Verdict>, Fault> {
        let Some(username) = username(client) else { return Ok(None) };
        let attributes = match operation {
            Operation::Publish { .. } => ["mqttPublishTopic", "mqttPubSubTopic"],
            Operation::Subscribe { .. } => ["mqttSubscriptionTopic", "mqttPubSubTopic"],
        };
        let wanted = [&attributes[..], &[RULES]].concat();
        let Some(entry) = self.entry(username, &wanted).await? else { return Ok(None) };
        let who = subject(client);
        let mut filters = attributes.iter().flat_map(|attribute| values(&entry, attribute));
        let is_allowed = filters.any(|filter| {
            std::str::from_utf8(filter).is_ok_and(|filter| covers(filter, topic, &who, Verdict::Allow))
        });
        if is_allowed {
            Ok(Some(Verdict::Allow))
        } else {
            rule::decide(&rules(&entry)?, client, operation, topic)
        }
    }
}

/// Returns the rules of an entry. Each value has one, or a list.
fn rules(entry: &SearchEntry) -> Result<Vec<Value>, Fault> {
    let mut rules = Vec::new();
    for value in values(entry, RULES) {
        match serde_json::from_slice(value) {
            Ok(Value::Array(list)) => rules.extend(list),
            Ok(one) => rules.push(one),
            Err(why) => return Err(Fault::BadAnswer(format!("{RULES} of {:?} is no JSON: {why}", entry.dn))),
        }
    }
    Ok(rules)
}

/// A client without a user name has no entry.
fn username(client: &ClientProfile) -> Option<&str> {
    client.username.as_deref().filter(|name| !name.is_empty())
}

/// Returns whether the directory accepts a password.
async fn can_bind(binds: &Binds, dn: &str, password: &[u8]) -> Result<bool, Fault> {
    let Ok(password) = std::str::from_utf8(password) else { return Ok(false) };
    let answer = binds.bind(dn, password).await.map_err(no_answer)?;
    match answer.rc {
        SUCCESS => Ok(true),
        NO_SUCH_OBJECT
        | INAPPROPRIATE_AUTHENTICATION
        | INVALID_CREDENTIALS
        | INSUFFICIENT_ACCESS_RIGHTS
        | UNWILLING_TO_PERFORM => Ok(false),
        _ => Err(Fault::BadAnswer(format!("the directory cannot check the password: {}", result(&answer)))),
    }
}

/// Returns the values of an attribute, whose name may have any case.
fn values<'a>(entry: &'a SearchEntry, attribute: &str) -> Vec<&'a [u8]> {
    let is_it = |name: &String| name.eq_ignore_ascii_case(attribute);
    let texts = entry.attrs.iter().filter(|(name, _)| is_it(name)).flat_map(|(_, values)| values);
    // `ldap3` keeps the values apart if one of them is not UTF-8.
    let others = entry.bin_attrs.iter().filter(|(name, _)| is_it(name)).flat_map(|(_, values)| values);
    texts.map(String::as_bytes).chain(others.map(Vec::as_slice)).collect()
}

fn no_answer(why: String) -> Fault {
    Fault::NoAnswer(format!("the directory does not answer: {why}"))
}

impl BackEnd for Ldap {
    fn name(&self) -> &'static str {
        "ldap"
    }

    fn login<'a>(
        &'a self,
        client: &'a ClientProfile,
        password: Option<&'a [u8]>,
    ) -> Answering<'a, LoginAnswer> {
        Box::pin(self.check(client, password))
    }

    fn knows_rights(&self) -> bool {
        true
    }

    fn right<'a>(
        &'a self,
        client: &'a ClientProfile,
        operation: Operation,
        topic: &'a str,
    ) -> Answering<'a, Option<Verdict>> {
        Box::pin(self.decide(client, operation, topic))
    }
}
