//! One attempt to write a batch, and the outcome for each class of errors.

use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::{Duration, Instant};

use connectors::sql::{ErrorClass, Parameter, ParameterKind, Rows, Statement, WriteError};
use futures_util::future::OptionFuture;
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::sync::Semaphore;

use super::lexer::Dialect;
use super::probe::RowProbe;
use crate::delivery::{BoxFuture, KeyOrdering, Outcome, ProbeResult, Record, Sink, SinkLimits};
use crate::sinks::data::{FOREIGN, Format, PartReader};

/// Time after a deadlock during which an action writes one batch at a time, because parallel batches would deadlock again.
const SERIAL_TIME: Duration = Duration::from_secs(600);
/// Maximum length of an error text, which could otherwise quote a whole payload.
const CAUSE_CHARACTERS_MAX: usize = 400;
const OTHER_PLACEHOLDERS: &str = "the present statement of the action cannot be used, as it has other placeholders, and a record \
    has only the values of its own. The earlier statement runs again. If that still fails, give the action a statement with the \
    earlier placeholders in their order, resend, and change it back";
/// The two bytes that precede the record id in a ClickHouse record. The first is no valid parameter kind, so that the row
/// ends there. The second is the format version; versions other than 1 are ignored.
pub(super) const ID_HEAD: [u8; 2] = [0xff, 1];

/// The connections to a database.
pub(super) trait SqlDatabase: Send + Sync + 'static {
    const FORMAT: Format;
    const DIALECT: Dialect;

    /// Commits the first rows within a time limit, and returns their number. With no rows, it only checks the statement. See
    /// also [`Rows::is_trial`].
    fn write(&self, rows: &Rows<'_>) -> impl Future<Output = Result<usize, WriteError>> + Send;

    fn check(&self) -> impl Future<Output = Result<(), String>> + Send;
}

/// The current SQL statement of an action. Buffered records may contain earlier statements.
#[derive(Clone, Default)]
pub(super) struct CurrentStatement {
    pub statement: String,
    /// A hash of the placeholders of the statement.
    pub placeholders: [u8; 8],
    /// The indexes of the parameters that are `${record_id}`.
    pub id_places: Vec<usize>,
}

pub(super) struct SqlSink<T> {
    target: Arc<T>,
    lanes: usize,
    /// The current statement of the action. `None` in the sink of the resource itself, which belongs to no action.
    latest: Option<CurrentStatement>,
    last_conflict: Mutex<Option<Instant>>,
    serial: Semaphore,
    probe: Arc<RowProbe>,
    /// The probes of the resource's actions, by statement, so that an action keeps its probe when its rule is edited.
    probes: Mutex<HashMap<String, Weak<RowProbe>>>,
}

impl<T: SqlDatabase> SqlSink<T> {
    pub fn new(target: Arc<T>, lanes: usize) -> SqlSink<T> {
        let (last_conflict, probe, probes) = Default::default();
        SqlSink { target, lanes, latest: None, last_conflict, serial: Semaphore::new(1), probe, probes }
    }

    /// Returns a sink for one action, which shares the connections of the resource.
    pub fn for_action(&self, latest: CurrentStatement) -> SqlSink<T> {
        let mut probes = self.probes.lock();
        probes.retain(|_, probe| probe.strong_count() > 0);
        let probe = probes.get(&latest.statement).and_then(Weak::upgrade).unwrap_or_default();
        probes.insert(latest.statement.clone(), Arc::downgrade(&probe));
        SqlSink { latest: Some(latest), probe, ..SqlSink::new(self.target.clone(), self.lanes) }
    }

    /// Writes the leading records of a batch that have the same statement, and returns their outcomes.
    async fn send_first_records(&self, batch: &[Record]) -> Vec<Outcome> {
        let Some(mut rows) = leading_rows(T::FORMAT, batch.iter().map(|record| &*record.data)) else {
            return vec![Outcome::Rejected(FOREIGN.into())];
        };
        let is_serial = self.last_conflict.lock().is_some_and(|at| at.elapsed() < SERIAL_TIME);
        let _turn = OptionFuture::from(is_serial.then(|| self.serial.acquire())).await;
        let mut written = self.target.write(&rows).await;
        if let Err(error) = &written
            && let Some(correction) = self.corrected_statement(error, &batch[0], &rows)
        {
            rows.statement = correction;
            written = self.target.write(&rows).await;
        }
        match written {
            Ok(count) => {
                if let Some((last, latest)) = batch[..count].last().zip(self.latest.as_ref()) {
                    self.probe.remember_row(&*self.target, latest, &last.data).await;
                }
                vec![Outcome::Delivered; count]
            }
            Err(error) => vec![self.outcome(error, &rows).await; rows.count()],
        }
    }

