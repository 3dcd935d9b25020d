//! Reads a table with named columns from CSV, as spreadsheets save it, or from a JSON list of objects.
//!
//! The cells may be passwords, so no error quotes one.

#[cfg(test)]
mod tests;

use std::borrow::Cow;
use std::io::{ErrorKind, Read};
use std::path::Path;
use std::{fmt, fs};

use config::{foreign_file, text_file};
use serde::de::{Deserialize, Deserializer, IgnoredAny, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

/// Maximum size of a file.
pub const BYTES_MAX: usize = 64 << 20;
/// Maximum number of rows.
pub const ROWS_MAX: usize = 1_000_000;
/// Maximum number of cells in a row; a spreadsheet has no more columns.
const CELLS_MAX: usize = 16_384;
/// Number of lines in which the head line is searched. A title may stand above it.
const HEAD_LINES_MAX: usize = 50;
/// Number of bytes in which the head line is searched. Each line there is read once for each separator.
const HEAD_BYTES_MAX: usize = 256 << 10;
/// Maximum number of lines of CSV. A spreadsheet may save all its empty rows too.
const LINES_MAX: usize = 3 * ROWS_MAX;
/// Maximum number of cells of CSV, with the empty ones.
const FILE_CELLS_MAX: usize = 20 * ROWS_MAX;
/// Maximum size of an item of JSON. Its parsed form may be 40 times as large.
const ITEM_BYTES_MAX: usize = 1 << 20;
const SEPARATORS: [char; 5] = [',', ';', '\t', '|', ' '];
/// The letters of the bytes 0x80 to 0x9F in Windows-1252. Its other bytes are those of Latin-1.
const WINDOWS_1252: &str = "€\u{81}‚ƒ„…†‡ˆ‰Š‹Œ\u{8d}Ž\u{8f}\u{90}‘’“”•–—˜™š›œ\u{9d}žŸ";

/// The reason why a file cannot be imported.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct FileError {
    /// Number of the line, from 1; `None` if the cause is about the whole file.
    pub line: Option<usize>,
    pub cause: String,
}

impl FileError {
    pub fn at(line: usize, cause: impl Into<String>) -> FileError {
        FileError { line: Some(line), cause: cause.into() }
    }

    pub fn of_file(cause: impl Into<String>) -> FileError {
        FileError { line: None, cause: cause.into() }
    }

    /// Names a guessed encoding, as that may be the real cause.
    pub(super) fn read_as(mut self, encoding: Option<&str>) -> FileError {
        self.cause.extend(encoding.map(|encoding| format!(" (the file was read as {encoding})")));
        self
    }

    /// Returns the message for an operator: file, line and cause.
    pub fn in_file(&self, file: impl fmt::Display) -> String {
        match self.line {
            Some(line) => format!("{file}, line {line}: {}", self.cause),
            None => format!("{file}: {}", self.cause),
        }
    }
}

/// The cells of the wanted columns, in their order. A missing cell is empty.
pub(super) struct Row<const N: usize> {
    pub line: usize,
    pub cells: [String; N],
    /// True for a cell whose column has exactly its first name, and that is in quotes only if that name is.
    pub is_literal: [bool; N],
}

pub(super) struct Table<const N: usize> {
    pub rows: Vec<Row<N>>,
    /// Remarks for the operator about guesses of the reader.
    pub notes: Vec<String>,
    pub guessed_encoding: Option<&'static str>,
}

