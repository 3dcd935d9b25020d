//! The file of the dynamic security plugin. The roles and groups of each client become one list of rules.

mod fallback;
mod file;

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use auth::{Action, User};
use mqtt::Epoch;
use mqtt::topic::has_wildcard;

use super::password_file::{Users, convert_hash};
use super::rule::{Acl, Placeholders, Rule, is_valid_filter};
use crate::budget::Budget;
use crate::conversion::{Conversion, Place};
use crate::version::Version;
use file::{Client, Defaults, File, Group, Role, RoleUse};

/// Maximum size of the rules of all clients together. Each client gets a copy of the rules of its roles.
const RULE_BYTES_MAX: usize = 512 << 20;
/// The approximate size of a stored rule, without its topic and its user's name.
const RULE_OVERHEAD_BYTES: usize = 100;
/// No default grants the topics that begin with this text.
const CONTROL: &str = "$CONTROL";

/// The clients that the plugin does not admit, by their names. They still restrict the users of a password file.
pub(super) type WithoutLogin = BTreeMap<String, NoLogin>;

pub(super) enum NoLogin {
    Disabled,
    NoPassword { client_id: Option<String> },
}

/// Returns the limit for the rules of all files of dynamic security.
pub(super) fn rule_budget() -> Budget {
    Budget::new(RULE_BYTES_MAX, "the rules need more than 512 MB if each client has its own")
}

/// `fallback` is the ACL file that Mosquitto asks after the plugin.
pub(super) fn read(
    place: &Place,
    text: &str,
    fallback: Option<&Acl>,
    version: Version,
    now: Epoch,
    budget: &Budget,
    out: &mut Conversion,
) -> ((Users, WithoutLogin), Acl) {
    let converted = File::parse(text).map_err(|(line, cause)| (Place { line: Some(line), ..place.clone() }, cause));
    let converted = converted.and_then(|mut file| {
        // An ACL file grants each SUBSCRIBE and UNSUBSCRIBE that reaches it.
        file.defaults.subscribe |= fallback.is_some();
        file.defaults.unsubscribe |= fallback.is_some();
        let both = read_users(&file, place, now, out)
            .and_then(|users| Ok((users, read_acl(&file, fallback, version, budget, place, out)?)));
        both.map_err(|cause| (place.clone(), cause))
    });
    converted.unwrap_or_else(|(place, cause)| {
        out.refuse(&place, cause);
        Default::default()
    })
}

fn read_users(file: &File, place: &Place, now: Epoch, out: &mut Conversion) -> Result<(Users, WithoutLogin), String> {
    let (mut users, mut others) = (Users::new(), WithoutLogin::new());
    for client in by_name(&file.clients, "client", |client| &client.username)?.into_values() {
        let name = &client.username;
        match encoded_password(client) {
            _ if client.disabled => {
                others.insert(name.clone(), NoLogin::Disabled);
                out.note(place, format!("the client {name:?} is disabled, so only its rules are taken"));
            }
            None => {
                others.insert(name.clone(), NoLogin::NoPassword { client_id: client.clientid.clone() });
                out.note(place, format!("the client {name:?} has no password, so only its rules are taken"));
            }
            Some(hash) => {
                let hash = convert_hash(&hash).map_err(|cause| format!("the client {name:?}: {cause}"))?;
                users.insert(name.clone(), User { client_id: client.clientid.clone(), ..User::new(hash, now.0) });
            }
        }
    }
    Ok((users, others))
}

fn encoded_password(client: &Client) -> Option<String> {
    let of_parts =
        || Some(format!("$7${}${}${}", client.iterations?, client.salt.as_ref()?, client.password.as_ref()?));
    client.encoded_password.clone().or_else(of_parts)
}

