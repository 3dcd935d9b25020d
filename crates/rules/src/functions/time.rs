//! Functions of times and dates, in the Gregorian calendar.

use std::ops::Range;

use super::call::{Call, Returned, rows};
use crate::fault::Fault;
use crate::value::Value;
use crate::value::print::append;

rows! {
    "now_timestamp([unit])": "The time since 1970. A unit is `'second'` (the default), `'millisecond'`, `'microsecond'` or `'nanosecond'`.",
        "now_timestamp()" => "1720000000", |call| Ok(now(call, unit(call, 0)?).into());
    "now_rfc3339([unit])": "The present in the time zone of the node.", "now_rfc3339()" => r#""2024-07-03T11:46:40+02:00""#,
        |call| to_rfc3339(call, now(call, unit(call, 0)?), unit(call, 0)?);
    "unix_ts_to_rfc3339(time[, unit])": "A time in the time zone of the node.",
        "unix_ts_to_rfc3339(1720000000250, 'millisecond')" => r#""2024-07-03T11:46:40.250+02:00""#, |call| to_rfc3339(call, time(call, 0)?, unit(call, 1)?);
    "rfc3339_to_unix_ts(text[, unit])": "The reverse. The text must have a zone.", "rfc3339_to_unix_ts('2024-07-03T10:46:40+01:00')" => "1720000000",
        |call| from_rfc3339(call.bytes(0)?, unit(call, 1)?).map(Value::from).ok_or_else(|| Fault::new("the text is not a time of RFC 3339"));
    "timezone_to_second(offset)": "An offset in seconds. An offset is such a number, `'Z'`, `'local'`, `'+01:00'` or `'+0100'`.",
        "timezone_to_second('-01:30')" => "-5400", |call| Ok(offset(call, 0)?.into());
    "format_date(unit, offset, format[, time])":
        "A time, or the present, with `%Y %m %d %H %M %S`, the fractions `%3N %6N %N` and the zones `%z %:z %::z`.",
        "format_date('second', '+09:00', '%m月%d日 %H:%M', 1720000000)" => r#""07月03日 18:46""#, format_date;
    "date_to_unix_ts(unit, format, text)": "The reverse. Without a zone in the format, the text is in UTC.",
        "date_to_unix_ts('second', '%d.%m.%Y', '03.07.2024')" => "1719964800", |call| parse_date(call, 1, 0);
    "date_to_unix_ts(unit, offset, format, text)": "The same for a text in another zone.",
        "date_to_unix_ts('second', '+01:00', '%d.%m.%Y', '03.07.2024')" => "1719961200", |call| parse_date(call, 2, offset(call, 1)?);
    "mongo_date([time[, unit]])": "A date for MongoDB, from milliseconds by default. JSON shows it as milliseconds.",
        "mongo_date(90, 'second')" => "90000", mongo_date;
}

const NANOSECONDS: i128 = 1_000_000_000;
const DAY: i128 = 86_400;
/// The years 0 to 9999, in seconds since 1970.
const FOUR_DIGIT_YEARS: Range<i128> = -62_167_219_200..253_402_300_800;
const DATE_AND_TIME: &[u8] = b"%Y-%m-%dT%H:%M:%S";

/// Returns the number of units in a second.
fn unit(call: &Call, index: usize) -> Result<i128, Fault> {
    call.choice(
        index,
        &[("second", 1), ("millisecond", 1000), ("microsecond", 1_000_000), ("nanosecond", NANOSECONDS)],
    )
}

fn now(call: &Call, unit: i128) -> i128 {
    call.host.now().as_nanos() as i128 / (NANOSECONDS / unit)
}

/// Reads a time. It is small enough for any change of its unit.
fn time(call: &Call, index: usize) -> Result<i128, Fault> {
    match call.value(index) {
        Value::BigInt(it) => i128::try_from(&**it).ok().filter(|_| it.bits() < 80).ok_or_else(out_of_range),
        _ => call.int(index).map(Into::into),
    }
}

fn out_of_range() -> Fault {
    Fault::new("the time is out of range; check its unit")
}

