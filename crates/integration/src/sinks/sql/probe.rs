//! The probe of a database: the last delivered row is written again, and rolled back (ADR 0066, 0074).

use std::sync::atomic::{AtomicBool, Ordering};

use connectors::sql::{ErrorClass, Parameter, Rows, Statement, WriteError};
use platform::Clock;

use super::sink::{Latest, Target, leading_rows};
use crate::delivery::Probed;
use crate::record_id::RecordId;
use crate::sinks::data::Format;
use crate::sinks::witness::Witness;

/// The witness of one statement.
#[derive(Default)]
pub(super) struct RowProbe {
    witness: Witness,
    is_tested: AtomicBool,
    /// The server refuses a repeated row even while it is healthy, as a trigger against old readings does.
    is_useless: AtomicBool,
}

impl RowProbe {
    /// Keeps a row that the server has just taken. The first one shows whether a healthy server passes the probe.
    pub async fn keep<T: Target>(&self, target: &T, latest: &Latest, data: &[u8]) {
        self.witness.keep(data);
        if self.row::<T>(latest).is_some() && !self.is_tested.swap(true, Ordering::Relaxed) {
            // The box keeps a second write out of the future of each batch.
            let class = Box::pin(self.run(target, latest)).await.err().map(|error| error.class);
            let is_useless = !matches!(
                class,
                None | Some(ErrorClass::Server | ErrorClass::Timeout | ErrorClass::Conflict)
            );
            self.is_useless.store(is_useless, Ordering::Relaxed);
        }
    }

    /// The record to try, if there is one and the server can take it back.
    pub fn row<T: Target>(&self, latest: &Latest) -> Option<Vec<u8>> {
        // ClickHouse has no rollback, and a procedure may commit by itself.
        let first_word = latest.statement.split_whitespace().next();
        let has_rollback = T::FORMAT != Format::ClickHouse
            && !first_word.is_some_and(|word| word.eq_ignore_ascii_case("call"));
        (has_rollback && !self.is_useless.load(Ordering::Relaxed)).then(|| self.witness.data())?
    }

    /// Without a row the server only checks the statement.
    pub async fn run<T: Target>(&self, target: &T, latest: &Latest) -> Result<Probed, WriteError> {
        let (data, new_id) = (self.row::<T>(latest), RecordId::next(Clock::epoch()).to_string());
        let stored = leading_rows(T::FORMAT, data.as_deref().into_iter());
        let mut rows = Rows::new(Statement(&latest.statement));
        rows.is_trial = true;
        for row in stored.iter().filter(|it| it.statement.0 == latest.statement).flat_map(Rows::each) {
            // With its old id the row would be skipped as a duplicate, and meet no `AFTER` trigger.
            let bytes =
                |at: usize| if latest.id_places.contains(&at) { new_id.as_bytes() } else { row[at].bytes };
            rows.push((0..row.len()).map(|at| Parameter { kind: row[at].kind, bytes: bytes(at) }));
        }
        match target.write(&rows).await {
            Ok(1..) => Ok(Probed::Writes),
            // The row may break a unique key now. That is checked after privileges, locks and `BEFORE` triggers.
            Err(error) if error.class != ErrorClass::Value => Err(error),
            _ => Ok(Probed::Answers),
        }
    }
}