fn read_acl(
    file: &File,
    fallback: Option<&Acl>,
    version: Version,
    budget: &Budget,
    place: &Place,
    out: &mut Conversion,
) -> Result<Acl, String> {
    let copied = fallback.into_iter().flat_map(Acl::lists).flatten();
    budget.spend(copied.map(|rule| 2 * (rule.filter.len() + RULE_OVERHEAD_BYTES)).sum())?;
    budget.spend(fallback.into_iter().flat_map(|acl| acl.users.keys()).map(String::len).sum())?;
    let roles = Roles::new(file, fallback, version, budget)?;
    check_unsubscribing(file)?;
    let groups = by_name(&file.groups, "group", |group| &group.groupname)?;
    let memberships = memberships(&groups);
    let mut acl = Acl { checks_subscriptions: true, has_shared_subscriptions: roles.allows_sharing, ..Acl::default() };
    for Client { username, roles: own, .. } in &file.clients {
        let of_groups = memberships.get(username.as_str()).into_iter().flatten().map(|(_, group)| &group.roles[..]);
        let rules = roles.flatten([&own[..]].into_iter().chain(of_groups))?;
        budget.spend(rules.len().saturating_mul(username.len()))?;
        if !rules.is_empty() {
            acl.users.insert(username.clone(), rules);
        }
    }
    let anonymous = file.anonymous_group.as_deref().and_then(|name| groups.get(name));
    acl.anonymous = roles.flatten(anonymous.map(|group| &group.roles[..]).into_iter())?;
    note_differences(file, &roles, place, out);
    if let Some(behind) = fallback {
        fallback::append(&mut acl, behind, &roles.roots);
        let text = "the ACL file decides what no role decides and no default grants, as in Mosquitto. So a client may subscribe \
                    to each filter that no role denies";
        out.note(place, text);
        if acl.checks_subscriptions && !acl.patterns.is_empty() {
            out.note(place, "a client with + or # in its id or user name cannot subscribe, unlike in Mosquitto");
        }
    }
    Ok(acl)
}

/// Returns the groups of each user: the highest priority first, and equal ones by their names.
fn memberships<'a>(groups: &BTreeMap<&str, &'a Group>) -> BTreeMap<&'a str, Vec<(i64, &'a Group)>> {
    let mut all = BTreeMap::<&str, Vec<(i64, &Group)>>::new();
    for group in groups.values().copied() {
        for member in &group.clients {
            let of_user = all.entry(&member.username).or_default();
            if of_user.last().is_none_or(|(_, last)| last.groupname != group.groupname) {
                of_user.push((member.priority, group));
            }
        }
    }
    for of_user in all.values_mut() {
        of_user.sort_by_key(|(priority, _)| Reverse(*priority));
    }
    all
}

/// Refuses a repeated name, as the versions of Mosquitto choose different entries then.
fn by_name<'a, T>(items: &'a [T], kind: &str, name: fn(&T) -> &String) -> Result<BTreeMap<&'a str, &'a T>, String> {
    let mut all = BTreeMap::new();
    for item in items {
        if !auth::is_valid_name(name(item)) || all.insert(name(item).as_str(), item).is_some() {
            return Err(format!("the name of the {kind} {:?} is invalid or is there twice", name(item)));
        }
    }
    Ok(all)
}

/// Refuses a file that keeps a subscriber from unsubscribing, because our ACL has no such rule.
fn check_unsubscribing(file: &File) -> Result<(), String> {
    let has_entry = |role: &&Role, kind: &str, allow: bool| {
        role.acls.iter().any(|entry| entry.allow == allow && entry.acltype.to_ascii_lowercase().starts_with(kind))
    };
    let has_subscribers = file.defaults.subscribe || file.roles.iter().any(|role| has_entry(&role, "subscribe", true));
    let remedy = match file.roles.iter().find(|role| has_entry(role, "unsubscribe", false)) {
        Some(role) => format!("remove that denial from the role {:?}", role.rolename),
        None if has_subscribers && !file.defaults.unsubscribe => "set \"unsubscribe\": true in defaultACLAccess".into(),
        None => return Ok(()),
    };
    Err(format!(
        "the file denies UNSUBSCRIBE, but here a client may always end its subscriptions. To accept that, {remedy}"
    ))
}

