//! The progress of a stop, which the node tells `emqx stop` through a file in the data directory. The API cannot do that, as
//! it closes before the last steps. The file has the time limit in seconds on its first line, and a text for the operator on
//! its second. A node that completes its stop removes the file, or leaves a warning or a failure in it.

use std::fs;
use std::os::unix::fs::{MetadataExt, fchown};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::thread;
use std::time::Duration;

use parking_lot::Mutex;

const NAME: &str = "stopping";
/// The beginning of a last text that makes `emqx stop` fail.
const FAILURE: &str = "ERROR: ";
const WARNING: &str = "WARNING: ";
/// The interval between writes of the progress file. A stop that is quicker than this shows no progress.
const WRITE_EVERY: Duration = Duration::from_secs(1);

/// Writes the progress file of a stop on its own thread, as the disk may hang. The stop continues if a write fails.
pub struct ProgressWriter {
    text: Arc<Mutex<String>>,
    end: mpsc::Sender<Option<String>>,
    thread: Option<thread::JoinHandle<()>>,
}

impl ProgressWriter {
    pub fn start(data_dir: &Path, limit: Duration) -> ProgressWriter {
        let (path, text) = (data_dir.join(NAME), Arc::new(Mutex::new(String::new())));
        let (end, ended) = mpsc::channel::<Option<String>>();
        let next = Arc::clone(&text);
        let writing = move || {
            let write = |text: String| drop(fs::write(&path, format!("{}\n{text}\n", limit.as_secs())));
            let mut text = String::new();
            loop {
                // An unchanged text is written too, as a reader that comes late empties the file.
                write(text);
                match ended.recv_timeout(WRITE_EVERY) {
                    Err(RecvTimeoutError::Timeout) => text = next.lock().clone(),
                    Ok(Some(last)) => return write(last),
                    _ => return drop(fs::remove_file(&path)),
                }
            }
        };
        ProgressWriter { text, end, thread: thread::Builder::new().name("stop-progress".into()).spawn(writing).ok() }
    }

    pub fn set_text(&self, text: String) {
        *self.text.lock() = text;
    }

    /// Removes the progress file, or leaves a warning and a failure in it. Only the first call counts.
    pub fn set_last_text(&self, warning: Option<String>, failure: Option<&str>) {
        let texts = [failure.map(|text| format!("{FAILURE}{text}")), warning.map(|text| format!("{WARNING}{text}"))];
        let _ = self.end.send(texts.into_iter().flatten().reduce(|first, second| format!("{first}. {second}")));
    }

    /// Sets the last text, and waits until it is written.
    pub fn end(self, warning: Option<String>, failure: Option<&str>) {
        self.set_last_text(warning, failure);
        let _ = self.thread.map(thread::JoinHandle::join);
    }
}

/// To be called when a node has ended in good order. Removes the file of a reader unless it has a last text.
pub fn confirm_end(data_dir: &Path) {
    let path = data_dir.join(NAME);
    if fs::metadata(&path).is_ok_and(|file| file.len() == 0) {
        let _ = fs::remove_file(path);
    }
}

/// Reads the progress file of a stop, and removes the file when dropped.
pub struct ProgressReader {
    path: PathBuf,
    last_text: String,
    /// The node's `node.stop_timeout` in seconds; 0 until the node has written the file.
    pub limit_secs: u64,
}

impl ProgressReader {
    /// Creates a reader, and replaces the progress file of an earlier stop by an empty one. So the file stays if the node never begins
    /// its stop.
    pub fn new(data_dir: &Path) -> ProgressReader {
        let path = data_dir.join(NAME);
        let _ = fs::remove_file(&path);
        // The command may run as root, and the node has to write the file.
        if let (Ok(file), Ok(dir)) = (fs::File::create_new(&path), fs::metadata(data_dir)) {
            let _ = fchown(&file, Some(dir.uid()), None);
        }
        ProgressReader { path, last_text: String::new(), limit_secs: 0 }
    }

    /// Returns the progress text if it is completely written and has changed since the last call.
    pub fn read_changed_text(&mut self) -> Option<&str> {
        let content = fs::read_to_string(&self.path).ok()?;
        let (limit, text) = content.strip_suffix('\n')?.split_once('\n')?;
        self.limit_secs = limit.parse().ok()?;
        let before = std::mem::replace(&mut self.last_text, text.to_owned());
        (before != text).then_some(self.last_text.as_str())
    }

    /// True if the last text that was read reports a failure.
    pub fn has_failed(&self) -> bool {
        self.last_text.starts_with(FAILURE)
    }

    /// To be called after the process has ended and the last text was read. True if the stop did not reach its end.
    pub fn was_cut_short(&self) -> bool {
        !self.has_failed() && !self.last_text.starts_with(WARNING) && self.path.exists()
    }
}

impl Drop for ProgressReader {
    fn drop(&mut self) {
        let _ = fs::remove_file(&self.path);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_failure_fails_the_stop_and_a_warning_does_not() {
        let dir = std::env::temp_dir().join(format!("stop-progress-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        for (failure, text) in [(None, "WARNING: lost"), (Some("needed"), "ERROR: needed. WARNING: lost")] {
            let mut reader = ProgressReader::new(&dir);
            ProgressWriter::start(&dir, Duration::from_secs(30)).end(Some("lost".into()), failure);
            assert_eq!(reader.read_changed_text(), Some(text));
            assert_eq!(reader.has_failed(), failure.is_some());
            assert!(!reader.was_cut_short());
        }
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn a_stop_that_never_begins_is_cut_short() {
        let dir = std::env::temp_dir().join(format!("stop-progress-never-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let mut reader = ProgressReader::new(&dir);
        assert!(reader.read_changed_text().is_none() && reader.was_cut_short());
        ProgressWriter::start(&dir, Duration::from_secs(30)).end(None, None);
        assert!(!reader.was_cut_short());
        fs::remove_dir_all(dir).unwrap();
    }

    #[test]
    fn a_reader_that_comes_late_sees_whether_the_stop_has_reached_its_end() {
        let dir = std::env::temp_dir().join(format!("stop-progress-late-{}", std::process::id()));
        fs::create_dir_all(&dir).unwrap();
        let writer = ProgressWriter::start(&dir, Duration::from_secs(30));
        let is_written =
            || (0..2_000).inspect(|_| thread::sleep(Duration::from_millis(10))).any(|_| dir.join(NAME).exists());
        assert!(is_written());
        let reader = ProgressReader::new(&dir);
        assert!(is_written() && reader.was_cut_short());
        writer.end(None, None);
        assert!(!reader.was_cut_short());
        fs::remove_dir_all(dir).unwrap();
    }
}
