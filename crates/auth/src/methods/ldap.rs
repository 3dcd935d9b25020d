//! LDAP: a directory with an entry for each client, which has its password hash and its ACL.

use std::cell::Cell;

use config::{LdapBackEnd, LdapFilter, LdapSource, Secret};
use connectors::ldap::{BindClient, SearchClient, SearchEntry, SearchOutcome, dn_escape, ldap_escape, parse_filter};
use connectors::{Fault, Server, TimeLimits};
use model::access::rules::filter_covers;
use model::access::{Grant, Verdict};
use serde_json::{Value, json};

use super::answers::{first_match, is_true};
use crate::back_end::dialect::{Adapter, Dialect, Finding, PasswordCheck, Unasked, back_end};
use crate::back_end::question::Question;
use crate::back_end::tenant_fields::with_plain;
use crate::back_end::{ClientProfile, Explained, Opened, Outline, request_time_limit, rule, servers_of};
use crate::method::Denial;

const ENABLED: &str = "isEnabled";
const NO_ENTRY: &str = "the directory has no such entry";
const USER: &str = "${user}";
/// The LDAP attribute that holds ACL rules in the format of EMQX 5. A server whose schema lacks the attribute ignores the
/// request for it (RFC 4511, 4.5.1.8).
const RULES: &str = "mqttAclRule";
/// A filter that no entry matches.
const NOTHING: &str = "(!(objectClass=*))";

struct Directory {
    searches: SearchClient,
    /// `Some` if the directory checks the passwords.
    binds: Option<BindClient>,
}

pub(super) struct Search {
    base: String,
    filter: String,
    attributes: Vec<String>,
}

impl Adapter for Directory {
    type Request = Search;
    type Reply = SearchOutcome;

    async fn ask(&self, Search { base, filter, attributes }: Search) -> Result<SearchOutcome, Fault> {
        let attributes: Vec<&str> = attributes.iter().map(String::as_str).collect();
        self.searches.find(&base, &filter, &attributes).await
    }

    async fn bind(&self, dn: &str, password: &[u8]) -> Result<bool, Fault> {
        let Some(binds) = &self.binds else { return Ok(false) };
        binds.verify_password(dn, password).await
    }

    fn bypassed_server(&self) -> Option<String> {
        self.searches.bypassed_server().or_else(|| self.binds.as_ref()?.bypassed_server())
    }
}

impl Directory {
    fn new(servers: &[Server], dn: &str, password: &Secret, binds_max: Option<usize>) -> Directory {
        let binds = binds_max.map(|connections| BindClient::new(servers, connections));
        Directory { searches: SearchClient::new(servers, dn, password), binds }
    }
}

pub(super) fn plugin(settings: &LdapBackEnd) -> Opened {
    let limits = TimeLimits { connect: settings.connect_timeout, answer: settings.timeout };
    let servers = Server::for_addresses(&settings.addresses, settings.tls.as_ref(), limits)
        .map_err(|why| format!("auth.ldap: {why}"))?;
    let pool_size = settings.bind_as_user.then_some(settings.pool);
    let outline =
        Outline { name: "ldap", time_limit: request_time_limit(limits), pool_size, has_acl: true, is_named: false };
    let directory = Directory::new(&servers, &settings.bind_dn, &settings.bind_password, pool_size);
    back_end(outline, directory, Plugin::new(settings)?)
}

pub(super) fn named(settings: &LdapSource, outline: Outline) -> Opened {
    let (dialect, database) = (Named::new(settings)?, &settings.database);
    let (dn, password) =
        (database.username.as_deref().unwrap_or_default(), database.password.clone().unwrap_or_default());
    let pool_size = outline.pool_size.filter(|_| settings.bind_as_user);
    back_end(
        Outline { pool_size, ..outline },
        Directory::new(&servers_of(database)?, dn, &password, pool_size),
        dialect,
    )
}

/// Returns the values of an attribute. The attribute name is compared case-insensitively.
fn attribute_values<'a>(entry: &'a SearchEntry, attribute: &str) -> Vec<&'a [u8]> {
    let is_it = |name: &String| name.eq_ignore_ascii_case(attribute);
    let texts = entry.attrs.iter().filter(|(name, _)| is_it(name)).flat_map(|(_, values)| values);
    // `ldap3` puts an attribute's values into `bin_attrs` if one of them is not UTF-8.
    let others = entry.bin_attrs.iter().filter(|(name, _)| is_it(name)).flat_map(|(_, values)| values);
    texts.map(String::as_bytes).chain(others.map(Vec::as_slice)).collect()
}

fn hashes(entry: &SearchEntry, attribute: &str) -> Vec<Vec<u8>> {
    attribute_values(entry, attribute).into_iter().map(<[u8]>::to_vec).collect()
}

