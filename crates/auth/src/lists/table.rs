//! Reads a table with named columns from CSV, as spreadsheets save it, or from a JSON list of objects.
//!
//! The cells may be passwords, so no error quotes one.

mod csv_rows;
#[cfg(test)]
mod tests;

use std::io::{ErrorKind, Read};
use std::path::Path;
use std::{fmt, fs};

use config::text_file::{self, Comments};
use serde::de::{Deserialize, Deserializer, IgnoredAny, SeqAccess, Visitor};
use serde_json::Value;
use serde_json::value::RawValue;

use csv_rows::{Csv, read_rows};

/// Maximum size of a file.
pub const BYTES_MAX: usize = 64 << 20;
/// Maximum number of rows.
pub const ROWS_MAX: usize = 1_000_000;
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
/// EMQX 5 also separates by blanks.
const SEPARATORS: &[u8] = b",;\t| ";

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
    /// Remarks for the operator.
    pub notes: Vec<String>,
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
    read_with(bytes, columns, &[2])
}

/// Like [`read`], for a file that may have only the first column.
pub(super) fn read_list<const N: usize>(bytes: &[u8], columns: Columns<'_, N>) -> Result<Table<N>, FileError> {
    read_with(bytes, columns, &[2, 1])
}

/// `known_min` has the least numbers of wanted columns in a head line, in the order in which they are tried.
fn read_with<const N: usize>(
    bytes: &[u8],
    columns: Columns<'_, N>,
    known_min: &[usize],
) -> Result<Table<N>, FileError> {
    if bytes.len() > BYTES_MAX {
        return Err(FileError::of_file(format!("it is larger than {} MB; split it", BYTES_MAX >> 20)));
    }
    let text = text_file::decode(bytes, Comments::None);
    let text = text.map_err(|why| FileError::of_file(format!("{why}. In Excel that is the type CSV UTF-8")))?;
    // Programs of DOS end a file with Ctrl-Z.
    let text = text.trim_end_matches('\x1a');
    let start = text.trim_start();
    let is_json = start.starts_with('{')
        || start.strip_prefix('[').is_some_and(|rest| !rest.starts_with(|next: char| next.is_alphabetic()));
    let mut ignored = IgnoredColumns::default();
    let rows = if is_json {
        read_json(text, columns, &mut ignored)?
    } else if start.is_empty() {
        Vec::new()
    } else {
        let head = known_min.iter().find_map(|known_min| find_head(text, columns, *known_min));
        read_csv(head.ok_or_else(|| no_head_line(text, columns))?, columns, &mut ignored)?
    };
    Ok(Table { rows, notes: Vec::from_iter(ignored.note()) })
}

fn no_head_line<const N: usize>(text: &str, columns: Columns<'_, N>) -> FileError {
    // A line that names only the first column lacks the second.
    let (line, missing) = find_head(text, columns, 1).map_or((1, 0), |head| (head.line, 1));
    let (missing, names) = (columns[missing].join(" or "), columns.map(|names| names[0]).join(", "));
    FileError::at(line, format!("no head line names the column {missing}; the columns are {names}"))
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
    csv: Csv,
    columns: Columns<'_, N>,
    ignored: &mut IgnoredColumns,
) -> Result<Vec<Row<N>>, FileError> {
    if csv.text.bytes().filter(|byte| *byte == csv.separator).count() > FILE_CELLS_MAX {
        return Err(FileError::of_file(format!("a file may have {FILE_CELLS_MAX} cells; split it")));
    }
    let mut all = read_rows(csv);
    let (line, head) = all.next().ok_or_else(|| no_head_line(csv.text, columns))??;
    let names: Vec<&str> = head.iter().map(|name| &*name.text).collect();
    let positions = positions(&names, columns).map_err(|cause| FileError::at(line, cause))?;
    ignored.add(&names, &positions);
    let width = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
    let mut rows = Vec::new();
    for row in all {
        let (line, cells) = row?;
        if line > LINES_MAX {
            return Err(too_many_rows(line));
        }
        let texts = || cells.iter().map(|cell| &*cell.text);
        // Files that were joined repeat their head line.
        if texts().all(str::is_empty) || texts().eq(names.iter().copied()) {
            continue;
        }
        if !texts().skip(width).all(str::is_empty) {
            let cause =
                format!("it has more than {width} cells; put a cell with {:?} in quotes", char::from(csv.separator));
            return Err(FileError::at(line, cause));
        }
        if rows.len() == ROWS_MAX {
            return Err(too_many_rows(line));
        }
        let text = |position: Option<usize>| position.and_then(|at| cells.get(at)).map(|cell| cell.text.clone());
        let is_literal = std::array::from_fn(|column| {
            positions[column].is_some_and(|at| {
                names[at] == columns[column][0] && (head[at].is_quoted || !cells.get(at).is_some_and(|it| it.is_quoted))
            })
        });
        rows.push(Row { line, is_literal, cells: positions.map(|position| text(position).unwrap_or_default()) });
    }
    Ok(rows)
}

/// Returns the text from the head line on: the first line with the first column, and with `known_min` of the wanted ones. The
/// separator is the one that gives it the most of them.
fn find_head<'a, const N: usize>(text: &'a str, columns: Columns<'_, N>, known_min: usize) -> Option<Csv<'a>> {
    let (mut start, mut separators) = (0, SEPARATORS.to_vec());
    for (line, content) in (1..=HEAD_LINES_MAX).zip(text.split_inclusive('\n')) {
        if start + content.len() > HEAD_BYTES_MAX {
            break;
        }
        if let Some(named) = content.trim_start_matches('"').strip_prefix("sep=") {
            separators.splice(..0, named.bytes().next().filter(|byte| byte.is_ascii() && !b"\n\"".contains(byte)));
        }
        let rank = |&separator: &u8| {
            let (_, names) = read_rows(Csv { text: content, line, separator }).next()?.ok()?;
            let known: Vec<usize> = names.iter().filter_map(|name| column_of(&name.text, columns)).collect();
            // A sentence above the table may name columns too, so blanks separate only a line of nothing but names.
            let is_head =
                known.len() >= known_min && known.contains(&0) && (separator != b' ' || known.len() == names.len());
            is_head.then_some(((known.len(), names.len()), separator))
        };
        if let Some((_, separator)) = separators.iter().rev().filter_map(rank).max_by_key(|(rank, _)| *rank) {
            return Some(Csv { text: &text[start..], line, separator });
        }
        start += content.len();
    }
    None
}
