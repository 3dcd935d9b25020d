//! MySQL and MariaDB: the connection to the server and its prepared statements.
//!
//! The protocol: <https://dev.mysql.com/doc/dev/mysql-server/latest/PAGE_PROTOCOL.html>. `mysql_common` has its packets. Whole
//! clients bring their own TLS, which refuses the certificates that the server itself creates.

#[cfg(test)]
mod fuzz;
mod handshake;
mod packet;
mod write;

use std::time::Duration;

use bytes::BytesMut;
use mysql_common::constants::Command;
use mysql_common::io::ParseBuf;
use mysql_common::packets::{Column, StmtPacket};
use mysql_common::proto::codec::packet_to_chunks;
use net::dial::AsyncStream;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, BufReader};

use crate::server::Server;
use crate::sql::{
    Account, AnswerSize, Connection, Database, ErrorClass, QueryError, ROW_BYTES_MAX, Rows, Table, WriteError,
};
use packet::{BoundValue, column_count, encode_execute, has_more_results, is_eof_packet, parse_row};
use write::Session;

/// The memory of a parsed column definition, without its names.
const COLUMN_BYTES: usize = 256;

/// Errors after which a new connection may work: the server stops, has closed this connection, or has lost the statement.
const LOST: [u16; 7] = [1053, 1152, 1158, 1243, 1615, 1927, 4031];
/// Trouble of the server: damaged tables, a lack of disk, memory or connections, a Galera node that is not ready, time-outs, an
/// exhausted or expired account, a ProxySQL without servers.
const OF_SERVER: [u16; 20] = [
    144, 145, 1021, 1030, 1037, 1040, 1041, 1047, 1114, 1135, 1194, 1195, 1203, 1205, 1226, 1317, 1820, 1969, 3024,
    9001,
];
/// Errors that a query gets regardless of its parameters: bad syntax, or a missing table, column, procedure or privilege.
const OF_QUERY: [u16; 13] = [1044, 1046, 1049, 1054, 1064, 1142, 1143, 1146, 1305, 1318, 1356, 1370, 1449];
/// Errors for text with characters that the column's character set cannot represent.
const UNKNOWN_CHARACTERS: [u16; 7] = [1267, 1270, 1271, 1366, 1977, 3854, 3988];

pub struct Mysql;

impl Database for Mysql {
    type Connection = OpenConnection;

    const IS_READ_ONLY: &str = "SELECT @@read_only";

    /// Counts the commits that are stalled by semi-synchronous replication. In a group commit, the first transaction waits
    /// for the replica, and the others wait for that transaction.
    const WAITING_COMMITS: &str = "SELECT count(*) FROM information_schema.processlist \
        WHERE (state LIKE '%semi-sync%' OR state LIKE '%commit%') AND time >= floor(?)";

    /// The server has a time limit only for locks, so a slow statement gets no answer.
    const UNANSWERED_WRITE: ErrorClass = ErrorClass::SlowRow;

    fn placeholder(_: usize) -> String {
        "?".into()
    }

    async fn connect(server: &Server, account: &Account) -> Result<OpenConnection, String> {
        handshake::open(server, account).await.map(OpenConnection::new)
    }
}

pub struct OpenConnection {
    stream: BufReader<Box<dyn AsyncStream>>,
    /// The prepared queries with their statement ids. The list is bounded, as the queries come from the settings.
    statements: Vec<(String, u32)>,
    session: Session,
    /// True if all responses were read completely, so the connection can be reused.
    is_idle: bool,
}

/// An error of the server, or a broken connection.
enum ExchangeError {
    Server(u16, String),
    Broken(String),
    /// The response cannot be used, and the rest of it was not read.
    Useless(String),
}

impl Connection for OpenConnection {
    async fn look_up(&mut self, query: &str, parameters: &[Option<&str>]) -> Result<Table, QueryError> {
        let answer = self.run_with_charset_fallback(query, parameters).await;
        self.is_idle = matches!(answer, Ok(_) | Err(ExchangeError::Server(..)));
        answer.map_err(|trouble| match trouble {
            ExchangeError::Server(code, why) if LOST.contains(&code) => QueryError::Lost(why),
            ExchangeError::Server(code, why) if OF_SERVER.contains(&code) => QueryError::Server(why),
            ExchangeError::Server(code, why) if OF_QUERY.contains(&code) => QueryError::Query(why),
            ExchangeError::Server(_, why) | ExchangeError::Useless(why) => QueryError::Data(why),
            ExchangeError::Broken(why) => QueryError::Lost(why),
        })
    }

    async fn write(&mut self, rows: &Rows<'_>, limit: Duration) -> Result<usize, WriteError> {
        self.write_rows(rows, limit).await
    }

    fn is_usable(&self) -> bool {
        self.is_idle
    }
}

impl OpenConnection {
    fn new(stream: Box<dyn AsyncStream>) -> OpenConnection {
        OpenConnection {
            stream: BufReader::new(stream),
            statements: Vec::new(),
            session: Session::default(),
            is_idle: true,
        }
    }

    /// Runs a query. If a parameter has characters that its column cannot hold, runs it again with NULL for that parameter:
    /// such a value matches no row, but rows that match the other parameters still count.
    async fn run_with_charset_fallback(
        &mut self,
        query: &str,
        parameters: &[Option<&str>],
    ) -> Result<Table, ExchangeError> {
        let answer = self.run_query(query, parameters).await;
        if !matches!(&answer, Err(ExchangeError::Server(code, _)) if UNKNOWN_CHARACTERS.contains(code)) {
            return answer;
        }
        // The error does not name the parameter, so it is returned unchanged if several parameters may be the cause.
        let mut suspects = parameters.iter().flatten().filter(|name| !name.is_ascii());
        if suspects.next().is_none_or(|first| suspects.any(|other| other != first)) {
            return answer;
        }
        let storable: Vec<_> = parameters.iter().map(|name| name.filter(|name| name.is_ascii())).collect();
        self.run_query(query, &storable).await
    }

