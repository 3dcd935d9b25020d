//! Starts and stops the process of a node: in this terminal, or in the background, where the caller waits until it serves.

use std::fs::{self, File, OpenOptions};
use std::io::{self, BufRead, BufReader};
use std::os::fd::AsFd;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Command, ExitCode, Stdio};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use rustix::process::{Resource, Rlimit};

use super::lock::{self, LockError};
use super::{
    Installation, NOT_RUNNING_YET, Outcome, PRODUCT, RunNodeFn, StartError, StartupReporter, VERSION, full_disk, texts,
};
use crate::stop_progress::{self, ProgressReader};
use config::{Settings, shipped};

/// The hidden command that starts the background process of the node.
pub(super) const SERVE: &str = "__serve";

/// Starts the node in the background. Returns when it serves, or when its start has failed.
pub(super) fn start(install: &Installation) -> Outcome {
    let settings = install.load_settings()?;
    if let Some(pid) = lock::holder_pid(&settings.node.data_dir) {
        return Err(already_running_message(install, pid));
    }
    print_warnings(&settings);
    let text = spawn_node_process(install, &settings)?;
    if text != "ready\n" {
        return Err(match text.strip_prefix("failed: ") {
            Some(why) => why.trim_end().to_owned(),
            None => {
                format!("{PRODUCT} {VERSION} ended while it started; see {}", stderr_path(&settings.log.dir).display())
            }
        });
    }
    super::print(&format!("{PRODUCT} {VERSION} is started successfully!"));
    if shipped::uses_built_in_config(&install.root) {
        super::print(&texts::file_locations(&settings));
    }
    Ok(ExitCode::SUCCESS)
}

/// The message for a start while the data directory is locked, most likely by the same node.
fn already_running_message(install: &Installation, pid: Option<u32>) -> String {
    let node = admin::ctl::running_node_name(&install.controlled_node());
    let is_this_node = match pid.and_then(|pid| lock::working_dir(&install.data_dir, pid)) {
        Some(dir) => dir == install.root,
        None => node.as_ref() == Some(&install.node_name),
    };
    if is_this_node && admin::ctl::ping(&install.controlled_node()) {
        return "Node is already running!".to_owned();
    }
    data_dir_in_use_message(install, pid, node)
}

/// Describes the process that uses the data directory, as far as it is visible.
fn data_dir_in_use_message(install: &Installation, pid: Option<u32>, node: Option<String>) -> String {
    let data_dir = &install.data_dir;
    let mut facts: Vec<String> = Vec::new();
    if let Some(pid) = pid {
        let dir = lock::working_dir(data_dir, pid);
        let of_container = if lock::is_foreign_pid(data_dir, pid) { " of another container or host" } else { "" };
        facts.push(format!("pid {pid}{of_container}"));
        facts.extend(dir.map(|dir| format!("started in {}", dir.display())));
    }
    facts.extend(node.map(|node| format!("node {node}")));
    let facts = if facts.is_empty() { String::new() } else { format!(" ({})", facts.join(", ")) };
    format!(
        "The data directory {} is in use by another process{facts}. Stop that one, or give this node a directory of its own: \
         node.data_dir",
        data_dir.display()
    )
}

/// Starts the process of the node. Its standard output is a pipe. Prints the warnings from there, and returns the outcome of the start.
fn spawn_node_process(install: &Installation, settings: &Settings) -> Result<String, String> {
    let program = std::env::current_exe().map_err(|error| format!("This program cannot be found: {error}"))?;
    let stderr = match open_stderr(&settings.log.dir) {
        Ok(file) => Stdio::from(file),
        Err(error) if platform::log::is_disk_full(&error) => {
            super::warn(&format!("WARNING: the log is lost until its disk has room: {error}"));
            Stdio::null()
        }
        Err(error) => return Err(error.to_string()),
    };
    close_descriptors_on_exec();
    let mut child = Command::new(&program)
        .arg0(if install.environment.prefers_loopback { Path::new("flockmq") } else { &program })
        .arg(SERVE)
        .current_dir(&install.root)
        .stdin(Stdio::null())
        .stdout(Stdio::piped())
        .stderr(stderr)
        .spawn()
        .map_err(|error| format!("The node's process cannot be started: {error}"))?;
    let pipe = child.stdout.take().ok_or("The node's process has no standard output")?;
    let (sender, lines) = mpsc::channel();
    // The receiver is gone if the time limit has passed.
    std::thread::spawn(move || BufReader::new(pipe).lines().try_for_each(|line| sender.send(line)));
    let (seconds, began) = (install.environment.seconds("WAIT_FOR_ERLANG").unwrap_or(150), Instant::now());
    let mut outcome = String::new();
    loop {
        match lines.recv_timeout(Duration::from_secs(seconds).saturating_sub(began.elapsed())) {
            Ok(Ok(line)) if line == "ready" || line.starts_with("failed: ") || !outcome.is_empty() => {
                outcome += &(line + "\n");
            }
            // A warning may tell what the start waits for.
            Ok(Ok(warning)) => super::warn(&warning),
            Ok(Err(error)) => return Err(format!("The node's process cannot be heard: {error}")),
            Err(RecvTimeoutError::Disconnected) => return Ok(outcome),
            Err(RecvTimeoutError::Timeout) => return Err(texts::start_timeout_message(seconds, &settings.log.dir)),
        }
    }
}

