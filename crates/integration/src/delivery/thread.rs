//! The thread `sinks`.

use std::cell::Cell;
use std::time::Duration;

use tokio::runtime::{Builder, Handle};
use tokio::sync::oneshot;

const PAUSE: Duration = Duration::from_micros(250);

thread_local! {
    static WANTS_PAUSE: Cell<bool> = const { Cell::new(false) };
}

/// The thread ends when this value is dropped.
pub(super) struct SinksThread {
    pub runtime: Handle,
    _stop: oneshot::Sender<()>,
}

impl SinksThread {
    pub fn start() -> SinksThread {
        let pause = || {
            if WANTS_PAUSE.take() {
                std::thread::sleep(PAUSE);
            }
        };
        // The blocking threads of the runtime write disk buffers and resolve host names.
        let runtime = Builder::new_current_thread().enable_all().thread_name("sinks-io").on_thread_park(pause).build();
        let runtime = runtime.expect("the node keeps file descriptors in reserve");
        runtime.spawn(platform::allocator::release_periodically());
        let (handle, (stop, stopped)) = (runtime.handle().clone(), oneshot::channel());
        let thread = std::thread::Builder::new().name("sinks".into()).spawn(move || {
            let _ = runtime.block_on(stopped);
            runtime.shutdown_background();
        });
        thread.expect("the system allows a few threads");
        SinksThread { runtime: handle, _stop: stop }
    }
}

/// Makes the thread sleep briefly when it next becomes idle, so that one wake-up and one read serve many small responses.
pub(crate) fn pause_before_waiting() {
    WANTS_PAUSE.set(true);
}
