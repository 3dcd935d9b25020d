//! MySQL and MariaDB: the connection to the server and its prepared statements.
//!
//! The protocol: <https://dev.mysql.com/doc/dev/mysql-server/latest/PAGE_PROTOCOL.html>. Libraries for it bring their own TLS, which
//! refuses the certificates that the server itself creates.

mod handshake;
mod packet;

use std::time::Duration;

use config::SqlBackEnd;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWriteExt, BufReader};

use crate::connection::{Servers, Stream};
use crate::sql::{Connection, Database, Failure, Query, ROWS_MAX, Sql, Table, Value};
use packet::{Column, Packet, is_end, put_bytes};

const PREPARE: u8 = 0x16;
const EXECUTE: u8 = 0x17;
/// Time limit for an answer without a setting.
const QUERY_LIMIT: Duration = Duration::from_secs(300);
/// Type of all parameters: text.
const TEXT: [u8; 2] = [253, 0];
/// Longest packet that is accepted.
const PACKET_BYTES_MAX: usize = 1 << 20;

/// Errors after which another connection may answer: the server ends or has ended this one, or has forgotten the statement.
const LOST: [u16; 7] = [1053, 1152, 1158, 1243, 1615, 1927, 4031];
/// Errors of texts that the character set of a column does not have.
const UNKNOWN_CHARACTERS: [u16; 6] = [1267, 1270, 1271, 1977, 3854, 3988];

pub struct Mysql {
    servers: Servers,
    settings: SqlBackEnd,
}

/// Returns the back end.
///
/// # Errors
/// A text for the operator: a file for TLS cannot be used, or the password hash is unknown.
pub fn open(settings: &SqlBackEnd) -> Result<Sql<Mysql>, String> {
    let servers = Servers::new(&settings.addresses, settings.tls.as_ref());
    let servers = servers.map_err(|why| format!("auth.mysql: {why}"))?;
    Sql::new(Mysql { servers, settings: settings.clone() }, settings)
}

impl Database for Mysql {
    const NAME: &'static str = "mysql";
    const MISSING_USERNAME: Option<&'static str> = Some("undefined");
    const SUPERUSER: Value = Value::Integer(1);
    const NAMES_COLUMNS: bool = true;

    type Connection = OpenConnection;

    fn parameter(_: usize) -> String {
        "?".into()
    }

    async fn connect(&self) -> Result<OpenConnection, String> {
        let open = |address| handshake::open(&self.servers, address, &self.settings);
        let stream = self.servers.first(open).await?;
        let limit = self.settings.query_timeout.unwrap_or(QUERY_LIMIT);
        Ok(OpenConnection { stream: BufReader::new(stream), statements: Vec::new(), is_idle: true, limit })
    }
}

pub struct OpenConnection {
    stream: BufReader<Box<dyn Stream>>,
    /// Prepared queries with their numbers. A back end has only three.
    statements: Vec<(String, u32)>,
    /// All answers were read to their ends.
    is_idle: bool,
    /// Time limit for an answer.
    limit: Duration,
}

/// An error of the server, or a broken connection.
enum Trouble {
    Server(u16, String),
    Broken(String),
    /// The answer cannot be used. The rest of it was not read.
    Useless(String),
}

impl Connection for OpenConnection {
    async fn ask(&mut self, query: &Query, parameters: &[Option<&str>]) -> Result<Table, Failure> {
        self.is_idle = false;
        let answer = tokio::time::timeout(self.limit, self.run_with_any_names(&query.text, parameters)).await;
        let Ok(answer) = answer else {
            return Err(Failure::Late(format!("no answer in {} s", self.limit.as_secs_f32())));
        };
        self.is_idle = matches!(answer, Ok(_) | Err(Trouble::Server(..)));
        match answer {
            Ok(table) => Ok(table),
            Err(Trouble::Server(code, why)) if LOST.contains(&code) => {
                self.is_idle = false;
                Err(Failure::Lost(why))
            }
            Err(Trouble::Server(_, why) | Trouble::Useless(why)) => Err(Failure::Refused(why)),
            Err(Trouble::Broken(why)) => Err(Failure::Lost(why)),
        }
    }

    fn is_usable(&self) -> bool {
        self.is_idle
    }
}

impl OpenConnection {
    /// Runs a query, and again with NULL for a name that a column cannot hold. Such a name fits no row, but rows for the other
    /// names and for all clients still count: they may deny a right.
    async fn run_with_any_names(
        &mut self,
        query: &str,
        parameters: &[Option<&str>],
    ) -> Result<Table, Trouble> {
        let answer = self.run(query, parameters).await;
        if !matches!(&answer, Err(Trouble::Server(code, _)) if UNKNOWN_CHARACTERS.contains(code)) {
            return answer;
        }
        // The error does not say which name it means, so it stands if several may be the cause.
        let mut suspects = parameters.iter().flatten().filter(|name| !name.is_ascii());
        if suspects.next().is_none_or(|first| suspects.any(|other| other != first)) {
            return answer;
        }
        let storable: Vec<_> = parameters.iter().map(|name| name.filter(|name| name.is_ascii())).collect();
        self.run(query, &storable).await
    }

