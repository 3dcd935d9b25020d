//! Functions of times and dates, in the Gregorian calendar.

use mqtt::calendar::{date_from_epoch_days, days_since_epoch};
use std::ops::Range;

use super::call::{Call, CallResult, rows};
use crate::fault::Fault;
use crate::value::Value;
use crate::value::print::append_formatted;

rows! {
    "now_timestamp([unit])": "The time since 1970. A unit is `'second'` (the default), `'millisecond'`, `'microsecond'` or `'nanosecond'`.",
        "now_timestamp()" => "1720000000", |call| Ok(now(call, units_per_second(call, 0)?).into());
    "now_rfc3339([unit])": "The present in the time zone of the node.", "now_rfc3339()" => r#""2024-07-03T11:46:40+02:00""#,
        |call| to_rfc3339(call, now(call, units_per_second(call, 0)?), units_per_second(call, 0)?);
    "unix_ts_to_rfc3339(time[, unit])": "A time in the time zone of the node.",
        "unix_ts_to_rfc3339(1720000000250, 'millisecond')" => r#""2024-07-03T11:46:40.250+02:00""#, |call| to_rfc3339(call, timestamp_argument(call, 0)?, units_per_second(call, 1)?);
    "rfc3339_to_unix_ts(text[, unit])": "The reverse. The text must have a zone.", "rfc3339_to_unix_ts('2024-07-03T10:46:40+01:00')" => "1720000000",
        |call| from_rfc3339(call.bytes(0)?, units_per_second(call, 1)?).map(Value::from).ok_or_else(|| Fault::new("the text is not a time of RFC 3339"));
    "timezone_to_second(offset)": "An offset in seconds. An offset is such a number, `'Z'`, `'local'`, `'+01:00'` or `'+0100'`.",
        "timezone_to_second('-01:30')" => "-5400", |call| Ok(utc_offset_argument(call, 0)?.into());
    "timezone_to_offset_seconds(offset)": "The same.", "timezone_to_offset_seconds('+08:00')" => "28800", |call| Ok(utc_offset_argument(call, 0)?.into());
    "format_date(unit, offset, format[, time])":
        "A time, or the present, with `%Y %m %d %H %M %S`, the fractions `%3N %6N %N` and the zones `%z %:z %::z`.",
        "format_date('second', '+09:00', '%m月%d日 %H:%M', 1720000000)" => r#""07月03日 18:46""#, format_date;
    "date_to_unix_ts(unit, format, text)": "The reverse. Without a zone in the format, the text is in UTC.",
        "date_to_unix_ts('second', '%d.%m.%Y', '03.07.2024')" => "1719964800", |call| parse_date(call, 1, 0);
    "date_to_unix_ts(unit, offset, format, text)": "The same for a text in another zone.",
        "date_to_unix_ts('second', '+01:00', '%d.%m.%Y', '03.07.2024')" => "1719961200", |call| parse_date(call, 2, utc_offset_argument(call, 1)?);
    "mongo_date([time[, unit]])": "A date for MongoDB, from milliseconds by default. JSON shows it as milliseconds.",
        "mongo_date(90, 'second')" => "90000", mongo_date;
}

const NANOSECONDS: i128 = 1_000_000_000;
const DAY: i128 = 86_400;
/// The years 0 to 9999, in seconds since 1970.
const FOUR_DIGIT_YEARS: Range<i128> = -62_167_219_200..253_402_300_800;
const DATE_AND_TIME: &[u8] = b"%Y-%m-%dT%H:%M:%S";

/// Reads a time unit argument, and returns the number of such units in a second.
fn units_per_second(call: &Call, index: usize) -> Result<i128, Fault> {
    call.choice(index, &[("second", 1), ("millisecond", 1000), ("microsecond", 1_000_000), ("nanosecond", NANOSECONDS)])
}

fn now(call: &Call, unit: i128) -> i128 {
    call.host.now().as_nanos() as i128 / (NANOSECONDS / unit)
}

/// Reads a timestamp argument. The result is small enough to be converted to any unit without overflow.
fn timestamp_argument(call: &Call, index: usize) -> Result<i128, Fault> {
    match call.value(index) {
        Value::BigInt(it) => i128::try_from(&**it).ok().filter(|_| it.bits() < 80).ok_or_else(out_of_range),
        _ => call.int(index).map(Into::into),
    }
}

fn out_of_range() -> Fault {
    Fault::new("the time is out of range; check its unit")
}

fn utc_offset_argument(call: &Call, index: usize) -> Result<i128, Fault> {
    match call.value(index) {
        Value::Missing => Ok(0),
        Value::Int(seconds) => Ok((*seconds).into()),
        _ if call.bytes(index)? == b"local" => Ok(call.host.utc_offset(now(call, 1) as i64).into()),
        _ => parse_offset(call.bytes(index)?)
            .ok_or_else(|| Fault::new("an offset is 'Z', 'local', seconds, or like '+01:00'")),
    }
}

fn parse_offset(text: &[u8]) -> Option<i128> {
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

fn mongo_date<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let milliseconds = match call.arguments.len() {
        0 => now(call, 1000),
        1 => timestamp_argument(call, 0)?,
        _ => (timestamp_argument(call, 0)? * 1000).div_euclid(units_per_second(call, 1)?),
    };
    milliseconds.try_into().map(Value::Date).map_err(|_| out_of_range())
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

fn format_date<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let (unit, format) = (units_per_second(call, 0)?, call.bytes(2)?);
    call.budget.spend_steps(format.len() * 2)?;
    write_date(
        format,
        if call.has_argument(3) { timestamp_argument(call, 3)? } else { now(call, unit) },
        unit,
        utc_offset_argument(call, 1)?,
    )
}

fn to_rfc3339(call: &Call, time: i128, unit: i128) -> CallResult<'static> {
    if !FOUR_DIGIT_YEARS.contains(&(time / unit)) {
        return Err(out_of_range());
    }
    let fraction = ["", ".%3N", ".%6N", ".%N"][unit.ilog(1000) as usize];
    write_date(
        &[DATE_AND_TIME, fraction.as_bytes(), b"%:z"].concat(),
        time,
        unit,
        call.host.utc_offset((time / unit) as i64).into(),
    )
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
fn write_date(format: &[u8], time: i128, unit: i128, offset: i128) -> CallResult<'static> {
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

/// Parses a date. Argument number `index` is the format, and the next argument is the text.
fn parse_date(call: &Call, index: usize, offset: i128) -> CallResult<'static> {
    let unit = units_per_second(call, 0)?;
    let nanoseconds = read_date(call.bytes(index)?, call.bytes(index + 1)?)
        .ok_or_else(|| Fault::new("the text does not fit the format"))?;
    Ok((nanoseconds.div_euclid(NANOSECONDS / unit) - offset * unit).into())
}

/// Parses a date into nanoseconds since 1970. As in EMQ X 4.4, the text may end early, literal characters are not compared,
/// only the month is validated, and a missing day is day 0.
fn read_date(format: &[u8], mut text: &[u8]) -> Option<i128> {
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

fn from_rfc3339(text: &[u8], unit: i128) -> Option<i128> {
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
