//! A blocking client of PostgreSQL, for servers that the benchmarks and tests start themselves. These ask for no password.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;

pub(crate) struct Postgres {
    stream: TcpStream,
    input: BytesMut,
    out: BytesMut,
}

impl Postgres {
    /// Logs in as `postgres`. `timeout` limits each wait for the server.
    pub fn connect(address: SocketAddr, timeout: Duration) -> io::Result<Postgres> {
        let stream = TcpStream::connect_timeout(&address, timeout)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(timeout))?;
        stream.set_write_timeout(Some(timeout))?;
        let mut client = Postgres { stream, input: BytesMut::new(), out: BytesMut::new() };
        frontend::startup_message([("user", "postgres")], &mut client.out)?;
        client.exchange()?;
        Ok(client)
    }

    /// Runs statements, and returns their rows. NULL is an empty text.
    pub fn query(&mut self, sql: &str) -> io::Result<Vec<Vec<String>>> {
        frontend::query(sql, &mut self.out)?;
        self.exchange()
    }

    /// Sends the output, and reads until the server is ready again. The connection is unusable after an error.
    fn exchange(&mut self) -> io::Result<Vec<Vec<String>>> {
        self.stream.write_all(&self.out)?;
        self.out.clear();
        let (mut rows, mut buffer) = (Vec::new(), [0; 8 << 10]);
        loop {
            match Message::parse(&mut self.input)? {
                Some(Message::ReadyForQuery(_)) => return Ok(rows),
                Some(Message::DataRow(row)) => {
                    let values = row.ranges().map(|range| Ok(text(&row.buffer()[range.unwrap_or_default()])));
                    rows.push(values.collect()?);
                }
                Some(Message::ErrorResponse(error)) => {
                    let message = error.fields().find(|field| Ok(field.type_() == b'M'))?;
                    let message = message.map(|field| text(field.value_bytes())).unwrap_or_default();
                    return Err(io::Error::other(format!("PostgreSQL: {message}")));
                }
                Some(_) => {}
                None => match self.stream.read(&mut buffer)? {
                    0 => return Err(ErrorKind::UnexpectedEof.into()),
                    read => self.input.extend_from_slice(&buffer[..read]),
                },
            }
        }
    }
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}
