//! Functions of times and dates.

use super::call::{Call, CallResult, rows};
use crate::dates::{
    DATE_AND_TIME, FOUR_DIGIT_YEARS, NANOSECONDS, from_rfc3339, out_of_range, parse_offset, read_date, write_date,
};
use crate::fault::Fault;
use crate::value::Value;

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

fn utc_offset_argument(call: &Call, index: usize) -> Result<i128, Fault> {
    match call.value(index) {
        Value::Missing => Ok(0),
        Value::Int(seconds) => Ok((*seconds).into()),
        _ if call.bytes(index)? == b"local" => Ok(call.host.utc_offset(now(call, 1) as i64).into()),
        _ => parse_offset(call.bytes(index)?)
            .ok_or_else(|| Fault::new("an offset is 'Z', 'local', seconds, or like '+01:00'")),
    }
}

fn mongo_date<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let milliseconds = match call.arguments.len() {
        0 => now(call, 1000),
        1 => timestamp_argument(call, 0)?,
        _ => (timestamp_argument(call, 0)? * 1000).div_euclid(units_per_second(call, 1)?),
    };
    milliseconds.try_into().map(Value::Date).map_err(|_| out_of_range())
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

/// Parses a date. Argument number `index` is the format, and the next argument is the text.
fn parse_date(call: &Call, index: usize, offset: i128) -> CallResult<'static> {
    let unit = units_per_second(call, 0)?;
    let nanoseconds = read_date(call.bytes(index)?, call.bytes(index + 1)?)
        .ok_or_else(|| Fault::new("the text does not fit the format"))?;
    Ok((nanoseconds.div_euclid(NANOSECONDS / unit) - offset * unit).into())
}
