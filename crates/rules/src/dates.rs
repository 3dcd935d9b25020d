//! Writes and reads dates as text, in the Gregorian calendar.

use std::ops::Range;

use mqtt::calendar::{date_from_epoch_days, days_since_epoch};

use crate::fault::Fault;
use crate::value::Value;
use crate::value::print::append_formatted;

pub(crate) const NANOSECONDS: i128 = 1_000_000_000;
const DAY: i128 = 86_400;
/// The years 0 to 9999, in seconds since 1970.
pub(crate) const FOUR_DIGIT_YEARS: Range<i128> = -62_167_219_200..253_402_300_800;
pub(crate) const DATE_AND_TIME: &[u8] = b"%Y-%m-%dT%H:%M:%S";

pub(crate) fn out_of_range() -> Fault {
    Fault::new("the time is out of range; check its unit")
}

pub(crate) fn parse_offset(text: &[u8]) -> Option<i128> {
    let (sign, rest) = match text {
        b"Z" | b"z" => return Some(0),
        [b'+', rest @ ..] => (1, rest),
        [b'-', rest @ ..] => (-1, rest),
        _ => return None,
    };
    let parts: Vec<_> = rest.split(|byte| *byte == b':').filter(|part| !part.is_empty()).take(4).collect();
    let (hours, minutes, seconds) = match parts[..] {
        [both @ [_, _, _, _]] => (parse_integer(&both[..2])?, parse_integer(&both[2..])?, 0),
        [hours, minutes] => (parse_integer(hours)?, parse_integer(minutes)?, 0),
        [hours, minutes, seconds] => (parse_integer(hours)?, parse_integer(minutes)?, parse_integer(seconds)?),
        _ => return None,
    };
    (hours < 24 && minutes < 60 && seconds < 60).then_some(sign * (hours * 3600 + minutes * 60 + seconds))
}

fn parse_integer(text: &[u8]) -> Option<i128> {
    str::from_utf8(text).ok()?.parse::<i32>().ok().map(Into::into)
}

/// One element of a date format string.
#[derive(Clone, Copy)]
enum DateFormatItem {
    /// An index into year, month, day, hour, minute and second.
    Field(usize),
    Fraction,
    Zone,
    Literal(u8),
}

/// Splits a date format into its elements, each with the number of bytes that it takes in a formatted date.
fn date_format_items(mut format: &[u8]) -> impl Iterator<Item = (DateFormatItem, usize)> {
    const CODES: [(&str, DateFormatItem, usize); 12] = [
        ("%Y", DateFormatItem::Field(0), 4),
        ("%m", DateFormatItem::Field(1), 2),
        ("%d", DateFormatItem::Field(2), 2),
        ("%H", DateFormatItem::Field(3), 2),
        ("%M", DateFormatItem::Field(4), 2),
        ("%S", DateFormatItem::Field(5), 2),
        ("%3N", DateFormatItem::Fraction, 3),
        ("%6N", DateFormatItem::Fraction, 6),
        ("%N", DateFormatItem::Fraction, 9),
        ("%z", DateFormatItem::Zone, 5),
        ("%:z", DateFormatItem::Zone, 6),
        ("%::z", DateFormatItem::Zone, 9),
    ];
    std::iter::from_fn(move || match CODES.iter().find(|(code, ..)| format.starts_with(code.as_bytes())) {
        Some((code, item, width)) => format.split_off(..code.len()).map(|_| (*item, *width)),
        None => format.split_off_first().map(|byte| (DateFormatItem::Literal(*byte), 1)),
    })
}

/// Returns a time of Protobuf in UTC, with 0, 3, 6 or 9 digits of a fraction. `None` if it is out of the range of that type.
pub(crate) fn timestamp_text(seconds: i64, nanos: i64) -> Option<Value<'static>> {
    (FOUR_DIGIT_YEARS.contains(&seconds.into()) && (0..NANOSECONDS).contains(&nanos.into())).then_some(())?;
    let Value::Text(date) = write_date(DATE_AND_TIME, seconds.into(), 1, 0).ok()? else { return None };
    let fraction = format!(".{nanos:09}");
    Some([&date, fraction.trim_end_matches("000").trim_end_matches('.').as_bytes(), b"Z"].concat().into())
}