    async fn run(&mut self, query: &str, parameters: &[Option<&str>]) -> Result<Table, Trouble> {
        let known = self.statements.iter().find(|(text, _)| text == query);
        let statement = match known {
            Some((_, statement)) => *statement,
            None => self.prepare(query, parameters.len()).await?,
        };
        let mut command = vec![EXECUTE];
        command.extend_from_slice(&statement.to_le_bytes());
        // No cursor, once.
        command.extend_from_slice(&[0, 1, 0, 0, 0]);
        if !parameters.is_empty() {
            let mut nulls = vec![0; parameters.len().div_ceil(8)];
            for (number, _) in parameters.iter().enumerate().filter(|(_, value)| value.is_none()) {
                nulls[number / 8] |= 1 << (number % 8);
            }
            command.extend_from_slice(&nulls);
            // The types follow.
            command.push(1);
            command.extend(parameters.iter().flat_map(|_| TEXT));
            parameters.iter().flatten().for_each(|value| put_bytes(&mut command, value.as_bytes()));
        }
        self.send(&command).await?;
        let answer = self.answer().await?;
        let count = Packet(&answer).number().ok_or_else(malformed)?;
        if count == 0 {
            // A statement that returns no table.
            return Ok(Table::default());
        }
        let columns = self.columns(count).await?;
        let mut rows = Vec::new();
        loop {
            let row = self.answer().await?;
            if is_end(&row) {
                let columns = columns.into_iter().map(|column| column.name).collect();
                return Ok(Table { columns, rows });
            }
            if rows.len() == ROWS_MAX {
                return Err(Trouble::Useless(format!("a query returns more than {ROWS_MAX} rows")));
            }
            rows.push(Packet(&row).row(&columns).map_err(Trouble::Useless)?);
        }
    }

    /// Prepares a query and returns its number.
    async fn prepare(&mut self, query: &str, parameters: usize) -> Result<u32, Trouble> {
        self.send(&[&[PREPARE], query.as_bytes()].concat()).await?;
        let answer = self.answer().await?;
        let mut packet = Packet(&answer);
        let mut numbers = || {
            packet.take(1)?;
            Some((packet.u32()?, packet.u16()?, packet.u16()?))
        };
        let (statement, columns, placeholders) = numbers().ok_or_else(malformed)?;
        self.columns(placeholders.into()).await?;
        self.columns(columns.into()).await?;
        if usize::from(placeholders) != parameters {
            return Err(Trouble::Useless("a query has a question mark of its own, outside of quotes".into()));
        }
        self.statements.push((query.to_owned(), statement));
        Ok(statement)
    }

    /// Reads the definitions of columns, and the packet that ends them.
    async fn columns(&mut self, count: u64) -> Result<Vec<Column>, Trouble> {
        let mut columns = Vec::new();
        for _ in 0..count {
            let packet = self.answer().await?;
            columns.push(Packet(&packet).column().ok_or_else(malformed)?);
        }
        if count > 0 && !is_end(&self.answer().await?) {
            return Err(malformed());
        }
        Ok(columns)
    }

    async fn send(&mut self, command: &[u8]) -> Result<(), Trouble> {
        let packet = packet::frame(0, command);
        let written = async {
            self.stream.write_all(&packet).await?;
            self.stream.flush().await
        };
        written.await.map_err(|why| Trouble::Broken(why.to_string()))
    }

    /// Reads a packet that is not an error.
    async fn answer(&mut self) -> Result<Vec<u8>, Trouble> {
        let (_, packet) = read_packet(&mut self.stream).await.map_err(Trouble::Broken)?;
        match packet::error(&packet) {
            Some((code, why)) => Err(Trouble::Server(code, why)),
            None => Ok(packet),
        }
    }
}

fn malformed() -> Trouble {
    Trouble::Broken("the server sends something else than the protocol of MySQL".into())
}

/// Reads a packet and its number.
async fn read_packet(stream: &mut (impl AsyncRead + Unpin)) -> Result<(u8, Vec<u8>), String> {
    let mut header = [0; 4];
    stream.read_exact(&mut header).await.map_err(|why| why.to_string())?;
    let [a, b, c, number] = header;
    let length = u32::from_le_bytes([a, b, c, 0]) as usize;
    if length > PACKET_BYTES_MAX {
        return Err(format!("a row has more than {PACKET_BYTES_MAX} bytes"));
    }
    let mut packet = vec![0; length];
    stream.read_exact(&mut packet).await.map_err(|why| why.to_string())?;
    Ok((number, packet))
}
