//! The one form, check and write of a ban (decisions/management.md#one-writer-for-each-kind-of-entry), and the bans of the configuration.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use auth::{Ban, BanTarget, Kind, Lists, ban_file};
use mqtt::tenant;
use node::Node;
use platform::Clock;

use super::records;
use super::tenant_state::check_tenant;
use crate::refusal::{Refusal, Result, run_blocking};
use crate::{Admin, Consent, Losses, Namespace, Policy, losses};

/// Maximum number of bans with a regular expression. Each CONNECT is matched against all of them.
const PATTERNS_MAX: usize = 1_000;

/// Maximum number of the bans of a tenant, and of those among them with a regular expression.
const TENANT_BANS_MAX: usize = 10_000;
const TENANT_PATTERNS_MAX: usize = 20;
/// Maximum size of the texts of a tenant's ban together, in bytes.
const TENANT_BYTES_MAX: usize = 2_048;

/// Locked between the count of the bans and the write that depends on it.
static TURN: tokio::sync::Mutex<()> = tokio::sync::Mutex::const_new(());

/// A ban with its kind and its stored name.
#[derive(Clone)]
pub struct NamedBan {
    pub kind: Kind,
    pub who: String,
    pub ban: Ban,
}

impl NamedBan {
    /// Returns a ban without an end that a request in this namespace sets now. It ends sessions only after [`count_losses`].
    pub fn new(namespace: &Namespace, kind: Kind, who: &str, by: String, reason: Option<String>) -> NamedBan {
        let (reason, by_tenant) = (reason.unwrap_or_default(), namespace.is_by_tenant());
        let who = Ban::canonical_name(kind, &namespace.qualify(who));
        NamedBan {
            kind,
            who,
            ban: Ban { by, reason, at: Clock::epoch_secs(), until: None, by_tenant, keeps_sessions: true },
        }
    }

    /// Finds the mistakes that need no cluster.
    pub fn check(&self) -> Result<()> {
        let NamedBan { kind, who, ban } = self;
        BanTarget::parse(*kind, who).map_err(|why| Refusal::of_field("who", why))?;
        if tenant::of(who).is_some() && who.len() + ban.by.len() + ban.reason.len() > TENANT_BYTES_MAX {
            return Err(Refusal::bad_parameter(format!(
                "who, by and reason may have {TENANT_BYTES_MAX} bytes together"
            )));
        }
        Ok(())
    }

    /// Checks the ban against its tenant, and against the stored ban of its name.
    fn admit(&self, node: &Node, namespace: &Namespace) -> Result<()> {
        self.check()?;
        check_author(node, namespace, self.kind, &self.who)?;
        tenant::of(&self.who).map_or(Ok(()), |owner| check_tenant(node, owner)).map_err(Refusal::bad_parameter)?;
        match namespace.is_platform() || self.ban.is_active(Clock::epoch_secs()) {
            true => Ok(()),
            false => Err(Refusal::of_field("until", "until must be in the future")),
        }
    }
}

/// Returns the bans of a namespace that are in force, under their names there.
pub fn list<'a>(lists: &'a Lists, namespace: &Namespace) -> Vec<(Kind, &'a str, &'a Ban)> {
    lists
        .bans(Clock::epoch_secs())
        .into_iter()
        .filter_map(|(kind, who, ban)| Some((kind, namespace.strip(who)?, ban)))
        .collect()
}

/// Returns the ban that is in force for exactly this name.
pub fn find(node: &Node, kind: Kind, who: &str) -> Option<Ban> {
    node.access_control().lists().ban(kind, who, Clock::epoch_secs()).cloned()
}

/// Returns a ban as the account of a request may see it. The platform keeps its reasons to itself.
pub fn shown_in(ban: &Ban, namespace: &Namespace) -> Ban {
    match is_locked(ban, namespace) {
        true => Ban { by: "platform".to_owned(), reason: String::new(), ..*ban },
        false => ban.clone(),
    }
}

fn is_locked(ban: &Ban, namespace: &Namespace) -> bool {
    namespace.is_by_tenant() && !ban.by_tenant
}

/// Refuses the account of a tenant the change of a ban that the platform has set.
fn check_author(node: &Node, namespace: &Namespace, kind: Kind, who: &str) -> Result<()> {
    match find(node, kind, who).is_some_and(|ban| is_locked(&ban, namespace)) {
        true => Err(Refusal::bad_parameter("the platform has set this ban, and only the platform can change it")),
        false => Ok(()),
    }
}

/// Returns the losses by these bans, and lets them end the sessions of their clients if all nodes have counted.
pub async fn count_losses(admin: &Admin, bans: &mut [NamedBan]) -> Losses {
    let active = bans.iter().filter(|it| it.ban.is_active(Clock::epoch_secs())).map(|it| (it.kind, it.who.clone()));
    let (losses, is_counted) = losses::of_bans(admin, &Vec::from_iter(active)).await;
    bans.iter_mut().for_each(|it| it.ban.keeps_sessions = !is_counted);
    losses
}

/// Writes one ban, which ends the sessions of its clients.
pub async fn add(admin: &Admin, namespace: &Namespace, ban: NamedBan, policy: Policy, consent: Consent) -> Result<()> {
    ban.admit(&admin.node, namespace)?;
    let mut bans = vec![ban];
    count_losses(admin, &mut bans).await.allow(consent)?;
    write(&admin.node, namespace, bans, policy).await
}

