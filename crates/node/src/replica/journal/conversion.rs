//! Converts a journal of format 1 at a start. The old files move to `data/backup`, so that the old release cannot vote with them.

use std::fs::{self, File};
use std::io;
use std::path::Path;
use std::sync::Arc;

use broker::replica::{SessionGroup, Sessions};
use consensus::{Effect, Fork, Format1Converter};
use store::segments::{Catalog, Segments, format_1};

use super::layout::{DIR, create_backup_dir};
use super::{checkpoints, random, recover, stamp};
use crate::replica::imports;

/// Converts a journal of format 1 to format 2. After a crash, the next call restarts or completes the conversion.
pub(super) fn convert_old_journal(data_dir: &Path) -> io::Result<()> {
    let dir = data_dir.join(DIR);
    let new = dir.with_extension("new");
    if format_1::exists(&dir)? {
        if new.exists() {
            fs::remove_dir_all(&new)?;
        }
        convert(data_dir, &dir, &new).inspect_err(|_| drop(fs::remove_dir_all(&new)))?;
        let backup = create_backup_dir(data_dir)?;
        stamp::remove_stamp_file(&dir);
        fs::rename(&dir, backup.join(DIR))?;
        tracing::warn!(old_files = %backup.display(), "the replicated sessions are converted to format 2");
    }
    if new.exists() && !dir.exists() {
        fs::rename(&new, &dir)?;
        File::open(data_dir)?.sync_all()?;
    }
    Ok(())
}

fn convert(data_dir: &Path, from: &Path, to: &Path) -> io::Result<()> {
    let mut conversion = Format1Converter::default();
    let is_torn = format_1::read(from, |number, record| conversion.add_record(number, record))?;
    // After a downgrade, the old release has ignored the format 2 journal and run with a new or restored log. Set the format
    // 2 journal aside for import.
    if conversion.differs_from(&recover(Catalog::open(from)?, 1, || Ok(()))?.1) {
        imports::set_aside_for_import(data_dir, from, SessionGroup::UNDIVIDED, Fork::default())?;
    }
    let Some(effects) = conversion.finish(Sessions::new(1, random()), is_torn || stamp::is_copy(from)) else {
        tracing::error!(
            "the journal of format 1 has no intact checkpoint: this node begins without replicated sessions"
        );
        return Ok(());
    };
    let (mut segments, mut checkpoint) = (Segments::open(Arc::new(Catalog::open(to)?), random())?, None);
    for effect in effects {
        match effect {
            Effect::Append(address, record) => segments.append(address, &record),
            Effect::Checkpoint(_, step) => {
                checkpoints::write_checkpoint_step(&segments.catalog, &mut checkpoint, &step)?
            }
            _ => {}
        }
        if segments.is_full() {
            segments.sync()?;
        }
    }
    segments.sync()
}