/// Reads a time of RFC 3339 as nanoseconds since 1970.
pub(crate) fn timestamp_nanos(text: &[u8]) -> Option<i128> {
    let (seconds, with_fraction) = (from_rfc3339(text, 1)? * NANOSECONDS, from_rfc3339(text, NANOSECONDS)?);
    Some(seconds + (with_fraction - seconds).abs())
}

/// Formats a timestamp. Before 1970, the fraction of a second counts backwards, as in Erlang.
pub(crate) fn write_date(format: &[u8], time: i128, unit: i128, offset: i128) -> Result<Value<'static>, Fault> {
    let seconds = (time + offset * unit) / unit;
    if seconds < FOUR_DIGIT_YEARS.start {
        return Err(out_of_range());
    }
    let clock = |seconds: i128| [seconds / 3600, seconds / 60 % 60, seconds % 60];
    let fields = [date_from_epoch_days(seconds.div_euclid(DAY)), clock(seconds.rem_euclid(DAY))];
    let (sign, [hours, minutes, seconds]) = (if offset < 0 { '-' } else { '+' }, clock(offset.abs()));
    let mut out = Vec::new();
    for (item, width) in date_format_items(format) {
        match (item, width) {
            (DateFormatItem::Literal(byte), _) => out.push(byte),
            (DateFormatItem::Field(index), _) => {
                append_formatted(&mut out, format_args!("{:0width$}", fields.as_flattened()[index]))
            }
            (DateFormatItem::Fraction, _) => append_formatted(
                &mut out,
                format_args!("{:0width$}", time.abs() % unit * 10_i128.pow(width as u32) / unit),
            ),
            (DateFormatItem::Zone, _) if hours > 23 => return Err(Fault::new("the offset is a day or more")),
            (DateFormatItem::Zone, 5) => append_formatted(&mut out, format_args!("{sign}{hours:02}{minutes:02}")),
            (DateFormatItem::Zone, 6) => append_formatted(&mut out, format_args!("{sign}{hours:02}:{minutes:02}")),
            (DateFormatItem::Zone, _) => {
                append_formatted(&mut out, format_args!("{sign}{hours:02}:{minutes:02}:{seconds:02}"))
            }
        }
    }
    Ok(out.into())
}

/// Parses a date into nanoseconds since 1970. As in EMQ X 4.4, the text may end early, literal characters are not compared,
/// only the month is validated, and a missing day is day 0.
pub(crate) fn read_date(format: &[u8], mut text: &[u8]) -> Option<i128> {
    let (mut fields, mut nanoseconds, mut offset) = ([1970, 1, 0, 0, 0, 0], 0, 0);
    for (item, width) in date_format_items(format) {
        if text.is_empty() {
            break;
        }
        let part = text.split_off(..width)?;
        match item {
            DateFormatItem::Literal(_) => {}
            DateFormatItem::Field(index) => fields[index] = parse_integer(part)?,
            DateFormatItem::Fraction => nanoseconds = parse_integer(part)? * 10_i128.pow(9 - width as u32),
            DateFormatItem::Zone => offset = parse_offset(part)?,
        }
    }
    let [year, month @ 1..=12, day, hour, minute, second] = fields else { return None };
    Some(
        (days_since_epoch([year, month, day]) * DAY + hour * 3600 + minute * 60 + second - offset) * NANOSECONDS
            + nanoseconds,
    )
}

pub(crate) fn from_rfc3339(text: &[u8], unit: i128) -> Option<i128> {
    let (head, rest) = text.split_first_chunk::<19>()?;
    let (fraction, zone) = rest.split_at(rest.iter().take_while(|it| matches!(it, b'0'..=b'9' | b'.')).count());
    let date = [parse_integer(&head[..4])?, parse_integer(&head[5..7])?, parse_integer(&head[8..10])?];
    let seconds = read_date(DATE_AND_TIME, head)? / NANOSECONDS - parse_offset(zone)?;
    let has_separators =
        [head[4], head[7], head[13], head[16]] == *b"--::" && matches!(zone, [_] | [_, _, _, b':', _, _]);
    let units = match fraction {
        _ if unit == 1 || fraction.is_empty() => 0,
        [b'.', ..] => (str::from_utf8(fraction).ok()?.parse::<f64>().ok()? * unit as f64).round() as i128,
        _ => return None,
    };
    let is_valid =
        has_separators && date_from_epoch_days(days_since_epoch(date)) == date && FOUR_DIGIT_YEARS.contains(&seconds);
    is_valid.then_some(seconds * unit + if seconds < 0 { -units } else { units })
}
