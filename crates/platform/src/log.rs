//! The log: one line for each event, in files or on the console, written by a thread of its own.
//!
//! A thread that logs only puts a line into a bounded queue. If the queue is full, the line is dropped and counted, so a slow
//! disk never delays a client. Lines that repeat too often are dropped and counted as well, unless their level is `debug`. The
//! log cannot recognise secrets: the code that logs an event must leave them out.

mod bursts;
mod clients;
mod file;
mod line;

use std::hash::{BuildHasher, Hash, RandomState};
use std::io::{self, Write};
use std::path::Path;
use std::sync::atomic::{AtomicU8, AtomicU64, Ordering};
use std::sync::mpsc::{Receiver, RecvTimeoutError, SyncSender, TrySendError, sync_channel};
use std::sync::{LazyLock, OnceLock};
use std::thread::JoinHandle;
use std::time::{Duration, Instant};

use parking_lot::{Mutex, RwLock};
use tracing::level_filters::LevelFilter;
use tracing::span::{Attributes, Id, Record};
use tracing::{Event, Metadata, Subscriber};
use tracing_subscriber::Layer;
use tracing_subscriber::layer::{Context, SubscriberExt};
use tracing_subscriber::registry::LookupSpan;

use bursts::LineRateLimiter;
use clients::ClientLineLimit;
pub use config::Level;
use config::{Log, LogTo};
use file::LogFile;
use line::Fields;
pub use line::{escape_control_chars, now_as_rfc3339, rfc3339};

/// The `tracing` target for warnings that report milestones instead of faults, such as a start or the return of a member.
/// Their lines have the level `notice`, and appear whenever warnings do.
pub const NOTICE: &str = "notice";

static CLIENT_LINES: LazyLock<Mutex<ClientLineLimit>> =
    LazyLock::new(|| Mutex::new(ClientLineLimit::new(Instant::now())));

/// Returns whether a notice about a client may be written, and counts it if not. `key` is the client with the cause. At the level `info`
/// all are written.
pub fn admit_client_line(key: impl Hash) -> bool {
    static HASHER: LazyLock<RandomState> = LazyLock::new(RandomState::new);
    level() <= Level::Info || CLIENT_LINES.lock().admit(HASHER.hash_one(key), Instant::now())
}

/// The log level of an event.
fn event_level(event: &Metadata<'_>) -> Level {
    match *event.level() {
        _ if event.target() == NOTICE => Level::Notice,
        tracing::Level::ERROR => Level::Error,
        tracing::Level::WARN => Level::Warning,
        tracing::Level::INFO => Level::Info,
        tracing::Level::DEBUG => Level::Debug,
        tracing::Level::TRACE => Level::All,
    }
}

/// Returns the `tracing` filter that corresponds to a log level.
fn level_filter(level: Level) -> LevelFilter {
    match level {
        Level::All => LevelFilter::TRACE,
        Level::Debug => LevelFilter::DEBUG,
        Level::Info => LevelFilter::INFO,
        Level::Notice | Level::Warning => LevelFilter::WARN,
        Level::Error => LevelFilter::ERROR,
        Level::Critical | Level::Alert | Level::Emergency => LevelFilter::OFF,
    }
}

/// The lowest levels that are logged: the primary level, and the common level of the handlers (file and console). A process has
/// one log.
static LEVELS: [AtomicU8; 2] = [const { AtomicU8::new(Level::Warning as u8) }; 2];

/// Time limit for writing the last log lines when the process ends.
const END_LIMIT: Duration = Duration::from_secs(2);

/// Lines dropped because the queue was full, since the start of the process.
static DROPPED: AtomicU64 = AtomicU64::new(0);

/// Lines dropped because one log statement exceeded its rate limit, since the start of the process.
static REPEATED: AtomicU64 = AtomicU64::new(0);

/// Selects one of the two log levels: the primary level, or the level of the handlers (file and console).
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogLevelScope {
    /// The primary log level: less severe events are ignored.
    Primary,
    /// The level of the file and console handlers: less severe events are not written.
    Handlers,
}