    /// Returns the action's current statement for a retry, if the rows failed with an older statement with the same
    /// placeholders.
    fn corrected_statement(&self, error: &WriteError, first: &Record, rows: &Rows<'_>) -> Option<Statement<'_>> {
        let latest = self.latest.as_ref().filter(|latest| latest.statement != rows.statement.0)?;
        let is_final = error.class == ErrorClass::Statement || (error.class == ErrorClass::Value && rows.count() == 1);
        (is_final && has_values_for::<T>(&first.data, latest)).then_some(Statement(&latest.statement))
    }

    async fn outcome(&self, error: WriteError, rows: &Rows<'_>) -> Outcome {
        let cause =
            error.why.chars().take(CAUSE_CHARACTERS_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect();
        match error.class {
            ErrorClass::Value => Outcome::BatchRejected(cause),
            ErrorClass::Statement if self.is_statement_corrected(rows.statement).await => {
                Outcome::Rejected(format!("an earlier statement of the action fails: {cause}"))
            }
            ErrorClass::Conflict => {
                *self.last_conflict.lock() = Some(Instant::now());
                // `Blocked` halves the batch, so that it holds fewer locks for less time. No single record is to blame for a
                // deadlock.
                if rows.count() > 1 { Outcome::Blocked(cause) } else { Outcome::Retry(cause) }
            }
            ErrorClass::Server => Outcome::Retry(cause),
            ErrorClass::Statement | ErrorClass::Denied | ErrorClass::Timeout => Outcome::Blocked(cause),
            // Only a probe with a delivered row tells a bad row from a table that refuses all rows.
            ErrorClass::RowSecurity
                if self.latest.as_ref().is_none_or(|latest| self.probe.row_for_probe::<T>(latest).is_none()) =>
            {
                Outcome::Blocked(cause)
            }
            ErrorClass::Raised | ErrorClass::RowSecurity | ErrorClass::SlowRow | ErrorClass::Unknown => {
                Outcome::Failed(cause)
            }
        }
    }

    /// True if the action now has a different statement that the server accepts. Without this check, records with the old,
    /// faulty statement would block the queue forever.
    async fn is_statement_corrected(&self, failed: Statement<'_>) -> bool {
        match self.latest.as_ref().map(|latest| Statement(&latest.statement)) {
            Some(latest) if latest != failed => self.target.write(&Rows::new(latest)).await.is_ok(),
            _ => false,
        }
    }
}

impl<T: SqlDatabase> Sink for SqlSink<T> {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let mut outcomes = self.send_first_records(batch).await;
            outcomes.resize(batch.len(), Outcome::Skipped);
            outcomes
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.target.check())
    }

    fn probe(&self) -> BoxFuture<'_, Result<ProbeResult, String>> {
        Box::pin(async {
            self.target.check().await?;
            let Some(latest) = &self.latest else { return Ok(ProbeResult::Answers) };
            self.probe.run(&*self.target, latest).await.map_err(|error| error.why)
        })
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: self.lanes, batch_max: usize::MAX, order: KeyOrdering::ByLane }
    }

    /// Describes a record with its statement as `target`, and a JSON array of its parameters as `payload`.
    fn describe(&self, data: &[u8]) -> Value {
        let Some(rows) = leading_rows(T::FORMAT, [data].into_iter()) else {
            return json!({"target": "", "payload": ""});
        };
        let show = |parameter: &Parameter| match (parameter.kind, String::from_utf8_lossy(parameter.bytes)) {
            (ParameterKind::Text, text) => Value::from(text).to_string(),
            (_, json) => json.into_owned(),
        };
        let values: Vec<_> = rows.iter_rows().flatten().map(show).collect();
        let target = rows.statement.to_sql(1, |number| format!("${number}"));
        let mut described = json!({"target": target, "payload": format!("[{}]", values.join(","))});
        // An old record may lack its placeholders.
        let is_changed = |it: &CurrentStatement| {
            it.statement != rows.statement.0 || placeholders_of::<T>(data).is_some_and(|own| !own.is_empty())
        };
        if self.latest.as_ref().is_some_and(|it| is_changed(it) && !has_values_for::<T>(data, it)) {
            described["warning"] = OTHER_PLACEHOLDERS.into();
        }
        described
    }
}

/// A record has only the values of its own placeholders, in their order.
fn has_values_for<T: SqlDatabase>(data: &[u8], statement: &CurrentStatement) -> bool {
    placeholders_of::<T>(data) == Some(&statement.placeholders[..])
}

fn placeholders_of<T: SqlDatabase>(data: &[u8]) -> Option<&[u8]> {
    PartReader::new(T::FORMAT, data)?.nth(1)
}

/// Parses the leading records that share the statement of the first record. `None` if the first record has another format.
pub(super) fn leading_rows<'a>(format: Format, records: impl Iterator<Item = &'a [u8]>) -> Option<Rows<'a>> {
    let mut records = records.map_while(|data| PartReader::new(format, data)).peekable();
    let mut first = records.peek()?.clone();
    let (statement, placeholders) = (first.next_text()?, first.next()?);
    let mut rows = Rows::new(Statement(statement));
    for mut parts in records {
        let id = (format == Format::ClickHouse).then(|| parts.clone().skip(2).last()?.strip_prefix(&ID_HEAD));
        if !parts.by_ref().take(2).eq([statement.as_bytes(), placeholders])
            || !rows.push(parts.map_while(Parameter::decode))
        {
            break;
        }
        rows.ids.extend(id.flatten());
    }
    (rows.count() > 0).then_some(rows)
}
