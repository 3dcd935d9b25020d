//! Encodes and parses the fields of MySQL packets.

use crate::sql::Value;

/// A reader for the unread rest of a packet. Its methods return `None` if the packet is too short.
pub(crate) struct PacketReader<'a>(pub &'a [u8]);

/// Definition of a column.
pub(crate) struct Column {
    pub name: String,
    kind: u8,
    is_unsigned: bool,
}

/// The value of a parameter.
pub(crate) enum BoundValue<'a> {
    Null,
    Integer(i64),
    Decimal(&'a str),
    Text(&'a str),
    Bytes(&'a [u8]),
}

const EXECUTE: u8 = 0x17;
/// Maximum payload length of a packet. A packet of exactly this length is continued in the next packet.
const FRAME_BYTES_MAX: usize = 0xff_ffff;
const UNSIGNED: u16 = 0x20;
/// The status flag `SERVER_MORE_RESULTS_EXISTS`.
const MORE_RESULTS: u16 = 0x8;

/// Returns a packet with its header.
pub(crate) fn encode_packet(number: u8, content: &[u8]) -> Vec<u8> {
    let [a, b, c, _] = (content.len() as u32).to_le_bytes();
    [&[a, b, c, number], content].concat()
}

/// Appends the packets of a command.
pub(crate) fn put_frames(out: &mut Vec<u8>, command: &[u8]) {
    let empty_end = command.len().is_multiple_of(FRAME_BYTES_MAX).then_some(&[][..]);
    for (number, content) in command.chunks(FRAME_BYTES_MAX).chain(empty_end).enumerate() {
        let [a, b, c, _] = (content.len() as u32).to_le_bytes();
        out.extend([a, b, c, number as u8]);
        out.extend_from_slice(content);
    }
}

/// Returns the command that runs a prepared statement.
pub(crate) fn encode_execute<'a>(statement: u32, values: impl ExactSizeIterator<Item = BoundValue<'a>>) -> Vec<u8> {
    let mut command = Vec::with_capacity(16 + 32 * values.len());
    command.push(EXECUTE);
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
            BoundValue::Integer(_) => 8,
            BoundValue::Decimal(_) => 246,
            BoundValue::Bytes(_) => 252,
            BoundValue::Null | BoundValue::Text(_) => 253,
        };
        match value {
            BoundValue::Null => command[nulls + number / 8] |= 1 << (number % 8),
            BoundValue::Integer(integer) => command.extend(integer.to_le_bytes()),
            BoundValue::Decimal(text) | BoundValue::Text(text) => put_bytes(&mut command, text.as_bytes()),
            BoundValue::Bytes(bytes) => put_bytes(&mut command, bytes),
        }
    }
    command
}

/// Returns the code and the message of a packet that reports an error.
pub(crate) fn parse_error_packet(packet: &[u8]) -> Option<(u16, String)> {
    let mut rest = PacketReader(packet.strip_prefix(&[0xff])?);
    let code = rest.u16()?;
    // `#`, and five characters of the SQL state.
    let message = if rest.0.starts_with(b"#") { rest.0.get(6..)? } else { rest.0 };
    Some((code, String::from_utf8_lossy(message).into_owned()))
}

/// Returns whether this is an EOF packet, which ends a list. Rows may begin with the same byte, but are longer.
pub(crate) fn is_eof_packet(packet: &[u8]) -> bool {
    packet.first() == Some(&0xfe) && packet.len() < 9
}

/// Returns whether another result follows the one that this EOF or OK packet ends.
pub(crate) fn has_more_results(packet: &[u8]) -> Option<bool> {
    let mut rest = PacketReader(packet.get(1..)?);
    if is_eof_packet(packet) {
        let _warnings = rest.u16()?;
    } else {
        let (_changed_rows, _last_id) = (rest.length_encoded_int()?, rest.length_encoded_int()?);
    }
    Some(rest.u16()? & MORE_RESULTS != 0)
}

/// Appends a length-encoded string.
pub(crate) fn put_bytes(out: &mut Vec<u8>, bytes: &[u8]) {
    match bytes.len() {
        length @ 0..=250 => out.push(length as u8),
        length @ 251..=0xffff => {
            out.push(0xfc);
            out.extend_from_slice(&(length as u16).to_le_bytes());
        }
        length => {
            out.push(0xfe);
            out.extend_from_slice(&(length as u64).to_le_bytes());
        }
    }
    out.extend_from_slice(bytes);
}

