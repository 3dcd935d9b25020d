//! `data/.evacuation`, which continues an evacuation after a restart. Format 1 is `{"format":1,"options":{…}}`.

use std::fs;
use std::io;
use std::path::{Path, PathBuf};

use platform::atomic_file::{sync_parent, write_atomically};
use serde_json::{Value, json};

use super::options::{EvacuationOptions, Options};

const FORMAT: u32 = 1;

pub struct EvacuationFile(PathBuf);

impl EvacuationFile {
    pub fn in_directory(data_dir: &Path) -> EvacuationFile {
        EvacuationFile(data_dir.join(".evacuation"))
    }

    /// Reads the options; `None` if there is no file. An unreadable file gives default options, so that the node still
    /// starts.
    pub fn read(&self) -> Option<EvacuationOptions> {
        self.0.exists().then(|| {
            self.parse_options().unwrap_or_else(|| {
                tracing::warn!(file = %self.0.display(), "the file is unreadable: the evacuation continues with default options");
                EvacuationOptions::default()
            })
        })
    }

    fn parse_options(&self) -> Option<EvacuationOptions> {
        let content: Value = serde_json::from_slice(&fs::read(&self.0).ok()?).ok()?;
        EvacuationOptions::parse(content["options"].as_object().filter(|_| content["format"] == FORMAT)?).ok()
    }

    pub fn write(&self, options: &EvacuationOptions) -> io::Result<()> {
        write_atomically(&self.0, json!({"format": FORMAT, "options": options}).to_string().as_bytes())
    }

    pub fn remove(&self) -> io::Result<()> {
        if !self.0.exists() {
            return Ok(());
        }
        fs::remove_file(&self.0)?;
        sync_parent(&self.0)
    }
}
