//! Refuses a start with the environment variables or the data directory of EMQX 5, if the node would then have weaker access
//! control than that EMQX 5 had.

use std::path::Path;

use config::{Settings, UnappliedAccessSetting};
use emqx4::Database;

/// Returns the access control settings and tables of EMQX 5 that this node would ignore.
pub fn unapplied_access_control(settings: &Settings, data_dir: &Path) -> Vec<UnappliedAccessSetting> {
    let mut found = settings.unapplied_access_settings(data_dir);
    for mut database in Database::find_all(data_dir) {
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
         Set up the same protection with the settings of FlockMQ. Then remove these variables, and move these files away",
        describe_findings(found).join("\n  ")
    )
}

pub(super) fn describe_findings(found: &[UnappliedAccessSetting]) -> Vec<String> {
    found.iter().map(|it| format!("{} {}", it.source, it.cause)).collect()
}

/// Fails if the node would ignore access control of EMQX 5. If the node already has its own data, returns the findings for
/// an alarm instead, so that an upgrade does not keep it from starting.
///
/// # Errors
/// A text for the operator.
pub fn check(settings: &Settings) -> Result<Vec<String>, String> {
    let data_dir = &settings.node.data_dir;
    let found = unapplied_access_control(settings, data_dir);
    if found.is_empty() || super::own_data::has_own_data(data_dir) {
        Ok(describe_findings(&found))
    } else {
        Err(refusal_message(&found))
    }
}
