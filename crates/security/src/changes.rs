//! The reasons why a change of access does not take effect, for the answer to that change.

use auth::{Kind, SourceOrigin, Sources};
use config::{Listener, Settings};

use crate::Setup;
use crate::findings::Merged;
use crate::ports::{self, is_internal};
use crate::report::{Cause, Finding};

/// The settings of access for all zones. A zone or a listener can have its own value of each.
const GENERAL_KEYS: [&str; 9] = [
    "allow_anonymous",
    "enable_acl",
    "enable_ban",
    "acl_nomatch",
    "acl_read_check",
    "acl_deny_action",
    "mqtt.mountpoint",
    "mqtt.client_attrs",
    "mqtt.clientid_override",
];

/// Returns a line for each reason why listeners do not follow the value that a key now has.
pub fn overridden_setting(setup: Setup<'_>, key: &str) -> Vec<String> {
    let mut all = Merged::default();
    for listener in setup.settings.all_listeners().filter(|listener| !is_internal(listener)) {
        let is_meant =
            |general: &&&str| key == **general || key == listener.zone.key(general.trim_start_matches("mqtt."));
        let both = GENERAL_KEYS.iter().find(is_meant).zip(setup.settings.values.text(key));
        if let Some(winner) = both.and_then(|(general, value)| winner_over(setup, listener, general, value)) {
            all.add("", &listener.full_name(), format!("{key} is NOT IN EFFECT here, as {winner} wins"), "");
        }
    }
    all.into_findings().into_iter().map(|finding| finding.text).collect()
}

/// Returns the setting, source or rule that makes a listener act against this value.
fn winner_over(setup: Setup<'_>, listener: &Listener, general: &str, value: &str) -> Option<String> {
    let (Setup { settings, sources, .. }, zone) = (setup, &*listener.zone);
    let describe = |key: &str| {
        let Cause { what, origin, .. } = ports::setting_cause(settings, "", key);
        format!("{what} ({origin})")
    };
    let deciding = |general| ports::deciding_key(settings, listener, general);
    let differing = |key: String| (settings.effective_value(&key) != Some(value)).then(|| describe(&key));
    match general {
        "allow_anonymous" => {
            let login = ports::login_of(setup, listener);
            if login.needs_key || login.is_open() != value.starts_with("false") {
                return None;
            }
            let key = ports::anonymous_key(settings, listener);
            let named = login.sources.into_iter().find(|name| name.starts_with("auth.source."));
            named.or_else(|| if key.ends_with(".enable_authn") { Some(describe(&key)) } else { differing(key) })
        }
        _ if general.starts_with("acl_") && !zone.enable_acl => Some(describe(&deciding("enable_acl"))),
        "acl_nomatch" if value == "deny" => {
            differing(deciding(general)).or_else(|| sources.rule_that_opens(auth::Stranger::NAMED, zone))
        }
        _ => differing(deciding(general)),
    }
}

/// Returns the finding about users whose stored passwords differ from their lines in the configuration.
pub fn hidden_passwords(users: &[String]) -> Option<Finding> {
    let text = format!("The configured password of {} is NOT IN EFFECT, as a stored one wins", users.join(", "));
    let remedy = "set it by `flockmq users update` or `clientid update`, or remove its lines";
    (!users.is_empty()).then(|| Finding::new("hidden_password", Vec::new(), text, remedy))
}

/// A change of the records that the cluster stores.
#[derive(Clone, Debug)]
pub enum StoredChange {
    /// Built-in users of a group, and their kind if all have the same.
    Users(String, Option<Kind>),
    Rules,
    AclFile,
    Ban,
}

/// Returns a warning if listeners ignore such records. This is cheap enough for each request.
pub fn unused_change(settings: &Settings, sources: &Sources, change: &StoredChange) -> Option<String> {
    let is_used = |listener: &&Listener| {
        let asks = |origin| {
            sources.acl_sources_of(&listener.zone).iter().any(|it| it.origin == origin && it.shadowed_by.is_none())
        };
        match change {
            StoredChange::Users(wanted, kind) => sources.logins_of(listener).iter().any(|source| {
                matches!(&source.origin, SourceOrigin::Users { group, only } if group == wanted && only.or(*kind) == kind.or(*only))
            }),
            StoredChange::Rules => asks(SourceOrigin::BuiltInRules),
            StoredChange::AclFile => sources.edited_rules().is_none() || asks(SourceOrigin::EditedFile),
            StoredChange::Ban => listener.zone.enable_ban,
        }
    };
    let (using, ignoring): (Vec<_>, Vec<_>) = settings.all_listeners().filter(|it| !is_internal(it)).partition(is_used);
    let why = match change {
        // Listeners with different users are usual, and such a user opens nothing.
        StoredChange::Users(..) if !using.is_empty() => return None,
        StoredChange::Users(..) => "no source of authentication has these users",
        StoredChange::Rules | StoredChange::AclFile => "the ACL is off, or other sources decide everything",
        StoredChange::Ban => "enable_ban is off",
    };
    let names = Vec::from_iter(ignoring.into_iter().map(Listener::full_name)).join(", ");
    (!names.is_empty()).then(|| format!("The change is NOT IN EFFECT on {names}, as {why}. See `flockmq security`"))
}
