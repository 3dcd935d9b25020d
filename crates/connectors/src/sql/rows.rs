//! A statement that writes, its values for several rows, and the classes of its errors.

/// Most parameters of a statement. The protocols count them in 16 bits, which some proxies read with a sign.
pub const PARAMETERS_MAX: usize = i16::MAX as usize;
/// A connection forgets its prepared statements when it has so many.
pub(crate) const PREPARED_MAX: usize = 256;
/// The numbers of rows that one statement may insert. They are few, as the server keeps a prepared statement for each.
const ROW_COUNTS: [usize; 18] = [1_000, 500, 200, 100, 75, 50, 40, 30, 20, 15, 10, 8, 6, 5, 4, 3, 2, 1];

/// SQL with marks. Records store it, so the marks must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Statement<'a>(pub &'a str);

impl<'a> Statement<'a> {
    /// Stands for a parameter.
    pub const PARAMETER: char = '\0';
    /// Stands before and behind the row of an `INSERT` that may have many. All parameters are in that row.
    pub const ROW: char = '\x01';

    /// Returns the texts before, in and behind the row.
    pub fn split(self) -> Option<[&'a str; 3]> {
        let (head, rest) = self.0.split_once(Statement::ROW)?;
        rest.split_once(Statement::ROW).map(|(row, tail)| [head, row, tail])
    }

    /// Returns the SQL for a number of rows. The first parameter has the number 1.
    pub fn text(self, rows: usize, parameter: fn(usize) -> String) -> String {
        let [head, row, tail] = self.split().unwrap_or(["", self.0, ""]);
        let marked = [head, &vec![row; rows].join(","), tail].concat();
        let mut pieces = marked.split(Statement::PARAMETER);
        let first = pieces.next().unwrap_or_default().to_owned();
        pieces.zip(1..).fold(first, |text, (piece, number)| text + &parameter(number) + piece)
    }
}

/// The type that a value had in its rule. Records store these numbers.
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
    /// JSON, unless it is a text.
    pub bytes: &'a [u8],
}

impl Parameter<'_> {
    /// Reads the number of the kind, and the bytes behind it.
    pub fn decode(stored: &[u8]) -> Option<Parameter<'_>> {
        use ParameterKind::{Array, Boolean, Null, Number, Object, Operand, Text};
        let (kind, bytes) = stored.split_first()?;
        Some(Parameter {
            kind: *[Null, Text, Number, Operand, Boolean, Array, Object].get(usize::from(*kind))?,
            bytes,
        })
    }
}

/// A statement, and the parameters for each of its runs.
pub struct Rows<'a> {
    pub statement: Statement<'a>,
    /// The rows are written and rolled back, to test the server. They are left out if it could not take them back. The write
    /// returns the number of rows that it has changed.
    pub is_trial: bool,
    /// Parameters of one row.
    pub(crate) width: usize,
    count: usize,
    parameters: Vec<Parameter<'a>>,
    /// The ids of the records that have one. They tell equal rows apart.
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

    pub fn each(&self) -> impl Iterator<Item = &[Parameter<'a>]> {
        (0..self.count).map(|row| &self.parameters[row * self.width..][..self.width])
    }

    /// Divides the rows among statements: the number of rows and the parameters of each.
    pub(crate) fn chunks(&self) -> impl Iterator<Item = (usize, &[Parameter<'a>])> {
        let rows_max = self.statement.split().map_or(1, |_| (PARAMETERS_MAX / self.width.max(1)).max(1));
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
    /// A privilege is missing. The check of a statement may not show that.
    Denied,
    /// A trigger, a function or a policy has refused a row, and may refuse all. Nothing was written.
    Raised,
    /// A deadlock or another conflict with a transaction. Nothing was written.
    Conflict,
    /// The server is away, read-only or in trouble.
    Server,
    /// Smaller batches may succeed.
    Timeout,
    Unknown,
}

impl ErrorClass {
    pub fn because(self, why: String) -> WriteError {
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
