//! The log files and the audit log.

use std::path::{Path, PathBuf};
use std::str::FromStr;

use crate::reader::{Reader, Setting, bytes, choice_converter, flag, number, path, string};
use crate::table::{NO_ERLANG, Row, rows, settings};
use crate::value::check_between;
use crate::values::Values;

settings! {
    /// `log.*`.
    #[derive(Debug, Clone, PartialEq)]
    pub struct Log(reader) @ AtOnce {
        /// Destination of log messages. A node in the background (`emqx start`) has no console and writes to files.
        to: LogTo = choice_converter([LogTo::File, LogTo::Console, LogTo::Both]), ["log.to": OneOf["file", "console", "both"] = "file"];
        /// Least severe level that is logged. `emqx_ctl log set-level` changes it at run time.
        level: Level = |it| it.parse(Level::from_str).expect("the default is a level"),
            ["log.level": OneOf["debug", "info", "notice", "warning", "error", "critical", "alert", "emergency", "all"] = "warning"];
        /// Directory of the log files.
        dir: PathBuf = path, ["log.dir": Text = "log"];
        /// Name of the log file. Rotation appends `.1`, `.2` and so on.
        file: String = string, ["log.file": File = "emqx.log"];
        /// Maximum length of the text of an event, in characters; -1 is no limit. Each field of an event has at most 1,024
        /// characters.
        chars_limit: Option<usize> = |it| number::<i64>(it).try_into().ok(), ["log.chars_limit": Integer = "-1"];
        /// Format of a line: text, or one JSON object.
        json: bool = |it| it.has_value("json"), ["log.formatter": OneOf["text", "json"] = "text"];
        /// Maximum size of a file in bytes, and number of files; `None`: one file without a limit.
        rotation: Option<(u64, u32)> = |[on, size, count]| flag(on).then(|| (bytes(size).max(4096), number(count))), {
            /// Starts a new log file when the current one is full.
            "log.rotation": Flag = "on";
            /// Size at which a log file is full.
            "log.rotation.size": ByteSize = "10MB";
            /// Number of log files that are kept.
            "log.rotation.count": Integer = "5" where check_between::<1, 100_000>;
        };
        /// File with the changes by operators, below `log.dir`; `off` for none. `log.rotation.size` and `log.rotation.count` limit it too.
        audit: Option<Audit> = |it| read_audit_log(it, &dir, rotation), ["log.audit.file": File = "audit.log" @ Restart];
        /// Additional file for events of this level and of more severe ones, such as `log.error.file = error.log`.
        level_files: Vec<(Level, String)> = read_files_by_level, ["log.$level.file": File];
        /// Maximum number of events that wait to be written. Further events are dropped and counted.
        queue_max: usize = number, ["log.drop_mode_qlen": Integer = "3000" @ Restart where check_between::<1, 1_000_000>];
    }
}

pub(crate) fn rows() -> Vec<Row> {
    [Log::rows(), IGNORED.to_vec()].concat()
}

/// Destination of log messages.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum LogTo {
    /// Files.
    File,
    /// Standard output.
    Console,
    /// Both files and standard output.
    Both,
}

/// `log.audit.*`: the settings of the audit log, which records changes made by operators.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Audit {
    pub file: PathBuf,
    /// Maximum size of a file, in bytes.
    pub size_max: u64,
    /// Maximum number of files, including the current file.
    pub count_max: u32,
}

/// Reads the audit log settings. The audit log is always rotated; if `log.rotation` is off, the default limits apply.
fn read_audit_log(setting: &Setting, dir: &Path, rotation: Option<(u64, u32)>) -> Option<Audit> {
    let (size_max, count_max) = rotation.or_else(|| Log::read(&Reader::from_values(&Values::default())).rotation)?;
    (!setting.has_value("off")).then(|| Audit { file: dir.join(string(setting)), size_max, count_max })
}

