//! Applies changed configuration files and cluster-wide settings to this node and its plugins, all or nothing
//! (decisions/management.md#settings-of-the-cluster).

use std::collections::BTreeSet;
use std::sync::Arc;

use auth::Sources;
use config::secrets::concealed_value;
use config::{BACK_ENDS, ChangeEffect, ClusterValues, Difference, ReloadSection, Settings, cluster_values};
use node::AlarmKind;
use platform::atomic_file::write_atomically;
use serde_json::json;

use super::handle::{ApplyMode, SettingsJob};
use super::table::{Plugin, ROWS};
use super::{PluginChange, Plugins, access, enabled_states, run_blocking};
use crate::exposures::Snapshot;
use crate::losses::local::Expiring;
use crate::settings::history::{Edits, History, apply_edits, edits_between};
use crate::settings::report::{Fault, Faults, Outcome, Report, SettingEffect, fault_lines};

impl Plugins {
    pub(super) async fn run_settings_job(&self, job: SettingsJob) -> Outcome {
        let faults = self.apply_cluster_values().await;
        let (applied, wanted) = (self.applied_cluster_values(), History::of_node(&self.admin.node).values());
        match job {
            SettingsJob::Reload(mode) => {
                let report = self.reconfigure(ReloadSection::All, applied, mode).await?;
                // Cluster-wide settings that failed before may be valid with the new files, so try them again.
                self.apply_cluster_values().await;
                Ok(report)
            }
            SettingsJob::Check(edits) => {
                let check =
                    |values| self.reconfigure(ReloadSection::None, apply_edits(values, &edits), ApplyMode::DryRun);
                match check(wanted).await {
                    // A cluster-wide value that this node could not apply earlier must not block all other changes.
                    Err(_) if !faults.is_empty() => check(applied).await,
                    outcome => outcome,
                }
            }
            SettingsJob::Confirm(edits) if edits.keys().all(|key| applied.get(key) == wanted.get(key)) => {
                Ok(Report::default())
            }
            SettingsJob::Confirm(_) => Err(faults),
        }
    }

    fn applied_cluster_values(&self) -> ClusterValues {
        self.admin.node.settings().layers.cluster.clone()
    }

    /// Applies as many cluster-wide settings as this node can. Returns the errors of the rest, and raises an alarm for them.
    pub(super) async fn apply_cluster_values(&self) -> Faults {
        let node = &self.admin.node;
        let history = History::of_node(node);
        let missing = edits_between(&self.applied_cluster_values(), &history.values());
        let apply = |edits: &Edits| {
            self.reconfigure(ReloadSection::None, apply_edits(self.applied_cluster_values(), edits), ApplyMode::Apply)
        };
        let (mut keys, mut faults) = (Vec::new(), Faults::new());
        if !missing.is_empty() && apply(&missing).await.is_err() {
            for part in history.split_independent(missing) {
                if let Err(more) = apply(&part).await {
                    keys.extend(part.into_keys());
                    faults.extend(more);
                }
            }
        }
        let was_behind = self.is_behind.replace(!faults.is_empty());
        if !faults.is_empty() {
            let reason = fault_lines(&faults).join("; ");
            let text = format!("This node cannot apply the cluster's values of {}: {reason}", keys.join(", "));
            node.alarms().update(AlarmKind::SettingsNotApplied, json!({"settings": keys, "reason": reason}), text);
        } else if was_behind {
            node.alarms().deactivate(AlarmKind::SettingsNotApplied);
        }
        faults
    }

