//! Parses rows in PostgreSQL's text format, which every column type supports.

use fallible_iterator::FallibleIterator;
use postgres_protocol::Oid;
use postgres_protocol::message::backend::DataRowBody;

use crate::sql::Value;

const BOOL: Oid = 16;
pub(super) const BYTEA: Oid = 17;
pub(super) const INT8: Oid = 20;
pub(super) const INT2: Oid = 21;
pub(super) const INT4: Oid = 23;
pub(super) const TEXT: Oid = 25;
const FLOAT4: Oid = 700;
const FLOAT8: Oid = 701;
const NUMERIC: Oid = 1700;
const VOID: Oid = 2278;

/// Returns the values of a row whose columns have these types; `None`: it is malformed.
pub(crate) fn parse_row(row: &DataRowBody, types: &[Oid]) -> Option<Vec<Value>> {
    let mut ranges = row.ranges();
    let next = |kind: &Oid| match ranges.next().ok()?? {
        Some(range) => parse_value(*kind, row.buffer().get(range)?),
        None => Some(Value::Null),
    };
    types.iter().map(next).collect()
}

/// Parses one column value. Domains need no special case, as the server reports their base type.
fn parse_value(kind: Oid, text: &[u8]) -> Option<Value> {
    Some(match kind {
        BOOL => Value::Boolean(text == b"t"),
        INT2 | INT4 | INT8 => Value::Integer(str::from_utf8(text).ok()?.parse().ok()?),
        FLOAT4 | FLOAT8 | NUMERIC => Value::Decimal(str::from_utf8(text).ok()?.into()),
        // `void` becomes NULL, because its empty text would be taken for an empty password.
        VOID => Value::Null,
        BYTEA => Value::from_bytes(decode_bytea(text)?),
        _ => Value::from_bytes(text.to_vec()),
    })
}

/// Decodes both forms of the server's setting `bytea_output`: `hex` and `escape`.
fn decode_bytea(mut text: &[u8]) -> Option<Vec<u8>> {
    let byte = |digits: &[u8], radix| u8::from_str_radix(str::from_utf8(digits).ok()?, radix).ok();
    if let Some(hex) = text.strip_prefix(b"\\x") {
        return hex.chunks(2).map(|digits| byte(digits, 16)).collect();
    }
    let mut bytes = Vec::new();
    loop {
        let (next, rest) = match text {
            [] => return Some(bytes),
            [b'\\', b'\\', rest @ ..] => (b'\\', rest),
            [b'\\', rest @ ..] => (byte(rest.get(..3)?, 8)?, rest.get(3..)?),
            [plain, rest @ ..] => (*plain, rest),
        };
        bytes.push(next);
        text = rest;
    }
}