/// Numbers of lines dropped so far, by reason: full queue, repetition.
fn dropped_by_reason() -> [u64; 2] {
    [dropped_lines(), REPEATED.load(Ordering::Relaxed)]
}

/// Sets both the primary and the handler log level. Takes effect immediately.
pub fn set_level(level: Level) {
    set_threshold(LogLevelScope::Primary, level);
    set_threshold(LogLevelScope::Handlers, level);
}

/// Sets the primary or the handler log level. Takes effect immediately.
pub fn set_threshold(which: LogLevelScope, level: Level) {
    LEVELS[which as usize].store(level as u8, Ordering::Relaxed);
    tracing::callsite::rebuild_interest_cache();
}

/// Returns the primary or the handler log level.
pub fn threshold(which: LogLevelScope) -> Level {
    let number = LEVELS[which as usize].load(Ordering::Relaxed);
    Level::ALL.into_iter().find(|level| *level as u8 == number).unwrap_or(Level::Warning)
}

/// Returns the lowest level that is logged.
fn level() -> Level {
    threshold(LogLevelScope::Primary).max(threshold(LogLevelScope::Handlers))
}

/// Returns the number of lines dropped because the queue was full.
pub fn dropped_lines() -> u64 {
    DROPPED.load(Ordering::Relaxed)
}

/// The queue and the thread of the running log.
static RUNNING: Mutex<Option<(SyncSender<WriterCommand>, JoinHandle<()>)>> = Mutex::new(None);

/// Keeps the logger running; the logger stops when this guard is dropped.
#[derive(Debug)]
pub struct Guard(());

impl Drop for Guard {
    fn drop(&mut self) {
        flush_and_stop();
    }
}

/// Writes the queued lines and ends the log. Later events are lost.
pub fn flush_and_stop() {
    let Some((lines, writer)) = RUNNING.lock().take() else { return };
    // The `tracing` layer keeps another sender forever, so the queue never closes by itself. The time limit protects against
    // a console that nobody reads.
    let until = Instant::now() + END_LIMIT;
    while matches!(lines.try_send(WriterCommand::End), Err(TrySendError::Full(_))) && Instant::now() < until {
        std::thread::sleep(Duration::from_millis(5));
    }
    while !writer.is_finished() && Instant::now() < until {
        std::thread::sleep(Duration::from_millis(1));
    }
}

#[derive(Debug)]
enum WriterCommand {
    Line(Level, String),
    End,
}

#[derive(Debug, Clone, Copy)]
struct Format {
    json: bool,
    chars_limit: Option<usize>,
}

static FORMAT: RwLock<Format> = RwLock::new(Format { json: false, chars_limit: None });

/// New log destinations, which the writer thread adopts before its next line. They bypass the queue, which may be full.
static NEXT_SINKS: Mutex<Option<LogDestinations>> = Mutex::new(None);

/// Opened log destinations and a line format, prepared from new settings but not in use yet.
#[derive(Debug)]
pub struct PreparedLog {
    sinks: LogDestinations,
    format: Format,
}

impl PreparedLog {
    /// # Errors
    /// A file or directory cannot be created or opened; the error has its path.
    pub fn open(settings: &Log) -> io::Result<PreparedLog> {
        let format = Format { json: settings.json, chars_limit: settings.chars_limit };
        Ok(PreparedLog { sinks: LogDestinations::open(settings)?, format })
    }

    /// Switches the running log to these destinations and this format. No line is lost.
    pub fn commit(self) {
        *NEXT_SINKS.lock() = Some(self.sinks);
        *FORMAT.write() = self.format;
    }
}

