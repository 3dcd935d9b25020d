//! Imports a backup of EMQX 5, or an export whose settings protect its data. The nodes check all of it before any of it counts.

use auth::acl_file::RuleFile;
use config::{ClusterValues, ReloadSection, Settings};
use emqx4::ImportedData;
use emqx5::data::archive::Backup;
use emqx5::{Overlay, Trust};
use management::Admin;
use management::Requester;
use management::cluster_files;
use management::plugins::handle::ApplyMode;
use management::settings::changes::edit_settings;
use management::settings::edits::EditRequest;
use management::settings::report::{Faults, fault_lines};
use management::transfer::import::{ImportContent, Imported};
use management::transfer::setting_files::path_of;
use management::transfer::{Accounts, Failure, Transfer};
use platform::Clock;
use serde_json::Value;

use super::rules::{self, LoadMode};

/// An import whose tables are not converted yet, because that needs the new settings.
struct Plan {
    data: ImportedData,
    backup: Option<Backup>,
    /// The texts of the files that the settings name.
    files: Vec<String>,
    /// The configuration of a backup, for its rules and connectors.
    document: Option<Value>,
}

pub async fn restore(admin: &Admin, content: ImportContent, requester: Requester) -> Result<Imported, Failure> {
    let accounts = if requester.is_api_key { Accounts::Excluded } else { Accounts::Included };
    let trust = if requester.owns_node { Trust::Owner } else { Trust::Request };
    let settings = admin.node.settings();
    let (running, sources) = (settings.clone(), admin.node.access_control().sources());
    let plan = move |_: &Transfer| match content {
        ImportContent::Export(data) => Ok(Plan::of_export(*data, &running)),
        ImportContent::Backup(backup) => Plan::of_backup(backup, &running, trust, sources.rule_file()).map_err(refusal),
    };
    let mut plan = admin.transfer.spawn(plan).await?;
    let mut edits = EditRequest { set: std::mem::take(&mut plan.data.settings), ..EditRequest::default() };
    let withheld = edits.set.extract_if(.., |key, _| !accounts.allows_setting(key)).map(|(key, _)| key);
    plan.data.others.entry("settings that an API key cannot change".to_owned()).or_default().extend(withheld);
    let edits = edits.validate().map_err(refusal_of_faults)?;
    if !requester.owns_node {
        // A file that the import brings itself reveals nothing of the host.
        let mut named = edits.clone();
        named.set.retain(|key, _| !plan.data.setting_files.contains_key(key));
        named.check_paths(&settings).map_err(refusal_of_faults)?;
    }
    let requester = Requester { owns_node: true, ..requester };
    let document = plan.document.take();
    if let Some(document) = &document {
        rules::load(admin, document, Overlay::Merge, LoadMode::Check, management::Consent::Missing)
            .await
            .map_err(|error| refusal(error.message))?;
    }

    // The files have no effect until a setting names them, but the check of the settings reads them.
    cluster_files::store(admin, &plan.files).await.map_err(refusal)?;
    if !edits.set.is_empty() {
        edit_settings(admin, edits.clone(), requester.clone(), ApplyMode::DryRun).await.map_err(refusal_of_faults)?;
    }
    let values = edits.set.clone();
    let store = move |transfer: &Transfer| {
        transfer.finish_import(plan.into_data(&settings, values).map_err(refusal)?, accounts)
    };
    // Users and ACL rules come first, so that a new source never runs without them.
    let mut done = admin.transfer.spawn(store).await?;
    if let count @ 1.. = edits.set.len() as u64 {
        edit_settings(admin, edits, requester, ApplyMode::Apply).await.map_err(|faults| {
            Failure::import(format!("the data is imported, but not the settings: {}", fault_lines(&faults).join("; ")))
        })?;
        done.imported.insert("settings".to_owned(), count);
    }
    if let Some(document) = &document {
        let stored = rules::load(admin, document, Overlay::Merge, LoadMode::Store, management::Consent::Missing).await;
        let skipped =
            stored.map_err(|error| Failure::import(format!("all is imported but the rules: {}", error.message)))?;
        done.skipped.extend((!skipped.is_empty()).then(|| ("rules and connectors".to_owned(), skipped)));
    }
    Ok(done)
}

impl Plan {
    fn of_export(mut data: ImportedData, settings: &Settings) -> Plan {
        data.settings.extend(data.setting_files.iter().map(|(key, text)| (key.clone(), path_of(text, settings))));
        Plan { files: data.setting_files.values().cloned().collect(), data, backup: None, document: None }
    }

    fn of_backup(backup: Backup, settings: &Settings, trust: Trust, rules: &RuleFile) -> Result<Plan, String> {
        let mut data = ImportedData::default();
        let Some((mut tree, files)) = backup.with_certificate_paths(&|text| path_of(text, settings)) else {
            return Ok(Plan { data, backup: Some(backup), files: Vec::new(), document: None });
        };
        let changes = emqx5::data::backup_changes(settings, &mut tree, trust, rules)
            .map_err(|problems| Vec::from_iter(problems.0.iter().map(ToString::to_string)).join("; "))?;
        let document = tree.to_json();
        if let Some(text) = emqx5::access::inline_acl_rules(&document) {
            auth::acl_file::parse(text)
                .map_err(|faults| format!("the ACL file in cluster.hocon, {}", faults.join("; ")))?;
            data.acl_file = Some(text.to_owned());
        }
        data.settings = changes.values;
        data.others
            .insert("keys that etc/emqx.conf or a variable sets".to_owned(), changes.overridden.into_iter().collect());
        changes.notes.iter().for_each(|note| tracing::info!(note, "a key of a backup has no effect"));
        Ok(Plan { data, backup: Some(backup), files, document: Some(document) })
    }

    /// Converts the tables. `values` are the new values of the cluster, which may have the chains of the users.
    fn into_data(self, running: &Settings, values: ClusterValues) -> Result<ImportedData, String> {
        let Some(backup) = self.backup else { return Ok(self.data) };
        let cluster = running.layers.cluster.clone().into_iter().chain(values).collect();
        let next = config::reload(running, &running.modules, ReloadSection::None, cluster);
        let mut tables = backup.read_tables(&next.map_err(|problems| problems.to_string())?, Clock::epoch())?;
        let ImportedData { acl_file, others, .. } = self.data;
        tables.others.extend(others);
        Ok(ImportedData { acl_file, ..tables })
    }
}

fn refusal(why: String) -> Failure {
    Failure::import(format!("nothing is imported: {why}"))
}

fn refusal_of_faults(faults: Faults) -> Failure {
    refusal(fault_lines(&faults).join("; "))
}