fn read_files_by_level(setting: &Setting) -> Vec<(Level, String)> {
    let files = setting.instances().into_iter().filter(|(word, _)| *word != "audit");
    files.filter_map(|(word, file)| file.parse(|name| Ok((word.parse()?, name.to_owned())))).collect()
}

/// Severity of an event.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(u8)]
pub enum Level {
    /// All events, including those that only help to find a bug.
    All,
    /// Details of the operation.
    Debug,
    /// Normal events that interest an operator.
    Info,
    /// Events that are unusual, but not errors.
    Notice,
    /// The node still works, but needs attention.
    Warning,
    /// Data was lost, or a feature has stopped working.
    Error,
    /// FlockMQ logs no events of this level or a higher level.
    Critical,
    /// A syslog level that the setting accepts. FlockMQ logs no events of this level.
    Alert,
    /// The highest syslog level. The setting accepts it, but FlockMQ logs no events of this level.
    Emergency,
}

impl Level {
    /// All levels, from the least severe to the most severe.
    pub const ALL: [Level; 9] = [
        Level::All,
        Level::Debug,
        Level::Info,
        Level::Notice,
        Level::Warning,
        Level::Error,
        Level::Critical,
        Level::Alert,
        Level::Emergency,
    ];

    /// Returns the level's name as it appears in settings and log lines.
    pub fn as_str(self) -> &'static str {
        match self {
            Level::All => "all",
            Level::Debug => "debug",
            Level::Info => "info",
            Level::Notice => "notice",
            Level::Warning => "warning",
            Level::Error => "error",
            Level::Critical => "critical",
            Level::Alert => "alert",
            Level::Emergency => "emergency",
        }
    }
}

impl FromStr for Level {
    type Err = String;

    fn from_str(word: &str) -> Result<Self, String> {
        let known = Level::ALL.into_iter().find(|level| level.as_str() == word);
        known.ok_or_else(|| {
            let words: Vec<&str> = Level::ALL.iter().map(|level| level.as_str()).collect();
            format!("\"{word}\" is not a valid enum value, acceptable values are: {}", words.join(", "))
        })
    }
}

const NEVER_BLOCKS: &str =
    "logging never delays clients: beyond log.drop_mode_qlen waiting events are dropped and counted";

/// Settings of EMQ X 4.4 without an effect.
const IGNORED: &[Row] = rows! {
    "log.primary_log_level": OneOf["debug", "info", "notice", "warning", "error", "critical", "alert", "emergency", "all"] = "warning" => NoEffect("log.level alone decides");
    "log.supervisor_reports": OneOf["error", "progress"] = "error" => NoEffect(NO_ERLANG);
    "log.max_depth": IntegerOr["unlimited"] = "100" => NoEffect(NO_ERLANG);
    "log.formatter.text.date.format": Text = "rfc3339" => NoEffect("times are always in the form of RFC 3339");
    "log.single_line": Boolean = "true" => NoEffect("an event is always one line");
    "log.size": ByteSizeOr["infinity"] = "infinity" => NoEffect("log.rotation.size and log.rotation.count bound the files");
    "log.sync_mode_qlen": Integer = "100" => NoEffect(NEVER_BLOCKS);
    "log.flush_qlen": Integer = "8000" => NoEffect(NEVER_BLOCKS);
    "log.overload_kill": Flag = "on" => NoEffect(NEVER_BLOCKS);
    "log.overload_kill_mem_size": ByteSize = "30MB" => NoEffect(NEVER_BLOCKS);
    "log.overload_kill_qlen": Integer = "20000" => NoEffect(NEVER_BLOCKS);
    "log.overload_kill_restart_after": DurationOr["infinity"] = "5s" => NoEffect(NEVER_BLOCKS);
    "log.burst_limit": Text = "disabled" => NoEffect(NEVER_BLOCKS);
    "log.error_logger": OneOf["silent"] = "silent" => NoEffect(NO_ERLANG);
};