/// Keeps the node's process from inheriting open files of the caller. One of them may be the lock of a script that supervises the
/// node.
#[allow(unsafe_code, reason = "nothing here owns these descriptors")]
fn close_descriptors_on_exec() {
    let Ok(open) = fs::read_dir("/proc/self/fd") else { return };
    let numbers = open.filter_map(|entry| entry.ok()?.file_name().to_str()?.parse::<i32>().ok());
    for number in numbers.filter(|number| *number > 2) {
        // SAFETY: the descriptor stays open in this process. The call fails if the number is not in use.
        unsafe { libc::fcntl(number, libc::F_SETFD, libc::FD_CLOEXEC) };
    }
}

fn stderr_path(log_dir: &Path) -> PathBuf {
    log_dir.join("stderr.log")
}

fn open_stderr(log_dir: &Path) -> io::Result<File> {
    platform::log::make_dir(log_dir)?;
    let path = stderr_path(log_dir);
    let open = OpenOptions::new().create(true).append(true).open(&path);
    open.map_err(|error| io::Error::new(error.kind(), format!("{}: {error}", path.display())))
}

/// Runs the node in the background process. Moves the pipe away from standard output, so that only the start's outcome is
/// written to it.
pub(super) fn run_in_background(install: &Installation, node: RunNodeFn) -> Outcome {
    let pipe = io::stdout().as_fd().try_clone_to_owned();
    let detached = rustix::stdio::dup2_stdout(io::stderr().as_fd());
    // Without its own process session the node would end with the terminal. The call fails only if the process leads a
    // process group already, which then is not the terminal's group.
    let _ = rustix::process::setsid();
    let (Ok(pipe), Ok(())) = (pipe, detached) else {
        return Err("The standard output of the node's process cannot be used".to_owned());
    };
    let mut install = install.clone();
    // Standard output is now `stderr.log`, whose size has no limit: so the log must not write to the console.
    install.environment.set("EMQX_LOG__TO", "file");
    let ready = StartupReporter::to_pipe(File::from(pipe));
    let settings = install.load_settings().inspect_err(|why| ready.report_failure(why))?;
    run_and_report(&install, settings, node, &ready)
}

/// Runs the node in this terminal.
pub(super) fn run_in_foreground(install: &Installation, node: RunNodeFn, ready: StartupReporter) -> Outcome {
    let mut install = install.clone();
    let variable = if install.environment.has_front_end() { "EMQX_DEFAULT_LOG_HANDLER" } else { "EMQX_LOG__TO" };
    install.environment.or_insert(variable, "console");
    let settings = install.load_settings()?;
    print_warnings(&settings);
    if shipped::uses_built_in_config(&install.root) && !install.environment.prefers_loopback {
        super::print(&texts::file_locations(&settings));
    }
    run_and_report(&install, settings, node, &ready)
}

/// Prints warnings on standard error before the node runs.
fn print_warnings(settings: &Settings) {
    if let Some(text) = texts::ulimit_warning(raise_open_file_limit()) {
        super::warn(&text);
    }
    // Errors are ignored, because an invalid ACL file ends the start later with its own message. A named pipe is not read,
    // because that could block at a time when `emqx stop` does not work yet.
    let of_acl = auth::acl_file(settings)
        .filter(|file| file.is_file())
        .and_then(|file| auth::read_rules(&file).ok())
        .map(|file| file.warnings);
    for line in settings.warnings.iter().cloned().chain(of_acl.unwrap_or_default()) {
        super::warn(&format!("WARNING: {line}"));
    }
    for line in texts::settings_without_effect(settings, |key| !settings.values.is_as_shipped(key)) {
        super::warn(&line);
    }
}

/// Raises the limit of open files to the maximum, for this process and those that it starts. Returns the limit.
fn raise_open_file_limit() -> u64 {
    let limit = rustix::process::getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    let now = if rustix::process::setrlimit(Resource::Nofile, raised).is_ok() { limit.maximum } else { limit.current };
    now.unwrap_or(u64::MAX)
}

/// Runs the node. If it fails, the caller that waits for the start gets the cause and the advice.
fn run_and_report(install: &Installation, settings: Settings, node: RunNodeFn, ready: &StartupReporter) -> Outcome {
    let (data_dir, log) = (settings.node.data_dir.clone(), settings.log.clone());
    let way_out = settings.recovery_advice().map(|advice| format!("\n{advice}")).unwrap_or_default();
    prepare_and_run(install, settings, node, ready)
        .map(|()| ExitCode::SUCCESS)
        .map_err(|StartError(why)| full_disk::with_advice(why, &data_dir, &log) + &way_out)
        .inspect_err(|why| ready.report_failure(why))
}

