//! A stream of NATS with three replicas on disk, used by its own protocol.

use std::io::{BufRead, BufReader, BufWriter, Read, Write};
use std::net::TcpStream;
use std::time::Duration;

use serde_json::{Value, json};

use super::{Readings, Stream, WINDOW};
use crate::Fallible;
use crate::daemon::{Daemon, retry};

/// Messages of one pull request.
const PULLED: usize = 10_000;

pub(super) struct JetStream;

/// All answers come to the subject `inbox`.
struct Connection {
    input: BufReader<TcpStream>,
    out: BufWriter<TcpStream>,
    line: String,
    payload: Vec<u8>,
}

impl Connection {
    fn open(node: &Daemon) -> Fallible<Connection> {
        let socket = TcpStream::connect(node.api())?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(Duration::from_secs(20)))?;
        let (input, mut out) = (BufReader::new(socket.try_clone()?), BufWriter::with_capacity(1 << 20, socket));
        out.write_all(b"CONNECT {\"verbose\":false}\r\nSUB inbox 1\r\n")?;
        Ok(Connection { input, out, line: String::new(), payload: Vec::new() })
    }

    fn publish(&mut self, subject: &str, payload: &[u8]) -> Fallible<()> {
        write!(self.out, "PUB {subject} inbox {}\r\n", payload.len())?;
        Ok(self.out.write_all(payload).and_then(|()| self.out.write_all(b"\r\n"))?)
    }

    fn next_message(&mut self) -> Fallible<&[u8]> {
        loop {
            self.out.flush()?;
            self.line.clear();
            self.input.read_line(&mut self.line)?;
            match self.line.split_whitespace().next() {
                Some("MSG") => break,
                Some("PING") => self.out.write_all(b"PONG\r\n")?,
                Some("INFO") => {}
                _ => return Err(format!("NATS says {:?}", self.line).into()),
            }
        }
        let len: usize = self.line.split_whitespace().next_back().unwrap_or_default().parse()?;
        self.payload.resize(len + 2, 0);
        self.input.read_exact(&mut self.payload)?;
        Ok(&self.payload[..len])
    }

    fn call(&mut self, operation: &str, request: &Value) -> Fallible<Value> {
        self.publish(&format!("$JS.API.{operation}"), request.to_string().as_bytes())?;
        let answer: Value = serde_json::from_slice(self.next_message()?)?;
        if answer["error"].is_null() { Ok(answer) } else { Err(format!("{operation}: {answer}").into()) }
    }
}

impl Stream for JetStream {
    fn create(node: &Daemon) -> Fallible<()> {
        let config = json!({"name": "meters", "subjects": ["dev.>"], "storage": "file", "num_replicas": 3});
        retry(|| Connection::open(node)?.call("STREAM.CREATE.meters", &config)).map(drop)
    }

    fn append(node: &Daemon, readings: Readings) -> Fallible<()> {
        let mut connection = Connection::open(node)?;
        for first in (0..readings.count).step_by(WINDOW) {
            let window = first..readings.count.min(first + WINDOW);
            for number in window.clone() {
                connection
                    .publish(&format!("dev.{}.data", readings.device(number)), readings.payload(number).as_bytes())?;
            }
            for _ in window {
                let answer = connection.next_message()?;
                if !answer.starts_with(b"{\"stream\"") {
                    return Err(format!("NATS refuses a message: {}", answer.escape_ascii()).into());
                }
            }
        }
        Ok(())
    }

    /// The consumer has one replica in memory, like the ordered consumers of NATS' client libraries.
    fn replay(node: &Daemon, device: Option<usize>, count: usize) -> Fallible<()> {
        let mut connection = Connection::open(node)?;
        let filter = device.map(|device| format!("dev.{device}.>"));
        let config = json!({"ack_policy": "none", "num_replicas": 1, "mem_storage": true, "filter_subject": filter});
        let consumer =
            connection.call("CONSUMER.CREATE.meters", &json!({"stream_name": "meters", "config": config}))?;
        let next = format!("$JS.API.CONSUMER.MSG.NEXT.meters.{}", consumer["name"].as_str().unwrap_or_default());
        for first in (0..count).step_by(PULLED) {
            let batch = PULLED.min(count - first);
            connection.publish(&next, json!({"batch": batch}).to_string().as_bytes())?;
            (0..batch).try_for_each(|_| connection.next_message().map(drop))?;
        }
        Ok(())
    }
}