/// Writes all bans, or none. A ban ends the connections of its clients on all nodes. One that has ended removes the ban of its name.
pub async fn write(node: &Arc<Node>, namespace: &Namespace, bans: Vec<NamedBan>, policy: Policy) -> Result<()> {
    let (_turn, mut admitted) = (TURN.lock().await, Vec::new());
    for it in bans {
        it.admit(node, namespace)?;
        if policy.admits(find(node, it.kind, &it.who).is_some(), "ban of", &it.who)? {
            admitted.push(it);
        }
    }
    check_counts(node, &admitted, &[])?;
    let record = |it: &NamedBan| {
        (Ban::key(it.kind, &it.who), records::encode(&it.ban).filter(|_| it.ban.is_active(Clock::epoch_secs())))
    };
    records::write_by(node, admitted.iter().map(record).collect(), policy).await
}

/// Refuses a change after which the owner of an added ban has too many. Tenants and the platform each count only their own.
pub fn check_counts(node: &Node, written: &[NamedBan], removed: &[(Kind, String)]) -> Result<()> {
    check_counts_in(&node.access_control().lists(), written, removed)
}

pub fn check_counts_in(lists: &Lists, written: &[NamedBan], removed: &[(Kind, String)]) -> Result<()> {
    // Bans that have ended count until they are removed.
    let is_stored = |kind, who: &str| lists.ban(kind, who, 0).is_some();
    let added = written.iter().filter(|it| it.ban.is_active(Clock::epoch_secs()) && !is_stored(it.kind, &it.who));
    let added = BTreeSet::from_iter(added.map(|it| (it.kind, it.who.as_str(), 1)));
    let removed =
        removed.iter().filter(|(kind, who)| is_stored(*kind, who)).map(|(kind, who)| (*kind, who.as_str(), -1));
    let mut growth = BTreeMap::<Option<&str>, (isize, isize)>::new();
    for (kind, who, step) in added.into_iter().chain(removed) {
        let (all, patterns) = growth.entry(tenant::of(who)).or_default();
        *all += step;
        *patterns += if matches!(kind, Kind::ClientIdRe | Kind::UsernameRe) { step } else { 0 };
    }
    for (owner, (all, patterns)) in growth {
        let exceeds = |count: usize, growth: isize, most| growth > 0 && count.saturating_add_signed(growth) > most;
        let most = if owner.is_some() { TENANT_PATTERNS_MAX } else { PATTERNS_MAX };
        if exceeds(lists.ban_pattern_count_of(owner), patterns, most) {
            return Err(Refusal::bad_parameter(format!("at most {most} bans may have a regular expression")));
        }
        if owner.is_some_and(|tenant| exceeds(lists.ban_count_of(tenant), all, TENANT_BANS_MAX)) {
            return Err(Refusal::bad_parameter(format!("a tenant may have {TENANT_BANS_MAX} bans")));
        }
    }
    Ok(())
}

/// Ends the bans of these kinds and stored names. Returns `false` if there is none.
pub async fn delete(node: &Arc<Node>, namespace: &Namespace, mut bans: Vec<(Kind, String)>) -> Result<bool> {
    bans.iter().try_for_each(|(kind, who)| check_author(node, namespace, *kind, who))?;
    bans.retain(|(kind, who)| find(node, *kind, who).is_some());
    records::write_many(node, bans.iter().map(|(kind, who)| (Ban::key(*kind, who), None)).collect()).await?;
    Ok(!bans.is_empty())
}

/// Ends all bans of a namespace that the account of the request may change.
pub async fn delete_all(node: &Arc<Node>, namespace: &Namespace) -> Result<()> {
    let removal = |(kind, who, ban): (Kind, &str, &Ban)| {
        namespace.strip(who).filter(|_| !is_locked(ban, namespace)).map(|_| (Ban::key(kind, who), None))
    };
    let writes = node.access_control().lists().bans(0).into_iter().filter_map(removal).collect();
    records::write_many(node, writes).await
}

/// Creates the bans of `ban_bootstrap_file` that do not exist and have not ended.
pub async fn create_configured(node: &Arc<Node>) {
    let Some(file) = node.settings().access.ban_bootstrap_file.clone() else { return };
    let created = async {
        let rows = run_blocking(move || ban_file::read_file(&file, Clock::epoch_secs()))
            .await?
            .map_err(Refusal::bad_parameter)?;
        let bans =
            rows.into_iter().map(|(kind, who, ban)| NamedBan { kind, who: Ban::canonical_name(kind, &who), ban });
        // The other bans must hold, also if a tenant is missing.
        let log = |why: &Refusal| tracing::error!(why = why.message, "a ban of ban_bootstrap_file is not created");
        let valid = bans.filter(|it| it.admit(node, &Namespace::PLATFORM).inspect_err(log).is_ok());
        write(node, &Namespace::PLATFORM, valid.collect(), Policy::Bootstrap).await
    };
    match created.await {
        Ok(()) => tracing::info!("read the bans of ban_bootstrap_file"),
        Err(why) => tracing::error!(why = why.message, "no ban of ban_bootstrap_file is created"),
    }
}
