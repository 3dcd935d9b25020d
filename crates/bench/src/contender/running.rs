//! The process of a broker.

use std::fs;
use std::net::{SocketAddr, TcpStream};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

use super::home::Home;
use crate::scenarios::Needs;
use crate::{Fallible, process};

const START_LIMIT: Duration = Duration::from_secs(60);
const OUTPUT: &str = "output.txt";

/// A running broker. It is killed when this value is dropped.
pub struct Running {
    child: Child,
    /// The process that listens.
    pub pid: u32,
    pub(super) home: Home,
}

impl Running {
    pub(super) fn spawn(home: Home, mut command: Command) -> Fallible<Running> {
        let log = fs::File::create(home.path.join(OUTPUT))?;
        let child = command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log).spawn()?;
        Ok(Running { pid: child.id(), child, home })
    }

    /// Returns the listener for a load.
    pub fn address(&self, needs: Needs) -> SocketAddr {
        let port = match needs {
            Needs::Tls => self.home.ports.tls,
            Needs::WebSocket => self.home.ports.web,
            _ => self.home.ports.plain,
        };
        ([127, 0, 0, 1], port).into()
    }

    /// Waits until the broker has printed `banner`, and listens.
    pub(super) fn await_ready(&mut self, needs: Needs, banner: &str) -> Fallible<()> {
        let address = self.address(needs);
        let output = || fs::read_to_string(self.home.path.join(OUTPUT)).unwrap_or_default();
        await_start(|| match self.child.try_wait()? {
            Some(status) => Err(status.to_string().into()),
            None => Ok(output().contains(banner) && TcpStream::connect(address).is_ok()),
        })
        .map_err(|e| format!("it did not start ({e}): {}", output().trim()))?;
        self.pid = process::listener(address.port()).unwrap_or(self.pid);
        Ok(())
    }
}

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

/// Waits for a step of a start.
pub(super) fn await_start(mut is_done: impl FnMut() -> Fallible<bool>) -> Fallible<()> {
    let begun = Instant::now();
    while !is_done()? {
        if begun.elapsed() > START_LIMIT {
            return Err(format!("not ready after {START_LIMIT:?}").into());
        }
        std::thread::sleep(Duration::from_millis(10));
    }
    Ok(())
}
