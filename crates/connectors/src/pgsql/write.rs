//! Batches of writes. A batch is one pipeline of statements with one Sync, so it is one transaction and takes one round trip.
//!
//! Named prepared statements are used, except behind a connection pooler, where each transaction may get another session.

use std::collections::HashMap;
use std::time::Duration;

use fallible_iterator::FallibleIterator;
use postgres_protocol::Oid;
use postgres_protocol::message::backend::Message;
use postgres_protocol::message::frontend;
use tokio::time::Instant;

use super::parameter::{ParameterType, encode_bind_message};
use super::row::{BYTEA, TEXT};
use super::wire::ExchangeError;
use super::{LOST, OF_QUERY, OF_SERVER, OpenConnection, Postgresql, UNKNOWN};
use crate::sql::{Database, ErrorClass, PREPARED_MAX, ROW_BYTES_MAX, Rows, Value, WriteError};

/// Age at which parameter types are read again. A prepared statement keeps its old types even if its table is altered.
const TYPES_AGE_MAX: Duration = Duration::from_secs(1);
/// The lowest OID of user-defined types.
const FIRST_CUSTOM: Oid = 16_384;
const INDETERMINATE_DATATYPE: &str = "42P18";

/// The state that a connection caches about its session at the server.
#[derive(Default)]
pub(super) struct Session {
    /// Whether the connection is direct or goes through a pooler; `None` before the first write.
    route: Option<ConnectionRoute>,
    statements: HashMap<String, DescribedStatement>,
    /// Number of statements that have been prepared in this session.
    prepared: usize,
}

enum ConnectionRoute {
    Direct,
    /// Through a connection pooler. Each transaction begins with this query, which sets its timeouts.
    Pooled(String),
}

struct DescribedStatement {
    /// The types of the parameters of one row.
    types: Vec<ParameterType>,
    at: Instant,
    /// The names of the statement's prepared variants, keyed by their number of rows.
    names: HashMap<usize, String>,
}

/// The answer to a transaction.
#[derive(Default)]
struct TransactionResult {
    /// The types of the parameters, if the server has described any.
    types: Vec<Oid>,
    changed: usize,
}

impl OpenConnection {
    pub(super) async fn write_rows(&mut self, rows: &Rows<'_>, limit: Duration) -> Result<usize, WriteError> {
        self.prepare_session(limit).await.map_err(classify_write_error)?;
        let known = self.session.statements.remove_entry(rows.statement.0);
        let is_known = rows.count() > 0 && known.as_ref().is_some_and(|(_, it)| it.at.elapsed() < TYPES_AGE_MAX);
        let (text, mut described) = known.unwrap_or_else(|| {
            (
                rows.statement.0.to_owned(),
                DescribedStatement { types: Vec::new(), at: Instant::now(), names: HashMap::new() },
            )
        });
        if !is_known {
            self.refresh_parameter_types(rows, &mut described).await?;
        }
        let mut written = self.execute(rows, &mut described).await.map_err(classify_write_error);
        // Retry if the cached types were stale: the value may fit a column whose type has just changed.
        if is_known
            && written.as_ref().is_err_and(|error| matches!(error.class, ErrorClass::Value | ErrorClass::Statement))
            && self.refresh_parameter_types(rows, &mut described).await?
        {
            written = self.execute(rows, &mut described).await.map_err(classify_write_error);
        }
        self.session.statements.insert(text, described);
        written.map(|changed| if rows.is_trial { changed } else { rows.count() })
    }

    /// Sets the timeouts, and deallocates the prepared statements if there are too many.
    async fn prepare_session(&mut self, limit: Duration) -> Result<(), ExchangeError> {
        if self.session.route.is_none() {
            let set_limit = |is_local| {
                // The lock timeout is shorter, so that a lock wait fails with an error that is not attributed to a row.
                let [statement, lock] = [limit, limit * 7 / 8].map(|time| time.as_millis());
                format!(
                    "SELECT set_config('statement_timeout', '{statement}', {is_local}), set_config('lock_timeout', '{lock}', {is_local})"
                )
            };
            // Detect a pooler: the process id that it reports in the handshake is not that of the real backend.
            let process = self.run_query("SELECT pg_backend_pid()", &[]).await?.first_number();
            self.session.route = Some(if process == Some(self.wire.process_id.into()) {
                self.run_query(&set_limit(false), &[]).await?;
                ConnectionRoute::Direct
            } else {
                ConnectionRoute::Pooled(set_limit(true))
            });
        }
        if self.session.prepared.max(self.session.statements.len()) >= PREPARED_MAX {
            if self.session.prepared > 0 {
                self.run_query("DEALLOCATE ALL", &[]).await?;
            }
            self.session = Session { route: self.session.route.take(), ..Session::default() };
        }
        Ok(())
    }

