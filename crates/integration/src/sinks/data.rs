//! The encoding of record data: a format byte, followed by parts. Each part is its length (4 bytes, big endian) and its
//! bytes.

/// The error for a record in the format of another sink. This happens if the action type changes while the record is
/// buffered.
pub const FOREIGN: &str = "the record was made for another type of resource";

/// The format byte of record data, which is stored on disk. A sink that changes its layout must add a new format number, and
/// still read its old format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Kafka = 0x80,
    Pgsql = 0x81,
    Mysql = 0x82,
    Influx = 0x83,
    Redis = 0x84,
    Mongo = 0x85,
    Rabbit = 0x86,
    Object = 0x87,
    ClickHouse = 0x88,
    FailedSql = 0xfe,
    Unrendered = 0xff,
}

pub struct PartWriter<'a>(&'a mut Vec<u8>);

impl<'a> PartWriter<'a> {
    pub fn new(format: Format, out: &'a mut Vec<u8>) -> PartWriter<'a> {
        out.push(format as u8);
        PartWriter(out)
    }

    pub fn write_part(&mut self, bytes: &[u8]) {
        self.write_part_with(|out| out.extend_from_slice(bytes));
    }

    /// Adds the bytes that `write` appends as one part.
    pub fn write_part_with<T>(&mut self, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        self.0.extend([0; 4]);
        let start = self.0.len();
        let result = write(self.0);
        let length = (self.0.len() - start) as u32;
        self.0[start - 4..start].copy_from_slice(&length.to_be_bytes());
        result
    }
}

/// An iterator over the length-prefixed parts of the data of a record.
#[derive(Clone)]
pub struct PartReader<'a>(&'a [u8]);

impl<'a> PartReader<'a> {
    pub fn new(format: Format, data: &'a [u8]) -> Option<PartReader<'a>> {
        data.strip_prefix(&[format as u8]).map(PartReader)
    }

    pub fn next_text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.next()?).ok()
    }
}

impl<'a> Iterator for PartReader<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let (length, rest) = self.0.split_first_chunk()?;
        let (part, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        self.0 = rest;
        Some(part)
    }
}
