//! Ages, sizes and times as people type them, and as this program prints them. A text with two meanings is refused
//! (decisions/streams.md#long-keys-and-typed-values).
//!
//! Each error is a sentence that quotes the text. The settings of EMQ X 4.4 have their own dialect, in [`crate::value`].

use std::time::Duration;

use jiff::civil::{Date, Time};
use jiff::tz::Offset;

const SECOND: u128 = 1_000_000_000;
const DAY: u128 = 86_400 * SECOND;

/// The names of each unit of time, and its nanoseconds.
const TIME_UNITS: [(&[&str], u128); 10] = [
    (&["ns", "nanosecond", "nanoseconds"], 1),
    (&["us", "µs", "μs", "microsecond", "microseconds"], 1_000),
    (&["ms", "msec", "millisecond", "milliseconds"], 1_000_000),
    (&["s", "sec", "secs", "second", "seconds"], SECOND),
    (&["m", "min", "mins", "minute", "minutes"], 60 * SECOND),
    (&["h", "hr", "hrs", "hour", "hours"], 3_600 * SECOND),
    (&["d", "day", "days"], DAY),
    (&["w", "wk", "week", "weeks"], 7 * DAY),
    (&["f", "fortnight", "fortnights"], 14 * DAY),
    (&["y", "yr", "year", "years"], 365 * DAY),
];

/// A number is a time if it is in this range as seconds, milliseconds, microseconds or nanoseconds: from 2001 to 2286.
const PLAUSIBLE_SECONDS: std::ops::Range<u128> = 1_000_000_000..10_000_000_000;

/// The clock and the time zone of the reader.
#[derive(Clone, Copy)]
pub struct Now {
    /// Milliseconds since 1970.
    pub unix_ms: u64,
    /// Gives the seconds by which local time is ahead of UTC, at a time in seconds since 1970. Without it a date is one of UTC, and a
    /// time of day needs its offset.
    pub utc_offset: Option<fn(i64) -> i64>,
}

/// Reads a sum of numbers with units, such as `7 days`, `60D` or `1h30m`. Only `0` needs no unit. A year has 365 days.
pub fn age(text: &str) -> Result<Duration, String> {
    let invalid = || format!("{text:?} is no length of time, such as 90s, 1h30m or 7d");
    let (mut rest, mut parts) = (text.trim(), Vec::new());
    while !rest.is_empty() {
        let (number, tail) = split_while(rest, is_of_number);
        let (unit, tail) = split_while(tail.trim_start(), char::is_alphabetic);
        parts.push((Some(number).filter(|it| !it.is_empty()).ok_or_else(invalid)?, unit));
        rest = tail.strip_prefix(',').unwrap_or(tail).trim_start();
    }
    match parts[..] {
        [] => return Err(invalid()),
        [(number, "")] if let Some(amount) = scaled(number, SECOND) => {
            let cause = || format!("{text:?} needs a unit, such as {number}s, {number}h or {number}d");
            return (amount == 0).then_some(Duration::ZERO).ok_or_else(cause);
        }
        _ => {}
    }
    let mut total: u128 = 0;
    for (at, &(number, unit)) in parts.iter().enumerate() {
        let (name, follows_hours) = (unit.to_lowercase(), at > 0 && parts[at - 1].1.eq_ignore_ascii_case("h"));
        if unit == "M" && !follows_hours {
            return Err(format!(
                "{text:?} is ambiguous: M may mean minutes or months. Write {number}m for minutes, or days such as 30d"
            ));
        } else if ["mo", "mon", "month", "months"].contains(&&*name) {
            return Err(format!("{text:?} is ambiguous: months differ in length. Write days, such as 30d"));
        }
        let (_, nanos) = TIME_UNITS.iter().find(|(names, _)| names.contains(&&*name)).ok_or_else(invalid)?;
        total = total.saturating_add(scaled(number, *nanos).ok_or_else(invalid)?);
    }
    u64::try_from(total).map(Duration::from_nanos).map_err(|_| format!("{text:?} is too long"))
}

/// Reads bytes, such as `4096`, `50 GB`, `50Gi` or `1.5G`. Each unit is 1024 of the one before, however it is written.
pub fn size(text: &str) -> Result<u64, String> {
    let (number, unit) = split_while(text.trim(), is_of_number);
    let power = match unit.trim_start().to_ascii_lowercase().as_bytes() {
        b"" | b"b" | b"byte" | b"bytes" => (!number.contains('.')).then_some(0),
        [prefix] | [prefix, b'b' | b'i'] | [prefix, b'i', b'b'] => {
            b"kmgtp".iter().position(|it| it == prefix).map(|at| at + 1)
        }
        _ => None,
    };
    let bytes = power.and_then(|power| scaled(number, 1 << (10 * power)));
    let bytes = bytes.ok_or_else(|| format!("{text:?} is no size, such as 512KB, 100MB or 1.5GB"))?;
    u64::try_from(bytes).map_err(|_| format!("{text:?} is too large"))
}

