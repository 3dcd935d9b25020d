//! A JSON document of any size. Opening it checks the syntax and notes where its fields begin. A field is parsed when it is
//! asked for, and a long one in batches.
//!
//! This file knows only brackets, commas and the escapes of a long text. `serde_json` parses all values.

use std::collections::BTreeMap;
use std::io::{self, BufReader, Cursor, Read, Seek, SeekFrom, Write};
use std::path::Path;

use config::text_file;
use emqx4::ExportError;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::{Deserializer, Map, Value};

use super::spool::{CHUNK_BYTES, Source, Spool, first_bytes};

/// The objects whose fields are noted too, as `flockmq/retained`.
const NESTED: [&str; 2] = [super::OWN, "data"];

/// Maximum number of the fields of a document. An export has some dozens.
const FIELDS_MAX: usize = 10_000;

/// Maximum size of one item, in bytes. The largest message of MQTT takes 358 MB.
const ITEM_BYTES_MAX: usize = 400 << 20;

/// A batch ends at this many items, or at [`CHUNK_BYTES`].
pub(super) const BATCH: usize = 1_000;

const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

pub struct JsonFile {
    reader: Reader,
    fields: BTreeMap<String, Field>,
    /// A document whose fields count in place of those of the same name.
    overrides: Option<Box<JsonFile>>,
}

#[derive(Clone, Copy)]
struct Field {
    start: u64,
    first_byte: u8,
    /// The number of the items of a list or an object.
    count: u64,
}

impl JsonFile {
    /// Opens a text in UTF-8 or UTF-16. Temporary files go to `dir`.
    pub fn open(source: Source, dir: &Path) -> Result<JsonFile, ExportError> {
        let source = to_utf8(source, dir).map_err(|error| ExportError::Invalid(error.to_string()))?;
        let reader = Reader { source, buffer: Vec::new(), at: 0, offset: 0 };
        let mut file = JsonFile { reader, fields: BTreeMap::new(), overrides: None };
        let Err(error) = file.note_document() else { return Ok(file) };
        // Only a parser that has read from the start knows the line.
        let _ = file.reader.seek_to_text();
        let text = file.reader.buffer[file.reader.at..].chain(BufReader::new(file.reader.source));
        let found = serde_json::from_reader::<_, IgnoredAny>(text).err();
        let why = found.map_or_else(|| error.to_string(), |found| found.to_string());
        Err(ExportError::Invalid(format!("it is not JSON: {why}")))
    }

    fn note_document(&mut self) -> io::Result<()> {
        self.reader.seek_to_text()?;
        self.note_fields("")?;
        self.reader.peek()?.map_or(Ok(()), |_| Err(io::ErrorKind::InvalidData.into()))
    }

    fn note_fields(&mut self, prefix: &str) -> io::Result<u64> {
        let Some(mut items) = self.reader.enter()? else { return self.reader.skip() };
        while let Some(key) = self.reader.next_key(&mut items)? {
            let first_byte = self.reader.peek()?.unwrap_or_default();
            let start = self.reader.position();
            let is_nested = prefix.is_empty() && first_byte == b'{' && NESTED.contains(&key.as_str());
            let count = if is_nested { self.note_fields(&format!("{key}/"))? } else { self.reader.skip()? };
            self.fields.insert(format!("{prefix}{key}"), Field { start, first_byte, count });
            if self.fields.len() > FIELDS_MAX {
                return Err(io::Error::other(format!("it has more than {FIELDS_MAX} fields")));
            }
        }
        Ok(items.count)
    }

    /// Lets these fields count in place of those of the file.
    pub fn override_with(&mut self, fields: Map<String, Value>, dir: &Path) -> Result<(), ExportError> {
        let text = Cursor::new(Value::Object(fields).to_string());
        JsonFile::open(Box::new(text), dir).map(|file| self.overrides = Some(Box::new(file)))
    }

    /// Returns the whole text, in UTF-8.
    pub fn into_source(mut self) -> io::Result<Source> {
        self.reader.source.rewind().map(|()| self.reader.source)
    }

    /// Returns a field, and the reader of the document that has it.
    fn find(&mut self, name: &str) -> Option<(Field, &mut Reader)> {
        let outer = name.split_once('/').map_or(name, |(outer, _)| outer);
        match self.overrides.as_mut().filter(|it| it.fields.contains_key(outer)) {
            Some(overrides) => overrides.find(name),
            None => Some((*self.fields.get(name).filter(|it| it.first_byte != b'n')?, &mut self.reader)),
        }
    }

