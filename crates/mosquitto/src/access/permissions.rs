//! Our ACL lists and our ACL file.
//!
//! A list belongs to a user name on all listeners, so it has only rules that are right on all of them. The other rules are in the
//! file, each for the zones of its listeners. No rule there matches everything, so that later rules and back ends count.

use std::collections::{BTreeMap, BTreeSet};

use auth::{AclList, AclRule, Action, Kind};
use config::erlang_term::Term;
use emqx4::Record;
use mqtt::Epoch;

use super::providers::Providers;
use super::rule::{Acl, BRIDGE_STATE, Clients, Rule};
use crate::conf::Conf;
use crate::conversion::{Conversion, NewFile};

/// The path of the ACL file below `etc/`.
pub(super) const FILE: &str = "imported_acl.conf";
const HEAD: &str = "%% The access rules that `emqx import-mosquitto` has written. The first rule that matches decides, or else acl_nomatch.\n\
                    %% The rules of single users may be in front of these: see `emqx_ctl acl`.\n";
const HAS_WILDCARD: &str = r#"{'or', [{user, {re, "[+#]"}}, {client, {re, "[+#]"}}]}"#;

/// Maximum number of rules, each counted once for each mount point of its listeners.
const RULES_MAX: usize = 10_000_000;
/// Maximum size of our ACL file. Each line repeats the names of its user and its zones.
const TEXT_BYTES_MAX: usize = 256 << 20;

/// The index of a provider with an ACL, and a mount point. Listeners with the same policy share their rules.
type Policy<'a> = (Option<usize>, &'a str);

pub(super) fn convert(conf: &Conf, providers: &Providers, now: Epoch, out: &mut Conversion) {
    let policies = zones_by_policy(conf, providers, out);
    let of_node = policy_of_node(conf, providers, &policies, out);
    let acls = policies.keys().filter(|(acl, _)| acl.is_some()).count();
    let used = policies.keys().filter_map(|(index, _)| providers.all[(*index)?].acl.as_ref());
    let mut lists = used.flat_map(Acl::lists);
    if lists.try_fold(RULES_MAX, |left, rules| left.checked_sub(rules.len())).is_none() {
        out.refuse(&conf.place, "the ACLs have more than 10,000,000 rules if each mount point has its own");
    }
    if !out.faults.is_empty() {
        return;
    }
    let mut text = HEAD.to_owned();
    for (policy @ (index, mount), zones) in &policies {
        let acl = index.and_then(|index| providers.all[index].acl.as_ref());
        zones.iter().for_each(|zone| set_checks(zone, acl, out));
        let is_of_node = of_node == Some(*policy);
        let (matcher, further) = if is_of_node {
            let others = policies.iter().filter(|(other, _)| *other != policy).flat_map(|(_, zones)| zones);
            (zone_matcher(others).map(|others| format!("{{'not', {others}}}")), ", and all that are added")
        } else {
            (zone_matcher(zones.iter()), "")
        };
        text.push_str(&format!("\n%% Zones: {}{further}\n", zones.join(", ")));
        let mut section = Section { text: &mut text, zones: matcher, mount };
        let (Some(index), Some(acl)) = (index, acl) else {
            section.protect_sys_topics();
            continue;
        };
        let users = acl.users.iter().try_for_each(|(name, rules)| {
            // A grant changes nothing on a listener without an ACL.
            if is_of_node && acls == 1 && (policies.len() == 1 || rules.iter().all(|rule| rule.allow)) {
                convert_rules(rules, mount).map(|rules| add_list(name, rules, now, out))
            } else {
                section.add(&format!("{{user, {}}}", quoted(name)), rules)
            }
        });
        if let Err(cause) = users.and_then(|()| section.add_general_rules(acl)) {
            out.refuse(&providers.all[*index].file, cause);
        }
    }
    out.files.insert(FILE.to_owned(), NewFile { bytes: text.into_bytes(), is_secret: false });
    out.set("acl_file", format!("etc/{FILE}"), None);
    if acls > 0 {
        // A back end in front of the file would deny each delivery that the file allows (decisions/access.md#the-acl-at-delivery).
        out.set("acl_order", "mnesia, file", None);
    }
}

