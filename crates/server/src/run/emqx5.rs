//! Keeps a node from starting with less protection than the EMQX 5 whose variables or data directory it has got.

use std::path::Path;

use config::{Settings, UnappliedAccess};
use emqx4::Database;

/// Returns the settings and tables of EMQX 5 that keep clients out, and that the node would not apply.
pub fn unapplied(settings: &Settings, data_dir: &Path) -> Vec<UnappliedAccess> {
    let mut found = settings.unapplied_access(data_dir);
    for mut database in Database::all(data_dir) {
        let source = database.dir.display().to_string();
        found.extend(database.access_tables_of_5().into_iter().map(|(table, content)| UnappliedAccess {
            source: source.clone(),
            cause: format!("has {content} (table {table})"),
        }));
    }
    found
}

/// Returns the text for a start or an import that they prevent.
pub fn refusal(found: &[UnappliedAccess]) -> String {
    format!(
        "These settings of EMQX 5 would not be applied, so clients that it refuses could get in:\n  {}\n\
         Set up the same protection with the settings of FlockMQ. Then remove these variables, and move these files away",
        lines(found).join("\n  ")
    )
}

pub(super) fn lines(found: &[UnappliedAccess]) -> Vec<String> {
    found.iter().map(|it| format!("{} {}", it.source, it.cause)).collect()
}

/// Returns the findings for an alarm. A node that has data of its own starts, so that an upgrade does not stop it.
///
/// # Errors
/// A text for the operator.
pub fn check(settings: &Settings) -> Result<Vec<String>, String> {
    let data_dir = &settings.node.data_dir;
    let found = unapplied(settings, data_dir);
    if found.is_empty() || super::own_data::exists(data_dir) {
        Ok(lines(&found))
    } else {
        Err(refusal(&found))
    }
}