    /// Reads the types of the parameters, and returns whether they have changed.
    async fn refresh_parameter_types(
        &mut self,
        rows: &Rows<'_>,
        described: &mut DescribedStatement,
    ) -> Result<bool, WriteError> {
        let types = self.infer_parameter_types(rows, &described.types).await.map_err(|trouble| {
            match classify_write_error(trouble) {
                WriteError { class: ErrorClass::Value, why } => ErrorClass::Statement.into_error(why),
                other => other,
            }
        })?;
        let has_changed = types != described.types;
        if has_changed {
            described.names.clear();
        }
        (described.types, described.at) = (types, Instant::now());
        Ok(has_changed)
    }

    async fn infer_parameter_types(
        &mut self,
        rows: &Rows<'_>,
        former: &[ParameterType],
    ) -> Result<Vec<ParameterType>, ExchangeError> {
        let text = rows.statement.to_sql(1, Postgresql::placeholder);
        let mut declared: Vec<_> = former.iter().map(|it| it.declared).collect();
        declared.resize(rows.width, UNKNOWN);
        let inferred = loop {
            self.begin_transaction()?;
            frontend::parse("", &text, declared.iter().copied(), &mut self.wire.output)?;
            frontend::describe(b'S', "", &mut self.wire.output)?;
            match self.sync_and_wait().await.map(|answer| answer.types) {
                Ok(inferred) if inferred.len() == rows.width => break inferred,
                Ok(_) => return Err(ExchangeError::malformed()),
                Err(trouble) => {
                    let open = untyped_parameter(&trouble).and_then(|index| declared.get_mut(index));
                    *open.filter(|oid| **oid == UNKNOWN).ok_or(trouble)? = TEXT;
                }
            }
        };
        let mut types = Vec::new();
        for (oid, declared) in inferred.into_iter().zip(declared) {
            let is_bytes = match former.iter().chain(&types).find(|it| it.oid == oid) {
                Some(known) => known.is_bytes,
                None => oid == BYTEA || (oid >= FIRST_CUSTOM && self.is_domain_of_bytes(oid).await?),
            };
            types.push(ParameterType { oid, declared, is_bytes });
        }
        Ok(types)
    }

    async fn is_domain_of_bytes(&mut self, oid: Oid) -> Result<bool, ExchangeError> {
        let query = format!("SELECT typsend = 'byteasend'::regproc FROM pg_type WHERE oid = {oid}");
        Ok(self.run_query(&query, &[]).await?.rows == [[Value::Boolean(true)]])
    }

    /// Returns the number of rows that the last statement has changed.
    async fn execute(
        &mut self,
        rows: &Rows<'_>,
        DescribedStatement { types, names, .. }: &mut DescribedStatement,
    ) -> Result<usize, ExchangeError> {
        let parse = |name: &str, count: usize, out: &mut _| {
            let oids = types.iter().map(|it| it.oid).cycle().take(count * rows.width);
            frontend::parse(name, &rows.statement.to_sql(count, Postgresql::placeholder), oids, out)
        };
        for (count, _) in rows.chunks() {
            if matches!(self.session.route, Some(ConnectionRoute::Direct)) && !names.contains_key(&count) {
                self.session.prepared += 1;
                let name = format!("s{}", self.session.prepared);
                self.begin_transaction()?;
                parse(&name, count, &mut self.wire.output)?;
                self.sync_and_wait().await?;
                names.insert(count, name);
            }
        }
        self.begin_transaction()?;
        let (out, mut unnamed_rows) = (&mut self.wire.output, 0);
        for (count, parameters) in rows.chunks() {
            let name = names.get(&count).map_or("", String::as_str);
            if name.is_empty() && std::mem::replace(&mut unnamed_rows, count) != count {
                parse(name, count, out)?;
            }
            encode_bind_message(name, parameters, types, out)?;
            frontend::execute("", 0, out)?;
        }
        // `BEGIN` includes the preceding statements of the pipeline. It comes last, so that an error leaves no transaction
        // open.
        // Run deferred triggers now, as there is no commit. The `DO` block avoids a warning from `SET CONSTRAINTS`.
        let ending = ["DO $$BEGIN SET CONSTRAINTS ALL IMMEDIATE; END$$", "BEGIN", "ROLLBACK"];
        for command in ending.into_iter().filter(|_| rows.is_trial && rows.count() > 0) {
            frontend::parse("", command, [], out)?;
            encode_bind_message("", &[], &[], out)?;
            frontend::execute("", 0, out)?;
        }
        self.sync_and_wait().await.map(|answer| answer.changed)
    }

