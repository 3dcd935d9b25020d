//! The packets of MySQL for which the types of `mysql_common` do not serve, and the conversion of its values.

use mysql_common::Value as WireValue;
use mysql_common::constants::ColumnType::*;
use mysql_common::constants::{Command, StatusFlags};
use mysql_common::io::{BufMutExt, ParseBuf};
use mysql_common::packets::{Column, NullBitmap};
use mysql_common::value::{BinValue, ServerSide, ValueDeserializer};

use crate::sql::Value;

const SHORT_ROW: &str = "a row is shorter than its columns";

/// The value of a parameter.
pub(crate) enum BoundValue<'a> {
    Null,
    Integer(i64),
    Decimal(&'a str),
    Text(&'a str),
    Bytes(&'a [u8]),
}

/// Returns the command that runs a prepared statement. The library copies each value, and binds no decimals and no blobs.
pub(crate) fn encode_execute<'a>(statement: u32, values: impl ExactSizeIterator<Item = BoundValue<'a>>) -> Vec<u8> {
    let mut command = Vec::with_capacity(16 + 32 * values.len());
    command.push(Command::COM_STMT_EXECUTE as u8);
    command.extend(statement.to_le_bytes());
    // Flags: no cursor. Iteration count: 1.
    command.extend([0, 1, 0, 0, 0]);
    // A bit for each NULL, a byte that announces the types, and two bytes for each type.
    let (nulls, types) = (command.len(), command.len() + values.len().div_ceil(8) + 1);
    if values.len() > 0 {
        command.resize(types + 2 * values.len(), 0);
        command[types - 1] = 1;
    }
    for (number, value) in values.enumerate() {
        command[types + 2 * number] = match value {
            BoundValue::Integer(_) => MYSQL_TYPE_LONGLONG,
            BoundValue::Decimal(_) => MYSQL_TYPE_NEWDECIMAL,
            BoundValue::Bytes(_) => MYSQL_TYPE_BLOB,
            BoundValue::Null | BoundValue::Text(_) => MYSQL_TYPE_VAR_STRING,
        } as u8;
        match value {
            BoundValue::Null => command[nulls + number / 8] |= 1 << (number % 8),
            BoundValue::Integer(integer) => command.extend(integer.to_le_bytes()),
            BoundValue::Decimal(text) | BoundValue::Text(text) => command.put_lenenc_str(text.as_bytes()),
            BoundValue::Bytes(bytes) => command.put_lenenc_str(bytes),
        }
    }
    command
}

/// Returns the code and the message of a packet that reports an error. An error before the login has no SQL state.
pub(crate) fn parse_error_packet(packet: &[u8]) -> Option<(u16, String)> {
    let mut rest = ParseBuf(packet.strip_prefix(&[0xff])?);
    let code = rest.checked_eat_u16_le()?;
    // `#`, and five characters of the SQL state.
    let message = if rest.0.starts_with(b"#") { rest.0.get(6..)? } else { rest.0 };
    Some((code, String::from_utf8_lossy(message).into_owned()))
}

/// Returns whether this is an EOF packet, which ends a list. Rows may begin with the same byte, but are longer.
pub(crate) fn is_eof_packet(packet: &[u8]) -> bool {
    packet.first() == Some(&0xfe) && packet.len() < 9
}

/// Returns the number of columns that the first packet of a result announces. It is 0 for an OK packet.
pub(crate) fn column_count(packet: &[u8]) -> Option<u64> {
    // 0xfb asks for a local file, which the node has not offered.
    ParseBuf(packet).checked_eat_lenenc_int().filter(|_| packet[0] != 0xfb)
}

/// Returns whether another result follows the one that this EOF or OK packet ends. Unknown flags are no error.
pub(crate) fn has_more_results(packet: &[u8]) -> Option<bool> {
    let mut rest = ParseBuf(packet.get(1..)?);
    if is_eof_packet(packet) {
        let _warnings = rest.checked_eat_u16_le()?;
    } else {
        let (_changed_rows, _last_id) = (rest.checked_eat_lenenc_int()?, rest.checked_eat_lenenc_int()?);
    }
    Some(rest.checked_eat_u16_le()? & StatusFlags::SERVER_MORE_RESULTS_EXISTS.bits() != 0)
}

/// Parses a row of the answer to a prepared statement.
pub(crate) fn parse_row(packet: &[u8], columns: &[Column]) -> Result<Vec<Value>, String> {
    let mut rest = ParseBuf(packet.get(1..).ok_or(SHORT_ROW)?);
    let nulls = rest.checked_eat(NullBitmap::<ServerSide>::bitmap_len(columns.len())).ok_or(SHORT_ROW)?;
    let nulls = NullBitmap::<ServerSide, _>::from_bytes(nulls);
    let value = |(at, column)| if nulls.is_null(at) { Ok(Value::Null) } else { parse_value(&mut rest, column) };
    columns.iter().enumerate().map(value).collect()
}

fn parse_value(rest: &mut ParseBuf<'_>, column: &Column) -> Result<Value, String> {
    let (kind, unsupported) =
        (column.column_type(), || format!("the column {} is no text and no number", column.name_str()));
    // Numbers, years, texts, bits, JSON, enumerations and bytes. The library panics on some other types.
    if !matches!(kind as u8, 0..=5 | 8 | 9 | 13 | 15 | 16 | 245..=254) {
        return Err(unsupported());
    }
    let parsed: ValueDeserializer<BinValue> = rest.parse((kind, column.flags())).map_err(|_| SHORT_ROW)?;
    Ok(match (parsed.0, kind) {
        (WireValue::Int(number), _) => Value::Integer(number),
        (WireValue::UInt(large), _) => Value::Decimal(large.to_string()),
        (WireValue::Float(number), _) => Value::Text(number.to_string()),
        (WireValue::Double(number), _) => Value::Text(number.to_string()),
        (WireValue::Bytes(digits), MYSQL_TYPE_DECIMAL | MYSQL_TYPE_NEWDECIMAL) => {
            Value::Decimal(String::from_utf8_lossy(&digits).into_owned())
        }
        // Read a BIT column as text, not as an integer, so that it does not grant superuser rights. EMQ X 4.4 does the
        // same.
        (WireValue::Bytes(bits), MYSQL_TYPE_BIT) => {
            Value::Text(bits.iter().fold(0, |number: u64, byte| number << 8 | u64::from(*byte)).to_string())
        }
        (WireValue::Bytes(bytes), _) => Value::from_bytes(bytes),
        _ => return Err(unsupported()),
    })
}
