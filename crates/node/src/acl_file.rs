//! The ACL file that operators edit for the whole cluster (decisions/access.md#client-attributes-and-placeholders). Its text is a replicated record,
//! whose rules replace those of the file. The file on disk stays as it is.

use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use auth::acl_file::{self, RuleFile};
use platform::task::spawn_blocking;
use serde::{Deserialize, Serialize};

use crate::handle::Node;
use crate::records::{RecordKind, RecordMap, RecordWrite};

pub const ACL_FILE: RecordKind = RecordKind("acl_file");

const ID: &str = "file";
const FORMAT: u32 = 1;
/// Maximum size of a text.
const TEXT_BYTES_MAX: usize = 1 << 20;
/// Time limit for a record to reach this node's disk.
const DISK_TIMEOUT: Duration = Duration::from_secs(10);
/// The rules in place of a record that this release cannot read. The file on disk might allow more than the record does.
const DENY_ALL: &str = "{deny, all}.\n";

#[derive(Serialize, Deserialize)]
struct StoredText {
    format: u32,
    text: String,
    /// The digest of the file's rules when the text was stored. It tells a later change of the file from the operator's edit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    replaces: Option<String>,
}

/// The reason why a text was not stored.
#[derive(Debug)]
pub enum AclFileError {
    /// Nothing has changed. Each line names a fault.
    Invalid(Vec<String>),
    /// The rules may be in force, but are not on this node's disk.
    NotStored,
}

impl fmt::Display for AclFileError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            AclFileError::Invalid(lines) => f.write_str(&lines.join("\n")),
            AclFileError::NotStored => {
                f.write_str("the disk does not take the rules, so they may be lost at a restart")
            }
        }
    }
}

/// Checks a text for a record. This blocks for up to a few seconds.
///
/// # Errors
/// One line for each fault.
pub fn check(text: &str) -> Result<RuleFile, Vec<String>> {
    if text.len() > TEXT_BYTES_MAX {
        return Err(vec![format!("an edited ACL file has at most {TEXT_BYTES_MAX} bytes")]);
    }
    acl_file::parse(text)
}

/// Returns the record with this text.
///
/// # Errors
/// The same as for [`check`].
pub fn record(text: &str) -> Result<RecordWrite, Vec<String>> {
    record_replacing(text, None)
}

fn record_replacing(text: &str, replaces: Option<String>) -> Result<RecordWrite, Vec<String>> {
    let stored = StoredText { format: FORMAT, text: check(text)?.text, replaces };
    Ok((ACL_FILE.key(ID), Some(serde_json::to_vec(&stored).map_err(|why| vec![why.to_string()])?)))
}

/// Returns the text in the records of [`ACL_FILE`], if there is one.
pub fn text_in(records: &RecordMap) -> Option<String> {
    records.get(ID).map(|value| decode(value))
}

fn decode(value: &[u8]) -> String {
    let stored = serde_json::from_slice::<StoredText>(value).ok().filter(|stored| stored.format == FORMAT);
    stored.map_or_else(|| DENY_ALL.to_owned(), |stored| stored.text)
}

fn compile(text: String) -> Arc<RuleFile> {
    Arc::new(acl_file::parse(&text).unwrap_or_else(|faults| {
        tracing::error!(why = faults.join("; "), "the edited ACL file cannot be used: it denies everything");
        RuleFile { text, warnings: faults, ..acl_file::parse(DENY_ALL).expect("the rule is valid") }
    }))
}

impl Node {
    pub fn has_edited_acl_file(&self) -> bool {
        self.records(ACL_FILE).get(ID).is_some()
    }

    /// Returns the digest that the ACL file had when an edited text replaced it, if the record has it.
    pub fn replaced_acl_digest(&self) -> Option<String> {
        serde_json::from_slice::<StoredText>(self.records(ACL_FILE).all().get(ID)?).ok()?.replaces
    }

    /// Replaces the rules of the ACL file in the whole cluster; with `None` the file counts again. The rules are in force on this
    /// node when the call returns. Returns their warnings.
    ///
    /// # Errors
    /// The text is invalid, or the disk is stuck.
    pub async fn store_acl_file(&self, text: Option<String>) -> Result<Vec<String>, AclFileError> {
        let write = match text {
            Some(text) => {
                let sources = self.access_control().sources();
                let checked = spawn_blocking(move || record_replacing(&text, sources.digest_of_file_on_disk())).await;
                checked.map_err(|_| AclFileError::NotStored)?.map_err(AclFileError::Invalid)?
            }
            None if self.has_edited_acl_file() => (ACL_FILE.key(ID), None),
            None => return Ok(Vec::new()),
        };
        let written = tokio::time::timeout(DISK_TIMEOUT, self.write_records(vec![write])).await;
        self.apply_acl_file().await;
        // The task that follows the record may have installed the rules, and still wait for the shards.
        self.renew_auth_sources().await;
        let warnings = self.access_control().sources().edited_rules().map(|file| file.warnings.clone());
        if matches!(written, Ok(Ok(true))) { Ok(warnings.unwrap_or_default()) } else { Err(AclFileError::NotStored) }
    }

    /// Applies each change of the record. Never returns.
    pub(crate) async fn follow_acl_file(self: Arc<Self>) {
        let has_news = self.watch_records(&[ACL_FILE]);
        loop {
            self.apply_acl_file().await;
            has_news.notified().await;
        }
    }

    /// Puts the current record in force, and has the permissions of all clients checked again.
    pub async fn apply_acl_file(&self) {
        loop {
            let records = self.records(ACL_FILE).all();
            let text = text_in(&records);
            if text.as_ref() == self.access_control().sources().edited_rules().map(|file| &file.text) {
                return;
            }
            let Ok(rules) = spawn_blocking(move || text.map(compile)).await else { return };
            // Another call may have applied a newer record meanwhile.
            if Arc::ptr_eq(&records, &self.records(ACL_FILE).all()) {
                tracing::info!(edited = rules.is_some(), "the rules of the ACL file have changed");
                self.access_control().set_edited_rules(rules);
                self.renew_auth_sources().await;
                self.recheck_acl();
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use broker::access::Verdict;

    use super::*;

    #[test]
    fn a_record_of_a_later_release_denies_everything() {
        for value in [r#"{"format":2,"text":"{allow, all}."}"#, r#"{"format":1,"text":"{allow, {later, 1}}."}"#] {
            let rules = compile(decode(value.as_bytes()));
            assert!(rules.rules.0.iter().map(|rule| rule.verdict).eq([Verdict::Deny]), "{value}");
        }
    }
}