/// Opens the files and starts the log of this process.
///
/// # Errors
/// A file or directory cannot be created or opened; the error has its path. Or the process has a log already.
pub fn start(settings: &Log) -> io::Result<Guard> {
    let PreparedLog { sinks, format } = PreparedLog::open(settings)?;
    *FORMAT.write() = format;
    let (sender, receiver) = sync_channel(settings.queue_max);
    let layer = LineQueueLayer { queue: sender.clone(), bursts: LineRateLimiter::default(), began: Instant::now() };
    tracing::subscriber::set_global_default(tracing_subscriber::registry().with(layer)).map_err(io::Error::other)?;
    set_level(settings.level);
    let writer = std::thread::Builder::new().name("log".to_owned()).spawn(move || write_lines(&receiver, sinks))?;
    *RUNNING.lock() = Some((sender, writer));
    Ok(Guard(()))
}

/// Logs the message of each panic, which otherwise appears only on standard error.
pub fn log_panics() {
    static ONCE: OnceLock<()> = OnceLock::new();
    ONCE.get_or_init(|| {
        let default_hook = std::panic::take_hook();
        std::panic::set_hook(Box::new(move |panic| {
            tracing::error!(panic = %panic, "a fault in the program");
            default_hook(panic);
        }));
    });
}

/// The destinations of the lines.
#[derive(Debug)]
struct LogDestinations {
    console: bool,
    file: Option<LogFile>,
    by_level: Vec<(Level, LogFile)>,
}

impl LogDestinations {
    fn open(settings: &Log) -> io::Result<Self> {
        let open = |name: &str| LogFile::open(&settings.dir.join(name), settings.rotation);
        let file = if settings.to == LogTo::Console { None } else { Some(open(&settings.file)?) };
        let mut by_level = Vec::new();
        for (level, name) in &settings.level_files {
            by_level.push((*level, open(name)?));
        }
        Ok(Self { console: settings.to != LogTo::File, file, by_level })
    }

    fn write(&mut self, level: Level, line: &str) {
        if self.console {
            // Ignore the error: the log files are still written if the console is gone.
            let _ = io::stdout().lock().write_all(line.as_bytes());
        }
        if let Some(file) = &mut self.file {
            file.write(line);
        }
        for (least, file) in &mut self.by_level {
            if level >= *least {
                file.write(line);
            }
        }
    }

    /// Writes how many lines were dropped since the last call, and why.
    fn report_dropped_lines(&mut self, reported: &mut [u64; 2]) {
        let now = dropped_by_reason();
        let why = ["the log was too slow", "they said the same as many others of the same second"];
        for ((now, reported), why) in now.into_iter().zip(*reported).zip(why) {
            if now > reported {
                let lines = now - reported;
                let text = format!("{} [warning] log: {lines} lines were dropped: {why}\n", line::now_as_rfc3339());
                self.write(Level::Warning, &text);
            }
        }
        *reported = now;
    }

    fn report_omitted_client_lines(&mut self) {
        let lines = std::mem::take(&mut CLIENT_LINES.lock().omitted);
        if lines > 0 {
            let text = format!(
                "{} [notice] log: {lines} lines about clients were left out: the level info has all\n",
                line::now_as_rfc3339()
            );
            self.write(Level::Notice, &text);
        }
    }

    fn flush(&mut self) {
        if self.console {
            let _ = io::stdout().lock().flush();
        }
        for file in self.file.iter_mut().chain(self.by_level.iter_mut().map(|(_, file)| file)) {
            file.flush();
        }
    }
}

