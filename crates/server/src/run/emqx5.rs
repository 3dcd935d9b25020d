//! Keeps a node from starting with weaker access control than the EMQX 5 whose environment variables or data directory it
//! has got.

use std::path::Path;

use config::{Settings, UnappliedAccessSetting};
use emqx4::Database;

/// Returns the settings and tables of EMQX 5 that keep clients out, and that the node would not apply.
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

/// Checks for unapplied EMQX 5 access control. A node with its own data only gets lines for an alarm, so an upgrade does not
/// stop it.
///
/// # Errors
/// A text for the operator.
pub fn check(settings: &Settings) -> Result<Vec<String>, String> {
    let data_dir = &settings.node.data_dir;
    let found = unapplied_access_control(settings, data_dir);
    if found.is_empty() || super::own_data::exists(data_dir) {
        Ok(describe_findings(&found))
    } else {
        Err(refusal_message(&found))
    }
}