    /// Starts the messages of a transaction. Behind a pooler, the first message sets the timeouts.
    fn begin_transaction(&mut self) -> Result<(), ExchangeError> {
        self.is_idle = false;
        if let Some(ConnectionRoute::Pooled(set_limit)) = &self.session.route {
            frontend::parse("", set_limit, [], &mut self.wire.output)?;
            encode_bind_message("", &[], &[], &mut self.wire.output)?;
            frontend::execute("", 0, &mut self.wire.output)?;
        }
        Ok(())
    }

    /// Sends the messages, and waits for the commit.
    async fn sync_and_wait(&mut self) -> Result<TransactionResult, ExchangeError> {
        frontend::sync(&mut self.wire.output);
        // Errors and returned rows may quote the values, also several times and with escapes.
        self.wire.message_bytes_max = ROW_BYTES_MAX + 8 * self.wire.output.len();
        let mut finished = TransactionResult::default();
        let answer = loop {
            match self.wire.next().await {
                Ok(Message::ParameterDescription(described)) => finished.types = described.parameters().collect()?,
                Ok(Message::CommandComplete(done)) => {
                    finished.changed = done.tag().ok().and_then(changed_rows).unwrap_or(finished.changed)
                }
                Ok(Message::ReadyForQuery(_)) => break Ok(finished),
                Ok(_) => {}
                Err(trouble) => break Err(trouble),
            }
        };
        let answer = self.finish_exchange(answer).await;
        self.wire.shrink();
        answer
    }
}

/// Parses the row count of a tag such as `INSERT 0 1`. `None` for `SELECT`, whose count does not tell what was written.
fn changed_rows(tag: &str) -> Option<usize> {
    tag.rsplit_once(' ').filter(|(command, _)| *command != "SELECT")?.1.parse().ok()
}

/// Returns the index of the parameter whose type the server could not infer, such as an argument of `concat`.
fn untyped_parameter(trouble: &ExchangeError) -> Option<usize> {
    let ExchangeError::Server { code, message } = trouble else { return None };
    let (_, behind) = message.split_once('$').filter(|_| code == INDETERMINATE_DATATYPE)?;
    behind.split(|it: char| !it.is_ascii_digit()).next()?.parse::<usize>().ok()?.checked_sub(1)
}

/// Classifies an error by its SQLSTATE: <https://www.postgresql.org/docs/current/errcodes-appendix.html>.
fn classify_write_error(trouble: ExchangeError) -> WriteError {
    let (code, message) = match trouble {
        ExchangeError::Server { code, message } => (code, message),
        ExchangeError::Broken(why) => return ErrorClass::Server.into_error(why),
        ExchangeError::Useless(why) => return ErrorClass::Unknown.into_error(why),
    };
    let is_in = |classes: &[&str]| classes.iter().any(|class| code.starts_with(class));
    let class = match code.as_str() {
        // An exhausted sequence fails every row.
        "2200H" => ErrorClass::Server,
        // A missing table partition, such as that of the current month, fails every row.
        "23514" if message.starts_with("no partition") => ErrorClass::Denied,
        // Data exceptions, constraints, the check of a view, and JSON that is nested too deeply.
        _ if is_in(&["22", "23", "44", "54001"]) => ErrorClass::Value,
        // A value is too large for its index or type. Check the text too, as a database that needs a vacuum reports the same
        // code.
        "54000" if ["index row", "array", "tsvector"].iter().any(|word| message.contains(word)) => ErrorClass::Value,
        "42601" if ["in tsvector", "in tsquery"].iter().any(|words| message.contains(words)) => ErrorClass::Value,
        "40001" | "40P01" => ErrorClass::Conflict,
        "57014" => ErrorClass::SlowRow,
        "55P03" => ErrorClass::Timeout,
        "54000" if message.contains("wraparound") => ErrorClass::Server,
        "42501" if message.contains("row-level security") => ErrorClass::RowSecurity,
        "42501" => ErrorClass::Denied,
        // Errors of PL/pgSQL, and of extensions such as PostGIS.
        _ if is_in(&["P0", "XX000"]) => ErrorClass::Raised,
        // A standby, or a session with other prepared statements than ours. Both need a new connection.
        "25006" | "26000" | "42P05" => ErrorClass::Server,
        _ if is_in(&LOST) || is_in(&OF_SERVER) => ErrorClass::Server,
        // The result columns of a prepared statement may have changed. Checking the statement's text would not detect that.
        "0A000" => ErrorClass::Unknown,
        _ if is_in(&OF_QUERY) => ErrorClass::Statement,
        _ => ErrorClass::Unknown,
    };
    class.into_error(format!("error {code}: {message}"))
}