    /// Returns the names of the fields that have items.
    pub fn filled_fields(&self) -> impl Iterator<Item = &str> {
        self.fields.iter().filter(|(_, field)| field.count > 0).map(|(name, _)| name.as_str())
    }

    /// True if a field exists, and is not `null`.
    pub fn has(&mut self, name: &str) -> bool {
        self.find(name).is_some()
    }

    /// Returns the number of the items of a list or an object.
    pub fn count(&mut self, name: &str) -> u64 {
        self.find(name).map_or(0, |(field, _)| field.count)
    }

    /// True if a field is missing, or begins with this bracket. Some encoders write an empty list as `{}`.
    pub fn is_missing_or(&mut self, name: &str, bracket: u8) -> bool {
        self.find(name).is_none_or(|(it, _)| it.first_byte == bracket || (it.first_byte, it.count) == (b'{', 0))
    }

    /// Parses a whole field. A missing one is `null`.
    pub fn value(&mut self, name: &str) -> Result<Value, ExportError> {
        let Some((field, reader)) = self.find(name) else { return Ok(Value::Null) };
        reader.seek(field.start).and_then(|()| reader.parse()).map_err(|error| unreadable(name, &error))
    }

    /// Passes the items of a list or an object to `take`, batch by batch. The items of a list have empty keys.
    pub fn for_each_batch<E: From<ExportError>>(
        &mut self,
        name: &str,
        take: &mut dyn FnMut(Vec<(String, Value)>) -> Result<(), E>,
    ) -> Result<(), E> {
        let Some((field, reader)) = self.find(name) else { return Ok(()) };
        let failed = |error| unreadable(name, &error);
        let Some(mut items) = reader.seek(field.start).and_then(|()| reader.enter()).map_err(failed)? else {
            return Ok(());
        };
        while items.count < field.count {
            take(reader.next_batch(&mut items, field.count).map_err(failed)?)?;
        }
        Ok(())
    }

    /// Returns the content of a field that is a text, in a temporary file in `dir`.
    pub fn text(&mut self, name: &str, dir: &Path) -> io::Result<Option<Source>> {
        let Some((field, reader)) = self.find(name).filter(|(it, _)| it.first_byte == b'"') else { return Ok(None) };
        reader.seek(field.start)?;
        Spool::fill(dir, |out| reader.copy_text(out)).map(Some)
    }
}

fn unreadable(name: &str, error: &io::Error) -> ExportError {
    // The parser has begun at an item, so its line is not that of the file.
    let (name, why) = (name.replace('/', "."), error.to_string());
    let why = why.split(" at line ").next().unwrap_or_default();
    ExportError::Invalid(format!("its field {name} cannot be read: {why}"))
}

/// Checks that a file is text. One in UTF-16, as some editors and shells save it, is converted.
fn to_utf8(mut source: Source, dir: &Path) -> io::Result<Source> {
    if let [0xFF, 0xFE] | [0xFE, 0xFF] = first_bytes(&mut source, 2)?[..] {
        return Spool::fill(dir, |out| text_file::copy(BufReader::new(source), out));
    }
    text_file::copy(BufReader::new(&mut source), &mut io::sink()).map(|()| source)
}

/// A window on a file.
struct Reader {
    source: Source,
    buffer: Vec<u8>,
    /// The next byte in `buffer`.
    at: usize,
    /// The position of `buffer` in the file.
    offset: u64,
}

/// A list or an object that is being read.
struct Items {
    closing: u8,
    /// The items so far.
    count: u64,
}

impl Reader {
    fn position(&self) -> u64 {
        self.offset + self.at as u64
    }

    fn seek(&mut self, position: u64) -> io::Result<()> {
        self.buffer.clear();
        (self.at, self.offset) = (0, self.source.seek(SeekFrom::Start(position))?);
        Ok(())
    }

    fn seek_to_text(&mut self) -> io::Result<()> {
        self.seek(0).and_then(|()| self.fill())?;
        self.at = if self.buffer.starts_with(BYTE_ORDER_MARK) { BYTE_ORDER_MARK.len() } else { 0 };
        Ok(())
    }

