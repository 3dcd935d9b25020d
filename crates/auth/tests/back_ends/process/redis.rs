//! Redis.

use std::path::Path;
use std::process::Command;

use super::Process;

/// Starts a server with further options, which are separated by blanks.
pub fn server(dir: &Path, port: u16, options: &str) -> Process {
    let (name, number) = (format!("redis-{port}"), port.to_string());
    std::fs::create_dir_all(dir.join(&name)).expect("creates a directory");
    let fixed = ["--port", &number, "--bind", "127.0.0.1", "--save", "", "--dir", &name];
    let arguments: Vec<&str> = fixed.into_iter().chain(options.split_whitespace()).collect();
    Process::start("redis-server", &arguments, dir, &name).listening(port)
}

/// Runs a command, given as words, and returns its answer.
pub fn run(port: u16, words: &[&str]) -> String {
    let output = Command::new("redis-cli").args(["-h", "127.0.0.1", "-p", &port.to_string()]).args(words).output();
    let output = output.expect("redis-cli runs; `make test-all` installs it");
    String::from_utf8_lossy(&output.stdout).into_owned()
}