    async fn reconfigure(&self, section: ReloadSection, cluster: ClusterValues, mode: ApplyMode) -> Outcome {
        let (admin, before) = (&self.admin, self.admin.node.settings());
        let running = before.clone();
        let read = run_blocking(move || Ok(config::reload(&running, &running.modules, section, cluster)));
        let after = Arc::new(read.await.map_err(Fault::list_of_one)?.map_err(Fault::from_config_problems)?);
        auth::check_plugins(&after).map_err(Fault::list_of_one)?;
        let keys = before.values.differing_keys(&after.values);

        let (of_definitions, lost_by_rules) = self.check_definitions(&after, &keys, section).await?;
        let of_node = admin.node.prepare_settings(after.clone()).await;
        let of_node = of_node.map_err(|faults| faults.into_iter().map(Fault::from).collect::<Faults>())?;
        let (sources, of_rules) = self.prepare_sources(&after, &keys, section).await.map_err(Fault::list_of_one)?;
        let change = |name| PluginChange {
            name,
            before: before.clone(),
            after: after.clone(),
            sources: sources.clone(),
            is_command: false,
            server: self.server,
        };
        let concerned = ROWS.iter().filter(|row| is_plugin_affected(row, &before, &after, &keys));
        let changes: Vec<_> = concerned.map(|row| (row.prepare, change(row.name))).collect();
        let commits = changes.iter().map(|(prepare, change)| prepare(&self.admin, change));
        let commits = commits.collect::<Result<Vec<_>, _>>().map_err(Fault::list_of_one)?;

        let has_new_acl = of_rules.is_some() || keys.iter().any(|key| key.contains("acl") || key.ends_with(".zone"));
        let mut report = Report::new(
            &before,
            &after,
            after.differences(&before).into_iter().chain(of_rules).chain(of_definitions).collect(),
        );
        let mut next = Snapshot { settings: after.clone(), ..Snapshot::of(&admin.node) };
        next.sources = sources.clone().map_or(next.sources, |it| admin.node.access_control().preview_sources(it));
        let edited = report.changes.iter().filter(|it| it.effect == SettingEffect::Live).map(|it| it.name.clone());
        let warnings = next.warnings_since(Snapshot::of(&admin.node), edited.collect(), section == ReloadSection::All);
        report.warnings.extend(warnings.await);
        let hidden =
            crate::access::users::configured::with_hidden_passwords(&admin.node, &after, &before.access.users).await;
        report.warnings.extend(security::hidden_passwords(&hidden).map(|finding| finding.to_string()));
        if mode == ApplyMode::DryRun {
            return Ok(Report {
                expiring: Expiring::count(&admin.node, &before, &after).await,
                lost_by_rules,
                ..report
            });
        }
        if before.layers.cluster != after.layers.cluster {
            save_cluster_values(&after).await.map_err(Fault::list_of_one)?;
        }
        admin.accounts.configure(&after.management);
        // Install the ACL rules first: a new `acl_nomatch` must not remove subscriptions that the new rules allow.
        if let Some(sources) = sources {
            access::install_auth_sources(admin, sources).await;
        }
        of_node.commit().await;
        for commit in commits {
            commit.await;
        }
        if keys.iter().any(|key| key.starts_with("auth.source.")) {
            crate::access::users::configured::update_configured(&admin.node, &before).await;
        }
        crate::access::users::configured::delete_withdrawn(&admin.node, &before).await;
        admin.accounts.apply_default_passwords().await;
        if section == ReloadSection::All {
            admin.accounts.update_bootstrap_apps().await;
        }
        if has_new_acl {
            admin.node.recheck_acl();
        }
        for change in &report.changes {
            let [old, new] = [&change.old, &change.new].map(|it| Some(concealed_value(&change.name, it.as_ref()?)));
            tracing::info!(name = change.name, old, new, effect = ?change.effect, "a setting has changed");
        }
        if let waiting @ [_, ..] = &after.waiting_for_restart()[..]
            && waiting != before.waiting_for_restart()
        {
            tracing::warn!(settings = waiting.join(", "), "new values wait for a restart of this node");
        }
        Ok(report)
    }

