//! Real servers, started by a test in a directory of its own, and certificates for them.
#![allow(dead_code, reason = "each test uses a part of it")]

pub mod conda;
#[cfg(feature = "mongo")]
pub mod mongo;
pub mod mysql;
pub mod nginx;
pub mod ports;
pub mod postgresql;
pub mod redis;
pub mod slapd;
mod tree;

use std::fs::File;
use std::io::Read;
use std::net::TcpStream;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};

pub use ports::free_port;

/// A server process. It ends with the test.
pub struct Process {
    command: Command,
    child: Child,
    log: PathBuf,
}

impl Process {
    /// Starts a program. Its output goes to `DIR/NAME.log`.
    pub fn start(program: &str, arguments: &[&str], dir: &Path, name: &str) -> Process {
        let mut command = Command::new(program);
        command.args(arguments);
        Process::spawn(command, dir, name)
    }

    /// The same for a command, which may have environment variables.
    pub fn spawn(mut command: Command, dir: &Path, name: &str) -> Process {
        let is_first_tier = std::env::var_os("NO_SERVERS").is_some();
        assert!(!is_first_tier, "`make test` starts no server: add this test to tests/second-tier.txt");
        let log = dir.join(format!("{name}.log"));
        let output = File::create(&log).expect("creates the log");
        command
            .current_dir(dir)
            .stdin(Stdio::null())
            .stdout(output.try_clone().expect("one more handle"))
            .stderr(output);
        let child = command.spawn().unwrap_or_else(|why| {
            panic!("{} does not start ({why}); `make test-all` installs it", command.get_program().display())
        });
        Process { command, child, log }
    }

    /// Waits until the server accepts connections.
    pub fn listening(mut self, port: u16) -> Process {
        self.wait_for_port(port);
        self
    }

    /// Kills the server if it runs, starts the same command, and waits until it accepts connections.
    pub fn start_again(&mut self, port: u16) {
        self.kill();
        self.child = self.command.spawn().expect("the server starts again");
        self.wait_for_port(port);
    }

    fn wait_for_port(&mut self, port: u16) {
        // RabbitMQ may take minutes on a busy machine.
        let end = Instant::now() + Duration::from_secs(400);
        while TcpStream::connect(("127.0.0.1", port)).is_err() {
            assert!(self.runs(), "the server ended: {}", self.output());
            assert!(Instant::now() < end, "port {port} stays closed: {}", self.output());
            std::thread::sleep(Duration::from_millis(10));
        }
    }

    fn runs(&mut self) -> bool {
        self.child.try_wait().is_ok_and(|status| status.is_none())
    }

    /// Makes the server and its child processes hang. Their connections stay open.
    pub fn freeze(&self) {
        tree::freeze(self.child.id());
    }

    pub fn thaw(&self) {
        tree::thaw(self.child.id());
    }

    /// Sends a signal, such as `STOP` for a server that hangs.
    pub fn signal(&self, name: &str) {
        signal(self.child.id(), name);
    }

    /// Kills the server and its child processes, and waits for their end.
    pub fn kill(&mut self) {
        if self.runs() && !tree::children(self.child.id()).is_empty() {
            tree::kill(self.child.id());
        }
        let _ = self.child.kill();
        let _ = self.child.wait();
    }

    pub fn output(&self) -> String {
        let mut text = Vec::new();
        File::open(&self.log).and_then(|mut log| log.read_to_end(&mut text)).expect("reads the log");
        String::from_utf8_lossy(&text).into_owned()
    }
}

impl Drop for Process {
    fn drop(&mut self) {
        self.kill();
    }
}

/// Sends a signal. After `STOP` it waits for all threads: they go on until one of them has run and taken the signal.
pub fn signal(pid: u32, name: &str) {
    match name {
        "STOP" => drop(tree::freeze(pid)),
        "CONT" => tree::thaw(pid),
        _ => tree::signal(name, &[pid]),
    }
}

/// Counts the open connections to a server on this host.
pub fn connections(port: u16) -> usize {
    let all = std::fs::read_to_string("/proc/net/tcp").expect("Linux lists them");
    let own = format!("0100007F:{port:04X}");
    let is_open = |line: &&str| {
        let mut words = line.split_whitespace().skip(1);
        words.next() == Some(&own) && words.nth(1) == Some("01")
    };
    all.lines().filter(is_open).count()
}

/// Waits for a condition.
pub fn wait_for(what: &str, mut holds: impl FnMut() -> bool) {
    let end = Instant::now() + Duration::from_secs(30);
    while !holds() {
        assert!(Instant::now() < end, "{what} did not come in 30 s");
        std::thread::sleep(Duration::from_millis(10));
    }
}

/// Runs `openssl` in a directory, with arguments separated by blanks.
pub fn openssl(dir: &Path, arguments: &str) {
    let run = Command::new("openssl").args(arguments.split(' ')).current_dir(dir).output();
    let output = run.expect("openssl runs; `make test` installs it");
    assert!(output.status.success(), "openssl {arguments}: {}", String::from_utf8_lossy(&output.stderr));
}

/// Creates certificates as guides do, all with the key `key.pem`: `self.pem`, signed by itself for `localhost`, the authority
/// `ca.pem`, and `server.pem` for `localhost`, signed by it, of version 1 and without alternative names.
pub fn certificates(dir: &Path) {
    openssl(dir, "req -x509 -newkey rsa:2048 -nodes -keyout key.pem -out self.pem -days 2 -subj /CN=localhost");
    openssl(dir, "req -x509 -key key.pem -out ca.pem -days 2 -subj /CN=Private-CA");
    openssl(dir, "req -new -key key.pem -out server.csr -subj /CN=localhost");
    openssl(dir, "x509 -req -in server.csr -CA ca.pem -CAkey key.pem -CAcreateserial -out server.pem -days 2");
}

/// Returns whether the test runs as root. Some servers refuse that.
pub fn is_root() -> bool {
    std::fs::metadata("/proc/self").is_ok_and(|own| std::os::unix::fs::MetadataExt::uid(&own) == 0)
}
