//! The header `Retry-After` (RFC 9110, 10.2.3), and the pause that it asks for.

use std::time::{Duration, Instant, SystemTime};

use parking_lot::Mutex;

/// Maximum pause, so that a wrong `Retry-After` header cannot stop a client for days.
const PAUSE_MAX: Duration = Duration::from_secs(3_600);

/// Reads a number of seconds or a date. `None` if the value is neither, or the date has passed.
pub fn parse_retry_after(value: &[u8]) -> Option<Duration> {
    let text = str::from_utf8(value).ok()?.trim();
    let until_date = || httpdate::parse_http_date(text).ok()?.duration_since(SystemTime::now()).ok();
    text.parse().ok().map(Duration::from_secs).or_else(until_date)
}

/// The time until which a server accepts no requests (`Retry-After`), and the status of the response that said so.
#[derive(Default)]
pub struct RetryAfterPause(Mutex<Option<(Instant, u16)>>);

impl RetryAfterPause {
    /// Starts or extends the pause, but only for statuses that concern all requests: 429 and 502 to 504.
    pub fn record_response(&self, status: u16, retry_after: Option<Duration>) {
        if let Some(time) = retry_after.filter(|_| matches!(status, 429 | 502..=504)) {
            let mut pause = self.0.lock();
            *pause = pause.max(Some((Instant::now() + time.min(PAUSE_MAX), status)));
        }
    }

    /// # Errors
    /// The server's `Retry-After` pause has not ended. The message is worded to follow the server's name.
    pub fn check(&self) -> Result<(), String> {
        let Some((until, status)) = *self.0.lock() else { return Ok(()) };
        match until.saturating_duration_since(Instant::now()).as_millis().div_ceil(1_000) {
            0 => Ok(()),
            seconds => Err(format!("has answered {status} with Retry-After, and gets no request for {seconds} s")),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pause_has_seconds_or_a_date_and_a_limit() {
        assert_eq!(parse_retry_after(b" 60"), Some(Duration::from_secs(60)));
        assert_eq!([&b"-1"[..], b"Sun, 06 Nov 1994 08:49:37 GMT", b"\xff"].map(parse_retry_after), [None; 3]);
        let (pause, far) = (RetryAfterPause::default(), parse_retry_after(b"Fri, 31 Dec 9999 23:59:59 GMT"));
        pause.record_response(409, far);
        pause.record_response(503, Some(Duration::ZERO));
        assert_eq!(pause.check(), Ok(()));
        pause.record_response(429, far);
        pause.record_response(503, Some(Duration::ZERO));
        assert!(pause.check().unwrap_err().contains("429"));
        assert!(pause.0.lock().unwrap().0 <= Instant::now() + PAUSE_MAX);
    }
}
