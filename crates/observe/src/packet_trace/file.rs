//! The file of a trace. A thread of its own writes it, so that clients never wait for the disk.

use std::fs::{File, OpenOptions};
use std::io::{self, BufWriter, Write};
use std::iter::once;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};

/// Maximum number of queued lines. Further lines are dropped, and the file reports their number.
const WAITING_MAX: usize = 2_000;
/// Largest size of a file. A trace that nobody stops must not fill the disk.
pub const BYTES_MAX: u64 = 512 << 20;
/// The same for the trace of a tenant.
pub const TENANT_BYTES_MAX: u64 = 16 << 20;
/// The file mode: only the owner may read the file, because it contains the messages of clients.
const MODE: u32 = 0o600;

/// The queue of the lines for a file.
#[derive(Debug, Clone)]
pub struct TraceFileQueue {
    queue: SyncSender<String>,
    dropped: Arc<AtomicU64>,
}

impl TraceFileQueue {
    /// Opens a file for appending, and creates its directory.
    pub fn open(path: &Path, bytes_max: u64) -> io::Result<TraceFileQueue> {
        if let Some(dir) = path.parent().filter(|dir| !dir.as_os_str().is_empty()) {
            platform::log::make_dir(dir)?;
        }
        let file = OpenOptions::new()
            .create(true)
            .append(true)
            .mode(MODE)
            // With this flag, opening a named pipe without a reader fails instead of blocking the node.
            .custom_flags(libc::O_NONBLOCK)
            .open(path)
            .map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))?;
        let (queue, waiting) = sync_channel(WAITING_MAX);
        let dropped = Arc::new(AtomicU64::new(0));
        let (counter, path) = (dropped.clone(), path.to_owned());
        std::thread::Builder::new().name("trace".to_owned()).spawn(move || {
            if let Err(error) = write_queued_lines(file, &waiting, &counter, bytes_max) {
                tracing::warn!(file = %path.display(), %error, "a trace ends before it was stopped");
            }
        })?;
        Ok(TraceFileQueue { queue, dropped })
    }

    /// Queues a line, which ends with a line break.
    pub fn write(&self, line: String) {
        if self.queue.try_send(line).is_err() {
            self.dropped.fetch_add(1, Ordering::Relaxed);
        }
    }
}

/// Writes lines until the queue is closed. The buffer is flushed whenever no line waits.
fn write_queued_lines(file: File, lines: &Receiver<String>, dropped: &AtomicU64, bytes_max: u64) -> io::Result<()> {
    let mut bytes = file.metadata()?.len();
    let mut out = BufWriter::new(file);
    while let Ok(first) = lines.recv() {
        for line in once(first).chain(lines.try_iter()) {
            bytes += line.len() as u64;
            if bytes > bytes_max {
                writeln!(out, "This file is full: nothing more is written.")?;
                return out.flush();
            }
            out.write_all(line.as_bytes())?;
        }
        match dropped.swap(0, Ordering::Relaxed) {
            0 => {}
            count => writeln!(out, "{count} lines are missing: they came faster than they could be written.")?,
        }
        out.flush()?;
    }
    Ok(())
}
