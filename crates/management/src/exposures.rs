//! The security report of this node, and the alarms and warnings from it (decisions/access.md#the-security-report). The node stays ready with any of them.

use std::sync::Arc;
use std::time::Duration;

use auth::{AccountKind, Sources, passwords};
use config::Settings;
use node::{AlarmKind, Node};
use platform::Clock;
use security::{Finding, PUBLIC_PASSWORD, Report, Setup};
use serde_json::json;

use crate::Admin;
use crate::refusal::run_blocking;

/// Interval between two checks whether the sources of authentication and ACL were replaced.
const SOURCES_CHECK_EVERY: Duration = Duration::from_secs(2);
/// Maximum number of accounts whose slow hashes a report compares with the default password.
const SLOW_HASHES_MAX: usize = 32;

/// The settings and sources of a node, as they are or as a change would leave them.
pub struct Snapshot {
    pub settings: Arc<Settings>,
    pub sources: Arc<Sources>,
    pub replaced_acl_digest: Option<String>,
}

impl Snapshot {
    pub fn of(node: &Node) -> Snapshot {
        let (settings, sources) = (node.settings(), node.access_control().sources());
        Snapshot { settings, sources, replaced_acl_digest: node.replaced_acl_digest() }
    }

    fn setup(&self) -> Setup<'_> {
        let (settings, sources) = (&*self.settings, &*self.sources);
        Setup { settings, sources, public_accounts: &[], replaced_acl_digest: self.replaced_acl_digest.as_deref() }
    }

    /// Returns the findings, except for those about accounts, which take long.
    pub async fn findings(self) -> Vec<Finding> {
        run_blocking(move || security::examine(self.setup()).findings).await.unwrap_or_default()
    }

    /// Returns the warnings for a change of these keys: new mistakes, and values and files that are not in effect.
    pub async fn warnings_since(self, before: Snapshot, keys: Vec<String>, has_read_files: bool) -> Vec<String> {
        let compare = move || {
            let known = security::examine(before.setup()).findings;
            let is_told = |finding: &&Finding| match finding.id.as_str() {
                "hidden_file" if has_read_files => true,
                id => (finding.alarm.is_some() || id == "unused_source") && !known.contains(finding),
            };
            let overridden = keys.iter().flat_map(|key| security::overridden_setting(self.setup(), key));
            security::examine(self.setup())
                .findings
                .iter()
                .filter(is_told)
                .map(Finding::to_string)
                .chain(overridden)
                .collect()
        };
        run_blocking(compare).await.unwrap_or_default()
    }
}

/// Returns the whole report; `None` if the node stops.
pub async fn report(admin: &Admin) -> Option<Report> {
    let (snapshot, now) = (Snapshot::of(&admin.node), Clock::epoch_secs());
    let of_kind = |kind| admin.accounts.list(kind).into_iter().map(move |(name, account)| (kind, name, account));
    let mut accounts: Vec<_> = of_kind(AccountKind::User).chain(of_kind(AccountKind::Application)).collect();
    accounts.retain(|(.., account)| account.may_log_in(now));
    let management = &snapshot.settings.management;
    accounts
        .sort_by_key(|(_, name, _)| ![&management.first_user.name, &management.first_application.name].contains(&name));
    let hidden = crate::access::users::configured::with_hidden_passwords(&admin.node, &snapshot.settings, &[]).await;
    let examine = move || {
        let (fast, slow): (Vec<_>, Vec<_>) = accounts.into_iter().partition(|(.., it)| passwords::is_fast(&it.hash));
        let compared = fast.into_iter().chain(slow.into_iter().take(SLOW_HASHES_MAX));
        let public = compared.filter(|(.., account)| passwords::verify(&account.hash, PUBLIC_PASSWORD.as_bytes()));
        let public_accounts = &Vec::from_iter(public.map(|(kind, name, _)| (kind, name)));
        security::examine(Setup { public_accounts, ..snapshot.setup() })
    };
    let mut report = run_blocking(examine).await.ok()?;
    report.findings.extend(security::hidden_passwords(&hidden));
    report.findings.extend(admin.node.lacks_cluster_secret().then(security::unfinished_upgrade));
    let resources = admin.rules.lock().await.ok()?.resources.all();
    let unverified = resources.iter().filter(|it| integration::environment::verifies_server(&it.config) == Some(false));
    report.findings.extend(unverified.map(|it| security::unverified_resource(&it.id)));
    Some(report)
}

/// Updates the alarms whenever settings or sources change. An alarm that an operator has cleared returns only with another text.
pub async fn maintain_alarms(node: Arc<Node>) {
    let (mut settings, mut before) = (node.live_settings(), Vec::<(String, String)>::new());
    loop {
        settings.mark_unchanged();
        let snapshot = Snapshot::of(&node);
        let (examined, digest) = (Arc::downgrade(&snapshot.sources), snapshot.replaced_acl_digest.clone());
        let findings = snapshot.findings().await;
        let cause_of = |it: &Finding| Some(it.alarm.as_ref()?.trim_start_matches(Finding::ALARM).to_owned());
        let now: Vec<_> = findings.iter().filter_map(|it| Some((cause_of(it)?, it.to_string()))).collect();
        for (ended, _) in before.iter().filter(|(old, _)| now.iter().all(|(new, _)| new != old)) {
            node.alarms().deactivate(AlarmKind::OpenAccess.of(ended));
        }
        for (cause, text) in now.iter().filter(|new| !before.contains(new)) {
            node.alarms().update(AlarmKind::OpenAccess.of(cause), json!({"cause": cause}), text.clone());
        }
        before = now;
        while examined.as_ptr() == Arc::as_ptr(&node.access_control().sources()) && digest == node.replaced_acl_digest()
        {
            match tokio::time::timeout(SOURCES_CHECK_EVERY, settings.changed()).await {
                Ok(Ok(())) => break,
                Ok(Err(_)) => return,
                Err(_) => {}
            }
        }
    }
}
