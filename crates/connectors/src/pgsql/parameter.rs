//! The parameters of writes. They are sent as text, which the server converts; only `bytea` is sent as binary.

use bytes::{BufMut, BytesMut};
use postgres_protocol::message::frontend;
use postgres_protocol::{IsNull, Oid};

use super::row::{INT2, INT4, INT8};
use super::wire::ExchangeError;
use crate::sql::{Parameter, ParameterKind};

/// Arrays of `bool`, `int2`, `int4`, `text`, `varchar`, `int8`, `float4`, `float8`, `numeric` and `uuid`.
const ARRAYS: [Oid; 10] = [1000, 1005, 1007, 1009, 1015, 1016, 1021, 1022, 1231, 2951];

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct ParameterType {
    pub oid: Oid,
    /// The type declared to the server: `unknown`, or `text` if the server cannot infer a type.
    pub declared: Oid,
    pub is_bytes: bool,
}

/// Writes a Bind message. The `types` are those of one row.
pub(super) fn encode_bind_message(
    statement: &str,
    parameters: &[Parameter<'_>],
    types: &[ParameterType],
    out: &mut BytesMut,
) -> Result<(), ExchangeError> {
    // An empty list of formats stands for text.
    let formats = if types.iter().any(|it| it.is_bytes) { parameters.len() } else { 0 };
    let formats = types.iter().cycle().take(formats).map(|it| i16::from(it.is_bytes));
    let values = parameters.iter().zip(types.iter().cycle());
    frontend::bind(
        "",
        statement,
        formats,
        values,
        |(value, it), out| Ok(encode_parameter(*value, it.oid, out)),
        [],
        out,
    )
    .map_err(|_| ExchangeError::Useless("the values are too large for a statement".into()))
}

fn encode_parameter(Parameter { kind, bytes }: Parameter<'_>, oid: Oid, out: &mut BytesMut) -> IsNull {
    match (kind, oid) {
        (ParameterKind::Null, _) => return IsNull::Yes,
        (ParameterKind::Boolean, INT2 | INT4 | INT8) => out.put_u8(if bytes == b"true" { b'1' } else { b'0' }),
        (ParameterKind::Number, INT2 | INT4 | INT8) => out.put_slice(bytes.strip_suffix(b".0").unwrap_or(bytes)),
        (ParameterKind::Array, _) if ARRAYS.contains(&oid) => {
            out.put_slice(json_to_array_literal(bytes).as_deref().unwrap_or(bytes))
        }
        _ => out.put_slice(bytes),
    }
    IsNull::No
}

/// Converts a JSON array to a PostgreSQL array literal. Returns `None` if it contains an object or a rare control character;
/// the server then rejects the value.
fn json_to_array_literal(json: &[u8]) -> Option<Vec<u8>> {
    let (mut out, mut bytes, mut in_string) = (Vec::with_capacity(json.len()), json.iter(), false);
    while let Some(byte) = bytes.next() {
        in_string ^= *byte == b'"';
        match (byte, in_string) {
            (b'[', false) => out.push(b'{'),
            (b']', false) => out.push(b'}'),
            (b'{', false) => return None,
            (b'\\', _) => match bytes.next()? {
                escaped @ (b'"' | b'\\') => out.extend([b'\\', *escaped]),
                b'n' => out.push(b'\n'),
                b'r' => out.push(b'\r'),
                b't' => out.push(b'\t'),
                _ => return None,
            },
            _ => out.push(*byte),
        }
    }
    Some(out)
}
