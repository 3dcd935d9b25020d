//! The directories of the journals, and the steps between one journal and twelve (decisions/replication.md#the-division-and-its-journals).
//!
//! | in `data/replica` | one group | twelve groups |
//! |---|---|---|
//! | `checkpoint-a`, `checkpoint-b` | its checkpoint | only the number of the format, so that no program opens it as one journal |
//! | `log-…`, `packed-…` | its records | none |
//! | `groups/NN/`, `groups/NN.stamp` | none | the journal of each group of which the node has a replica |
//! | `moved/NN/` | none | while the node leaves: the journals of replicas that have moved away, for its backup |
//! | `0000000003-0/` | none | an empty directory, which a reader of format 1 fails to read as a file |
//!
//! The rename of `checkpoint-a` commits a division.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};

use broker::replica::{SessionGroup, SessionGroups};
use store::segments::{CHECKPOINT_FILES, Catalog, NewCheckpoint, hard_link_journal};

pub(super) const DIR: &str = "replica";
/// The directory of the twelve journals. It is complete if it exists: it is built and deleted as `UNFINISHED`.
const GROUPS: &str = "groups";
const UNFINISHED: &str = "groups.new";
const MOVED: &str = "moved";
const GUARD: &str = "0000000003-0";
const FORMAT_UNDIVIDED: u8 = 2;
const FORMAT_DIVIDED: u8 = 3;
/// Upper bound for the size of a checkpoint file that has only the number of the format.
const MARKER_BYTES_MAX: u64 = 64;

pub fn journal_dir(data_dir: &Path, group: SessionGroup) -> PathBuf {
    let dir = data_dir.join(DIR);
    if group.is_subgroup() { subgroup_dir(&dir.join(GROUPS), group) } else { dir }
}

pub(super) fn subgroup_dir(groups: &Path, subgroup: SessionGroup) -> PathBuf {
    groups.join(format!("{:02}", subgroup.index()))
}

/// Completes or undoes a change of the layout that a crash has interrupted. Returns whether the node has twelve groups.
pub(super) fn settle(data_dir: &Path) -> io::Result<bool> {
    let dir = data_dir.join(DIR);
    [UNFINISHED, MOVED].iter().try_for_each(|name| remove_tree(&dir.join(name)))?;
    let has_groups = dir.join(GROUPS).try_exists()?;
    let is_small = |name: &&str| fs::metadata(dir.join(name)).is_ok_and(|file| file.len() <= MARKER_BYTES_MAX);
    if !has_groups && !CHECKPOINT_FILES.iter().any(is_small) {
        return remove_tree(&dir.join(GUARD)).map(|()| false);
    }
    let catalog = Catalog::open(&dir)?;
    let first = catalog.open_checkpoint()?.0.and_then(|mut pieces| pieces.next()).transpose()?;
    match first.as_deref() {
        Some([FORMAT_DIVIDED]) => {}
        None if has_groups => commit_division(&catalog)?,
        Some([FORMAT_UNDIVIDED, ..]) if has_groups => {
            // The groups are kept: an earlier backup may have been copied over a divided node.
            let backup = create_backup_dir(data_dir)?.join("replica-groups");
            fs::rename(dir.join(GROUPS), &backup)?;
            tracing::warn!(
                unused_files = %backup.display(),
                "the division of the replicated sessions was interrupted, and this node goes on with its one journal"
            );
            return Ok(false);
        }
        _ => return Ok(false),
    }
    finish_division(data_dir, &catalog).map(|()| true)
}

/// Returns an empty directory in which the twelve journals are built.
pub(super) fn begin_division(data_dir: &Path) -> io::Result<PathBuf> {
    let new = data_dir.join(DIR).join(UNFINISHED);
    remove_tree(&new)?;
    create_private_dir(&new).map(|()| new)
}

