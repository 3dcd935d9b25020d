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
use crate::delivery::{BoxFuture, Order, Outcome, Record, Sink, SinkLimits};
use crate::sinks::data::{FOREIGN, Format, Reader};
use crate::sinks::witness::Witness;

/// After a deadlock an action writes one batch at a time for so long. Its lanes would deadlock again and again.
const SERIAL_TIME: Duration = Duration::from_secs(600);
/// An error may quote a whole payload.
const CAUSE_CHARACTERS_MAX: usize = 400;
/// Begins the part with the id of a record. It is no kind of parameter, so release 0.3 ends the row there.
pub(super) const ID_MARK: u8 = 0xff;

/// The connections to a database.
pub(super) trait Target: Send + Sync + 'static {
    const FORMAT: Format;
    const DIALECT: Dialect;

    /// Commits the first rows within a time limit, and returns their number. Without rows it checks the statement.
    fn write(&self, rows: &Rows<'_>) -> impl Future<Output = Result<usize, WriteError>> + Send;

    fn check(&self) -> impl Future<Output = Result<(), String>> + Send;

    /// True if a row may be the cause of this time-out, and a probe would fail otherwise.
    fn blames_row_for(_time_out: &str) -> bool {
        false
    }
}

pub(super) struct SqlSink<T> {
    target: Arc<T>,
    lanes: usize,
    /// The statement that the action has now, and the hash of its placeholders. Waiting records may have earlier ones.
    latest: Option<(String, [u8; 8])>,
    last_conflict: Mutex<Option<Instant>>,
    serial: Semaphore,
    witness: Arc<Witness>,
    /// The witnesses of the resource's actions, by their statements. An action keeps its own when its rule is edited.
    witnesses: Mutex<HashMap<String, Weak<Witness>>>,
}

impl<T: Target> SqlSink<T> {
    pub fn new(target: Arc<T>, lanes: usize) -> SqlSink<T> {
        let (last_conflict, witness, witnesses) = Default::default();
        SqlSink { target, lanes, latest: None, last_conflict, serial: Semaphore::new(1), witness, witnesses }
    }

    /// Returns the sink of one action. It shares the connections.
    pub fn for_action(&self, statement: &str, placeholders: [u8; 8]) -> SqlSink<T> {
        let mut witnesses = self.witnesses.lock();
        witnesses.retain(|_, witness| witness.strong_count() > 0);
        let witness = witnesses.get(statement).and_then(Weak::upgrade).unwrap_or_default();
        witnesses.insert(statement.to_owned(), Arc::downgrade(&witness));
        SqlSink {
            latest: Some((statement.to_owned(), placeholders)),
            witness,
            ..SqlSink::new(self.target.clone(), self.lanes)
        }
    }

    /// Returns outcomes for the first records.
    async fn send_some(&self, batch: &[Record]) -> Vec<Outcome> {
        let Some(mut rows) = leading_rows(T::FORMAT, batch.iter().map(|record| &*record.data)) else {
            return vec![Outcome::Rejected(FOREIGN.into())];
        };
        let is_serial = self.last_conflict.lock().is_some_and(|at| at.elapsed() < SERIAL_TIME);
        let _turn = OptionFuture::from(is_serial.then(|| self.serial.acquire())).await;
        let mut written = self.target.write(&rows).await;
        if let Err(error) = &written
            && let Some(correction) = self.correction(error, &batch[0], &rows)
        {
            rows.statement = correction;
            written = self.target.write(&rows).await;
        }
        match written {
            Ok(count) => {
                batch[..count].last().into_iter().for_each(|last| self.witness.keep(&last.data));
                vec![Outcome::Delivered; count]
            }
            Err(error) => vec![self.outcome(error, &rows).await; rows.count()],
        }
    }

