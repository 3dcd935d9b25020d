//! The data of a record: the byte of its format, and parts. A part is its length (4 bytes, big endian) and its bytes.

/// The cause for data of another format. The type of its action has changed while it waited.
pub const FOREIGN: &str = "the record was made for another type of resource";

/// These numbers are on disk. A sink that changes its parts takes a new one, and goes on reading the old one.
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

pub struct Writer<'a>(&'a mut Vec<u8>);

impl<'a> Writer<'a> {
    pub fn new(format: Format, out: &'a mut Vec<u8>) -> Writer<'a> {
        out.push(format as u8);
        Writer(out)
    }

    pub fn part(&mut self, bytes: &[u8]) {
        self.part_with(|out| out.extend_from_slice(bytes));
    }

    /// Adds the bytes that `write` appends as one part.
    pub fn part_with<T>(&mut self, write: impl FnOnce(&mut Vec<u8>) -> T) -> T {
        self.0.extend([0; 4]);
        let start = self.0.len();
        let result = write(self.0);
        let length = (self.0.len() - start) as u32;
        self.0[start - 4..start].copy_from_slice(&length.to_be_bytes());
        result
    }
}

/// The parts of a record.
#[derive(Clone)]
pub struct Reader<'a>(&'a [u8]);

impl<'a> Reader<'a> {
    pub fn new(format: Format, data: &'a [u8]) -> Option<Reader<'a>> {
        data.strip_prefix(&[format as u8]).map(Reader)
    }

    pub fn next_text(&mut self) -> Option<&'a str> {
        str::from_utf8(self.next()?).ok()
    }
}

impl<'a> Iterator for Reader<'a> {
    type Item = &'a [u8];

    fn next(&mut self) -> Option<&'a [u8]> {
        let (length, rest) = self.0.split_first_chunk()?;
        let (part, rest) = rest.split_at_checked(u32::from_be_bytes(*length) as usize)?;
        self.0 = rest;
        Some(part)
    }
}