/// Reads a time as microseconds since 1970: `now`, `-1h30m`, `+7d`, `2h ago`, a date, a date with a time of day and perhaps an offset,
/// or a number since 1970, whose magnitude tells its unit.
pub fn time(text: &str, now: Now) -> Result<u64, String> {
    let (text, present) = (text.trim(), now.unix_ms.saturating_mul(1_000));
    let micros = |length: &str| age(length).map(|length| length.as_micros() as u64);
    if text.eq_ignore_ascii_case("now") {
        Ok(present)
    } else if let Some(length) = text.strip_prefix('-').or_else(|| text.strip_suffix(" ago")) {
        Ok(present.saturating_sub(micros(length)?))
    } else if let Some(length) = text.strip_prefix('+').or_else(|| text.strip_prefix("in ")) {
        Ok(present.saturating_add(micros(length)?))
    } else if scaled(text, 1).is_some() {
        since_1970(text)
    } else if age(text).is_ok() {
        Err(format!("{text:?} is ambiguous: write -{text} for the past, or +{text} for the future"))
    } else {
        calendar_time(text, now)
    }
}

fn since_1970(number: &str) -> Result<u64, String> {
    let is_plausible = |nanos: &u128| *nanos == 0 || PLAUSIBLE_SECONDS.contains(&(nanos / SECOND));
    let nanos = [SECOND, 1_000_000, 1_000, 1].into_iter().filter_map(|unit| scaled(number, unit)).find(is_plausible);
    nanos.map(|nanos| (nanos / 1_000) as u64).ok_or_else(|| {
        format!("{number:?} is no time from 2001 to 2286 in seconds, or in a smaller unit, since 1970. Write a date as 2030-01-31")
    })
}

fn calendar_time(text: &str, now: Now) -> Result<u64, String> {
    let invalid = || format!("{text:?} is no time, such as 2030-01-31, 2030-01-31T12:00:00Z or -2h");
    let (date, rest) = text.split_once(['T', 't', ' ']).unwrap_or((text, "00:00"));
    let (clock, zone) = split_while(rest.trim_start(), |c| is_of_number(c) || c == ':');
    let clock =
        Time::strptime("%H:%M:%S%.f", clock).or_else(|_| Time::strptime("%H:%M", clock)).map_err(|_| invalid())?;
    let civil = Date::strptime("%Y-%m-%d", date).map_err(|_| invalid())?.to_datetime(clock);
    // The difference is not limited to the range of timestamps, which ends before the last day of 9999.
    let as_utc = civil.duration_since(Offset::UTC.to_datetime(jiff::Timestamp::UNIX_EPOCH));
    let offset = match (zone.trim(), now.utc_offset) {
        ("", Some(utc_offset)) => {
            local_offset(as_utc.as_secs(), utc_offset).map_err(|cause| format!("{text:?} {cause}"))?
        }
        ("", None) if date == text => 0,
        ("", None) => return Err(format!("{text:?} needs its time zone, such as Z")),
        (zone, _) => offset_of(zone).ok_or_else(invalid)?,
    };
    u64::try_from(as_utc.as_micros() - i128::from(offset) * 1_000_000).map_err(|_| format!("{text:?} is before 1970"))
}

/// Finds the offset of a local time, which is given as if it were UTC. No zone changes its offset twice in two days.
fn local_offset(seconds: i64, utc_offset: fn(i64) -> i64) -> Result<i64, &'static str> {
    let fitting = |at| Some(utc_offset(at)).filter(|offset| utc_offset(seconds - offset) == *offset);
    match (fitting(seconds - 86_400), fitting(seconds + 86_400)) {
        (Some(before), Some(after)) if before != after => {
            Err("is ambiguous, as the clocks are set back then. Add its offset, such as +01:00")
        }
        (before, after) => before.or(after).ok_or("does not exist, as the clocks are set forward then"),
    }
}

/// Reads `Z`, `UTC`, `+01`, `+0100` or `+01:00` as seconds. In a URL the plus sign becomes a blank, unless the client encodes it.
fn offset_of(zone: &str) -> Option<i64> {
    if ["z", "utc", "gmt"].iter().any(|name| zone.eq_ignore_ascii_case(name)) {
        return Some(0);
    }
    let digits = zone.strip_prefix(['+', '-']).or(Some(zone).filter(|it| it.len() > 2))?;
    let (hours, minutes) = digits.split_at_checked(2)?;
    let minutes = if minutes.is_empty() { "00" } else { minutes.strip_prefix(':').unwrap_or(minutes) };
    let number = |digits: &str, end| digits.parse::<u8>().ok().filter(|it| *it < end && format!("{it:02}") == digits);
    let seconds = i64::from(number(hours, 24)?) * 3_600 + i64::from(number(minutes, 60)?) * 60;
    Some(if zone.starts_with('-') { -seconds } else { seconds })
}

fn is_of_number(c: char) -> bool {
    c.is_ascii_digit() || c == '.'
}

fn split_while(text: &str, belongs: impl Fn(char) -> bool) -> (&str, &str) {
    text.split_at(text.find(|c| !belongs(c)).unwrap_or(text.len()))
}

/// Multiplies a decimal number by a unit, without the errors of floats. The result is rounded down, and saturates.
fn scaled(number: &str, unit: u128) -> Option<u128> {
    let (whole, fraction) = number.split_once('.').unwrap_or((number, "0"));
    let digits = |text: &str| Option::<Vec<u128>>::from_iter(text.chars().map(|c| c.to_digit(10).map(u128::from)));
    let whole = digits(whole)?.iter().fold(0u128, |sum, digit| sum.saturating_mul(10).saturating_add(*digit));
    let part = digits(fraction)?.iter().rfold(0, |sum, digit| (sum + digit * unit) / 10);
    (!number.is_empty() && !fraction.is_empty()).then(|| whole.saturating_mul(unit).saturating_add(part))
}

#[cfg(test)]
mod tests;