/// Returns the ACL rules of an LDAP entry. Each attribute value holds one JSON rule or a list of rules.
fn entry_acl_rules(entry: &SearchEntry, attribute: &str) -> Result<Vec<Value>, Fault> {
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

/// The dialect of 4.4. Its settings have no placeholder left but that of the user name.
pub(super) struct Plugin(LdapBackEnd);

impl Plugin {
    pub fn new(settings: &LdapBackEnd) -> Result<Plugin, String> {
        let fixed = |text: &str| {
            text.replace("${username_attr}", &settings.username_attribute).replace("${device_dn}", &settings.device_dn)
        };
        let filter =
            |filter: &LdapFilter| LdapFilter { key: fixed(&filter.key), value: fixed(&filter.value), ..*filter };
        let filters: Vec<_> = settings.filters.iter().map(filter).collect();
        if let Some(wrong) = filters.iter().find(|filter| !is_attribute(&filter.key.replace(USER, "a"))) {
            return Err(format!("auth.ldap.filters: the key {:?} is not the name of an attribute", wrong.key));
        }
        Ok(Plugin(LdapBackEnd { base_dn: fixed(&settings.base_dn), filters, ..settings.clone() }))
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
        let mut filters = self.0.filters.iter();
        let first = filters.next().map(equal).unwrap_or_default();
        filters.fold(first, |before, next| {
            let operator = if next.is_alternative { '|' } else { '&' };
            format!("({operator}{before}{})", equal(next))
        })
    }

    fn topic_attributes(question: Question<'_>) -> [&'static str; 2] {
        [if question.is_publish() { "mqttPublishTopic" } else { "mqttSubscriptionTopic" }, "mqttPubSubTopic"]
    }

    fn several_entries(question: Question<'_>) -> Fault {
        let username = question.client.username.as_deref().unwrap_or_default();
        Fault::BadAnswer(format!("the directory has more than one entry for the user {username:?}"))
    }
}

impl Dialect<Search, SearchOutcome> for Plugin {
    fn request(&self, question: Question<'_>) -> Result<Search, Unasked> {
        // A client without a user name has no entry.
        let username =
            question.client.username.as_deref().filter(|name| !name.is_empty()).ok_or(Unasked::NO_REQUEST)?;
        let attributes = match question.acl {
            Some(_) => [&Plugin::topic_attributes(question)[..], &[RULES]].concat(),
            None if self.0.bind_as_user => vec![ENABLED],
            None => vec![ENABLED, &self.0.password_attribute],
        };
        let (base, filter) = (self.0.base_dn.replace(USER, &dn_escape(username)), self.search_filter(username));
        Ok(Search { base, filter, attributes: attributes.into_iter().map(str::to_owned).collect() })
    }

    fn judge_login(&self, reply: SearchOutcome, question: Question<'_>) -> Result<Finding, Fault> {
        let Some(entry) = only_entry(reply, || Plugin::several_entries(question))? else {
            return Ok(Finding::pass_on(""));
        };
        if attribute_values(&entry, ENABLED).iter().any(|value| value.eq_ignore_ascii_case(b"FALSE")) {
            return Ok(Finding::deny(Denial::NotAuthorized, ""));
        }
        let Some(password) = question.password.filter(|password| !password.is_empty()) else {
            return Ok(Finding::deny(Denial::BadUserNameOrPassword, ""));
        };
        let attribute = &self.0.password_attribute;
        let (check, denial) = match hashes(&entry, attribute) {
            _ if self.0.bind_as_user => (PasswordCheck::Bind(entry.dn, password.to_vec()), Denial::NotAuthorized),
            hashes if hashes.is_empty() => return Ok(Finding::pass_on("")),
            hashes => (
                PasswordCheck::Entry(hashes, format!("{attribute} of {:?}: ", entry.dn)),
                Denial::BadUserNameOrPassword,
            ),
        };
        Ok(Finding::Check(check, Grant::default(), denial))
    }

    fn judge_acl(&self, reply: SearchOutcome, question: Question<'_>) -> Result<Explained<Option<Verdict>>, Fault> {
        let entry = only_entry(reply, || Plugin::several_entries(question))?;
        let Some((entry, (_, topic))) = entry.zip(question.acl) else { return Ok((None, "".into())) };
        let who = question.client.as_subject();
        let filters = Plugin::topic_attributes(question).map(|attribute| attribute_values(&entry, attribute)).concat();
        let mut filters = filters.into_iter().filter_map(|filter| str::from_utf8(filter).ok());
        if filters.any(|filter| filter_covers(filter, topic, &who, Verdict::Allow)) {
            return Ok((Some(Verdict::Allow), "".into()));
        }
        Ok((rule::decide(&entry_acl_rules(&entry, RULES)?, question)?, "".into()))
    }
}

fn only_entry(reply: SearchOutcome, several: impl FnOnce() -> Fault) -> Result<Option<SearchEntry>, Fault> {
    match reply {
        SearchOutcome::Nothing => Ok(None),
        SearchOutcome::One(entry) => Ok(Some(entry)),
        SearchOutcome::Several => Err(several()),
    }
}

fn is_attribute(key: &str) -> bool {
    parse_filter(format!("({key}=a)")).is_ok()
}

/// The dialect of EMQX 5.
pub(super) struct Named(LdapSource);

impl Named {
    pub fn new(settings: &LdapSource) -> Result<Named, String> {
        let filter = without_layout(&settings.filter);
        let nobody = ClientProfile::nobody();
        let example = Question::of_login(&nobody, None).fill(&filter, |_, filled| escape_for_filter(b"a", filled));
        parse_filter(example).map_err(|_| "the filter must be one such as (uid=${username})")?;
        Ok(Named(LdapSource { filter, ..settings.clone() }))
    }

    fn topic_attributes(&self, question: Question<'_>) -> [&str; 2] {
        [
            if question.is_publish() { &self.0.publish_attribute } else { &self.0.subscribe_attribute },
            &self.0.all_attribute,
        ]
    }

    fn several_entries() -> Fault {
        Fault::BadAnswer("the search finds more than one entry".into())
    }
}

impl Dialect<Search, SearchOutcome> for Named {
    fn request(&self, question: Question<'_>) -> Result<Search, Unasked> {
        let (settings, is_complete) = (&self.0, Cell::new(true));
        let base = question.fill(&settings.base_dn, |value, filled| match str::from_utf8(value) {
            Ok("") | Err(_) => is_complete.set(false),
            Ok(text) => filled.extend(dn_escape(text).as_bytes()),
        });
        let filter = question.fill(&settings.filter, escape_for_filter);
        // A value that the client lacks may make the base or the filter invalid.
        let is_valid = is_complete.get() && parse_filter(&filter).is_ok();
        let texts = String::from_utf8(base).ok().zip(String::from_utf8(filter).ok());
        let (base, filter) = texts.filter(|_| is_valid).ok_or(Unasked::Pass(NO_ENTRY))?;
        let attributes = if question.acl.is_some() {
            self.topic_attributes(question).into_iter().chain([&*settings.rule_attribute]).map(str::to_owned).collect()
        } else {
            let (superuser, tenant) =
                (settings.superuser_attribute.as_deref(), question.client.tenant_field.as_deref());
            let hash = (!settings.bind_as_user).then_some(&*settings.hash_attribute);
            [Some(ENABLED), superuser, tenant, hash].into_iter().flatten().map(str::to_owned).collect()
        };
        Ok(Search { base, filter, attributes })
    }

    fn judge_login(&self, reply: SearchOutcome, question: Question<'_>) -> Result<Finding, Fault> {
        let LdapSource { bind_as_user, bind_password, hash_attribute, superuser_attribute, .. } = &self.0;
        let Some(entry) = only_entry(reply, Named::several_entries)? else { return Ok(Finding::pass_on(NO_ENTRY)) };
        if flag(&entry, ENABLED) == Some(false) {
            return Ok(Finding::deny(Denial::NotAuthorized, "the entry is disabled"));
        }
        let is_superuser = superuser_attribute.as_ref().is_some_and(|attribute| flag(&entry, attribute) == Some(true));
        let member = |name: &str| Some(String::from_utf8_lossy(attribute_values(&entry, name).first()?).into());
        let grant = with_plain(Grant { is_superuser, ..Grant::default() }, question.client, member);
        let check = if *bind_as_user {
            PasswordCheck::Bind(entry.dn, question.bytes(bind_password.as_ref().map_or("${password}", Secret::reveal)))
        } else {
            PasswordCheck::Entry(hashes(&entry, hash_attribute), String::new())
        };
        Ok(Finding::Check(check, grant, Denial::BadUserNameOrPassword))
    }

    fn judge_acl(&self, reply: SearchOutcome, question: Question<'_>) -> Result<Explained<Option<Verdict>>, Fault> {
        let Some(entry) = only_entry(reply, Named::several_entries)? else { return Ok((None, NO_ENTRY.into())) };
        let filters = self.topic_attributes(question).map(|attribute| attribute_values(&entry, attribute)).concat();
        let allowed = filters.into_iter().map(String::from_utf8_lossy);
        let rules = allowed.map(|topic| json!({"permission": "allow", "action": "all", "topic": topic}));
        Ok(first_match(rules.chain(entry_acl_rules(&entry, &self.0.rule_attribute)?), question))
    }
}

/// Escapes every byte (RFC 4515, 3), so that a value is never read as syntax.
fn escape_for_filter(value: &[u8], filled: &mut Vec<u8>) {
    filled.extend(value.iter().flat_map(|byte| format!("\\{byte:02x}").into_bytes()));
}

/// Removes the blanks around parentheses, as in `(& (a=1) (b=2))`. People write them, but RFC 4515 has none.
fn without_layout(filter: &str) -> String {
    let trim_around = |text: &str, mark: &str| text.split(mark).map(str::trim).collect::<Vec<_>>().join(mark);
    trim_around(&trim_around(filter, "("), ")")
}

/// Reads a flag as EMQX 5 does: only `true` and whole numbers from 1 set it. `None` if the entry lacks the attribute.
fn flag(entry: &SearchEntry, attribute: &str) -> Option<bool> {
    let is_set = |value: &&[u8]| is_true(&String::from_utf8_lossy(value).to_ascii_lowercase().into());
    Some(attribute_values(entry, attribute)).filter(|values| !values.is_empty()).map(|values| values.iter().all(is_set))
}
