//! Alarms about the disk: writes fail, the disk hangs, a sync has failed, or the record store was damaged.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::Duration;

use serde_json::json;
use store::{Damage, Store};

use node::{AlarmHandle, AlarmKind};
use platform::disk::Disk;

/// Interval at which the disk thread and the store are checked.
const CHECK_EVERY: Duration = Duration::from_secs(1);
/// The disk counts as stuck after this many checks in a row without an answer from the disk thread.
const STUCK_CHECKS: u32 = 3;
/// The write alarm ends after this many checks in a row without a failed write. One check is not enough, because a full disk
/// sometimes accepts a small record.
const WRITTEN_CHECKS: u32 = 3;
/// With fewer free bytes than this, a failed sync counts as a full disk and not as a faulty device.
const FULL_BYTES: u64 = 16 << 20;

/// Activates and deactivates the alarms about the disk, until the future is dropped.
pub async fn watch(store: Store, disk: Disk, data_dir: PathBuf, alarms: AlarmHandle) {
    let (unanswered, mut written) = (Arc::default(), 0);
    loop {
        check_progress(&disk, &unanswered, &alarms);
        for damage in store.take_damage() {
            let details = json!({ "files": damage.files, "backup": damage.backup });
            alarms.activate(AlarmKind::StoreDamaged, details, describe_damage(&damage));
        }
        let mut write_error = disk.write_error();
        let is_full = || platform::host::disk_space(&data_dir).is_some_and(|(free, _)| free < FULL_BYTES);
        let mut sync_error = disk.take_sync_error();
        if sync_error.take_if(|_| is_full()).is_some() {
            write_error.get_or_insert_with(|| "No space left on device".into());
        }
        written = if write_error.is_some() { 0 } else { WRITTEN_CHECKS.min(written + 1) };
        if let Some(error) = sync_error {
            let message = format!(
                "The disk has failed to store records ({error}). They are written again until it takes them; a power cut before that \
                 loses them. Look for errors of the disk (dmesg, smartctl) and replace it if there are any. This alarm stays until it is \
                 cleared: flockmq alarms deactivate disk_sync_failed"
            );
            alarms.activate(AlarmKind::DiskSyncFailed, json!({ "error": error }), message);
        }
        match write_error {
            Some(error) => {
                let message = format!(
                    "Records cannot be written ({error}). Publishers of retained and delayed messages, and of those for sessions on disk, get no \
                     acknowledgement until the disk takes them. Make room there, or look for its errors (dmesg)"
                );
                alarms.activate(AlarmKind::DiskWriteFailed, json!({ "error": error }), message);
            }
            None if written == WRITTEN_CHECKS => alarms.deactivate(AlarmKind::DiskWriteFailed),
            None => {}
        }
        platform::task::tick(CHECK_EVERY).await;
    }
}

/// A disk that hangs reports no error, so an empty job tests whether the disk thread makes progress. At most one such job is
/// queued.
fn check_progress(disk: &Disk, unanswered: &Arc<AtomicU32>, alarms: &AlarmHandle) {
    let checks = unanswered.fetch_add(1, Ordering::Relaxed);
    if checks == 0 {
        let unanswered = unanswered.clone();
        disk.when_written(Box::new(move || unanswered.store(0, Ordering::Relaxed)));
    }
    if checks < STUCK_CHECKS || disk.write_error().is_some() {
        return alarms.deactivate(AlarmKind::DiskStuck);
    }
    let message = "The disk does not answer. Publishers of retained and delayed messages, and of those for sessions on disk, get no \
                   acknowledgement until it does. Look for its errors (dmesg)";
    alarms.activate(AlarmKind::DiskStuck, json!({}), message.into());
}

/// Describes the cause, the possible loss, and where the damaged files are.
fn describe_damage(damage: &Damage) -> String {
    let files: Vec<_> = damage.files.iter().map(|file| file.display().to_string()).collect();
    let files = files.join(", ");
    let kinds = record_kind_names(damage.spaces.as_deref());
    let peers =
        "Other members of the cluster supply theirs, except delayed messages and sessions, which only this node has";
    let found = if kinds.is_empty() {
        format!("The record store was damaged ({files}) and is mended. No record is missing")
    } else if damage.only_last_write {
        format!(
            "The last write to the record store is incomplete ({files}). If the host lost power, {kinds} of its last second may be \
             missing; if only the process was killed, nothing is missing that was acknowledged. {peers}"
        )
    } else {
        format!(
            "The record store was damaged ({files}) by a power cut or a failing disk. Some {kinds} may be missing; all records that \
             could be read are there. {peers}"
        )
    };
    match &damage.backup {
        Some(backup) => format!("{found}. The damaged parts are in {}", backup.display()),
        None => found,
    }
}

/// Names the kinds of records in these key spaces of the store, or in all spaces (`None`).
fn record_kind_names(spaces: Option<&[String]>) -> String {
    let kinds = [
        ("registrations", "LwM2M registrations"),
        ("retained", "retained messages"),
        ("delayed", "delayed messages"),
        ("sessions", "messages and subscriptions of sessions"),
        ("access", "users, bans and rights"),
    ];
    let is_wanted = |space: &str| spaces.is_none_or(|spaces| spaces.iter().any(|one| one == space));
    let kinds = kinds.iter().filter(|(space, _)| is_wanted(space)).map(|(_, kind)| *kind);
    kinds.collect::<Vec<_>>().join(", ")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_message_names_the_records_that_may_be_missing() {
        let damage = |spaces: Option<&[&str]>, only_last_write| Damage {
            files: vec!["0.jnl".into()],
            spaces: spaces.map(|spaces| spaces.iter().map(|space| (*space).to_owned()).collect()),
            only_last_write,
            backup: Some("/data/backup/1-store".into()),
        };
        let text = describe_damage(&damage(Some(&["retained"]), false));
        assert!(text.contains("Some retained messages may be missing") && text.contains("0.jnl"), "{text}");
        assert!(text.ends_with("The damaged parts are in /data/backup/1-store"), "{text}");
        let text = describe_damage(&damage(None, true));
        assert!(
            text.contains("delayed messages, messages and subscriptions of sessions, users, bans and rights of its"),
            "{text}"
        );
        for nothing in [&[][..], &["rest"]] {
            let text = describe_damage(&damage(Some(nothing), false));
            assert!(text.contains("No record is missing"), "{text}");
        }
    }
}
