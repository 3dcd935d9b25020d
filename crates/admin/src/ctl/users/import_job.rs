//! Runs an import of users on the node, shows its progress, and cancels it on Ctrl-C, SIGTERM or SIGHUP.

use std::time::Duration;
use std::{fs, io, process, thread};

use hyper::Method;
use management::access::import_jobs::ImportProgress;
use management::access::user_import::ImportedUsers;
use serde_json::Value;
use tokio::signal::unix::{SignalKind, signal};
use tokio::sync::oneshot;

use crate::api::user_import::CancelledImports;
use crate::ctl::api_client::ApiClient;
use crate::ctl::call::CommandCall;
use crate::ctl::failure::Failure;

const PATH: &str = "/api/v4/auth_import";
/// Time limit for the import of a file. A slow hash takes about a minute of one core for 1,000 passwords.
const IMPORT_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);
/// A cancellation is repeated, as the node may not have read the import yet.
const CANCEL_EVERY: Duration = Duration::from_millis(500);
const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);
/// The exit status of a program that Ctrl-C has ended.
const INTERRUPTED: i32 = 130;

pub(super) fn run(call: &mut CommandCall<'_>, body: Value) -> Result<ImportedUsers, Failure> {
    let path = format!("{PATH}?id={:016x}", u64::from_ne_bytes(platform::random::bytes()));
    // A dry run changes nothing, so Ctrl-C may simply end the program.
    let is_dry_run = body["dry_run"] == true || body["names_only"] == true;
    let _watch =
        (!is_dry_run).then(|| cancel_on_interrupt(call.api.with_new_connection(), path.clone())).transpose()?;
    call.post_with_progress(&path, Some(body), IMPORT_TIMEOUT, |api| {
        api.get::<Vec<ImportProgress>>(&path).ok()?.first().map(progress_line)
    })
}

fn progress_line(ImportProgress { phase, done, total, seconds_left }: &ImportProgress) -> String {
    let left = match seconds_left {
        None => return format!("import: {phase}"),
        Some(seconds @ ..120) => format!("{seconds} s"),
        Some(seconds) => format!("{} min", seconds.div_ceil(60)),
    };
    format!("import: {done} of {total} passwords, about {left} left. Ctrl-C cancels it.")
}

/// Returns whether SIGHUP would end this program. Under `nohup` it does not, and a handler would undo that.
fn ends_on_sighup() -> bool {
    let status = fs::read_to_string("/proc/self/status").unwrap_or_default();
    let ignored = status.lines().find_map(|line| u128::from_str_radix(line.strip_prefix("SigIgn:")?.trim(), 16).ok());
    ignored.is_some_and(|signals| signals & 1 == 0)
}

/// Watches for signals until the result is dropped. The node would finish the import of a caller that just ends. A second Ctrl-C
/// or SIGTERM ends the program.
fn cancel_on_interrupt(mut api: ApiClient, path: String) -> io::Result<oneshot::Sender<()>> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut interrupts = runtime.block_on(async { signal(SignalKind::interrupt()) })?;
    let mut terminations = runtime.block_on(async { signal(SignalKind::terminate()) })?;
    let mut hangups = runtime.block_on(async { ends_on_sighup().then(|| signal(SignalKind::hangup())).transpose() })?;
    let ((watch, mut ended), mut is_interrupted) = (oneshot::channel(), false);
    api.change_timeout = CANCEL_TIMEOUT;
    thread::Builder::new().spawn(move || {
        loop {
            let is_running = runtime.block_on(async {
                tokio::select! {
                    _ = &mut ended => return false,
                    _ = interrupts.recv() => if is_interrupted { process::exit(INTERRUPTED) },
                    _ = terminations.recv() => if is_interrupted { process::exit(INTERRUPTED) },
                    Some(()) = async { hangups.as_mut()?.recv().await } => {}
                    () = tokio::time::sleep(CANCEL_EVERY), if is_interrupted => {}
                }
                true
            });
            if !is_running {
                return;
            }
            is_interrupted = true;
            if api.send::<CancelledImports>(Method::DELETE, &path, None).is_err() {
                process::exit(INTERRUPTED);
            }
        }
    })?;
    Ok(watch)
}
