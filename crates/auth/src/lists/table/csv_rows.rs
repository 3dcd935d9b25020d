//! Splits CSV into rows and cells by the crate `csv`.
//!
//! That reader accepts any text, so an unclosed quote would swallow the rows behind it. Therefore each cell is compared with
//! its place in the text.

use super::FileError;

/// Maximum number of cells in a row; a spreadsheet has no more columns.
const CELLS_MAX: usize = 16_384;

/// A part of a file, with LF as its line end.
#[derive(Clone, Copy)]
pub(super) struct Csv<'a> {
    pub text: &'a str,
    /// Number of its first line.
    pub line: usize,
    pub separator: u8,
}

pub(super) struct Cell {
    /// Without the blanks around it, but with those inside its quotes.
    pub text: String,
    pub is_quoted: bool,
}

/// Returns the cells of each row, with the number of its first line.
pub(super) fn read_rows(csv: Csv<'_>) -> impl Iterator<Item = Result<(usize, Vec<Cell>), FileError>> {
    // The reader would skip a byte-order mark, which then misplaces the cells.
    let text = csv.text.trim_start_matches('\u{feff}');
    let mut reader = csv::ReaderBuilder::new();
    reader.has_headers(false).flexible(true).delimiter(csv.separator);
    reader.from_reader(text.as_bytes()).into_records().map(move |record| {
        let record = record.map_err(|error| FileError::of_file(error.to_string()))?;
        let position = record.position().expect("a reader sets the position");
        // The position is in front of the empty lines that the reader has skipped.
        let from = &text[position.byte() as usize..];
        let mut rest = from.trim_start_matches('\n');
        let line = csv.line + (position.line() as usize - 1) + (from.len() - rest.len());
        if record.len() > CELLS_MAX {
            return Err(FileError::at(line, format!("it has more than {CELLS_MAX} cells")));
        }
        let cells: Option<Vec<Cell>> = record.iter().map(|field| take_cell(&mut rest, field)).collect();
        let mut cells = cells.ok_or_else(|| FileError::at(line, MISPLACED_QUOTE))?;
        cells.retain(|cell| csv.separator != b' ' || cell.is_quoted || !cell.text.is_empty());
        Ok((line, cells))
    })
}

const MISPLACED_QUOTE: &str =
    "a quote is not closed, or has text beside it, such as a blank; write a quote in a cell as \"\"";

/// Takes the cell that the reader has returned as `field` from the start of `rest`. `None` if its quotes are wrong.
fn take_cell(rest: &mut &str, field: &str) -> Option<Cell> {
    let quotes = if rest.starts_with('"') { 2 + field.matches('"').count() } else { 0 };
    let (written, behind) = rest.split_at_checked(field.len() + quotes)?;
    *rest = behind.get(1..).unwrap_or_default();
    let Some(inside) = written.trim().strip_prefix('"') else {
        return Some(Cell { text: written.trim().to_owned(), is_quoted: false });
    };
    let inside = inside.strip_suffix('"').filter(|inside| !inside.replace("\"\"", "").contains('"'))?;
    Some(Cell { text: inside.replace("\"\"", "\""), is_quoted: true })
}
