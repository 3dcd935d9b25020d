//! The files of the audit log, and their rotation. The accounts of tenants cannot rotate the entries of others out of them.

use std::collections::HashMap;
use std::fs::{self, File, OpenOptions};
use std::io::{self, Write};
use std::os::unix::fs::{MetadataExt, OpenOptionsExt};
use std::path::{Path, PathBuf};

use config::Audit as Settings;

/// The accounts of one tenant may fill an eighth of the main file, and those of all tenants half of it.
const SHARE_OF_ONE: u64 = 8;
const SHARE_OF_ALL: u64 = 2;

pub(super) struct AuditFiles {
    main: AuditFile,
    /// The entries of tenants beyond their shares.
    overflow: AuditFile,
    /// The bytes that each tenant has written to the present main file, and their sum.
    used: (HashMap<String, u64>, u64),
}

impl AuditFiles {
    pub fn new(settings: Settings) -> AuditFiles {
        let overflow = Settings { file: settings.file.with_added_extension("tenants"), ..settings.clone() };
        AuditFiles { main: AuditFile::new(settings), overflow: AuditFile::new(overflow), used: Default::default() }
    }

    /// `tenant` is that of the account.
    pub fn write(&mut self, line: &str, tenant: Option<String>) -> io::Result<()> {
        let (bytes, size_max) = (line.len() as u64, self.main.settings.size_max);
        let is_beyond_share = |tenant: &String| {
            self.used.0.get(tenant).is_some_and(|own| *own >= size_max / SHARE_OF_ONE)
                || self.used.1 >= size_max / SHARE_OF_ALL
        };
        if tenant.as_ref().is_some_and(is_beyond_share) {
            return self.overflow.write(line).map(drop);
        }
        if self.main.write(line)? {
            self.used = Default::default();
        }
        if let Some(tenant) = tenant {
            *self.used.0.entry(tenant).or_default() += bytes;
            self.used.1 += bytes;
        }
        Ok(())
    }
}

/// An audit file, which only the node's user can read. It is rotated when full: `audit.log.1` is the latest full file.
struct AuditFile {
    settings: Settings,
    out: Option<File>,
}

impl AuditFile {
    fn new(settings: Settings) -> AuditFile {
        AuditFile { settings, out: None }
    }

    /// Returns true if the line has begun a new file.
    fn write(&mut self, line: &str) -> io::Result<bool> {
        let mut out = match self.out.take().filter(|out| is_still_at_path(out, &self.settings.file)) {
            Some(out) => out,
            None => self.open()?,
        };
        let size = out.metadata()?.len();
        let is_full = size + line.len() as u64 > self.settings.size_max;
        if is_full {
            self.rotate();
            out = self.open()?;
        }
        out.write_all(line.as_bytes())?;
        self.out = Some(out);
        Ok(is_full || size == 0)
    }

    fn open(&self) -> io::Result<File> {
        if let Some(dir) = self.settings.file.parent() {
            fs::create_dir_all(dir)?;
        }
        OpenOptions::new().create(true).append(true).mode(0o600).open(&self.settings.file)
    }

    fn rotate(&self) {
        let Settings { file, count_max, .. } = &self.settings;
        for number in (1..*count_max).rev() {
            // Errors are ignored: some of the numbered files may not exist yet.
            let _ = fs::rename(rotated_file_path(file, number - 1), rotated_file_path(file, number));
        }
        if *count_max <= 1 {
            let _ = fs::remove_file(file);
        }
    }
}

/// True if the open file is still at this path. Another program may have moved or deleted it.
fn is_still_at_path(file: &File, path: &Path) -> bool {
    let id = |found: io::Result<fs::Metadata>| found.map(|found| (found.dev(), found.ino())).ok();
    id(file.metadata()) == id(fs::metadata(path))
}

pub(super) fn rotated_file_path(path: &Path, number: u32) -> PathBuf {
    if number == 0 { path.to_owned() } else { path.with_added_extension(number.to_string()) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_busy_tenant_rotates_only_its_own_entries_out() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("audit.log");
        let mut files = AuditFiles::new(Settings { file: file.clone(), size_max: 800, count_max: 1 });
        files.write("platform\n", None).unwrap();
        (0..1_000).for_each(|_| files.write("busy\n", Some("acme".into())).unwrap());
        files.write("quiet\n", Some("bolt".into())).unwrap();
        assert_eq!(fs::read_to_string(&file).unwrap(), format!("platform\n{}quiet\n", "busy\n".repeat(20)));
        assert!(fs::read_to_string(dir.path().join("audit.log.tenants")).unwrap().starts_with("busy\n"));

        (0..1_000).for_each(|n| files.write("many\n", Some(n.to_string())).unwrap());
        assert!(fs::read_to_string(&file).unwrap().starts_with("platform\n"));
        (0..50).for_each(|_| files.write("platform\n", None).unwrap());
        files.write("again\n", Some("acme".into())).unwrap();
        assert!(fs::read_to_string(&file).unwrap().ends_with("again\n"), "a new file has new shares");
    }
}
