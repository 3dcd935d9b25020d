//! The users, and the settings that decide which clients a listener admits.

use std::collections::BTreeMap;

use auth::{Kind, User};
use emqx4::Record;
use serde_json::json;

use super::providers::{Provider, Providers};
use crate::conf::{Conf, Listener};
use crate::conversion::Conversion;

pub(super) fn convert(conf: &Conf, providers: &Providers, out: &mut Conversion) {
    let groups = add_users(conf, providers, out);
    for (listener, choice) in conf.listeners.iter().zip(&providers.of_listeners) {
        let key = |name: &str| format!("zone.{}.{name}", listener.zone);
        let passwords = choice.users.map(|index| &providers.all[index]);
        let general = conf.access_options(listener).take("allow_anonymous");
        let line = listener.options.take("listener_allow_anonymous").or(general);
        let has_identity = convert_identity(listener, out);
        let allows_anonymous = match line {
            _ if has_identity => false,
            Some(line) => line.flag(out) == Some(true),
            None => allows_anonymous_by_default(listener, passwords, out),
        };
        let policy = match (allows_anonymous, passwords) {
            (true, Some(_)) => "without_username",
            (true, None) => "true",
            (false, _) => "false",
        };
        out.set(key("allow_anonymous"), policy, line.map(|line| &line.place));
        let group = match choice.users.and_then(|index| groups.get(&index)) {
            Some(group) => *group,
            None if groups.is_empty() => "",
            // The passwords of other listeners must neither admit nor refuse a client here.
            None => listener.zone.as_str(),
        };
        if has_identity {
            // No password replaces a certificate or a key that gives no name.
            out.set(key("bypass_auth_plugins"), "true", None);
        } else if !group.is_empty() {
            out.set(key("user_group"), group, None);
            let text = format!("the listener has its own users: `emqx_ctl users add NAME PASSWORD --group {group}`");
            out.note(&listener.place, text);
        }
        if let Some(line) = line.filter(|_| !allows_anonymous && !has_identity && passwords.is_none()) {
            let text =
                "the listener has no passwords, so it admits nobody, as in Mosquitto 2; 1.6 admitted any user name";
            out.note(&line.place, text);
        }
        if let Some(acl) = choice.acl.map(|index| &providers.all[index]).filter(|_| policy == "true")
            && acl.acl.as_ref().is_some_and(|acl| !acl.users.is_empty())
        {
            out.note(&listener.place, "the listener has no passwords, so each client can take the rules of any user");
        }
    }
}

/// Adds the users of all files, and returns the group of each provider. The largest file becomes the default group.
fn add_users<'a>(conf: &'a Conf, providers: &Providers, out: &mut Conversion) -> BTreeMap<usize, &'a str> {
    let mut groups = BTreeMap::new();
    for (listener, choice) in conf.listeners.iter().zip(&providers.of_listeners) {
        if let Some(index) = choice.users {
            groups.entry(index).or_insert(listener.zone.as_str());
        }
    }
    groups.extend(providers.main_users().map(|index| (index, "")));
    for (index, group) in &groups {
        let Provider { file, users, .. } = &providers.all[*index];
        if !group.is_empty() {
            out.note(file, format!("the users of this file are in the group {group}"));
        }
        let record = |(name, user): (&String, &User)| Record {
            written_at: user.created_at,
            ..Record::new("users", User::key_in(group, Kind::Username, name), json!(user))
        };
        if out.faults.is_empty() {
            out.data.more_records.extend(users.iter().flatten().map(record));
        }
    }
    groups
}

/// Returns true only if all versions that can run the configuration admit anonymous clients.
fn allows_anonymous_by_default(listener: &Listener, passwords: Option<&Provider>, out: &mut Conversion) -> bool {
    let is_dynamic = passwords.is_some_and(|provider| provider.acl.is_some());
    let text = match (listener.is_implicit, passwords.is_some()) {
        (true, true) if !is_dynamic => {
            "allow_anonymous is missing, so anonymous clients are refused, as in Mosquitto 1.6; 2 admitted those of its host"
        }
        (true, _) => return true,
        (false, true) => return false,
        // A refused plugin or file may have had the passwords.
        (false, false) if !out.faults.is_empty() => return false,
        (false, false) => {
            "allow_anonymous is missing, so the listener admits nobody, as in Mosquitto 2; for the open listener of 1.6 add \
             `allow_anonymous true` and import again"
        }
    };
    out.note(&listener.place, text);
    false
}

/// Returns true if certificates or pre-shared keys give the user names. Mosquitto then checks no password.
fn convert_identity(listener: &Listener, out: &mut Conversion) -> bool {
    let options = [("use_identity_as_username", "cn"), ("use_subject_as_username", "rfc2253")];
    let lines = options.map(|(name, part)| Some((listener.options.take_if_true(name, out)?, part)));
    let Some((line, part)) = lines.into_iter().flatten().next() else { return false };
    let (key, origin) = (listener.key(), Some(&line.place));
    let verifies = out.settings.get(&format!("{key}.verify")).is_some_and(|it| it.value == "verify_peer");
    if listener.options.has("enable_proxy_protocol") {
        out.refuse(&line.place, format!("{} cannot be converted together with enable_proxy_protocol", line.name));
    } else if listener.has_psk() {
        out.set(format!("{key}.psk_is_login"), "true", origin);
    } else if !listener.has_certificate() {
        out.ignore(&line.place, format!("{} has no effect on a listener without TLS, as in Mosquitto", line.name));
    } else if verifies {
        out.set(format!("{key}.peer_cert_as_username"), part, origin);
        out.set(format!("{key}.certificate_is_login"), "true", origin);
    } else {
        out.refuse(&line.place, format!("{} admits nobody without `require_certificate true`", line.name));
    }
    listener.has_certificate() || listener.has_psk()
}
