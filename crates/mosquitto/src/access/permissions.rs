//! Our ACL lists and our ACL file.
//!
//! A list belongs to a user name in the whole cluster, so only the ACL with the most users becomes lists. All other rules are in
//! the file, each for the zones of its listeners.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use auth::{AclList, AclRule, Action, Kind};
use config::erlang_term::Term;
use emqx4::Record;
use mqtt::Epoch;

use super::providers::Providers;
use super::rule::{Acl, BRIDGE_STATE, Rule};
use crate::conf::Conf;
use crate::conversion::{Conversion, NewFile};

/// The path of the ACL file below `etc/`.
pub(super) const FILE: &str = "imported_acl.conf";
const HEAD: &str = "%% The access rules that `emqx import-mosquitto` has written. The first rule that matches decides.\n\
                    %% The rules of single users may be in front of these: see `emqx_ctl acl`.\n";
const HAS_WILDCARD: &str = r#"{'or', [{user, {re, "[+#]"}}, {client, {re, "[+#]"}}]}"#;

/// The index of a provider with an ACL, and a mount point. Listeners with the same policy share their rules.
type Policy<'a> = (Option<usize>, &'a str);

pub(super) fn convert(conf: &Conf, providers: &Providers, now: Epoch, out: &mut Conversion) {
    let policies = zones_by_policy(conf, providers, out);
    let acl_of = |(index, _): &Policy<'_>| providers.all[(*index)?].acl.as_ref();
    let largest = policies.keys().min_by_key(|policy| Reverse(acl_of(policy).map(|acl| acl.users.len())));
    let mut text = HEAD.to_owned();
    for (policy @ (index, mount), zones) in &policies {
        let (acl, has_lists) = (acl_of(policy), index.is_some() && Some(policy) == largest);
        for zone in zones {
            let mut set = |name: &str, value: &str| out.set(format!("zone.{zone}.{name}"), value, None);
            set("enable_acl", "on");
            set("acl_sources", if has_lists { "mnesia, file" } else { "file" });
            set("acl_percent_placeholders", "off");
            if let Some(acl) = acl {
                set("acl_read_check", if acl.checks_subscriptions { "both" } else { "delivery" });
            }
            if acl.is_some_and(|acl| !acl.has_shared_subscriptions) {
                set("shared_subscription", "false");
            }
        }
        let mut section = Section { text: &mut text, zones: zone_matcher(zones, policies.len()), mount };
        section.text.push_str(&format!("\n%% Zones: {}\n", zones.join(", ")));
        let (Some(index), Some(acl)) = (index, acl) else {
            section.allow_everything();
            continue;
        };
        let users = if has_lists { add_lists(acl, mount, now, out) } else { section.add_users(acl) };
        if let Err(cause) = users.and_then(|()| section.add_general_rules(acl)) {
            out.refuse(&providers.all[*index].file, cause);
        }
    }
    // A file that ends with `{allow, all}` would get a warning for a further rule.
    if policies.keys().any(|(acl, _)| acl.is_some()) {
        text.push_str("\n{deny, all}.\n");
    }
    out.files.insert(FILE.to_owned(), NewFile { bytes: text.into_bytes(), is_secret: false });
    out.set("acl_file", format!("etc/{FILE}"), None);
    out.set("acl_nomatch", "deny", None);
}

fn zones_by_policy<'a>(
    conf: &'a Conf,
    providers: &Providers,
    out: &mut Conversion,
) -> BTreeMap<Policy<'a>, Vec<&'a str>> {
    let mut policies = BTreeMap::<Policy<'a>, Vec<&str>>::new();
    for (listener, choice) in conf.listeners.iter().zip(&providers.of_listeners) {
        let line = listener.options.take("mount_point").filter(|_| choice.acl.is_some());
        if let Some(line) = line.filter(|line| !line.value.ends_with('/')) {
            out.refuse(&line.place, "an ACL can be converted only for a mount_point that ends with /");
        }
        policies.entry((choice.acl, line.map_or("", |line| &line.value))).or_default().push(&listener.zone);
    }
    policies
}

/// Returns the WHO for the clients of some zones; `None` if all listeners have one policy.
fn zone_matcher(zones: &[&str], policies: usize) -> Option<String> {
    let each: Vec<String> = zones.iter().map(|zone| format!("{{zone, {}}}", quoted(zone))).collect();
    (policies > 1).then(|| if let [one] = &each[..] { one.clone() } else { format!("{{'or', [{}]}}", each.join(", ")) })
}

fn add_lists(acl: &Acl, mount: &str, now: Epoch, out: &mut Conversion) -> Result<(), String> {
    for (name, rules) in &acl.users {
        let rules = convert_rules(rules, mount)?;
        if !Record::is_acl_list_affordable(name, rules.len()) {
            return Err(format!("the user {name:?} has too many rules"));
        }
        if !rules.is_empty() {
            out.data.more_records.extend(Record::of_acl_list(Kind::Username, name, &AclList::new(rules, now.0)));
        }
    }
    Ok(())
}

fn convert_rules(rules: &[Rule], mount: &str) -> Result<Vec<AclRule>, String> {
    rules.iter().filter_map(|rule| rule.convert(mount).transpose()).collect()
}

/// The part of the ACL file for one policy.
struct Section<'a> {
    text: &'a mut String,
    zones: Option<String>,
    mount: &'a str,
}

impl Section<'_> {
    /// Writes the rules of a listener without an ACL. Mosquitto still protects its own topics there.
    fn allow_everything(&mut self) {
        let who = self.who("all");
        self.text.push_str(&format!(
            "{{allow, {who}, publish, [\"{BRIDGE_STATE}\"]}}.\n{{deny, {who}, publish, [\"$SYS/#\"]}}.\n\
             {{allow, {who}}}.\n"
        ));
    }

    fn add_users(&mut self, acl: &Acl) -> Result<(), String> {
        acl.users.iter().try_for_each(|(name, rules)| self.add(&format!("{{user, {}}}", quoted(name)), rules))
    }

    fn add_general_rules(&mut self, acl: &Acl) -> Result<(), String> {
        self.add("anonymous", &acl.anonymous)?;
        if !acl.patterns.is_empty() {
            self.text.push_str(&format!("{{deny, {}}}.\n", self.who(HAS_WILDCARD)));
        }
        self.add("all", &acl.patterns)
    }

    fn add(&mut self, clients: &str, rules: &[Rule]) -> Result<(), String> {
        let who = self.who(clients);
        for run in convert_rules(rules, self.mount)?.chunk_by(|a, b| (a.allow, a.action) == (b.allow, b.action)) {
            let verdict = if run[0].allow { "allow" } else { "deny" };
            let action = match run[0].action {
                Action::Pub => "publish",
                Action::Sub => "subscribe",
                Action::PubSub => "pubsub",
                Action::Receive => "receive",
            };
            let topics: Vec<String> = run.iter().map(|rule| quoted(&rule.topic)).collect();
            self.text.push_str(&format!("{{{verdict}, {who}, {action}, [{}]}}.\n", topics.join(", ")));
        }
        Ok(())
    }

    fn who(&self, clients: &str) -> String {
        match &self.zones {
            None => clients.to_owned(),
            Some(zones) if clients == "all" => zones.clone(),
            Some(zones) => format!("{{'and', [{zones}, {clients}]}}"),
        }
    }
}

fn quoted(text: &str) -> String {
    Term::Text(text.to_owned()).to_string()
}
