//! Refuses a start with the environment variables or the data directory of EMQX 5, if the node would then have weaker access
//! control than that EMQX 5 had.

use std::path::Path;

use config::Settings;
use emqx4::Database;
use emqx5::UnappliedAccessSetting;
use emqx5::data::TakeoverState;

use super::takeover::Takeover;

/// Returns the access control settings and tables of EMQX 5 that this node would ignore.
pub fn unapplied_access_control(settings: &Settings, data_dir: &Path) -> Vec<UnappliedAccessSetting> {
    let mut found = emqx5::unapplied_access_settings(settings, data_dir);
    let is_own = data_dir == settings.node.data_dir;
    let is_taken =
        is_own && TakeoverState::read(data_dir).is_ok_and(|state| state.is_some_and(|it| it.last_run.is_some()));
    for mut database in Database::find_all(data_dir).into_iter().filter(|_| !is_taken) {
        let source = database.dir.display().to_string();
        found.extend(database.emqx5_access_tables().into_iter().map(|(table, content)| UnappliedAccessSetting {
            source: source.clone(),
            cause: format!("has {content} (table {table})"),
        }));
    }
    found
}

/// Returns the error text for a start or an import that is refused because of unapplied EMQX 5 access control.
pub fn refusal_message(found: &[UnappliedAccessSetting]) -> String {
    format!(
        "These settings of EMQX 5 would not be applied, so clients that it refuses could get in:\n  {}\n\
         Start the node with the variable EMQX_COMPAT=5, which applies them and takes the data over. \
         Or set up the same protection with the settings of FlockMQ, remove these variables, and move these files away",
        describe_findings(found).join("\n  ")
    )
}

fn describe_findings(found: &[UnappliedAccessSetting]) -> Vec<String> {
    found.iter().map(|it| format!("{} {}", it.source, it.cause)).collect()
}

/// Checks everything of EMQX 5 that a start would, and changes nothing. Returns the findings of [`check_without_mode`].
///
/// # Errors
/// A text for the operator.
pub fn check(settings: &Settings) -> Result<Vec<String>, String> {
    Takeover::read(settings)?;
    check_without_mode(settings)
}

/// Fails if the node would ignore access control of EMQX 5. If the node has its own data and has never applied that access
/// control, returns the findings for an alarm instead, so that an upgrade does not keep it from starting.
pub(super) fn check_without_mode(settings: &Settings) -> Result<Vec<String>, String> {
    let data_dir = &settings.node.data_dir;
    let found = if emqx5::is_on(settings) { Vec::new() } else { unapplied_access_control(settings, data_dir) };
    if found.is_empty() || (super::own_data::has_own_data(data_dir) && TakeoverState::read(data_dir) == Ok(None)) {
        Ok(describe_findings(&found))
    } else {
        Err(refusal_message(&found))
    }
}
