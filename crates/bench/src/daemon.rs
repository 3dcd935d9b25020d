//! A process with a private directory and free ports on loopback: a broker, or a server beside it.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Write};
use std::net::{Ipv4Addr, SocketAddr};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};

use crate::Fallible;
use crate::ports::Ports;

const OUTPUT: &str = "output.txt";
const RETRY_LIMIT: Duration = Duration::from_secs(20);

/// The process is killed and its directory removed when this value is dropped.
pub(crate) struct Daemon {
    pub home: PathBuf,
    pub ports: Ports,
    /// The signal of [`Daemon::kill`].
    pub kill_signal: Signal,
    process: Option<(Command, Child)>,
}

impl Daemon {
    /// Creates the directory in `dir`. Nothing runs yet.
    pub fn create(dir: &Path) -> Fallible<Daemon> {
        let ports = Ports::free()?;
        let home = dir.join(format!("emqx_bench-{}-{}", std::process::id(), ports.plain));
        DirBuilder::new().mode(0o700).create(&home).map_err(|e| format!("{}: {e}", home.display()))?;
        Ok(Daemon { home, ports, kill_signal: Signal::KILL, process: None })
    }

    /// Writes a file that only this user may read.
    pub fn write(&self, file: &str, text: &str) -> io::Result<()> {
        File::options()
            .write(true)
            .create(true)
            .truncate(true)
            .mode(0o600)
            .open(self.home.join(file))?
            .write_all(text.as_bytes())
    }

    /// Adds lines to a file, which may be new.
    pub fn append(&self, file: &str, lines: &str) -> io::Result<()> {
        write!(File::options().append(true).create(true).open(self.home.join(file))?, "\n{lines}")
    }

    /// Starts the process in its directory, and does not wait for it.
    pub fn run(&mut self, mut command: Command) -> Fallible<()> {
        let log = File::create(self.home.join(OUTPUT))?;
        command.current_dir(&self.home).stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
        let child =
            command.spawn().map_err(|e| format!("{} (tools/setup.sh bench): {e}", command.get_program().display()))?;
        self.process = Some((command, child));
        Ok(())
    }

    /// Starts a process again that has ended.
    pub fn start(&mut self) -> io::Result<()> {
        let (command, child) = self.process.as_mut().ok_or(io::ErrorKind::NotFound)?;
        *child = command.spawn()?;
        Ok(())
    }

    /// Waits until the process serves. Fails at once if it ends.
    pub fn await_start(&mut self, limit: Duration, serves: impl Fn(&Daemon) -> bool) -> Fallible<()> {
        let begun = Instant::now();
        while !serves(self) {
            if self.has_ended() || begun.elapsed() > limit {
                return Err(format!("it did not start in {:.1?}: {}", begun.elapsed(), self.output().trim()).into());
            }
            thread::sleep(Duration::from_millis(10));
        }
        Ok(())
    }

    /// Ends the process at once.
    pub fn kill(&mut self) -> io::Result<()> {
        self.end(self.kill_signal)
    }

    /// Sends SIGTERM, after which each broker saves its data, and waits for the end of the process.
    pub fn terminate(&mut self) -> io::Result<()> {
        self.end(Signal::TERM)
    }

    fn end(&mut self, signal: Signal) -> io::Result<()> {
        if let Some((_, child)) = &mut self.process
            && child.try_wait()?.is_none()
        {
            kill_process(Pid::from_child(child), signal)?;
            child.wait()?;
        }
        Ok(())
    }

    /// Waits for the end of the process. Fails unless its status is 0.
    pub fn await_end(&mut self) -> Fallible<()> {
        let status = self.process.as_mut().ok_or("it has never run")?.1.wait()?;
        if status.success() { Ok(()) } else { Err(format!("{} has ended with {status}", self.home.display()).into()) }
    }

    pub fn has_ended(&mut self) -> bool {
        self.process.as_mut().is_none_or(|(_, child)| matches!(child.try_wait(), Ok(Some(_))))
    }

    pub fn pid(&self) -> u32 {
        self.process.as_ref().expect("the process has been started").1.id()
    }

    /// Returns the address of its own protocol.
    pub fn address(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports.plain).into()
    }

    /// Returns the address of the HTTP API, or of the own protocol of NATS.
    pub fn api(&self) -> SocketAddr {
        (Ipv4Addr::LOCALHOST, self.ports.api).into()
    }

    /// Returns all that the process has printed.
    pub fn output(&self) -> String {
        fs::read_to_string(self.home.join(OUTPUT)).unwrap_or_default()
    }

    pub fn last_line(&self) -> String {
        self.output().lines().last().unwrap_or_default().to_owned()
    }
}

impl Drop for Daemon {
    fn drop(&mut self) {
        let _ = self.kill();
        let _ = fs::remove_dir_all(&self.home);
    }
}

/// Runs a command to its end, and returns its output. Fails unless its status is 0.
pub(crate) fn output_of(command: &mut Command) -> Fallible<String> {
    let output = command.output().map_err(|e| format!("{command:?} (tools/setup.sh bench): {e}"))?;
    let said = String::from_utf8_lossy(&output.stdout).into_owned();
    if !output.status.success() {
        return Err(format!("{command:?}: {said}{}", String::from_utf8_lossy(&output.stderr)).into());
    }
    Ok(said)
}

/// Repeats an attempt until it succeeds, for up to 20 s.
pub(crate) fn retry<T>(attempt: impl FnMut() -> Fallible<T>) -> Fallible<T> {
    retry_for(RETRY_LIMIT, attempt)
}

pub(crate) fn retry_for<T>(limit: Duration, mut attempt: impl FnMut() -> Fallible<T>) -> Fallible<T> {
    let begun = Instant::now();
    loop {
        match attempt() {
            Err(_) if begun.elapsed() < limit => thread::sleep(Duration::from_millis(100)),
            outcome => return outcome,
        }
    }
}
