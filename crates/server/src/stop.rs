//! The signals that stop the process, and the time limit after which it ends even if a step of the stop hangs.

use std::io::{self, IsTerminal};
use std::time::{Duration, Instant};

use control::lifecycle::LAST_STEPS;
use parking_lot::Mutex;
use tokio::signal::unix::{Signal, SignalKind, signal};

const CHECK_EVERY: Duration = Duration::from_millis(50);

/// The current step of the start or the stop.
static WAITS_FOR: Mutex<&str> = Mutex::new("the start to end");
static DEADLINE: Mutex<Option<Instant>> = Mutex::new(None);

/// Sets the current step of the stop, which the error message names if the stop hangs.
pub fn set_current_step(what: &'static str) {
    *WAITS_FOR.lock() = what;
}

/// Sets the time that the stop may still take.
pub fn set_time_limit(limit: Duration) {
    *DEADLINE.lock() = Some(Instant::now() + limit);
}

/// Starts a thread that ends the process if it still runs at the deadline of its stop. The thread has its own runtime,
/// because the control thread itself may hang.
pub fn spawn_watchdog() -> io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let limiting = move || {
        runtime.block_on(async {
            wait_for_signal().await;
            let unless_begun = Instant::now() + LAST_STEPS;
            while Instant::now() < DEADLINE.lock().unwrap_or(unless_begun) {
                tokio::time::sleep(CHECK_EVERY).await;
            }
        });
        let waits_for = *WAITS_FOR.lock();
        tracing::error!(
            waits_for,
            "the node did not stop in time and is ended. Retained messages that were acknowledged, users and bans are on disk; \
             everything else that waited for the disk is lost"
        );
        exit_with_failure();
    };
    std::thread::Builder::new().name("stop-limit".into()).spawn(limiting).map(drop)
}

/// Writes the rest of the log, and ends the process with status 1.
pub fn exit_with_failure() -> ! {
    platform::log::flush_and_stop();
    std::process::exit(1)
}

/// Waits for a signal that stops this process. The handlers are registered by this call, not by the first poll: the kernel
/// drops unhandled signals to the first process of a container.
pub fn wait_for_signal() -> impl Future<Output = ()> {
    let signals = [SignalKind::terminate(), SignalKind::interrupt(), SignalKind::hangup()].map(signal);
    let hangup_counts = stops_on_sighup();
    async move {
        let [Ok(mut term), Ok(mut int), Ok(mut hangup)] = signals else {
            tracing::error!("signals cannot be waited for; only kill -9 ends this node");
            return std::future::pending().await;
        };
        loop {
            tokio::select! {
                _ = term.recv() => return,
                _ = int.recv() => return,
                _ = hangup.recv() => if hangup_counts { return },
            }
        }
    }
}

/// Returns the stream of SIGHUP signals, if SIGHUP means a reload of the files and not a stop.
pub fn reload_signal() -> Option<Signal> {
    signal(SignalKind::hangup()).ok().filter(|_| !stops_on_sighup())
}

/// Returns whether SIGHUP stops the node, as it does when run in a terminal. That excludes the first process of a container,
/// whose terminal never closes before the process ends.
fn stops_on_sighup() -> bool {
    io::stdin().is_terminal() && std::process::id() != 1
}
