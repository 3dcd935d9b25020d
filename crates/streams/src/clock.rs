//! Finds the position of a time. A position is the time of its message, unless the leader's clock was once ahead: positions never go
//! back, so they are then in the future until the time has caught up. The time at which each message was received counts meanwhile.

use crate::cursor::Start;
use crate::log::Log;
use crate::page::{self, Method, ReadError, Request};

/// Clocks that differ by at most this many microseconds agree.
pub const TOLERANCE: u64 = 1_000_000;

/// Returns the position of the first message from `start` on. A [`Start::At`] in the future is a position, and stays.
pub async fn locate(log: &impl Log, stream: &str, start: Start) -> Result<u64, ReadError> {
    let read =
        async |from| page::read(log, Request { stream, filter: None, from, limit: 1, method: Method::Scan }).await;
    let (last, own) = (read(u64::MAX).await?, log.epoch().0.saturating_mul(1_000));
    let of_leader = last.now.map(|ms| ms.saturating_mul(1_000));
    let now = of_leader.filter(|it| it.abs_diff(own) > TOLERANCE).unwrap_or(own);
    let time = match start {
        Start::At(time) => time,
        Start::Ago(time) | Start::Latest(time) => time.saturating_add(now).saturating_sub(own),
    };
    let (horizon, is_future) = (last.horizon, |time: u64| time > now.saturating_add(TOLERANCE));
    if !is_future(horizon.end) || is_future(time) {
        return Ok(time);
    }
    let first = time.max(horizon.trimmed_until);
    if read(first).await?.messages.first().is_some_and(|(position, _)| !is_future(*position)) {
        return Ok(first);
    }
    // The messages of the wrong clock come first, and have no true time. They are older than any SUBSCRIBE, but may be within an age.
    let (mut low, mut high, mut skips) = (first, horizon.end, matches!(start, Start::Latest(_)));
    while low < high {
        let middle = low.midpoint(high);
        let page = read(middle).await?;
        let found = page.messages.first().map(|(at, it)| (*at, it.view().created.0.saturating_mul(1_000)));
        match found.filter(|(_, received)| *received < time || is_future(*received)) {
            Some((position, received)) => (low, skips) = (position + 1, skips || received < time),
            None => high = middle,
        }
    }
    Ok(if skips { low } else { first })
}
