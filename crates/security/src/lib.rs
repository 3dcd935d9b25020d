//! The effective access policy of each port of a node, and its weaknesses (decisions/access.md#the-security-report).
//!
//! `emqx_ctl security`, the dashboard, `check_conf`, the doctor, the alarms and the answers to changes all read [`examine`].
#![forbid(unsafe_code)]

mod changes;
mod findings;
mod open_ports;
mod ports;
mod report;
mod secrets;
#[cfg(test)]
mod tests;
mod unverified;

use auth::{AccessControl, AccountKind, Sources};
use config::Settings;

pub use changes::{StoredChange, hidden_passwords, overridden_setting, unused_change};
pub use report::{Acl, Cause, Finding, Login, Port, Report, Service};
pub use secrets::unfinished_upgrade;
pub use unverified::unverified_resource;

/// The password of the accounts that EMQ X ships.
pub const PUBLIC_PASSWORD: &str = "public";

/// All that decides about access to a node.
#[derive(Clone, Copy)]
pub struct Setup<'a> {
    pub settings: &'a Settings,
    pub sources: &'a Sources,
    /// The accounts that have [`PUBLIC_PASSWORD`].
    pub public_accounts: &'a [(AccountKind, String)],
    /// The digest that the ACL file had when an edited text replaced it.
    pub replaced_acl_digest: Option<&'a str>,
}

/// Computes the policy of each port, and the findings. This reads files, and may compare a password.
pub fn examine(setup: Setup<'_>) -> Report {
    let clients = ports::of_clients(setup);
    let others = ports::of_operators_and_peers(setup.settings);
    let mut findings = [secrets::findings(setup), open_ports::findings(setup.settings, &clients)].concat();
    findings.extend(findings::of_ports(setup, &clients, &others));
    findings.extend(unverified::findings(setup.settings));
    findings.sort_by_key(|finding| finding.alarm.is_none());
    Report {
        node: setup.settings.node.name.clone(),
        has_edited_acl: setup.sources.edited_rules().is_some(),
        ports: clients.into_iter().map(|(_, port)| port).chain(others).collect(),
        findings,
    }
}

/// Examines a configuration as if the node had stored no users, accounts or rules.
///
/// # Errors
/// A source cannot be opened, so the node would not start.
pub fn examine_files(settings: &Settings) -> Result<Report, String> {
    let access =
        AccessControl::open(settings, Default::default(), Default::default(), auth::open_back_ends(settings)?)?;
    let management = &settings.management;
    let application = Some((AccountKind::Application, &management.first_application));
    let accounts =
        [Some((AccountKind::User, &management.first_user)), application.filter(|_| management.has_first_application)];
    let public = accounts.into_iter().flatten().filter(|(_, account)| account.password.reveal() == PUBLIC_PASSWORD);
    let public_accounts = &Vec::from_iter(public.map(|(kind, account)| (kind, account.name.clone())));
    Ok(examine(Setup { settings, sources: &access.sources(), public_accounts, replaced_acl_digest: None }))
}