fn note_differences(file: &File, roles: &Roles<'_>, place: &Place, out: &mut Conversion) {
    let entries = || file.roles.iter().flat_map(|role| &role.acls);
    let has_shared_rights = entries().any(|it| is_shared(&it.topic) && it.acltype.to_lowercase().starts_with("sub"));
    let has_placeholders = entries().any(|it| Placeholders::WholeLevels.mark(&it.topic) != it.topic);
    let has_first_wildcard = entries()
        .any(|it| it.allow && it.acltype.eq_ignore_ascii_case("subscribePattern") && it.topic.starts_with(['#', '+']));
    let notes = [
        (true, "groups and roles become the rules of each user; `emqx_ctl users` and `acl` replace `mosquitto_ctrl`"),
        (roles.allows_sharing, "a shared subscription needs the right to its filter, without $share/GROUP"),
        (has_shared_rights, "the rights to $share/… are left out, as they would also allow the plain filters"),
        (
            !roles.allows_sharing,
            "shared subscriptions are off, as the right to them cannot be given to some clients only; with \
             mqtt.shared_subscription = true, each client may share the filters that it may subscribe to",
        ),
        (
            file.defaults.send || file.defaults.subscribe,
            "the defaults cover only the $ topics that a role names, and $SYS",
        ),
        (
            has_placeholders && roles.version != Version::Since2_1,
            "the file is of Mosquitto 2.0, where %c and %u are only text, so they grant nothing here either. If 2.1 \
             ran last, add --from-version 2.1",
        ),
        (
            has_first_wildcard && roles.version == Version::Unknown,
            "a subscribePattern that begins with a wildcard grants no $ topics such as $SYS, as in Mosquitto 2.1. If 2.0 \
             ran last, add --from-version 2.0",
        ),
    ];
    notes.into_iter().filter(|(applies, _)| *applies).for_each(|(_, text)| out.note(place, text));
}

/// The roles of a file, as our rules.
struct Roles<'a> {
    by_name: BTreeMap<&'a str, RoleRules>,
    defaults: &'a Defaults,
    /// The first levels of the `$` topics that the file knows. A wildcard does not cover them, so each needs its own rule.
    roots: BTreeSet<&'a str>,
    /// True if every client may join shared subscriptions. Our rules cannot grant that to some clients only.
    allows_sharing: bool,
    /// True if an ACL file decides in place of a default that denies.
    has_fallback: bool,
    budget: &'a Budget,
    version: Version,
}

/// The rules of a role, in the order in which they count.
struct RoleRules {
    rules: Vec<Rule>,
    allows_wildcards: bool,
}