    async fn run_query(&mut self, query: &str, parameters: &[Option<&str>]) -> Result<Table, ExchangeError> {
        let known = self.statements.iter().find(|(text, _)| text == query);
        let statement = match known {
            Some((_, statement)) => *statement,
            None => {
                let statement = self.prepare(query, parameters.len()).await?;
                self.statements.push((query.to_owned(), statement));
                statement
            }
        };
        let command =
            encode_execute(statement, parameters.iter().map(|value| value.map_or(BoundValue::Null, BoundValue::Text)));
        self.send(&command).await?;
        // A stored procedure returns one result for each of its queries, and a final result without rows.
        let (mut table, mut size) = (Table::default(), AnswerSize::default());
        while has_more_results(&self.read_result_set(&mut table, &mut size).await?)
            .ok_or_else(malformed_packet_error)?
        {}
        Ok(table)
    }

    /// Adds the next result to the table, and returns the packet that ends it.
    async fn read_result_set(&mut self, table: &mut Table, size: &mut AnswerSize) -> Result<Vec<u8>, ExchangeError> {
        let answer = self.read_response_packet().await?;
        let count = column_count(&answer).ok_or_else(malformed_packet_error)?;
        if count == 0 {
            return Ok(answer);
        }
        let columns = self.read_columns(count).await?;
        let is_first = table.columns.is_empty();
        loop {
            let row = self.read_response_packet().await?;
            if is_eof_packet(&row) {
                if is_first {
                    table.columns = columns.iter().map(|column| column.name_str().into_owned()).collect();
                }
                return Ok(row);
            }
            let row = parse_row(&row, &columns).map_err(ExchangeError::Useless)?;
            size.add_row(&row).map_err(ExchangeError::Useless)?;
            let rows = if is_first { &mut table.rows } else { &mut table.later_rows };
            rows.push(row);
        }
    }

    /// Prepares a query and returns its statement id.
    async fn prepare(&mut self, query: &str, parameters: usize) -> Result<u32, ExchangeError> {
        self.send(&[&[Command::COM_STMT_PREPARE as u8], query.as_bytes()].concat()).await?;
        let answer = self.read_response_packet().await?;
        let prepared: StmtPacket = ParseBuf(&answer).parse(()).map_err(|_| malformed_packet_error())?;
        self.read_columns(prepared.num_params().into()).await?;
        self.read_columns(prepared.num_columns().into()).await?;
        if usize::from(prepared.num_params()) != parameters {
            return Err(ExchangeError::Useless("a query has a question mark of its own, outside of quotes".into()));
        }
        Ok(prepared.statement_id())
    }

    /// Reads the definitions of columns, and the packet that ends them.
    async fn read_columns(&mut self, count: u64) -> Result<Vec<Column>, ExchangeError> {
        let (mut columns, mut size) = (Vec::new(), AnswerSize::default());
        for _ in 0..count {
            let packet = self.read_response_packet().await?;
            size.add_bytes(COLUMN_BYTES + packet.len()).map_err(ExchangeError::Useless)?;
            columns.push(ParseBuf(&packet).parse(()).map_err(|_| malformed_packet_error())?);
        }
        if count > 0 && !is_eof_packet(&self.read_response_packet().await?) {
            return Err(malformed_packet_error());
        }
        Ok(columns)
    }

    async fn send(&mut self, command: &[u8]) -> Result<(), ExchangeError> {
        write_packet(&mut self.stream, 0, command).await.map_err(ExchangeError::Broken)
    }

    /// Reads the next packet. An error packet becomes an `Err`.
    async fn read_response_packet(&mut self) -> Result<Vec<u8>, ExchangeError> {
        let packet = read_packet(&mut self.stream).await.map_err(ExchangeError::Broken)?;
        let (_, packet) =
            packet.ok_or_else(|| ExchangeError::Useless(format!("a row has more than {ROW_BYTES_MAX} bytes")))?;
        match packet::parse_error_packet(&packet) {
            Some((code, why)) => Err(ExchangeError::Server(code, why)),
            None => Ok(packet),
        }
    }
}

fn malformed_packet_error() -> ExchangeError {
    ExchangeError::Broken("the server sends something else than the protocol of MySQL".into())
}

async fn write_packet(stream: &mut (impl AsyncWrite + Unpin), number: u8, mut content: &[u8]) -> Result<(), String> {
    let mut frames = BytesMut::new();
    packet_to_chunks(number, &mut content, &mut frames);
    write_frames(stream, &frames).await
}

async fn write_frames(stream: &mut (impl AsyncWrite + Unpin), frames: &[u8]) -> Result<(), String> {
    stream.write_all(frames).await.map_err(|why| why.to_string())?;
    stream.flush().await.map_err(|why| why.to_string())
}

/// Reads a packet and its sequence number; `None` if the packet is too long.
async fn read_packet(stream: &mut (impl AsyncRead + Unpin)) -> Result<Option<(u8, Vec<u8>)>, String> {
    let mut header = [0; 4];
    stream.read_exact(&mut header).await.map_err(|why| why.to_string())?;
    let [a, b, c, number] = header;
    let length = u32::from_le_bytes([a, b, c, 0]) as usize;
    if length > ROW_BYTES_MAX {
        return Ok(None);
    }
    let mut packet = vec![0; length];
    stream.read_exact(&mut packet).await.map_err(|why| why.to_string())?;
    Ok(Some((number, packet)))
}