/// The wanted columns, each with the names that it may have. The first column must exist.
pub(super) type Columns<'a, const N: usize> = [&'a [&'a str]; N];

/// Returns the bytes of a file, or `None` if it does not exist. A file above [`BYTES_MAX`] is cut off after one more byte.
///
/// # Errors
/// The file cannot be read.
pub fn load(path: &Path) -> Result<Option<Vec<u8>>, FileError> {
    let mut bytes = Vec::new();
    let read = match path.metadata() {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        // Reading a pipe might never end.
        Ok(found) if !found.is_file() => return Err(FileError::of_file("it is no regular file")),
        _ => fs::File::open(path).and_then(|file| file.take(BYTES_MAX as u64 + 1).read_to_end(&mut bytes)),
    };
    read.map(|_| Some(bytes)).map_err(|error| FileError::of_file(error.to_string()))
}

/// Reads a file. Other columns than the wanted ones are ignored, and named in a note.
pub(super) fn read<const N: usize>(bytes: &[u8], columns: Columns<'_, N>) -> Result<Table<N>, FileError> {
    read_with(bytes, columns, find_head)
}

/// Like [`read`], for a file that may have only the first column.
pub(super) fn read_list<const N: usize>(bytes: &[u8], columns: Columns<'_, N>) -> Result<Table<N>, FileError> {
    read_with(bytes, columns, |text, columns| find_head(text, columns).or_else(|| find_head_of_list(text, columns)))
}

type FindHead<const N: usize> = for<'a> fn(&'a str, Columns<'_, N>) -> Option<CsvReader<'a>>;

fn read_with<const N: usize>(
    bytes: &[u8],
    columns: Columns<'_, N>,
    find_head: FindHead<N>,
) -> Result<Table<N>, FileError> {
    if bytes.len() > BYTES_MAX {
        return Err(FileError::of_file(format!("it is larger than {} MB; split it", BYTES_MAX >> 20)));
    }
    let (text, guessed_encoding) = decode(bytes)?;
    let mut notes =
        Vec::from_iter(guessed_encoding.map(|name| format!("The file is not UTF-8, and was read as {name}.")));
    let start = text.trim_start();
    let is_json = start.starts_with('{')
        || start.strip_prefix('[').is_some_and(|rest| !rest.starts_with(|next: char| next.is_alphabetic()));
    let mut ignored = IgnoredColumns::default();
    let rows = if is_json {
        read_json(&text, columns, &mut ignored)
    } else {
        read_csv(&text, columns, find_head, &mut ignored)
    };
    let rows = rows.map_err(|error| error.read_as(guessed_encoding))?;
    notes.extend(ignored.note());
    Ok(Table { rows, notes, guessed_encoding })
}

/// The first names of the columns that are not wanted. One of them may be a misspelt column that decides about access.
#[derive(Default)]
struct IgnoredColumns(Vec<String>);

impl IgnoredColumns {
    const NAMES_MAX: usize = 50;

    fn add(&mut self, names: &[impl AsRef<str>], used: &[Option<usize>]) {
        for (_, name) in names.iter().enumerate().filter(|(at, _)| !used.contains(&Some(*at))) {
            let name = name.as_ref().trim();
            if self.0.len() < Self::NAMES_MAX && !name.is_empty() && name != super::user_file::ESCAPED_COLUMN {
                let shown = format!("{:.40}", name.escape_debug().to_string());
                self.0.extend((!self.0.contains(&shown)).then_some(shown));
            }
        }
    }

    fn note(&self) -> Option<String> {
        (!self.0.is_empty()).then(|| format!("These columns are ignored: {}.", self.0.join(", ")))
    }
}

/// Decodes UTF-8 and UTF-16. A file that has no sign of either is Windows-1252, which Excel saves by default.
/// Also returns the encoding if it is a guess.
fn decode(bytes: &[u8]) -> Result<(String, Option<&'static str>), FileError> {
    if let Some(format) = foreign_file::binary_format(bytes) {
        return Err(FileError::of_file(format!("it is {format}; save the table as CSV")));
    }
    let has_mark = bytes.starts_with(b"\xFF\xFE") || bytes.starts_with(b"\xFE\xFF");
    let is_single_byte = || !has_mark && !bytes.contains(&0) && bytes.utf8_chunks().all(|part| part.valid().is_ascii());
    let (text, guess) = match text_file::decode(bytes, None) {
        Ok(text) => (text, matches!(bytes, [1..=255, 0, ..] | [0, 1..=255, ..]).then_some("UTF-16")),
        Err(_) if is_single_byte() => {
            let letters: Vec<char> = WINDOWS_1252.chars().collect();
            let letter = |byte: &u8| {
                let special = byte.checked_sub(0x80).and_then(|number| letters.get(usize::from(number)).copied());
                special.unwrap_or(char::from(*byte))
            };
            let text = bytes.iter().map(letter).collect::<String>().replace("\r\n", "\n");
            (text.replace('\r', "\n"), Some("Windows-1252"))
        }
        Err(why) => return Err(FileError::of_file(why)),
    };
    // Programs of DOS end a file with Ctrl-Z.
    Ok((text.trim_start_matches('\u{feff}').trim_end_matches(['\x1a', '\0']).to_owned(), guess))
}

/// Returns the index of the wanted column that has this name. `User ID` and `userId` are both `user_id`.
fn column_of<const N: usize>(name: &str, columns: Columns<'_, N>) -> Option<usize> {
    fn letters(name: &str) -> impl Iterator<Item = char> {
        name.chars().filter(|letter| letter.is_alphanumeric()).map(|letter| letter.to_ascii_lowercase())
    }
    columns.iter().position(|names| names.iter().any(|known| letters(known).eq(letters(name))))
}

/// Returns the position of each wanted column among the names. Of several names of a column, the first in `columns` counts.
fn positions<const N: usize>(names: &[impl AsRef<str>], columns: Columns<'_, N>) -> Result<[Option<usize>; N], String> {
    let mut positions = [None; N];
    for (position, aliases) in positions.iter_mut().zip(columns) {
        for alias in aliases {
            let mut found = (0..names.len()).filter(|at| column_of(names[*at].as_ref(), [&[*alias]]).is_some());
            *position = position.or(found.next());
            if found.next().is_some() {
                return Err(format!("there are two columns {alias}"));
            }
        }
    }
    Ok(positions)
}

fn too_many_rows(line: usize) -> FileError {
    FileError::at(line, format!("a file may have {ROWS_MAX} rows; split it"))
}

fn read_json<const N: usize>(
    text: &str,
    columns: Columns<'_, N>,
    ignored: &mut IgnoredColumns,
) -> Result<Vec<Row<N>>, FileError> {
    if !text.trim_start().starts_with('[') {
        return Err(FileError::of_file("JSON must be a list of objects, which begins with ["));
    }
    let FirstItems(items) = serde_json::from_str::<FirstItems<'_>>(text).map_err(|error| {
        let message = error.to_string();
        let cause = message.split(" at line ").next().unwrap_or_default();
        FileError::at(error.line(), format!("invalid JSON in column {}: {cause}", error.column()))
    })?;
    let (mut rows, mut line, mut counted) = (Vec::new(), 1, 0);
    for item in items {
        let offset = item.get().as_ptr().addr() - text.as_ptr().addr();
        line += text[counted..offset].matches('\n').count();
        counted = offset;
        if rows.len() == ROWS_MAX {
            return Err(too_many_rows(line));
        }
        // A whole list is often one line, so the error also counts the items.
        let error = |cause: String| FileError::at(line, format!("item {}: {cause}", rows.len() + 1));
        let row = json_row(line, item.get(), columns, ignored).map_err(error)?;
        rows.push(row);
    }
    Ok(rows)
}

