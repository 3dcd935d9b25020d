//! Puts the events of all clients in one order, writes them to a file, and passes them to the checker.

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::{Mutex, MutexGuard};
use std::time::{SystemTime, UNIX_EPOCH};

use super::checker::{Checker, Event};

pub(super) struct History(Mutex<State>);

struct State {
    file: BufWriter<File>,
    checker: Checker,
}

impl History {
    pub fn create(path: &Path, checker: Checker) -> io::Result<History> {
        Ok(History(Mutex::new(State { file: BufWriter::new(File::create(path)?), checker })))
    }

    pub fn record(&self, client_id: &str, event: Event) {
        let mut state = self.lock();
        state.write(client_id, &format!("{event:?}"));
        state.checker.record(client_id, event);
    }

    /// Writes a line that the checker does not need.
    pub fn note(&self, source: &str, text: &str) {
        self.lock().write(source, text);
    }

    pub fn check<T>(&self, check: impl FnOnce(&Checker) -> T) -> T {
        check(&self.lock().checker)
    }

    pub fn flush(&self) -> io::Result<()> {
        self.lock().file.flush()
    }

    fn lock(&self) -> MutexGuard<'_, State> {
        self.0.lock().expect("the checker does not panic")
    }
}

impl State {
    /// Writes a line with the time of day in UTC, for comparison with the logs of the nodes.
    fn write(&mut self, source: &str, text: &str) {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let (hour, minute, second) = (now.as_secs() / 3600 % 24, now.as_secs() / 60 % 60, now.as_secs() % 60);
        // The next flush reports an error that lasts.
        let _ = writeln!(self.file, "{hour:02}:{minute:02}:{second:02}.{:03} {source} {text}", now.subsec_millis());
    }
}