/// Prepares directory, lock, log and certificates, and runs the node until it ends.
fn prepare_and_run(
    install: &Installation,
    mut settings: Settings,
    node: RunNodeFn,
    ready: &StartupReporter,
) -> Result<(), StartError> {
    super::home::create_node_dir(&install.root)
        .and_then(|()| std::env::set_current_dir(&install.root))
        .map_err(|error| StartError(format!("{}: {error}", install.root.display())))?;
    platform::host::reserve_descriptors(raise_open_file_limit());
    let data_dir = &settings.node.data_dir;
    let unusable =
        |error: io::Error| StartError(format!("The data directory {} cannot be used: {error}", data_dir.display()));
    fs::create_dir_all(data_dir).map_err(unusable)?;
    // The directory stays locked until the process ends, also if the node ends with an error.
    let lock = match lock::acquire_data_lock(data_dir) {
        Ok(lock) => lock,
        Err(LockError::Held(pid)) => {
            let node = admin::ctl::running_node_name(&install.controlled_node());
            return Err(StartError(data_dir_in_use_message(install, pid, node)));
        }
        Err(LockError::Io(error)) => return Err(unusable(error)),
    };
    std::mem::forget(lock);
    let log = platform::log::start(&settings.log)
        .map_err(|error| StartError(format!("The log cannot be written: {error}")))?;
    platform::log::log_panics();
    ready.print(&format!("Starting emqx on node {}", settings.node.name));
    tracing::info!(node = %settings.node.name, version = VERSION, "the node starts");
    for line in &settings.warnings {
        tracing::warn!("{line}");
    }
    for line in texts::settings_without_effect(&settings, |key| !settings.values.is_as_shipped(key)) {
        tracing::info!("{line}");
    }
    super::test_certificates::provide(&mut settings);
    let data_dir = settings.node.data_dir.clone();
    let ended = node(settings, ready.clone());
    if let Err(StartError(why)) = &ended {
        tracing::error!(reason = %why, "the node ends");
    }
    drop(log);
    if ended.is_ok() {
        stop_progress::confirm_end(&data_dir);
    }
    ended
}

/// Stops the running node and waits until its process has ended.
///
/// # Errors
/// The text for standard error.
pub(super) fn stop(install: &Installation) -> Result<(), String> {
    let data_dir = &install.data_dir;
    let Some(pid) = lock::holder_pid(data_dir) else {
        return Err(install.not_responding_message());
    };
    let pid = pid.ok_or(NOT_RUNNING_YET)?;
    if lock::is_foreign_pid(data_dir, pid) {
        return Err(format!("The node runs where {pid} is another process, such as in a container: stop it there"));
    }
    let process = i32::try_from(pid).ok().and_then(rustix::process::Pid::from_raw).ok_or(NOT_RUNNING_YET)?;
    let mut progress = ProgressReader::new(data_dir);
    rustix::process::kill_process(process, rustix::process::Signal::TERM)
        .map_err(|error| format!("Graceful shutdown failed PID=[{pid}]: {error}"))?;
    let chosen = install.environment.seconds("EMQX_WAIT_FOR_STOP");
    let began = Instant::now();
    while lock::holder_pid(data_dir) == Some(Some(pid)) {
        progress.read_changed_text().into_iter().for_each(super::warn);
        // Waits 120 s longer than the node's own stop timeout, because a slow disk may delay the end of the process.
        let seconds = chosen.unwrap_or(progress.limit_secs.saturating_add(120));
        if began.elapsed().as_secs() >= seconds {
            super::print(&format!("ERROR: {pid} is still around"));
            return Err(format!("Stop failed, dangling after {seconds} seconds"));
        }
        std::thread::sleep(Duration::from_millis(5));
    }
    progress.read_changed_text().into_iter().for_each(super::warn);
    if progress.has_failed() {
        return Err("The hand-over is incomplete: do not remove this node".to_owned());
    }
    if progress.was_cut_short() {
        return Err("The node has ended before its stop was complete: see its log".to_owned());
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use rustix::io::{FdFlags, dup, fcntl_getfd};

    use super::*;

    #[test]
    fn an_inherited_file_stays_open_but_is_not_passed_on() {
        let inherited = dup(File::open("/dev/null").unwrap()).unwrap();
        assert_eq!(fcntl_getfd(&inherited), Ok(FdFlags::empty()));
        close_descriptors_on_exec();
        assert_eq!(fcntl_getfd(&inherited), Ok(FdFlags::CLOEXEC));
        assert_eq!(fcntl_getfd(io::stderr()), Ok(FdFlags::empty()));
    }
}
