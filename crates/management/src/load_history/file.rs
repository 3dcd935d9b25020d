//! The load history on disk. Each line is the JSON of a node's name and a part of its timeline, and reading merges the lines.
//!
//! All functions block. Appends are not synced: after a power failure the peers still have the last samples.

use std::fs::{self, File};
use std::io::{self, BufRead, BufReader, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use platform::atomic_file::write_atomically;

use super::{LoadHistory, Timeline, UnsavedChanges};

/// The file name. The number in it is the version of the format.
const NAME: &str = "load_history.1.jsonl";
/// The file is compacted when it exceeds twice its size after the last compaction, plus this many bytes.
const SLACK_BYTES: u64 = 128 << 10;

pub struct HistoryFile {
    path: PathBuf,
    /// The size after the last compaction.
    compact_bytes: u64,
    /// True if the last write has failed, so that the file lacks samples.
    has_failed: bool,
}

impl HistoryFile {
    /// Merges the file into the history. A damaged line is skipped.
    pub fn load(data_dir: &Path, history: &Mutex<LoadHistory>) -> HistoryFile {
        let path = data_dir.join(NAME);
        let lines = File::open(&path).into_iter().flat_map(|file| BufReader::new(file).split(b'\n'));
        for line in lines.map_while(Result::ok) {
            if let Ok((node, part)) = serde_json::from_slice::<(String, Timeline)>(&line) {
                history.lock().timeline_or_insert(&node).merge(&part);
            }
        }
        HistoryFile { path, compact_bytes: 0, has_failed: false }
    }

    /// Writes the changes of the history.
    pub fn save(&mut self, history: &Mutex<LoadHistory>) {
        let is_long = fs::metadata(&self.path).is_ok_and(|file| file.len() > 2 * self.compact_bytes + SLACK_BYTES);
        let mut history = history.lock();
        let written = match std::mem::replace(&mut history.unsaved, UnsavedChanges::Ticks(Vec::new())) {
            UnsavedChanges::Ticks(ticks) if !is_long && !self.has_failed => {
                drop(history);
                self.append(ticks)
            }
            _ => {
                let all = history.nodes.clone();
                drop(history);
                self.replace(all)
            }
        };
        if let (Err(error), false) = (&written, self.has_failed) {
            tracing::warn!(%error, file = %self.path.display(), "the load history cannot be saved");
        }
        self.has_failed = written.is_err();
    }

    fn append(&self, ticks: Vec<(String, Timeline)>) -> io::Result<()> {
        File::options().append(true).create(true).mode(0o600).open(&self.path)?.write_all(&encode_json_lines(ticks)?)
    }

    fn replace(&mut self, all: impl IntoIterator<Item = (String, Timeline)>) -> io::Result<()> {
        let bytes = encode_json_lines(all)?;
        self.compact_bytes = bytes.len() as u64;
        write_atomically(&self.path, &bytes)
    }
}

/// Encodes timelines as JSON lines. The line break comes first, so that a torn write does not corrupt the next line.
fn encode_json_lines(parts: impl IntoIterator<Item = (String, Timeline)>) -> io::Result<Vec<u8>> {
    let mut bytes = Vec::new();
    for part in parts {
        bytes.push(b'\n');
        serde_json::to_writer(&mut bytes, &part)?;
    }
    Ok(bytes)
}
