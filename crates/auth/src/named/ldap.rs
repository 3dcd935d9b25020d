//! An LDAP directory as a named source.

use std::cell::Cell;

use config::{LdapSource, Secret};
use connectors::ldap::{BindClient, SearchClient, SearchEntry, SearchOutcome, dn_escape, parse_filter};
use connectors::{Fault, TimeLimits};
use model::access::{Grant, Verdict};
use serde_json::json;

use super::answers::{first_match, is_true, pass_on, refuse};
use super::remote::{Explained, Remote, database_servers};
use super::values::Values;
use crate::back_end::tenant_fields::with_plain;
use crate::back_end::{BackEndFuture, ClientProfile, LoginAnswer};
use crate::method::Denial;
use crate::methods::ldap::{attribute_values, entry_acl_rules, stored_password};

const ENABLED: &str = "isEnabled";
const NO_ENTRY: &str = "the directory has no such entry";

pub(super) struct Directory {
    searches: SearchClient,
    /// `Some` if the directory checks the passwords.
    binds: Option<BindClient>,
    settings: LdapSource,
    limits: TimeLimits,
}

impl Directory {
    pub fn new(settings: &LdapSource) -> Result<Directory, String> {
        let (database, filter) = (&settings.database, without_layout(&settings.filter));
        let anybody = ClientProfile::new(String::new(), None, ([127, 0, 0, 1], 0).into());
        let example = Values::of_login(&anybody, None).fill(&filter, |_, filled| escape_for_filter(b"a", filled));
        parse_filter(example).map_err(|_| "the filter must be one such as (uid=${username})")?;
        let (servers, limits) = database_servers(database)?;
        let password = database.password.clone().unwrap_or_else(|| Secret::new(String::new()));
        Ok(Directory {
            searches: SearchClient::new(&servers, database.username.as_deref().unwrap_or_default(), &password),
            binds: settings.bind_as_user.then(|| BindClient::new(&servers, database.connection.pool_size)),
            settings: LdapSource { filter, ..settings.clone() },
            limits,
        })
    }

    async fn find_entry(&self, values: Values<'_>, attributes: &[&str]) -> Result<Option<SearchEntry>, Fault> {
        let Some((base, filter)) = self.search_for(values) else { return Ok(None) };
        match self.searches.find(&base, &filter, attributes).await? {
            SearchOutcome::Nothing => Ok(None),
            SearchOutcome::One(entry) => Ok(Some(entry)),
            SearchOutcome::Several => Err(Fault::BadAnswer("the search finds more than one entry".into())),
        }
    }

    /// Returns the base and the filter; `None` if a value that the client lacks makes one of them invalid.
    fn search_for(&self, values: Values<'_>) -> Option<(String, String)> {
        let is_complete = Cell::new(true);
        let base = values.fill(&self.settings.base_dn, |value, filled| match str::from_utf8(value) {
            Ok("") | Err(_) => is_complete.set(false),
            Ok(text) => filled.extend(dn_escape(text).as_bytes()),
        });
        let filter = values.fill(&self.settings.filter, escape_for_filter);
        let is_valid = is_complete.get() && parse_filter(&filter).is_ok();
        String::from_utf8(base).ok().zip(String::from_utf8(filter).ok()).filter(|_| is_valid)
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

impl Remote for Directory {
    fn bypassed_server(&self) -> Option<String> {
        self.searches.bypassed_server().or_else(|| self.binds.as_ref()?.bypassed_server())
    }

    fn limits(&self) -> TimeLimits {
        self.limits
    }

    fn login<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<LoginAnswer>> {
        Box::pin(async move {
            let (hash, superuser) = (&*self.settings.hash_attribute, self.settings.superuser_attribute.as_deref());
            let wanted: Vec<_> = [ENABLED]
                .into_iter()
                .chain(superuser)
                .chain(values.client.tenant_field.as_deref())
                .chain(self.binds.is_none().then_some(hash))
                .collect();
            let Some(entry) = self.find_entry(values, &wanted).await? else { return Ok(pass_on(NO_ENTRY)) };
            if flag(&entry, ENABLED) == Some(false) {
                return Ok((LoginAnswer::Deny(Denial::NotAuthorized), "the entry is disabled".into()));
            }
            let is_right = match &self.binds {
                Some(binds) => {
                    let password =
                        values.bytes(self.settings.bind_password.as_ref().map_or("${password}", Secret::reveal));
                    // A bind with an empty password is anonymous, and may succeed for everybody (RFC 4513, 5.1.2).
                    !password.is_empty() && binds.verify_password(&entry.dn, &password).await?
                }
                None => {
                    stored_password::any_matches(&attribute_values(&entry, hash), values.password.unwrap_or_default())
                        .await?
                }
            };
            if !is_right {
                return Ok(refuse("the password is not that of the entry"));
            }
            let is_superuser = superuser.is_some_and(|attribute| flag(&entry, attribute) == Some(true));
            let member = |name: &str| Some(String::from_utf8_lossy(attribute_values(&entry, name).first()?).into());
            let grant = with_plain(Grant { is_superuser, ..Grant::default() }, values.client, member);
            Ok((LoginAnswer::Allow(grant), "the password matches".into()))
        })
    }

    fn authorize<'a>(&'a self, values: Values<'a>) -> BackEndFuture<'a, Explained<Option<Verdict>>> {
        Box::pin(async move {
            let LdapSource { publish_attribute, subscribe_attribute, all_attribute, rule_attribute, .. } =
                &self.settings;
            let is_publish = values.acl.is_some_and(|(operation, _)| operation.is_publish());
            let of_action = if is_publish { publish_attribute } else { subscribe_attribute };
            let wanted = [of_action.as_str(), all_attribute, rule_attribute];
            let Some(entry) = self.find_entry(values, &wanted).await? else { return Ok((None, NO_ENTRY.into())) };
            let filters = [attribute_values(&entry, of_action), attribute_values(&entry, all_attribute)].concat();
            let allowed = filters.into_iter().map(String::from_utf8_lossy);
            let rules = allowed.map(|topic| json!({"permission": "allow", "action": "all", "topic": topic}));
            Ok(first_match(rules.chain(entry_acl_rules(&entry, rule_attribute)?), values))
        })
    }
}
