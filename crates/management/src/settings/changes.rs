//! Changes of settings that come from the API, from an import or from SIGHUP.

use std::sync::Arc;

use platform::Clock;
use platform::log::NOTICE;
use serde_json::json;
use tokio::signal::unix::Signal;

use super::edits::{EditRequest, reaches_accounts};
use super::report::{Fault, Faults, Outcome, Report, SettingEffect, fault_lines};
use super::rollout::{self, ChangeRequest};
use crate::audit::change::{Change, Details};
use crate::plugins::handle::{ApplyMode, SettingsJob};
use crate::rule_engine::backlog;
use crate::rule_engine::risk::AtRisk;
use crate::rule_engine::rollout::consent_to_rules_file;
use crate::{Admin, Code, Consent, Losses, Refusal, Requester, Result};

/// Changes values for the whole cluster, all or none. The refusal has a line for each fault.
pub async fn apply(admin: &Admin, edits: EditRequest, requester: Requester) -> Result<Report> {
    let edit = |mode| edit_settings(admin, edits.clone(), requester.clone(), mode);
    guarded(admin, requester.consent, ApplyMode::Apply, edit).await
}

/// Runs a change of settings, unless its dry run finds losses that have no consent. A dry run names them in its warnings.
pub async fn guarded<F: Future<Output = Outcome>>(
    admin: &Admin,
    consent: Consent,
    mode: ApplyMode,
    run: impl Fn(ApplyMode) -> F,
) -> Result<Report> {
    let mut checked = run(ApplyMode::DryRun).await.map_err(refusal_from_faults)?;
    let losses = losses(admin, &checked).await?;
    if mode == ApplyMode::DryRun {
        checked.warnings.extend(losses.into_sentences());
        return Ok(Report { expiring: None, lost_by_rules: Default::default(), ..checked });
    }
    losses.allow(consent)?;
    let report = run(mode).await.map_err(refusal_from_faults)?;
    if !checked.lost_by_rules.is_empty() {
        consent_to_rules_file(admin, &report.nodes).await?;
    }
    Ok(report)
}

/// Returns the data that a change would delete, from the report of its dry run.
pub async fn losses(admin: &Admin, checked: &Report) -> Result<Losses> {
    let changes = checked.changes.iter().filter(|it| it.effect != SettingEffect::Shadowed);
    let at_risk = changes.filter_map(|it| AtRisk::by_setting(&it.name, it.old.as_deref(), it.new.as_deref()));
    let (mut losses, at_risk) = (checked.expiring.unwrap_or_default().losses()?, Vec::from_iter(at_risk));
    losses.0.extend(backlog::losses(admin, &at_risk).await?.0);
    losses.0.extend(checked.lost_by_rules.iter().cloned());
    Ok(losses)
}

pub async fn edit_settings(admin: &Admin, request: EditRequest, requester: Requester, mode: ApplyMode) -> Outcome {
    let request = request.validate()?;
    let quotes_accounts = |value: &String| value.contains("$(management.") || value.contains("$(dashboard.");
    let mut keys = request.set.keys().chain(&request.unset).chain(&request.remove);
    if requester.is_api_key && (keys.any(|key| reaches_accounts(key)) || request.set.values().any(quotes_accounts)) {
        return Err(Fault::list_of_one(
            "an API key cannot change `management.*`, `dashboard.*`, `backup.key` and `backup.target`",
        ));
    }
    if !requester.owns_node {
        request.check_paths(&admin.node.settings())?;
    }
    rollout::submit_change(admin, ChangeRequest::Edit(request), requester.account, mode).await
}

/// Reloads the configuration files after each SIGHUP, and writes the result to the log file.
pub async fn reload_on_sighup(mut hangup: Signal, admin: Arc<Admin>) {
    while hangup.recv().await.is_some() {
        let reload = |mode| admin.plugins.run_settings_job(SettingsJob::Reload(mode));
        let (code, answer) = match guarded(&admin, Consent::Missing, ApplyMode::Apply, reload).await {
            // Log rotation also sends SIGHUP, so a reload without changes is normal.
            Ok(report) if report.changes.is_empty() => {
                tracing::info!("SIGHUP: the files have not changed");
                continue;
            }
            Ok(report) => {
                let changes: Vec<_> =
                    report.changes.iter().map(|it| format!("{} ({:?})", it.name, it.effect)).collect();
                tracing::warn!(target: NOTICE, changes = changes.join(", "), "SIGHUP: the files were read again");
                report.warnings.iter().for_each(|line| tracing::warn!("{line}"));
                (0, json!({"data": report}))
            }
            Err(Refusal { message, details, .. }) => {
                let why = message.replace('\n', "; ");
                tracing::error!(why, "SIGHUP: the files cannot be applied, and nothing has changed");
                (Code::BadRequest as u16, details.into_iter().collect())
            }
        };
        let change = Change {
            at: Clock::epoch().0,
            node: admin.node.name().to_owned(),
            account: "SIGHUP".to_owned(),
            tenant: None,
            from: "signal".to_owned(),
            method: "POST".to_owned(),
            path: "/api/v4/nodes/self/settings/reload".to_owned(),
            status: 200,
            code: Some(code),
            details: Details::from_settings_answer(&answer),
        };
        admin.audit.record(change, None).await;
    }
}

pub fn refusal_from_faults(faults: Faults) -> Refusal {
    let mut lines = fault_lines(&faults);
    lines.extend(faults.iter().all(|fault| !fault.may_have_changed).then(|| "Nothing has changed.".to_owned()));
    Refusal::new(Code::BadRequest, "settings_refused", lines.join("\n")).with_field("problems", json!(faults))
}