fn offset(call: &Call, index: usize) -> Result<i128, Fault> {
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
        [both @ [_, _, _, _]] => (integer(&both[..2])?, integer(&both[2..])?, 0),
        [hours, minutes] => (integer(hours)?, integer(minutes)?, 0),
        [hours, minutes, seconds] => (integer(hours)?, integer(minutes)?, integer(seconds)?),
        _ => return None,
    };
    (hours < 24 && minutes < 60 && seconds < 60).then_some(sign * (hours * 3600 + minutes * 60 + seconds))
}

fn integer(text: &[u8]) -> Option<i128> {
    str::from_utf8(text).ok()?.parse::<i32>().ok().map(Into::into)
}

fn mongo_date<'r>(call: &mut Call<'r, '_>) -> Returned<'r> {
    let milliseconds = match call.arguments.len() {
        0 => now(call, 1000),
        1 => time(call, 0)?,
        _ => (time(call, 0)? * 1000).div_euclid(unit(call, 1)?),
    };
    milliseconds.try_into().map(Value::Date).map_err(|_| out_of_range())
}

/// One element of a format.
#[derive(Clone, Copy)]
enum Item {
    /// An index into year, month, day, hour, minute and second.
    Field(usize),
    Fraction,
    Zone,
    Literal(u8),
}

/// Returns the elements of a format, each with the length of its text.
fn items(mut format: &[u8]) -> impl Iterator<Item = (Item, usize)> {
    const CODES: [(&str, Item, usize); 12] = [
        ("%Y", Item::Field(0), 4),
        ("%m", Item::Field(1), 2),
        ("%d", Item::Field(2), 2),
        ("%H", Item::Field(3), 2),
        ("%M", Item::Field(4), 2),
        ("%S", Item::Field(5), 2),
        ("%3N", Item::Fraction, 3),
        ("%6N", Item::Fraction, 6),
        ("%N", Item::Fraction, 9),
        ("%z", Item::Zone, 5),
        ("%:z", Item::Zone, 6),
        ("%::z", Item::Zone, 9),
    ];
    std::iter::from_fn(move || match CODES.iter().find(|(code, ..)| format.starts_with(code.as_bytes())) {
        Some((code, item, width)) => format.split_off(..code.len()).map(|_| (*item, *width)),
        None => format.split_off_first().map(|byte| (Item::Literal(*byte), 1)),
    })
}

fn format_date<'r>(call: &mut Call<'r, '_>) -> Returned<'r> {
    let (unit, format) = (unit(call, 0)?, call.bytes(2)?);
    call.budget.spend_steps(format.len() * 2)?;
    write_date(format, if call.has(3) { time(call, 3)? } else { now(call, unit) }, unit, offset(call, 1)?)
}

fn to_rfc3339(call: &Call, time: i128, unit: i128) -> Returned<'static> {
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

/// Before 1970 the fraction counts backwards, as in Erlang.
fn write_date(format: &[u8], time: i128, unit: i128, offset: i128) -> Returned<'static> {
    let seconds = (time + offset * unit) / unit;
    if seconds < FOUR_DIGIT_YEARS.start {
        return Err(out_of_range());
    }
    let clock = |seconds: i128| [seconds / 3600, seconds / 60 % 60, seconds % 60];
    let fields = [date_of(seconds.div_euclid(DAY)), clock(seconds.rem_euclid(DAY))];
    let (sign, [hours, minutes, seconds]) = (if offset < 0 { '-' } else { '+' }, clock(offset.abs()));
    let mut out = Vec::new();
    for (item, width) in items(format) {
        match (item, width) {
            (Item::Literal(byte), _) => out.push(byte),
            (Item::Field(index), _) => {
                append(&mut out, format_args!("{:0width$}", fields.as_flattened()[index]))
            }
            (Item::Fraction, _) => append(
                &mut out,
                format_args!("{:0width$}", time.abs() % unit * 10_i128.pow(width as u32) / unit),
            ),
            (Item::Zone, _) if hours > 23 => return Err(Fault::new("the offset is a day or more")),
            (Item::Zone, 5) => append(&mut out, format_args!("{sign}{hours:02}{minutes:02}")),
            (Item::Zone, 6) => append(&mut out, format_args!("{sign}{hours:02}:{minutes:02}")),
            (Item::Zone, _) => append(&mut out, format_args!("{sign}{hours:02}:{minutes:02}:{seconds:02}")),
        }
    }
    Ok(out.into())
}