/// The items of a list, up to the first one beyond [`ROWS_MAX`].
struct FirstItems<'a>(Vec<&'a RawValue>);

impl<'a> Deserialize<'a> for FirstItems<'a> {
    fn deserialize<D: Deserializer<'a>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_seq(FirstItems(Vec::new()))
    }
}

impl<'a> Visitor<'a> for FirstItems<'a> {
    type Value = Self;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a list")
    }

    fn visit_seq<A: SeqAccess<'a>>(mut self, mut list: A) -> Result<Self, A::Error> {
        while self.0.len() <= ROWS_MAX {
            let Some(item) = list.next_element()? else { return Ok(self) };
            self.0.push(item);
        }
        IgnoredAny.visit_seq(list).map(|_| self)
    }
}

fn json_row<const N: usize>(
    line: usize,
    item: &str,
    columns: Columns<'_, N>,
    ignored: &mut IgnoredColumns,
) -> Result<Row<N>, String> {
    if item.len() > ITEM_BYTES_MAX {
        return Err(format!("it is larger than {} MB; split it", ITEM_BYTES_MAX >> 20));
    }
    let Ok(Value::Object(fields)) = serde_json::from_str(item) else { return Err("it is no object".to_owned()) };
    let (names, values): (Vec<String>, Vec<Value>) = fields.into_iter().unzip();
    let mut cells = [const { String::new() }; N];
    let positions = positions(&names, columns)?;
    ignored.add(&names, &positions);
    for (cell, position) in cells.iter_mut().zip(positions) {
        let Some(at) = position else { continue };
        *cell = match &values[at] {
            Value::Null => continue,
            Value::String(text) => text.clone(),
            Value::Bool(flag) => flag.to_string(),
            Value::Number(number) if !number.is_f64() => number.to_string(),
            // The reader of a flag decides about values of any type.
            other if names[at].starts_with("is_") => other.to_string(),
            _ => return Err(format!("{} must be a text in quotes", names[at].escape_debug())),
        };
    }
    Ok(Row { line, cells, is_literal: columns.map(|aliases| names.iter().any(|name| name == aliases[0])) })
}

