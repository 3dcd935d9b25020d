//! Limits the lines per second of each log statement. A fleet of clients with a wrong password, or an attack, must not fill the
//! log with one message.

use std::collections::HashMap;

use parking_lot::Mutex;
use tracing::callsite::Identifier;

/// Maximum number of lines per second from one log statement.
const LINES_MAX: u32 = 50;

/// For each log statement: the last second in which it wrote lines, and their number.
#[derive(Default)]
pub(super) struct LineRateLimiter(Mutex<HashMap<Identifier, (u64, u32)>>);

impl LineRateLimiter {
    /// Counts a line. Returns `false` if it exceeds the limit. `second` is the time since the log began.
    pub(super) fn admit(&self, statement: Identifier, second: u64) -> bool {
        let mut statements = self.0.lock();
        let (at, lines) = statements.entry(statement).or_default();
        if *at != second {
            (*at, *lines) = (second, 0);
        }
        *lines += 1;
        *lines <= LINES_MAX
    }
}
