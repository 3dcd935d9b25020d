//! The warning for an operator who moves users to another tenant. Their client ids and topics change, and nothing follows them.

use auth::Kind;
use integration::definition::Rule;
use node::Node;
use platform::Clock;

use crate::rule_engine::records::Definition;

const SYSTEM_TOPICS_MAX: usize = 1_000;

/// Describes what stays with the former owner of the users: a tenant, or `None`.
pub fn left_behind(node: &Node, former: Option<&str>) -> String {
    let lists = node.access_control().lists();
    let stays = |kind: Kind, name: &str| {
        kind != Kind::All && mqtt::tenant::of(name) == former && (former.is_some() || kind == Kind::ClientId)
    };
    let bans = lists.bans(Clock::epoch_secs()).iter().filter(|(kind, name, _)| stays(*kind, name)).count();
    let acl = lists.all_acl_entries().iter().filter(|(kind, name, _)| stays(*kind, name)).count();
    let tenants = Vec::from_iter(lists.tenants().map(|(name, _)| name.clone()));
    drop(lists);
    let of_tenant = |name: &str| node.retained().total_of(name).messages;
    let in_tenants = || tenants.iter().map(|name| of_tenant(name)).sum();
    let of_system = node.retained().messages_after(Some("$SYS/"), SYSTEM_TOPICS_MAX);
    let all = node
        .retained()
        .len()
        .saturating_sub(of_system.iter().filter(|it| it.view().topic.starts_with("$SYS/")).count())
        as u64;
    let retained = former.map_or_else(|| all.saturating_sub(in_tenants()), of_tenant);
    let rules = node.records(Rule::KIND).all().len();
    let place = former.map_or("outside the tenants".to_owned(), |name| format!("in the tenant {name}"));
    format!(
        "Only the login moves. Its sessions with their queues stay {place}, and so do {bans} bans, {acl} ACL rules and {retained} \
         retained messages there, which are NOT IN EFFECT for it any more. Rules see its topics with another prefix; there are {rules}. \
         See \"Move a fleet\" in the guide to tenants."
    )
}