fn read_csv<const N: usize>(
    text: &str,
    columns: Columns<'_, N>,
    find_head: FindHead<N>,
    ignored: &mut IgnoredColumns,
) -> Result<Vec<Row<N>>, FileError> {
    if text.trim().is_empty() {
        return Ok(Vec::new());
    }
    let mut reader = find_head(text, columns).ok_or_else(|| {
        let names = columns.map(|names| names[0]).join(", ");
        FileError::at(1, format!("no head line names the column {}; the columns are {names}", columns[0].join(" or ")))
    })?;
    let line = reader.line;
    let head = reader.next_row()?;
    let positions = positions(&head, columns).map_err(|cause| FileError::at(line, cause))?;
    ignored.add(&head, &positions);
    let width = head.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
    let (mut rows, mut all_cells) = (Vec::new(), 0);
    while !reader.rest.is_empty() {
        let line = reader.line;
        if line > LINES_MAX {
            return Err(too_many_rows(line));
        }
        let cells = reader.next_row()?;
        all_cells += cells.len();
        if all_cells > FILE_CELLS_MAX {
            return Err(FileError::at(line, format!("a file may have {FILE_CELLS_MAX} cells; split it")));
        }
        // Files that were joined repeat their head line.
        if cells.iter().all(|cell| cell.is_empty()) || cells == head {
            continue;
        }
        if cells.iter().skip(width).any(|cell| !cell.is_empty()) {
            let cause = format!("it has more than {width} cells; put a cell with {:?} in quotes", reader.separator);
            return Err(FileError::at(line, cause));
        }
        if rows.len() == ROWS_MAX {
            return Err(too_many_rows(line));
        }
        let cell = |position: Option<usize>| position.and_then(|at| cells.get(at)).map(|cell| cell.to_string());
        let is_quoted = |row: &[Cow<'_, str>], at: usize| matches!(row.get(at), Some(Cow::Owned(_)));
        let is_literal = std::array::from_fn(|column| {
            positions[column]
                .is_some_and(|at| head[at] == columns[column][0] && (is_quoted(&head, at) || !is_quoted(&cells, at)))
        });
        rows.push(Row { line, is_literal, cells: positions.map(|position| cell(position).unwrap_or_default()) });
    }
    Ok(rows)
}

/// Returns the lines that may be the head line, with their numbers.
fn first_lines(text: &str) -> impl Iterator<Item = (usize, &str)> {
    let mut bytes = 0;
    (1..=HEAD_LINES_MAX).zip(text.split_inclusive('\n')).take_while(move |(_, line)| {
        bytes += line.len();
        bytes <= HEAD_BYTES_MAX
    })
}

/// Returns a reader that stands at the head line: the first line with the first column and another one.
fn find_head<'a, const N: usize>(text: &'a str, columns: Columns<'_, N>) -> Option<CsvReader<'a>> {
    let (mut rest, mut separators) = (text, SEPARATORS.to_vec());
    for (line, content) in first_lines(text) {
        if let Some(named) = content.trim_start_matches('"').strip_prefix("sep=") {
            separators.splice(..0, named.chars().next().filter(|letter| !['\n', '"'].contains(letter)));
        }
        let is_head = |separator: &char| {
            let names = CsvReader { rest: content, line, separator: *separator }.next_row().unwrap_or_default();
            let found: Vec<usize> = names.iter().filter_map(|name| column_of(name, columns)).collect();
            // A sentence above the table may name columns too, so blanks separate only a line of nothing but names.
            found.len() > 1 && found.contains(&0) && (*separator != ' ' || found.len() == names.len())
        };
        if let Some(separator) = separators.iter().copied().find(is_head) {
            return Some(CsvReader { rest, line, separator });
        }
        rest = &rest[content.len()..];
    }
    None
}

/// Returns a reader that stands at the first line with the first column. The separator is the one that gives it the most cells.
fn find_head_of_list<'a, const N: usize>(text: &'a str, columns: Columns<'_, N>) -> Option<CsvReader<'a>> {
    let mut rest = text;
    for (line, content) in first_lines(text) {
        let width = |separator: char| {
            let names = CsvReader { rest: content, line, separator }.next_row().ok()?;
            names.iter().any(|name| column_of(name, columns) == Some(0)).then_some((names.len(), separator))
        };
        let widths = SEPARATORS.into_iter().rev().filter(|separator| *separator != ' ').filter_map(width);
        if let Some((_, separator)) = widths.max_by_key(|(cells, _)| *cells) {
            return Some(CsvReader { rest, line, separator });
        }
        rest = &rest[content.len()..];
    }
    None
}

/// A reader of CSV that drops the blanks around a cell, and keeps those inside its quotes.
struct CsvReader<'a> {
    rest: &'a str,
    /// Number of the line at which `rest` begins.
    line: usize,
    separator: char,
}

