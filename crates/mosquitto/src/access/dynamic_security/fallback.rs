//! An ACL file behind dynamic security. The plugin passes on what no role decides and no default grants, and all unknown users.

use std::collections::BTreeSet;

use auth::Action;

use crate::access::rule::{Acl, Clients, Rule};

/// Adds the rules of `file` behind those of the plugin. `roots` are the first levels of the `$` topics of both.
pub(super) fn append(acl: &mut Acl, file: &Acl, roots: &BTreeSet<&str>) {
    let users = acl.users.iter_mut().map(|(name, rules)| (Clients::User(name.clone()), rules));
    for (clients, rules) in users.chain([(Clients::Anonymous, &mut acl.anonymous)]) {
        let mut subscribe: Vec<Rule> = rules.extract_if(.., |rule| rule.action == Action::Sub).collect();
        // The file grants each subscription, so a grant counts only in front of a denial.
        if let Some(denial) = subscribe.iter().rposition(|rule| !rule.allow) {
            subscribe.truncate(denial + 1);
            acl.last.push((clients, subscribe));
        }
    }
    for (name, rules) in &file.users {
        acl.users.entry(name.clone()).or_default().extend(about_messages(rules));
    }
    acl.anonymous.extend(about_messages(&file.anonymous));
    acl.patterns.extend(about_messages(&file.patterns));
    acl.checks_subscriptions = !acl.last.is_empty();
    if acl.checks_subscriptions {
        let everything = |action, allow| {
            let filters = roots.iter().map(|root| format!("{root}/#")).chain(["#".to_owned()]);
            (Clients::All, filters.map(|filter| Rule::new(filter, action, allow)).collect::<Vec<_>>())
        };
        acl.last.insert(0, everything(Action::Receive, false));
        acl.last.push(everything(Action::Sub, true));
    }
}

/// Returns the rules of an ACL file in a form that decides about no SUBSCRIBE.
fn about_messages(rules: &[Rule]) -> impl Iterator<Item = Rule> {
    rules.iter().flat_map(|rule| {
        let actions = rule.action.single_actions().iter();
        actions.map(|&it| Rule { action: if it == Action::Sub { Action::Receive } else { it }, ..rule.clone() })
    })
}