fn set_checks(zone: &str, acl: Option<&Acl>, out: &mut Conversion) {
    let mut set = |name: &str, value: &str| out.set(format!("zone.{zone}.{name}"), value, None);
    let Some(acl) = acl else { return set("acl_nomatch", "allow") };
    set("acl_nomatch", "deny");
    // Mosquitto acknowledges a denied message.
    set("acl_deny_action", "ignore");
    set("acl_read_check", if acl.checks_subscriptions { "both" } else { "delivery" });
    if !acl.has_shared_subscriptions {
        set("shared_subscription", "false");
    }
}

/// Returns the policy for listeners and gateways that are added later: the ACL of the users who can log in there. `None` if
/// several ACLs could be meant.
fn policy_of_node<'a>(
    conf: &Conf,
    providers: &Providers,
    policies: &BTreeMap<Policy<'a>, Vec<&str>>,
    out: &mut Conversion,
) -> Option<Policy<'a>> {
    let mounts = conf.listeners.iter().map(|it| it.options.last("mount_point").map(|line| &line.value));
    // Rules that have lost a mount point are right only below it. The node has one only if all listeners share it.
    let has_one_mount = mounts.collect::<BTreeSet<_>>().len() == 1;
    let main_users = providers.main_users();
    let of_main_users = providers.of_listeners.iter().filter(|choice| choice.users == main_users);
    let their_acls: Vec<usize> = of_main_users.filter_map(|choice| choice.acl).collect();
    let fits = |(acl, mount): &Policy<'_>| match acl {
        Some(acl) => (their_acls.is_empty() || their_acls.contains(acl)) && (has_one_mount || mount.is_empty()),
        None => policies.len() == 1,
    };
    if let [only] = policies.keys().copied().filter(fits).collect::<Vec<_>>()[..] {
        return Some(only);
    }
    let text = "the listeners have different rules, so a listener or gateway that you add denies all topics until you give it \
                the zone of an imported listener";
    out.note(&conf.place, text);
    None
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

/// Returns the WHO for the clients of some zones; `None` if there are none.
fn zone_matcher<'a>(zones: impl Iterator<Item = &'a &'a str>) -> Option<String> {
    let mut each: Vec<String> = zones.map(|zone| format!("{{zone, {}}}", quoted(zone))).collect();
    if each.len() > 1 { Some(format!("{{'or', [{}]}}", each.join(", "))) } else { each.pop() }
}

fn add_list(name: &str, rules: Vec<AclRule>, now: Epoch, out: &mut Conversion) {
    if !rules.is_empty() {
        out.data.more_records.push(Record::of_acl_list(Kind::Username, name, &AclList::new(rules, now.0)));
    }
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
    fn protect_sys_topics(&mut self) {
        let who = self.who("all");
        self.text.push_str(&format!(
            "{{allow, {who}, publish, [\"{BRIDGE_STATE}\"]}}.\n{{deny, {who}, publish, [\"$SYS/#\"]}}.\n"
        ));
    }

    fn add_general_rules(&mut self, acl: &Acl) -> Result<(), String> {
        self.add("anonymous", &acl.anonymous)?;
        if !acl.patterns.is_empty() {
            self.text.push_str(&format!("{{deny, {}}}.\n", self.who(HAS_WILDCARD)));
        }
        self.add("all", &acl.patterns)?;
        acl.last.iter().try_for_each(|(clients, rules)| match clients {
            Clients::All => self.add("all", rules),
            Clients::Anonymous => self.add("anonymous", rules),
            Clients::User(name) => self.add(&format!("{{user, {}}}", quoted(name)), rules),
        })
    }

    fn add(&mut self, clients: &str, rules: &[Rule]) -> Result<(), String> {
        for run in convert_rules(rules, self.mount)?.chunk_by(|a, b| (a.allow, a.action) == (b.allow, b.action)) {
            if self.text.len() > TEXT_BYTES_MAX {
                return Err(format!("the converted rules are larger than {} MB", TEXT_BYTES_MAX >> 20));
            }
            let who = self.who(clients);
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
