//! Durations, sizes and instants in the formats of the REST API and `emqx_ctl`.

use std::time::Duration;

use config::human;
use jiff::civil::{DateTime, date};
use jiff::fmt::temporal::DateTimePrinter;
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};

/// Formats an uptime: `4 minutes, 52 seconds`; `1 days, 0 hours, 3 minutes, 9 seconds`. As in EMQ X 4.4, units are plural.
pub fn uptime(since_start: Duration) -> String {
    let seconds = since_start.as_secs();
    let parts = [
        (seconds / 86_400, "days"),
        (seconds / 3600 % 24, "hours"),
        (seconds / 60 % 60, "minutes"),
        (seconds % 60, "seconds"),
    ];
    let first = parts.iter().position(|(n, _)| *n > 0).unwrap_or(3);
    parts[first..].iter().map(|(n, unit)| format!("{n} {unit}")).collect::<Vec<_>>().join(", ")
}

/// Formats a size in bytes with two decimals and the unit K, M or G: `96.75M`.
pub fn size(bytes: u64) -> String {
    const K: f64 = 1024.0;
    #[allow(clippy::cast_precision_loss, reason = "two decimals are shown")]
    let bytes = bytes as f64;
    match bytes {
        b if b >= K * K * K => format!("{:.2}G", b / (K * K * K)),
        b if b >= K * K => format!("{:.2}M", b / (K * K)),
        b => format!("{:.2}K", b / K),
    }
}

/// Formats milliseconds since 1970 as local time: `2020-02-21 09:39:58`.
pub fn local_time(ms: u64) -> String {
    const PRINTER: DateTimePrinter = DateTimePrinter::new().separator(b' ').precision(Some(0));
    PRINTER.datetime_to_string(&to_local(ms))
}

/// Formats seconds since 1970 as local time with its offset: `2024-03-05T08:00:00+01:00`.
pub fn rfc3339(seconds: u64) -> String {
    let ms = seconds.saturating_mul(1_000);
    let minutes = utc_offset((ms / 1_000) as i64) / 60;
    let sign = if minutes < 0 { '-' } else { '+' };
    format!("{:.0}{sign}{:02}:{:02}", to_local(ms), minutes.abs() / 60, minutes.abs() % 60)
}

/// The clock and the time zone of this process, for the readers of times.
pub fn now() -> human::Now {
    human::Now { unix_ms: crate::Clock::epoch().0, utc_offset: Some(utc_offset) }
}

/// Reads a time that a user has typed as microseconds since 1970, see [`human::time`].
pub fn read_time(text: &str) -> Result<u64, String> {
    human::time(text, now())
}

/// Like [`read_time`], in whole seconds.
pub fn read_seconds(text: &str) -> Result<u64, String> {
    read_time(text).map(|micros| micros / 1_000_000)
}

/// Formats milliseconds since 1970 as local time without leading zeros, as 4.4 does for exports: `2020-3-24 8:1:5`.
pub fn unpadded_local_time(ms: u64) -> String {
    to_local(ms).strftime("%Y-%-m-%-d %-H:%-M:%-S").to_string()
}

/// Returns the seconds by which local time is ahead of UTC at a time in seconds since 1970.
pub fn utc_offset(seconds: i64) -> i64 {
    TimeZone::system().to_offset(Timestamp::from_second(seconds).unwrap_or(Timestamp::MAX)).seconds().into()
}

fn to_local(ms: u64) -> DateTime {
    to_utc(ms).saturating_add(SignedDuration::from_secs(utc_offset((ms / 1_000) as i64)))
}

/// Converts milliseconds since 1970. The calendar ends with the year 9999.
pub(crate) fn to_utc(ms: u64) -> DateTime {
    date(1970, 1, 1).at(0, 0, 0, 0).saturating_add(Duration::from_millis(ms))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn uptime_begins_with_the_largest_unit_that_is_not_zero() {
        for (seconds, text) in [
            (0, "0 seconds"),
            (59, "59 seconds"),
            (292, "4 minutes, 52 seconds"),
            (3600, "1 hours, 0 minutes, 0 seconds"),
            (86_400 + 189, "1 days, 0 hours, 3 minutes, 9 seconds"),
        ] {
            assert_eq!(uptime(Duration::from_secs(seconds)), text);
        }
    }

    #[test]
    fn sizes_have_two_decimals() {
        assert_eq!(size(512), "0.50K");
        assert_eq!(size(101_449_728), "96.75M");
        assert_eq!(size(3 << 30), "3.00G");
    }

    #[test]
    fn an_instant_has_the_format_of_4_4() {
        let text = local_time(1_582_249_657_123);
        assert_eq!(text.len(), 19);
        assert!(text.starts_with("2020-02-2") && text.as_bytes()[10] == b' ', "{text}");
        local_time(u64::MAX);
    }

    #[test]
    fn each_printed_time_age_and_size_is_read_back() {
        for seconds in [0, 951_782_400, 1_709_622_000, 4_102_444_799, 253_402_214_400] {
            let ms = seconds * 1_000;
            for text in [rfc3339(seconds), local_time(ms), unpadded_local_time(ms), crate::log::rfc3339(ms)] {
                assert_eq!(read_seconds(&text), Ok(seconds), "{text}");
            }
        }
        for seconds in [0, 951_782_400, 1_709_622_000, 4_102_444_799] {
            assert_eq!(human::age(&uptime(Duration::from_secs(seconds))), Ok(Duration::from_secs(seconds)));
        }
        for bytes in [0, 512, 101_449_728, 3 << 40] {
            assert_eq!(human::size(&size(bytes)), Ok(bytes));
        }
    }
}