    /// Drops the bytes that are read, and at least doubles the others. Returns false at the end of the file.
    fn fill(&mut self) -> io::Result<bool> {
        self.offset += self.buffer.drain(..std::mem::take(&mut self.at)).len() as u64;
        if self.buffer.len() > ITEM_BYTES_MAX {
            return Err(io::Error::other(format!("an item has more than {} MB", ITEM_BYTES_MAX >> 20)));
        }
        let more = self.buffer.len().max(CHUNK_BYTES);
        self.buffer.reserve_exact(more);
        Ok(self.source.by_ref().take(more as u64).read_to_end(&mut self.buffer)? > 0)
    }

    /// Skips white space, and returns the next byte.
    fn peek(&mut self) -> io::Result<Option<u8>> {
        loop {
            match self.buffer.get(self.at).copied() {
                Some(b' ' | b'\t' | b'\r' | b'\n') => self.at += 1,
                None if self.fill()? => {}
                next => return Ok(next),
            }
        }
    }

    /// Takes the next byte if it is this one.
    fn accept(&mut self, byte: u8) -> io::Result<bool> {
        let is_next = self.peek()? == Some(byte);
        self.at += usize::from(is_next);
        Ok(is_next)
    }

    fn expect(&mut self, byte: u8) -> io::Result<()> {
        if self.accept(byte)? { Ok(()) } else { Err(io::ErrorKind::InvalidData.into()) }
    }

    fn parse<T: DeserializeOwned>(&mut self) -> io::Result<T> {
        let mut last_fault = None;
        loop {
            let mut values = Deserializer::from_slice(&self.buffer[self.at..]).into_iter();
            let (value, length) = (values.next(), values.byte_offset());
            // The end of the buffer may cut a number, which then looks whole or wrong. A real fault stays at its place.
            let may_be_cut = match &value {
                Some(Ok(_)) => self.at + length == self.buffer.len(),
                Some(Err(it)) => it.is_eof() || last_fault.replace((it.line(), it.column())) != last_fault,
                None => true,
            };
            if !(may_be_cut && self.fill()?) {
                self.at += length;
                return Ok(value.ok_or(io::ErrorKind::UnexpectedEof)??);
            }
        }
    }

    /// Enters a list or an object. Returns `None` at another value.
    fn enter(&mut self) -> io::Result<Option<Items>> {
        let closing = if self.accept(b'[')? { Some(b']') } else { self.accept(b'{')?.then_some(b'}') };
        Ok(closing.map(|closing| Items { closing, count: 0 }))
    }

    /// Moves to the next item, and returns its key.
    fn next_key(&mut self, items: &mut Items) -> io::Result<Option<String>> {
        if self.accept(items.closing)? {
            return Ok(None);
        } else if items.count > 0 {
            self.expect(b',')?;
        }
        items.count += 1;
        if items.closing == b']' {
            return Ok(Some(String::new()));
        }
        let key = self.parse()?;
        self.expect(b':').map(|()| Some(key))
    }

    /// Parses the next items of the `count` that there are.
    fn next_batch(&mut self, items: &mut Items, count: u64) -> io::Result<Vec<(String, Value)>> {
        let (end, mut batch) = (self.position() + CHUNK_BYTES as u64, Vec::new());
        while items.count < count && batch.len() < BATCH && self.position() < end {
            let key = self.next_key(items)?.ok_or_else(|| io::Error::other("the file has changed"))?;
            batch.push((key, self.parse()?));
        }
        Ok(batch)
    }

    /// Skips a value, and returns the number of its items.
    fn skip(&mut self) -> io::Result<u64> {
        if self.peek()? == Some(b'"') {
            return self.copy_text(&mut io::sink()).map(|()| 0);
        }
        let Some(mut items) = self.enter()? else { return self.parse().map(|IgnoredAny| 0) };
        while self.next_key(&mut items)?.is_some() {
            self.parse::<IgnoredAny>()?;
        }
        Ok(items.count)
    }