    /// The latest statement, if that of some rows has failed and their values fit both.
    fn correction(&self, error: &WriteError, first: &Record, rows: &Rows<'_>) -> Option<Statement<'_>> {
        let (latest, placeholders) = self.latest.as_ref().filter(|(latest, _)| latest != rows.statement.0)?;
        let is_final =
            error.class == ErrorClass::Statement || (error.class == ErrorClass::Value && rows.count() == 1);
        (is_final && Reader::new(T::FORMAT, &first.data)?.nth(1)? == placeholders)
            .then_some(Statement(latest))
    }

    async fn outcome(&self, error: WriteError, rows: &Rows<'_>) -> Outcome {
        let cause = error
            .why
            .chars()
            .take(CAUSE_CHARACTERS_MAX)
            .map(|it| if it.is_control() { ' ' } else { it })
            .collect();
        match error.class {
            ErrorClass::Value => Outcome::BatchRejected(cause),
            ErrorClass::Statement if self.is_corrected(rows.statement).await => {
                Outcome::Rejected(format!("an earlier statement of the action fails: {cause}"))
            }
            ErrorClass::Conflict => {
                *self.last_conflict.lock() = Some(Instant::now());
                // A failure halves the batch, which then holds fewer locks for less time. No single record is to blame.
                if rows.count() > 1 { Outcome::Blocked(cause) } else { Outcome::Retry(cause) }
            }
            ErrorClass::Server => Outcome::Retry(cause),
            ErrorClass::Timeout if T::blames_row_for(&error.why) => Outcome::Failed(cause),
            ErrorClass::Statement | ErrorClass::Denied | ErrorClass::Timeout => Outcome::Blocked(cause),
            // A table without a policy takes no row, which only a probe with a witness would show.
            ErrorClass::Raised
                if error.why.contains("row-level security") && self.witness.data().is_none() =>
            {
                Outcome::Blocked(cause)
            }
            ErrorClass::Raised | ErrorClass::Unknown => Outcome::Failed(cause),
        }
    }

    /// Writes the last delivered row again, and rolls it back. Without one the server checks the statement.
    async fn try_a_row(&self) -> Result<(), String> {
        self.target.check().await?;
        let Some((latest, _)) = &self.latest else { return Ok(()) };
        // ClickHouse has no rollback, and a procedure may commit by itself.
        let is_call = latest.split_whitespace().next().is_some_and(|word| word.eq_ignore_ascii_case("call"));
        let witness = self.witness.data().filter(|_| T::FORMAT != Format::ClickHouse && !is_call);
        let rows =
            leading_rows(T::FORMAT, witness.as_deref().into_iter()).filter(|rows| rows.statement.0 == latest);
        let mut rows = rows.unwrap_or_else(|| Rows::new(Statement(latest)));
        rows.is_trial = true;
        match self.target.write(&rows).await {
            // The row may break a unique key now. That is checked after privileges, locks and most triggers.
            Err(error) if error.class != ErrorClass::Value => Err(error.why),
            _ => Ok(()),
        }
    }

    /// True if the action has another statement now, which the server accepts. Records with a typo would block it for ever.
    async fn is_corrected(&self, failed: Statement<'_>) -> bool {
        match self.latest.as_ref().map(|(latest, _)| Statement(latest)) {
            Some(latest) if latest != failed => self.target.write(&Rows::new(latest)).await.is_ok(),
            _ => false,
        }
    }
}

impl<T: Target> Sink for SqlSink<T> {
    fn send<'a>(&'a self, _lane: usize, batch: &'a [Record]) -> BoxFuture<'a, Vec<Outcome>> {
        Box::pin(async move {
            let mut outcomes = self.send_some(batch).await;
            outcomes.resize(batch.len(), Outcome::Skipped);
            outcomes
        })
    }

    fn check(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.target.check())
    }

    fn probe(&self) -> BoxFuture<'_, Result<(), String>> {
        Box::pin(self.try_a_row())
    }

    fn limits(&self) -> SinkLimits {
        SinkLimits { lanes: self.lanes, batch_max: usize::MAX, order: Order::ByLane }
    }

    /// The target is the statement, and the payload is a JSON array of its parameters.
    fn describe(&self, data: &[u8]) -> Value {
        let Some(rows) = leading_rows(T::FORMAT, [data].into_iter()) else {
            return json!({"target": "", "payload": ""});
        };
        let show = |parameter: &Parameter| match (parameter.kind, String::from_utf8_lossy(parameter.bytes)) {
            (ParameterKind::Text, text) => Value::from(text).to_string(),
            (_, json) => json.into_owned(),
        };
        let values: Vec<_> = rows.each().flatten().map(show).collect();
        json!({"target": rows.statement.text(1, |number| format!("${number}")), "payload": format!("[{}]", values.join(","))})
    }
}

/// Reads records for as long as they have the statement of the first. `None`: the first is not of this format.
pub(super) fn leading_rows<'a>(format: Format, records: impl Iterator<Item = &'a [u8]>) -> Option<Rows<'a>> {
    let mut records = records.map_while(|data| Reader::new(format, data)).peekable();
    let mut first = records.peek()?.clone();
    let (statement, placeholders) = (first.next_text()?, first.next()?);
    let mut rows = Rows::new(Statement(statement));
    for mut parts in records {
        let id =
            (format == Format::ClickHouse).then(|| parts.clone().skip(2).last()?.strip_prefix(&[ID_MARK]));
        if !parts.by_ref().take(2).eq([statement.as_bytes(), placeholders])
            || !rows.push(parts.map_while(Parameter::decode))
        {
            break;
        }
        rows.ids.extend(id.flatten());
    }
    (rows.count() > 0).then_some(rows)
}