/// Gives the finished journals their final name. They count once [`commit_division`] has returned.
pub(super) fn publish_groups(data_dir: &Path) -> io::Result<()> {
    let dir = data_dir.join(DIR);
    if !dir.join(GROUPS).try_exists()? {
        File::open(dir.join(UNFINISHED))?.sync_all()?;
        fs::rename(dir.join(UNFINISHED), dir.join(GROUPS))?;
    }
    File::open(dir)?.sync_all()
}

/// Replaces the checkpoint of the undivided group by the number of the new format.
pub(super) fn commit_division(undivided: &Catalog) -> io::Result<()> {
    let mut marker = NewCheckpoint::begin(undivided)?;
    marker.add(&[FORMAT_DIVIDED])?;
    marker.commit(undivided)
}

pub(super) fn finish_division(data_dir: &Path, undivided: &Catalog) -> io::Result<()> {
    [GROUPS, GUARD].iter().try_for_each(|name| create_private_dir(&data_dir.join(DIR).join(name)))?;
    undivided.remove_records()
}

/// Removes the twelve journals. The node counts as divided until the journal of the undivided group is cleared too.
pub(super) fn remove_groups(data_dir: &Path) -> io::Result<()> {
    let dir = data_dir.join(DIR);
    if dir.join(GROUPS).try_exists()? {
        remove_tree(&dir.join(UNFINISHED))?;
        fs::rename(dir.join(GROUPS), dir.join(UNFINISHED))?;
        File::open(&dir)?.sync_all()?;
    }
    [UNFINISHED, MOVED, GUARD].iter().try_for_each(|name| remove_tree(&dir.join(name)))
}

fn moved_dir(data_dir: &Path, subgroup: SessionGroup) -> PathBuf {
    subgroup_dir(&data_dir.join(DIR).join(MOVED), subgroup)
}

/// Links the files of a subgroup that is about to be cleared, so that [`back_up`] still finds them.
pub(super) fn keep_moved_journal(data_dir: &Path, subgroup: SessionGroup) -> io::Result<()> {
    let dir = journal_dir(data_dir, subgroup);
    if !has_checkpoint(&dir) {
        return Ok(());
    }
    remove_moved_journal(data_dir, subgroup)?;
    hard_link_journal(&dir, &moved_dir(data_dir, subgroup))
        .inspect_err(|_| _ = remove_moved_journal(data_dir, subgroup))
}

pub(super) fn remove_moved_journal(data_dir: &Path, subgroup: SessionGroup) -> io::Result<()> {
    remove_tree(&moved_dir(data_dir, subgroup))
}

fn has_checkpoint(journal: &Path) -> bool {
    CHECKPOINT_FILES.iter().any(|name| journal.join(name).exists())
}

/// Links the files of all journals into the directory `backup`. Fails if a file is removed or renamed during the call.
pub fn back_up(data_dir: &Path, backup: &Path) -> io::Result<()> {
    // The undivided group goes first: once its checkpoint says that the node is divided, the groups are complete.
    for group in SessionGroups::UNDIVIDED.union(SessionGroups::SUBGROUPS).iter() {
        let (from, to, moved) = (journal_dir(data_dir, group), journal_dir(backup, group), moved_dir(data_dir, group));
        if from.exists() {
            hard_link_journal(&from, &to)?;
        }
        // The moved journal is complete before the checkpoint of the original is removed.
        if !has_checkpoint(&to) && moved.exists() {
            remove_tree(&to)?;
            hard_link_journal(&moved, &to)?;
        }
    }
    let groups = backup.join(DIR).join(GROUPS);
    groups.ancestors().take(2).filter(|_| groups.exists()).try_for_each(|dir| File::open(dir)?.sync_all())
}

pub fn create_backup_dir(data_dir: &Path) -> io::Result<PathBuf> {
    let dir = data_dir.join("backup").join(platform::Clock::epoch().0.to_string());
    create_private_dir(&dir).map(|()| dir)
}

fn create_private_dir(dir: &Path) -> io::Result<()> {
    fs::DirBuilder::new().recursive(true).mode(0o700).create(dir)
}

fn remove_tree(dir: &Path) -> io::Result<()> {
    fs::remove_dir_all(dir).or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