fn write_lines(lines: &Receiver<WriterCommand>, mut sinks: LogDestinations) {
    /// The buffers are flushed after a pause of this length.
    const IDLE: Duration = Duration::from_millis(20);
    /// Under constant load, buffers are flushed after this time. Otherwise a file that gets few lines would stay empty.
    const BUSY: Duration = Duration::from_secs(1);
    /// Interval between two counts of the omitted lines about clients.
    const COUNT_EVERY: Duration = Duration::from_secs(20);
    let (mut reported, mut counted_at) = ([0; 2], Instant::now());
    let mut dirty_since: Option<Instant> = None;
    loop {
        match lines.recv_timeout(if dirty_since.is_some() { IDLE } else { COUNT_EVERY }) {
            Ok(WriterCommand::Line(level, line)) => {
                let next = NEXT_SINKS.lock().take();
                if let Some(next) = next {
                    std::mem::replace(&mut sinks, next).flush();
                }
                sinks.write(level, &line);
                if dirty_since.get_or_insert_with(Instant::now).elapsed() < BUSY {
                    continue;
                }
            }
            Err(RecvTimeoutError::Timeout) => {}
            Ok(WriterCommand::End) | Err(RecvTimeoutError::Disconnected) => {
                while let Ok(WriterCommand::Line(level, line)) = lines.try_recv() {
                    sinks.write(level, &line);
                }
                sinks.report_dropped_lines(&mut reported);
                sinks.report_omitted_client_lines();
                sinks.flush();
                return;
            }
        }
        if counted_at.elapsed() >= COUNT_EVERY {
            counted_at = Instant::now();
            sinks.report_omitted_client_lines();
        }
        sinks.report_dropped_lines(&mut reported);
        sinks.flush();
        dirty_since = None;
    }
}

/// The `tracing` layer that formats each event as a line and queues it for the writer thread.
struct LineQueueLayer {
    queue: SyncSender<WriterCommand>,
    bursts: LineRateLimiter,
    began: Instant,
}

impl<S: Subscriber + for<'a> LookupSpan<'a>> Layer<S> for LineQueueLayer {
    fn enabled(&self, metadata: &Metadata<'_>, _: Context<'_, S>) -> bool {
        // The RabbitMQ client (`lapin`) logs each lost connection as an error. Skip those: the sink reports the cause.
        *metadata.level() <= level_filter(level()) && !metadata.target().starts_with("lapin")
    }

    fn max_level_hint(&self) -> Option<LevelFilter> {
        Some(level_filter(level()))
    }

    fn on_new_span(&self, attributes: &Attributes<'_>, id: &Id, context: Context<'_, S>) {
        if let Some(span) = context.span(id) {
            let mut fields = Fields::default();
            attributes.record(&mut fields);
            span.extensions_mut().insert(fields);
        }
    }

    fn on_record(&self, id: &Id, values: &Record<'_>, context: Context<'_, S>) {
        if let Some(span) = context.span(id)
            && let Some(fields) = span.extensions_mut().get_mut::<Fields>()
        {
            values.record(fields);
        }
    }

    fn on_event(&self, event: &Event<'_>, context: Context<'_, S>) {
        let place = event.metadata();
        // Debug and trace events are exempt from the rate limit.
        if *place.level() <= tracing::Level::INFO
            && !self.bursts.admit(place.callsite(), self.began.elapsed().as_secs())
        {
            REPEATED.fetch_add(1, Ordering::Relaxed);
            return;
        }
        let mut fields = Fields::default();
        event.record(&mut fields);
        for span in context.event_scope(event).into_iter().flatten() {
            if let Some(of_span) = span.extensions().get::<Fields>() {
                fields.add_context(of_span);
            }
        }
        let level = event_level(place);
        let target = place.module_path().unwrap_or(place.target());
        let Format { json, chars_limit } = *FORMAT.read();
        let line = if json {
            line::format_json(level, target, &fields, chars_limit)
        } else {
            line::format_text(level, target, &fields, chars_limit)
        };
        match self.queue.try_send(WriterCommand::Line(level, line)) {
            Ok(()) | Err(TrySendError::Disconnected(_)) => {}
            Err(TrySendError::Full(_)) => {
                DROPPED.fetch_add(1, Ordering::Relaxed);
            }
        }
    }
}

/// Creates a directory for logs. The error has its path.
pub fn make_dir(dir: &Path) -> io::Result<()> {
    std::fs::create_dir_all(dir).map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", dir.display())))
}

/// True if the disk has no space for a file or its content.
pub fn is_disk_full(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

#[cfg(test)]
mod tests;