    /// Checks the rules and resources of `rule_engine.definitions`, and returns the difference in their file and its losses.
    async fn check_definitions(
        &self,
        after: &Settings,
        keys: &BTreeSet<String>,
        section: ReloadSection,
    ) -> Result<(Option<Difference>, BTreeSet<String>), Faults> {
        const KEY: &str = "rule_engine.definitions";
        // A mistake in the file must not stop the change of another setting.
        if section == ReloadSection::None && !keys.contains(KEY) {
            return Ok(Default::default());
        }
        let checked =
            crate::rule_engine::rules_file::check_change(&self.admin, after, section == ReloadSection::All).await;
        let (changed, losses) =
            checked.map_err(|all| all.into_iter().flat_map(Fault::list_of_one).collect::<Faults>())?;
        let new = Some(format!("changes of {}", changed.join(", ")));
        let difference =
            Difference { key: "rules and resources".to_owned(), old: None, new, consequence: ChangeEffect::Live };
        Ok(((!changed.is_empty() && !keys.contains(KEY)).then_some(difference), BTreeSet::from_iter(losses.0)))
    }

    /// Builds the new authentication and ACL sources, and the difference of the rules in `acl_file`. Installing new sources
    /// clears the ACL caches of all clients, so the sources are `None` if nothing has changed.
    async fn prepare_sources(
        &self,
        after: &Arc<Settings>,
        keys: &BTreeSet<String>,
        section: ReloadSection,
    ) -> Result<(Option<Sources>, Option<Difference>), String> {
        let access = self.admin.node.access_control().clone();
        let has_changed = |prefix: &str| keys.iter().any(|key| key.starts_with(prefix));
        let open = &self.admin.node.settings().back_ends.all;
        let is_new =
            |name: &str| open.iter().all(|source| source.name != name) || has_changed(&format!("auth.{name}."));
        let changed = after.back_ends.all.iter().filter(|source| is_new(source.name));
        let opened = changed.map(auth::open_back_end).collect::<Result<_, _>>()?;
        let mut sources = access.prepare_back_ends(after, opened)?;
        let mut of_rules = None;
        if section == ReloadSection::All || keys.contains("acl_file") {
            let after = after.clone();
            let read = run_blocking(move || access.prepare_rules(&after)).await?;
            let count = |sources: &Sources| Some(format!("{} rules", sources.file_rules().len()));
            if read.file_rules() != sources.file_rules() {
                let (old, new) = (count(&sources), count(&read));
                let mut consequence = ChangeEffect::Live;
                if read.rules_in_force() == sources.rules_in_force() {
                    let why = "a file of ACL rules has changed, but the rules that the cluster has stored replace it";
                    tracing::warn!("{why}");
                    consequence = ChangeEffect::None(why.to_owned());
                }
                of_rules = Some(Difference { key: "acl_file".to_owned(), old, new, consequence });
                sources.take_file_rules(read);
            }
        }
        let differ = of_rules.is_some()
            || ["auth", "acl_order", "acl.source.", "exhook.", "plugins.", "tenants."].into_iter().any(has_changed);
        Ok((differ.then_some(sources), of_rules))
    }
}

/// True if a change of settings affects the plugin. Always false for authentication back ends, which are rebuilt apart.
fn is_plugin_affected(plugin: &Plugin, before: &Settings, after: &Settings, keys: &BTreeSet<String>) -> bool {
    let [was_on, is_on] = [before, after].map(|settings| enabled_states(plugin.list(), settings).is_on(plugin.name));
    BACK_ENDS.iter().all(|row| row.plugin != plugin.name)
        && (was_on != is_on || (is_on && keys.iter().any(|key| plugin.section.contains_key(key))))
}

/// Writes the cluster-wide settings to disk, for the next start.
async fn save_cluster_values(settings: &Settings) -> Result<(), String> {
    let file = settings.node.data_dir.join(cluster_values::FILE);
    let text = cluster_values::format_file(&settings.layers.cluster);
    run_blocking(move || {
        write_atomically(&file, text.as_bytes())
            .map_err(|error| format!("{} cannot be written: {error}", file.display()))
    })
    .await
}