impl<'a> PacketReader<'a> {
    pub fn take(&mut self, count: usize) -> Option<&'a [u8]> {
        let (taken, rest) = self.0.split_at_checked(count)?;
        self.0 = rest;
        Some(taken)
    }

    fn array<const COUNT: usize>(&mut self) -> Option<[u8; COUNT]> {
        self.take(COUNT)?.try_into().ok()
    }

    pub fn u8(&mut self) -> Option<u8> {
        self.array().map(u8::from_le_bytes)
    }

    pub fn u16(&mut self) -> Option<u16> {
        self.array().map(u16::from_le_bytes)
    }

    pub fn u32(&mut self) -> Option<u32> {
        self.array().map(u32::from_le_bytes)
    }

    /// Reads a length-encoded integer.
    pub fn length_encoded_int(&mut self) -> Option<u64> {
        match self.u8()? {
            small @ 0..=250 => Some(small.into()),
            0xfc => self.u16().map(u64::from),
            0xfd => self.array().map(|[a, b, c]| u32::from_le_bytes([a, b, c, 0]).into()),
            0xfe => self.array().map(u64::from_le_bytes),
            _ => None,
        }
    }

    /// Reads a length-encoded string.
    fn bytes(&mut self) -> Option<&'a [u8]> {
        let length = self.length_encoded_int()?;
        self.take(usize::try_from(length).ok()?)
    }

    /// Takes bytes up to a zero, or all if there is none.
    pub fn until_zero(&mut self) -> &'a [u8] {
        let mut parts = self.0.splitn(2, |byte| *byte == 0);
        let taken = parts.next().unwrap_or_default();
        self.0 = parts.next().unwrap_or_default();
        taken
    }

    pub fn column(&mut self) -> Option<Column> {
        // Catalog, schema, table and original table.
        for _ in 0..4 {
            self.bytes()?;
        }
        let name = String::from_utf8_lossy(self.bytes()?).into_owned();
        let _original_name = self.bytes()?;
        // Length of the rest, character set, length of the column.
        self.take(1 + 2 + 4)?;
        let (kind, flags) = (self.u8()?, self.u16()?);
        Some(Column { name, kind, is_unsigned: flags & UNSIGNED != 0 })
    }

    /// Reads a row of the answer to a prepared statement.
    pub fn row(&mut self, columns: &[Column]) -> Result<Vec<Value>, String> {
        let short = "a row is shorter than its columns";
        // A zero, and a bit for each column that is NULL. The first two bits have no meaning.
        self.take(1).ok_or(short)?;
        let nulls = self.take((columns.len() + 2).div_ceil(8)).ok_or(short)?;
        let is_null = |number: usize| nulls[(number + 2) / 8] & (1 << ((number + 2) % 8)) != 0;
        let value = |(number, column): (usize, &Column)| match is_null(number) {
            true => Ok(Value::Null),
            false => self.value(column),
        };
        columns.iter().enumerate().map(value).collect()
    }

    fn value(&mut self, column: &Column) -> Result<Value, String> {
        let value = match column.kind {
            1 => self.integer(1, column),
            2 | 13 => self.integer(2, column),
            3 | 9 => self.integer(4, column),
            8 => self.integer(8, column),
            4 => self.array().map(|bytes| Value::Text(f32::from_le_bytes(bytes).to_string())),
            5 => self.array().map(|bytes| Value::Text(f64::from_le_bytes(bytes).to_string())),
            0 | 246 => self.bytes().map(|digits| Value::Decimal(String::from_utf8_lossy(digits).into_owned())),
            // A BIT column is read as text, not as an integer, because it does not make a superuser in EMQ X 4.4.
            16 => self.bytes().map(|bits| {
                Value::Text(bits.iter().fold(0, |number: u64, byte| number << 8 | u64::from(*byte)).to_string())
            }),
            // Texts, bytes, enumerations and JSON.
            15 | 245 | 247..=254 => self.bytes().map(|bytes| Value::from_bytes(bytes.to_vec())),
            _ => return Err(format!("the column {} is no text and no number", column.name)),
        };
        value.ok_or_else(|| "a row is shorter than its columns".into())
    }

    fn integer(&mut self, length: usize, column: &Column) -> Option<Value> {
        let bytes = self.take(length)?;
        let is_negative = !column.is_unsigned && bytes.last()? & 0x80 != 0;
        let mut extended = [if is_negative { 0xff } else { 0 }; 16];
        extended[..length].copy_from_slice(bytes);
        let number = i128::from_le_bytes(extended);
        Some(i64::try_from(number).map_or_else(|_| Value::Decimal(number.to_string()), Value::Integer))
    }
}
