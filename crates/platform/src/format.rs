//! Durations, sizes and instants in the formats of the REST API and `emqx_ctl`.

use std::time::Duration;

use config::human;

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
    let seconds = libc::time_t::try_from(ms / 1000).unwrap_or(libc::time_t::MAX);
    let tm = to_local(seconds);
    format!(
        "{:04}-{:02}-{:02} {:02}:{:02}:{:02}",
        i64::from(tm.tm_year) + 1900,
        tm.tm_mon + 1,
        tm.tm_mday,
        tm.tm_hour,
        tm.tm_min,
        tm.tm_sec
    )
}

/// Formats seconds since 1970 as local time with its offset: `2024-03-05T08:00:00+01:00`.
pub fn rfc3339(seconds: u64) -> String {
    let minutes = to_local(libc::time_t::try_from(seconds).unwrap_or(libc::time_t::MAX)).tm_gmtoff / 60;
    let sign = if minutes < 0 { '-' } else { '+' };
    let (hours, minutes) = (minutes.abs() / 60, minutes.abs() % 60);
    let local = local_time(seconds.saturating_mul(1000)).replace(' ', "T");
    format!("{local}{sign}{hours:02}:{minutes:02}")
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
    let tm = to_local(libc::time_t::try_from(ms / 1000).unwrap_or(libc::time_t::MAX));
    let year = i64::from(tm.tm_year) + 1900;
    format!("{year}-{}-{} {}:{}:{}", tm.tm_mon + 1, tm.tm_mday, tm.tm_hour, tm.tm_min, tm.tm_sec)
}

/// Returns the seconds by which local time is ahead of UTC at a time in seconds since 1970.
pub fn utc_offset(seconds: i64) -> i64 {
    to_local(seconds).tm_gmtoff
}

/// Converts seconds since 1970 to local time. The standard library does not know the time zone; the C library does.
#[allow(unsafe_code, reason = "localtime_r has no safe counterpart")]
fn to_local(seconds: libc::time_t) -> libc::tm {
    // SAFETY: `tm` is plain data, for which all zeroes is a valid value. Both pointers are to locals that outlive the call.
    // localtime_r keeps no pointer; on failure (a year beyond i32) it leaves `tm` unchanged.
    unsafe {
        let mut tm: libc::tm = std::mem::zeroed();
        libc::localtime_r(&raw const seconds, &raw mut tm);
        tm
    }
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
        for seconds in [0, 951_782_400, 1_709_622_000, 4_102_444_799] {
            let ms = seconds * 1_000;
            for text in [rfc3339(seconds), local_time(ms), unpadded_local_time(ms), crate::log::rfc3339(ms)] {
                assert_eq!(read_seconds(&text), Ok(seconds), "{text}");
            }
            assert_eq!(human::age(&uptime(Duration::from_secs(seconds))), Ok(Duration::from_secs(seconds)));
        }
        for bytes in [0, 512, 101_449_728, 3 << 40] {
            assert_eq!(human::size(&size(bytes)), Ok(bytes));
        }
    }
}