/// The format is the argument `index`, and the text follows it.
fn parse_date(call: &Call, index: usize, offset: i128) -> Returned<'static> {
    let unit = unit(call, 0)?;
    let nanoseconds = read_date(call.bytes(index)?, call.bytes(index + 1)?)
        .ok_or_else(|| Fault::new("the text does not fit the format"))?;
    Ok((nanoseconds.div_euclid(NANOSECONDS / unit) - offset * unit).into())
}

/// Returns nanoseconds since 1970. As in EMQ X 4.4, the text may end early, literals are skipped unseen, only the month is
/// checked, and a missing day is day 0.
fn read_date(format: &[u8], mut text: &[u8]) -> Option<i128> {
    let (mut fields, mut nanoseconds, mut offset) = ([1970, 1, 0, 0, 0, 0], 0, 0);
    for (item, width) in items(format) {
        if text.is_empty() {
            break;
        }
        let part = text.split_off(..width)?;
        match item {
            Item::Literal(_) => {}
            Item::Field(index) => fields[index] = integer(part)?,
            Item::Fraction => nanoseconds = integer(part)? * 10_i128.pow(9 - width as u32),
            Item::Zone => offset = parse_offset(part)?,
        }
    }
    let [year, month @ 1..=12, day, hour, minute, second] = fields else { return None };
    Some(
        (days_of([year, month, day]) * DAY + hour * 3600 + minute * 60 + second - offset) * NANOSECONDS
            + nanoseconds,
    )
}

fn from_rfc3339(text: &[u8], unit: i128) -> Option<i128> {
    let (head, rest) = text.split_first_chunk::<19>()?;
    let (fraction, zone) =
        rest.split_at(rest.iter().take_while(|it| matches!(it, b'0'..=b'9' | b'.')).count());
    let date = [integer(&head[..4])?, integer(&head[5..7])?, integer(&head[8..10])?];
    let seconds = read_date(DATE_AND_TIME, head)? / NANOSECONDS - parse_offset(zone)?;
    let has_separators =
        [head[4], head[7], head[13], head[16]] == *b"--::" && matches!(zone, [_] | [_, _, _, b':', _, _]);
    let units = match fraction {
        _ if unit == 1 || fraction.is_empty() => 0,
        [b'.', ..] => (str::from_utf8(fraction).ok()?.parse::<f64>().ok()? * unit as f64).round() as i128,
        _ => return None,
    };
    let is_valid = has_separators && date_of(days_of(date)) == date && FOUR_DIGIT_YEARS.contains(&seconds);
    is_valid.then_some(seconds * unit + if seconds < 0 { -units } else { units })
}

/// Returns the days from 1970 to a date. Years begin in March here, so that the leap day is their last one.
fn days_of([year, month, day]: [i128; 3]) -> i128 {
    let (year, month) = if month < 3 { (year - 1, month + 9) } else { (year, month - 3) };
    let leap_days = year.div_euclid(4) - year.div_euclid(100) + year.div_euclid(400);
    year * 365 + leap_days + (153 * month + 2) / 5 + day - 719_469
}

/// The reverse of `days_of`.
fn date_of(days: i128) -> [i128; 3] {
    // 400 years have 146,097 days, so the estimate is right or one year late.
    let estimate = 1970 + (days * 400).div_euclid(146_097);
    let year = estimate - i128::from(days < days_of([estimate, 3, 1]));
    let day_of_year = days - days_of([year, 3, 1]);
    let month = (5 * day_of_year + 2) / 153;
    let day = day_of_year - (153 * month + 2) / 5 + 1;
    if month < 10 { [year, month + 3, day] } else { [year + 1, month - 9, day] }
}