impl<'a> Roles<'a> {
    fn new(
        file: &'a File,
        fallback: Option<&'a Acl>,
        version: Version,
        budget: &'a Budget,
    ) -> Result<Roles<'a>, String> {
        let topics = file.roles.iter().flat_map(|role| &role.acls).map(|entry| entry.topic.as_str());
        let behind = fallback.into_iter().flat_map(Acl::lists).flatten().filter(|it| !it.first_level().contains('\0'));
        let topics = topics.chain(behind.map(|rule| rule.filter.as_str()));
        let first_levels = topics.filter(|topic| !is_shared(topic)).filter_map(|topic| topic.split('/').next());
        let roots = first_levels.filter(|level| level.starts_with('$')).chain(["$SYS"]).collect();
        let (defaults, version) = (&file.defaults, if file.is_of_2_1() { Version::Since2_1 } else { version });
        let mut roles = Roles {
            by_name: BTreeMap::new(),
            defaults,
            roots,
            allows_sharing: defaults.subscribe,
            has_fallback: fallback.is_some(),
            budget,
            version,
        };
        for (name, role) in by_name(&file.roles, "role", |role| &role.rolename)? {
            let rules = roles.convert(role).map_err(|cause| format!("the role {name:?}: {cause}"))?;
            roles.by_name.insert(name, RoleRules { rules, allows_wildcards: role.allowwildcardsubs });
        }
        Ok(roles)
    }

    fn convert(&mut self, role: &Role) -> Result<Vec<Rule>, String> {
        let (mut entries, mut seen) = (Vec::new(), BTreeMap::new());
        for entry in &role.acls {
            let (kind, topic) = (entry.acltype.to_ascii_lowercase(), entry.topic.as_str());
            if !is_valid_filter(topic) {
                return Err(format!("{topic:?} is no valid filter"));
            }
            let (action, is_literal) = match kind.as_str() {
                "publishclientsend" => (Action::Pub, false),
                "publishclientreceive" => (Action::Receive, false),
                "subscribeliteral" => (Action::Sub, true),
                "subscribepattern" => (Action::Sub, false),
                "unsubscribeliteral" | "unsubscribepattern" => continue,
                _ => return Err(format!("the acltype {:?} is unknown", entry.acltype)),
            };
            let meaning = (entry.allow, entry.priority);
            if *seen.entry((kind, topic)).or_insert(meaning) != meaning {
                return Err(format!("{topic:?} has two rules of one type"));
            }
            entries.push((entry.priority, Rule { is_literal, ..Rule::new(topic, action, entry.allow) }));
        }
        // A literal subscription comes before all patterns of its role, whatever their priorities are.
        entries.sort_by_key(|(priority, rule)| (!rule.is_literal, Reverse(*priority)));
        let mut rules = Vec::new();
        for (_, rule) in entries {
            if rule.action == Action::Sub && is_shared(&rule.filter) {
                if !rule.allow {
                    return Err(format!("{:?} cannot be denied here, as only its filter is checked", rule.filter));
                }
                continue;
            }
            let marked = Rule { filter: Placeholders::WholeLevels.mark(&rule.filter), ..rule.clone() };
            match rule {
                _ if rule.is_literal => rules.push(rule),
                _ if self.version == Version::Since2_1 => rules.push(marked),
                _ if self.version == Version::Unknown && rule.allow => {
                    rules.extend((!marked.has_placeholder()).then_some(rule));
                }
                _ => {
                    // Mosquitto 2.1 may run with a file of 2.0 that it has not saved yet, and then fills in the names.
                    rules.extend((!rule.allow && marked.has_placeholder()).then_some(marked));
                    rules.extend(self.rules_of_2_0(rule)?);
                }
            }
        }
        Ok(rules.into_iter().flat_map(Rule::without_reserved_topics).collect())
    }

    /// In Mosquitto 2.0 the first wildcard of a `subscribePattern` also covers `$` topics.
    fn rules_of_2_0(&mut self, rule: Rule) -> Result<Vec<Rule>, &'static str> {
        let rest = match rule.filter.split_at_checked(1) {
            Some(("#", _)) if rule.action == Action::Sub => "/#",
            Some(("+", rest)) if rule.action == Action::Sub => rest,
            _ => return Ok(vec![rule]),
        };
        self.allows_sharing &= rule.allow;
        self.budget.spend(self.roots.iter().map(|root| root.len() + rest.len() + RULE_OVERHEAD_BYTES).sum())?;
        let for_roots = self.roots.iter().map(|root| Rule::new(format!("{root}{rest}"), Action::Sub, rule.allow));
        Ok(for_roots.chain([rule.clone()]).collect())
    }

    /// Returns all rules of a client, from its own roles and those of each group.
    fn flatten<'b>(&self, lists: impl Iterator<Item = &'b [RoleUse]>) -> Result<Vec<Rule>, String> {
        let (mut names, mut seen) = (Vec::new(), BTreeSet::new());
        for list in lists {
            self.budget.spend(list.iter().map(|role| role.rolename.len() + RULE_OVERHEAD_BYTES).sum())?;
            let mut new: Vec<&RoleUse> = list.iter().filter(|role| seen.insert(&role.rolename)).collect();
            new.sort_by_key(|role| (Reverse(role.priority), &role.rolename));
            names.extend(new.into_iter().map(|role| role.rolename.as_str()));
        }
        let roles: Vec<_> = names.into_iter().filter_map(|name| Some((name, self.by_name.get(name)?))).collect();
        let filters = roles.iter().flat_map(|(_, role)| &role.rules).map(|rule| rule.filter.as_str());
        let defaults =
            [self.defaults.send, self.defaults.receive, self.defaults.subscribe].into_iter().filter(|it| *it);
        let filters = filters.chain(defaults.flat_map(|_| self.roots.iter().copied().chain(["#"])));
        self.budget.spend(filters.map(|filter| filter.len() + RULE_OVERHEAD_BYTES).sum())?;
        let with_action =
            |action| roles.iter().flat_map(|(_, role)| &role.rules).filter(move |rule| rule.action == action).cloned();
        let subscribe = self.subscription_rules(&roles)?;
        let mut rules: Vec<Rule> = with_action(Action::Pub).collect();
        rules.extend(self.default_grants(Action::Pub, self.defaults.send).flat_map(Rule::without_reserved_topics));
        rules.extend(with_action(Action::Receive));
        rules.extend(self.default_grants(Action::Receive, self.defaults.receive));
        if self.has_fallback {
            rules.extend(subscribe);
            return Ok(rules);
        }
        // Our rules for subscriptions also apply at delivery, so a message that the default denies must not reach them.
        let root = |rule: &Rule| match rule.first_level() {
            root if root.starts_with('$') => format!("{root}/#"),
            _ => "#".to_owned(),
        };
        let exposed: BTreeSet<String> = subscribe.iter().filter(|rule| rule.allow).map(root).collect();
        let is_denied = |filter: &String| !self.defaults.receive || filter.starts_with(CONTROL);
        rules.extend(exposed.into_iter().filter(is_denied).map(|filter| Rule::new(filter, Action::Receive, false)));
        rules.extend(subscribe);
        rules.truncate(rules.iter().rposition(|rule| rule.allow).map_or(0, |last| last + 1));
        Ok(rules)
    }

    fn subscription_rules(&self, roles: &[(&str, &RoleRules)]) -> Result<Vec<Rule>, String> {
        let (mut rules, mut strict_role) = (Vec::new(), None);
        let mut add = |rule: Rule, strict_role: Option<&str>| {
            match strict_role.filter(|_| rule.allow && has_wildcard(&rule.filter)) {
                None => rules.push(rule),
                Some(_) if rule.is_literal => {}
                Some(name) => {
                    return Err(format!(
                        "the role {name:?} has allowwildcardsubs = false, and a wildcard or the default then grants \
                         subscriptions; no rule here grants only those without wildcards"
                    ));
                }
            }
            Ok(())
        };
        for (name, role) in roles {
            strict_role = strict_role.or((!role.allows_wildcards).then_some(*name));
            for rule in role.rules.iter().filter(|rule| rule.action == Action::Sub) {
                add(rule.clone(), strict_role)?;
            }
        }
        for rule in self.default_grants(Action::Sub, self.defaults.subscribe) {
            add(rule, strict_role)?;
        }
        Ok(rules)
    }

    fn default_grants(&self, action: Action, is_allowed: bool) -> impl Iterator<Item = Rule> {
        let roots = self.roots.iter().filter(|root| !root.starts_with(CONTROL)).map(|root| format!("{root}/#"));
        let filters = is_allowed.then(|| roots.chain(["#".to_owned()])).into_iter().flatten();
        filters.map(move |filter| Rule::new(filter, action, true))
    }
}

fn is_shared(filter: &str) -> bool {
    filter.starts_with("$share/")
}
