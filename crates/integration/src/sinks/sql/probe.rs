//! The probe of a database: the last delivered row is written again, and rolled back (decisions/rules.md#bad-records).

use std::sync::atomic::{AtomicBool, Ordering};

use connectors::sql::{ErrorClass, Parameter, Rows, Statement, WriteError};
use platform::Clock;

use super::sink::{CurrentStatement, SqlDatabase, leading_rows};
use crate::delivery::ProbeResult;
use crate::record_id::RecordId;
use crate::sinks::data::Format;
use crate::sinks::witness::LastDelivered;

/// Probes a database by writing the last delivered row of one statement again, and rolling it back.
#[derive(Default)]
pub(super) struct RowProbe {
    witness: LastDelivered,
    is_tested: AtomicBool,
    /// Whether probing is useless, because even a healthy server refuses a repeated row, for example by a trigger that
    /// rejects outdated readings.
    is_useless: AtomicBool,
}

impl RowProbe {
    /// Remembers a row that the server has just accepted, for later probes. With the first row, a probe runs at once, to
    /// learn whether a healthy server accepts a repeated row.
    pub async fn remember_row<T: SqlDatabase>(&self, target: &T, latest: &CurrentStatement, data: &[u8]) {
        self.witness.remember(data);
        if self.row_for_probe::<T>(latest).is_some() && !self.is_tested.swap(true, Ordering::Relaxed) {
            // Boxing keeps the state of a second write out of the future of each batch.
            let class = Box::pin(self.run(target, latest)).await.err().map(|error| error.class);
            let is_useless = !matches!(
                class,
                None | Some(ErrorClass::Server | ErrorClass::Timeout | ErrorClass::SlowRow | ErrorClass::Conflict)
            );
            self.is_useless.store(is_useless, Ordering::Relaxed);
        }
    }

    /// The record to write in a probe, if there is one and the server can roll it back.
    pub fn row_for_probe<T: SqlDatabase>(&self, latest: &CurrentStatement) -> Option<Vec<u8>> {
        // ClickHouse has no rollback, and a procedure may commit by itself.
        let first_word = latest.statement.split_whitespace().next();
        let has_rollback =
            T::FORMAT != Format::ClickHouse && !first_word.is_some_and(|word| word.eq_ignore_ascii_case("call"));
        (has_rollback && !self.is_useless.load(Ordering::Relaxed)).then(|| self.witness.data())?
    }

    /// Runs the probe. If no row is available, the server only checks the statement.
    pub async fn run<T: SqlDatabase>(&self, target: &T, latest: &CurrentStatement) -> Result<ProbeResult, WriteError> {
        let (data, new_id) = (self.row_for_probe::<T>(latest), RecordId::next(Clock::epoch()).to_string());
        let stored = leading_rows(T::FORMAT, data.as_deref().into_iter());
        let mut rows = Rows::new(Statement(&latest.statement));
        rows.is_trial = true;
        for row in stored.iter().filter(|it| it.statement.0 == latest.statement).flat_map(Rows::iter_rows) {
            // The probe uses a new record id. With the old id the row would be skipped, and no `AFTER` trigger would run.
            let bytes = |at: usize| if latest.id_places.contains(&at) { new_id.as_bytes() } else { row[at].bytes };
            rows.push((0..row.len()).map(|at| Parameter { kind: row[at].kind, bytes: bytes(at) }));
        }
        match target.write(&rows).await {
            Ok(1..) => Ok(ProbeResult::Writes),
            // An invalid-value error counts as success: the repeated row may violate a unique key, which the server checks
            // only after privileges, locks and `BEFORE` triggers.
            Err(error) if error.class != ErrorClass::Value => Err(error),
            _ => Ok(ProbeResult::Answers),
        }
    }
}
