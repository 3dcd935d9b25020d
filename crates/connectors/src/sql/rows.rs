//! A statement that writes, its values for several rows, and the classes of its errors.

/// Maximum number of parameters of a statement. The protocols count them in 16 bits, which some proxies read as signed.
pub const PARAMETERS_MAX: usize = i16::MAX as usize;
/// Maximum number of prepared statements of a connection. At this limit the connection discards them all.
pub(crate) const PREPARED_MAX: usize = 256;
/// The row counts that one multi-row `INSERT` may have. The list is short, as each count needs its own prepared statement.
const ROW_COUNTS: [usize; 18] = [1_000, 500, 200, 100, 75, 50, 40, 30, 20, 15, 10, 8, 6, 5, 4, 3, 2, 1];

/// SQL text with marker characters for parameters and rows. Stored records contain it, so the markers must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Statement<'a>(pub &'a str);

impl<'a> Statement<'a> {
    /// The marker for a parameter.
    pub const PARAMETER: char = '\0';
    /// The marker before and after the repeatable row of a multi-row `INSERT`. All parameters are in that row.
    pub const ROW: char = '\x01';

    /// Returns the SQL before, inside and after the repeatable row; `None` if the statement has no such row.
    pub fn split_at_row(self) -> Option<[&'a str; 3]> {
        let (head, rest) = self.0.split_once(Statement::ROW)?;
        rest.split_once(Statement::ROW).map(|(row, tail)| [head, row, tail])
    }

    /// Returns the SQL for a number of rows. The first parameter has the number 1.
    pub fn to_sql(self, rows: usize, parameter: fn(usize) -> String) -> String {
        let [head, row, tail] = self.split_at_row().unwrap_or(["", self.0, ""]);
        let marked = [head, &vec![row; rows].join(","), tail].concat();
        let mut pieces = marked.split(Statement::PARAMETER);
        let first = pieces.next().unwrap_or_default().to_owned();
        pieces.zip(1..).fold(first, |text, (piece, number)| text + &parameter(number) + piece)
    }
}

/// The type that a value had in its rule. Stored records contain these discriminants.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ParameterKind {
    Null = 0,
    /// Any bytes.
    Text = 1,
    Number = 2,
    /// A number that the statement computes with.
    Operand = 3,
    Boolean = 4,
    Array = 5,
    Object = 6,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parameter<'a> {
    pub kind: ParameterKind,
    /// The value as JSON, or the raw bytes for [`ParameterKind::Text`].
    pub bytes: &'a [u8],
}

impl Parameter<'_> {
    /// Decodes a stored parameter: one byte for the kind, followed by the value.
    pub fn decode(stored: &[u8]) -> Option<Parameter<'_>> {
        use ParameterKind::{Array, Boolean, Null, Number, Object, Operand, Text};
        let (kind, bytes) = stored.split_first()?;
        Some(Parameter { kind: *[Null, Text, Number, Operand, Boolean, Array, Object].get(usize::from(*kind))?, bytes })
    }
}

/// A statement, and its parameters for each row to write.
pub struct Rows<'a> {
    pub statement: Statement<'a>,
    /// True for a test write, which is rolled back. If the server could not roll the rows back, they are not written at all.
    /// The write returns the number of rows that it has changed.
    pub is_trial: bool,
    /// Number of parameters of one row.
    pub(crate) width: usize,
    count: usize,
    parameters: Vec<Parameter<'a>>,
    /// The ids of the records that have an id. They distinguish rows with equal values.
    pub ids: Vec<&'a [u8]>,
}

impl<'a> Rows<'a> {
    pub fn new(statement: Statement<'a>) -> Rows<'a> {
        Rows {
            statement,
            is_trial: false,
            width: statement.0.matches(Statement::PARAMETER).count(),
            count: 0,
            parameters: Vec::new(),
            ids: Vec::new(),
        }
    }

    /// Adds a row, and returns false instead if it has the wrong number of parameters.
    pub fn push(&mut self, row: impl Iterator<Item = Parameter<'a>>) -> bool {
        self.parameters.extend(row);
        let fits = self.parameters.len() == (self.count + 1) * self.width;
        self.count += usize::from(fits);
        self.parameters.truncate(self.count * self.width);
        fits
    }

    pub fn count(&self) -> usize {
        self.count
    }

    pub fn iter_rows(&self) -> impl Iterator<Item = &[Parameter<'a>]> {
        (0..self.count).map(|row| &self.parameters[row * self.width..][..self.width])
    }

    /// Divides the rows among statements: the number of rows and the parameters of each.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = (usize, &[Parameter<'a>])> {
        let rows_max = self.statement.split_at_row().map_or(1, |_| (PARAMETERS_MAX / self.width.max(1)).max(1));
        let mut taken = 0;
        std::iter::from_fn(move || {
            let rows = ROW_COUNTS.into_iter().find(|rows| *rows <= rows_max.min(self.count - taken))?;
            taken += rows;
            Some((rows, &self.parameters[(taken - rows) * self.width..taken * self.width]))
        })
    }
}

/// Reason why rows were not written.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteError {
    pub class: ErrorClass,
    pub why: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ErrorClass {
    /// The server refuses a value, and has written nothing.
    Value,
    /// The statement is wrong, or a table or column is missing.
    Statement,
    /// A privilege is missing. Checking the statement without rows may not detect that.
    Denied,
    /// A trigger or a function has refused a row, and may refuse all. Nothing was written.
    Raised,
    /// Row-level security has refused a row. It refuses all rows of a table without a policy. Nothing was written.
    RowSecurity,
    /// A deadlock or another conflict with a transaction. Nothing was written.
    Conflict,
    /// The server is unreachable, read-only or has a problem.
    Server,
    /// The write has timed out. Smaller batches may succeed.
    Timeout,
    /// A timeout that a row may have caused. If the server is the cause, a probe times out too.
    SlowRow,
    Unknown,
}

impl ErrorClass {
    pub fn into_error(self, why: String) -> WriteError {
        WriteError { class: self, why }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chunks(statement: &str, count: usize) -> Vec<usize> {
        let mut rows = Rows::new(Statement(statement));
        let row = vec![Parameter::decode(b"\x01a").unwrap(); rows.width];
        assert!((0..count).all(|_| rows.push(row.iter().copied())));
        rows.chunks().map(|(count, _)| count).collect()
    }

    #[test]
    fn rows_are_divided_among_statements_of_few_sizes() {
        assert_eq!(chunks("\x01(\0)\x01", 100), [100]);
        assert_eq!(chunks("\x01()\x01", 2_099), [1_000, 1_000, 75, 20, 4]);
        assert_eq!(chunks(&format!("\x01{}\x01", "\0".repeat(700)), 100), [40, 40, 20]);
        assert_eq!(chunks("call p(\0)", 3), [1, 1, 1]);
    }
}