impl<'a> CsvReader<'a> {
    fn next_row(&mut self) -> Result<Vec<Cow<'a, str>>, FileError> {
        let (mut cells, separator) = (Vec::new(), self.separator);
        let is_blank = |letter: char| letter.is_whitespace() && letter != '\n' && letter != separator;
        while cells.len() < CELLS_MAX {
            // A spreadsheet may save thousands of empty columns.
            if separator.is_ascii() && separator != ' ' {
                let is_separator = |byte: &u8| char::from(*byte) == separator;
                let empty = self.rest.bytes().take(CELLS_MAX - cells.len() - 1).take_while(is_separator).count();
                cells.resize(cells.len() + empty, Cow::Borrowed(""));
                self.rest = &self.rest[empty..];
            }
            self.rest = self.rest.trim_start_matches(|letter| is_blank(letter) || letter == ' ');
            let quoted = if self.rest.starts_with('"') { Some(self.quoted_cell()?) } else { None };
            let (plain, after) = self.rest.split_at(self.rest.find([separator, '\n']).unwrap_or(self.rest.len()));
            let plain = plain.trim_end_matches(is_blank);
            if quoted.is_some() && !plain.is_empty() {
                return Err(FileError::at(self.line, "text follows a closing quote; write a quote in a cell as \"\""));
            }
            cells.push(quoted.map_or(Cow::Borrowed(plain), Cow::Owned));
            let Some(rest) = after.strip_prefix(separator) else {
                (self.rest, self.line) = (after.strip_prefix('\n').unwrap_or(after), self.line + 1);
                return Ok(cells);
            };
            self.rest = rest;
        }
        Err(FileError::at(self.line, format!("it has more than {CELLS_MAX} cells")))
    }

    /// Reads from an opening quote to the closing one.
    fn quoted_cell(&mut self) -> Result<String, FileError> {
        let mut cell = String::new();
        loop {
            let unclosed = || FileError::at(self.line, "a quote is not closed");
            let (part, rest) = self.rest[1..].split_once('"').ok_or_else(unclosed)?;
            cell.push_str(part);
            self.rest = rest;
            if !rest.starts_with('"') {
                self.line += cell.matches('\n').count();
                return Ok(cell);
            }
            cell.push('"');
        }
    }
}
