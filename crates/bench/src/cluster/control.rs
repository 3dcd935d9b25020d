//! The steps of an operator on a node of FlockMQ.

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::Value;

use crate::Fallible;
use crate::daemon::{Daemon, output_of, retry};
use crate::disk::place_program;

const CHECK_TIMEOUT: Duration = Duration::from_secs(1);

/// A connection to the API that stays open.
pub(crate) struct ApiConnection(BufReader<UnixStream>);

impl ApiConnection {
    pub fn open(node: &Daemon) -> io::Result<ApiConnection> {
        Ok(ApiConnection(BufReader::new(UnixStream::connect(node.data_dir().join("ctl.sock"))?)))
    }

    /// Returns the body of the answer.
    pub fn post(&mut self, path: &str, body: &Value) -> Fallible<String> {
        let (socket, body) = (&mut self.0, body.to_string());
        let head = format!("POST {path} HTTP/1.1\r\nHost: node\r\nContent-Length: {}\r\n\r\n", body.len());
        socket.get_mut().write_all((head + &body).as_bytes())?;
        let lines = socket.lines().map_while(Result::ok).take_while(|line| !line.is_empty());
        let length = lines.filter_map(|line| line.strip_prefix("content-length: ")?.parse::<u64>().ok()).last();
        Ok(io::read_to_string(socket.take(length.ok_or("an answer has no length")?))?)
    }
}

impl Daemon {
    pub fn name(&self) -> String {
        self.ports.node_name()
    }

    pub fn data_dir(&self) -> PathBuf {
        self.home.join("data")
    }

    /// Runs `emqx_ctl`, and returns its output.
    pub fn control(&self, words: &[&str]) -> Fallible<String> {
        output_of(Command::new(self.home.join("bin/emqx_ctl")).args(words))
            .map_err(|e| format!("{e}; the last line of the node: {}", self.last_line()).into())
    }

    /// The same with `--json`.
    pub fn json(&self, words: &[&str]) -> Fallible<Value> {
        Ok(serde_json::from_str(&self.control(&[words, &["--json"]].concat())?)?)
    }

    /// Sends a request such as `GET /api/v4/tenants` to the Unix socket, from which the answer can then be read.
    pub fn send(&self, line: &str, body: &Value) -> io::Result<UnixStream> {
        let (mut socket, body) = (UnixStream::connect(self.data_dir().join("ctl.sock"))?, body.to_string());
        let head =
            format!("{line} HTTP/1.0\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\r\n", body.len());
        socket.write_all((head + &body).as_bytes())?;
        Ok(socket)
    }

    /// The same, and returns the data of the answer.
    pub fn request(&self, line: &str, body: &Value) -> Fallible<Value> {
        let answer = io::read_to_string(self.send(line, body)?)?;
        match answer.split_once("\r\n\r\n").and_then(|(_, body)| serde_json::from_str::<Value>(body).ok()) {
            Some(mut json) if json["code"] == 0 => Ok(json["data"].take()),
            _ => Err(format!("{line}: {answer}").into()),
        }
    }

    pub fn await_ready(&self) -> Fallible<()> {
        retry(|| if is_ready(self.api()) { Ok(()) } else { Err(format!("{} is not ready", self.name()).into()) })
    }

    /// Runs `emqx stop`, and waits for the end of the process. Fails unless both end with status 0.
    pub fn stop(&mut self) -> Fallible<()> {
        output_of(Command::new(self.home.join("bin/emqx")).arg("stop"))?;
        self.await_end()
    }

    pub fn replace_program(&self, new: &Path) -> Fallible<()> {
        let program = self.home.join("bin/emqx");
        fs::remove_file(&program)?;
        place_program(new, &program)
    }

    /// Sets a line of `emqx.conf`.
    pub fn configure(&self, key: &str, value: &str) -> io::Result<()> {
        let (text, start) = (fs::read_to_string(self.home.join("etc/emqx.conf"))?, format!("{key} = "));
        let others: String = text.split_inclusive('\n').filter(|line| !line.starts_with(&start)).collect();
        self.write("etc/emqx.conf", &format!("{others}{start}{value}\n"))
    }

    /// Returns the instructions that a node under callgrind has run since the last call.
    pub fn take_instructions(&self) -> Fallible<f64> {
        Command::new("callgrind_control").args(["--dump", &self.pid().to_string()]).output()?;
        let mut files = fs::read_dir(&self.home)?.flatten();
        let dump = files.find(|file| file.file_name().to_string_lossy().starts_with("callgrind."));
        let dump = dump.ok_or("callgrind has written no profile")?.path();
        let count =
            instruction_count::instructions::total(&fs::read_to_string(&dump)?).ok_or("callgrind counted nothing")?;
        fs::remove_file(dump)?;
        Ok(count)
    }
}

/// True if the HTTP API at this address answers `GET /ready` with 200.
pub(crate) fn is_ready(api: SocketAddr) -> bool {
    let check = || {
        let mut stream = TcpStream::connect_timeout(&api, CHECK_TIMEOUT)?;
        stream.set_read_timeout(Some(CHECK_TIMEOUT))?;
        stream.write_all(b"GET /ready HTTP/1.0\r\n\r\n")?;
        io::read_to_string(stream)
    };
    check().is_ok_and(|answer| answer.split(' ').nth(1) == Some("200"))
}