    /// Copies a text without its quotes and escapes.
    fn copy_text(&mut self, out: &mut dyn Write) -> io::Result<()> {
        /// The length of a surrogate pair, which is the longest escape.
        const ESCAPE_BYTES_MAX: usize = 12;
        self.expect(b'"')?;
        loop {
            let has_more = self.buffer.len() - self.at > ESCAPE_BYTES_MAX || self.fill()?;
            let (plain, length): (&[u8], _) = match &self.buffer[self.at..] {
                [b'"', ..] => break,
                [b'\\', b'"', ..] => (b"\"", 2),
                rest @ [b'\\', escape @ ..] => {
                    let length = match escape {
                        [b'u', b'd' | b'D', b'8' | b'9' | b'a' | b'b' | b'A' | b'B', ..] => ESCAPE_BYTES_MAX,
                        [b'u', ..] => ESCAPE_BYTES_MAX / 2,
                        _ => 2,
                    };
                    let quoted = [b"\"", rest.get(..length).unwrap_or(rest), b"\""].concat();
                    (&serde_json::from_slice::<String>(&quoted)?.into_bytes(), length)
                }
                [] if !has_more => return Err(io::ErrorKind::UnexpectedEof.into()),
                rest => {
                    let length = memchr::memchr2(b'"', b'\\', rest).unwrap_or(rest.len());
                    (&rest[..length], length)
                }
            };
            out.write_all(plain)?;
            self.at += length;
        }
        self.expect(b'"')
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn open(text: impl Into<Vec<u8>>) -> Result<JsonFile, ExportError> {
        JsonFile::open(Box::new(Cursor::new(text.into())), &std::env::temp_dir())
    }

    fn items(file: &mut JsonFile, name: &str) -> Result<Vec<Value>, ExportError> {
        let mut all = Vec::new();
        let mut take = |batch: Vec<(String, Value)>| {
            assert!(batch.len() <= BATCH);
            all.extend(batch.into_iter().map(|(_, item)| item));
            Ok::<_, ExportError>(())
        };
        file.for_each_batch(name, &mut take).map(|()| all)
    }

    #[test]
    fn the_end_of_the_buffer_may_fall_on_any_byte() {
        let rest =
            r#""n": -12.5e+3, "file": "a\"\\\n\u00e9\ud83d\ude00é", "flockmq": {"l": [1.5, true, {"é": "\u00e9"}]}}"#;
        for cut in 0..rest.len() {
            let mut file = open(format!("{{\"p\":[\"{}\"],{rest}", "x".repeat(CHUNK_BYTES - 10 - cut))).unwrap();
            assert_eq!((file.value("n"), file.count("flockmq/l")), (Ok(json!(-12.5e3)), 3), "{cut}");
            assert_eq!(items(&mut file, "flockmq/l"), Ok(vec![json!(1.5), json!(true), json!({"é": "é"})]));
            let text = io::read_to_string(file.text("file", &std::env::temp_dir()).unwrap().unwrap());
            assert_eq!(text.unwrap(), "a\"\\\né😀é");
        }
    }

    #[test]
    fn long_lists_and_large_items_are_read_whole() {
        let list = Vec::from_iter((0..2_500).map(|n| json!("x".repeat(if n == 7 { 3 * CHUNK_BYTES } else { n }))));
        let mut file = open(json!({"list": list, "empty": {}}).to_string()).unwrap();
        assert!(items(&mut file, "list") == Ok(list));
        assert!(file.is_missing_or("empty", b'[') && !file.is_missing_or("list", b'{'));
        file.override_with(Map::from_iter([("list".to_owned(), json!([1]))]), Path::new("")).unwrap();
        assert_eq!(items(&mut file, "list"), Ok(vec![json!(1)]));
    }

    #[test]
    fn a_fault_is_refused_with_its_line() {
        let whole = "\u{feff}{\"version\": \"4.4\",\n\"list\": [1, {\"a\": \"b\"}]}";
        (0..whole.len()).for_each(|end| assert!(open(&whole.as_bytes()[..end]).is_err(), "{end}"));
        for (from, to) in [("[1,", "[1"), ("}]", "},]"), ("\"list\":", "\"list\""), ("]}", "]}}"), ("[1", "[1.")] {
            let refusal = open(whole.replace(from, to)).err().unwrap().to_string();
            assert!(refusal.starts_with("it is not JSON") && refusal.contains("line 2"), "{refusal}");
        }
        let refusal = open(*b"{\"list\":\n[\"caf\xe9\"]}").err().unwrap().to_string();
        assert_eq!(refusal, "line 2 is not UTF-8 text. Save the file as UTF-8");
    }
}
