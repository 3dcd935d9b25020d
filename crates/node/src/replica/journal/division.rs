//! Builds the journals of the twelve groups from the journal of the undivided group. They share its files, so no message is copied.

use std::path::Path;
use std::{io, thread};

use broker::replica::{SessionGroup, SessionGroups};
use consensus::CheckpointStep;
use store::segments::Catalog;

use super::checkpoints::write_checkpoint_step;
use super::subgroups::LiveBytes;
use super::{layout, stamp};

/// Number of threads that write or read the twelve journals at a division or a start. They mostly wait for the disk.
const THREADS: usize = 4;

/// Writes a journal for each subgroup that has a checkpoint, and returns the bytes that each needs. An error leaves only files that
/// the next attempt removes. `undivided` must be synced, and must not change meanwhile.
pub(super) fn build_journals<Steps: Iterator<Item = CheckpointStep>>(
    data_dir: &Path,
    undivided: &Catalog,
    checkpoint: impl Fn(SessionGroup) -> Steps + Sync,
) -> io::Result<Vec<LiveBytes>> {
    let groups = layout::begin_division(data_dir)?;
    let is_copy = stamp::is_copy(&layout::journal_dir(data_dir, SessionGroup::UNDIVIDED));
    for_each_subgroup(|subgroup| {
        let (dir, mut needed) = (layout::subgroup_dir(&groups, subgroup), LiveBytes::default());
        let mut steps = checkpoint(subgroup).peekable();
        if steps.peek().is_none() {
            return Ok(needed);
        }
        let (catalog, mut new) = (Catalog::open(&dir)?, None);
        undivided.link_records(&dir)?;
        for step in steps {
            write_checkpoint_step(&catalog, &mut new, &step)?;
            if let CheckpointStep::End { before, live } = step {
                needed = LiveBytes { before, live };
            }
        }
        if is_copy {
            stamp::mark_as_copy(&dir)?;
        } else {
            // Ignore errors: without a stamp file, the other nodes can still detect a copy.
            let _ = stamp::renew_stamp_file(&dir);
        }
        Ok(needed)
    })
}

/// Runs `work` for all subgroups on a few threads. Returns the results in the order of the subgroups.
pub(super) fn for_each_subgroup<T: Send>(work: impl Fn(SessionGroup) -> io::Result<T> + Sync) -> io::Result<Vec<T>> {
    let subgroups: Vec<SessionGroup> = SessionGroups::SUBGROUPS.iter().collect();
    let run = &|some: &[SessionGroup]| some.iter().map(|subgroup| work(*subgroup)).collect::<io::Result<Vec<T>>>();
    thread::scope(|scope| {
        let spawn = |some| thread::Builder::new().name("journal-open".into()).spawn_scoped(scope, move || run(some));
        let threads: Vec<_> = subgroups.chunks(subgroups.len().div_ceil(THREADS)).map(spawn).collect();
        let mut all = Vec::new();
        for thread in threads {
            all.extend(thread?.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?);
        }
        Ok(all)
    })
}
