//! Reads and writes the dialect of HOCON that EMQX 5 uses (decisions/migration.md#the-hocon-reader).
//!
//! The dialect differs from the standard: a line end separates nothing, neighbouring texts are joined without a blank, words
//! without quotes may contain `@`, and `"""~` removes indentation.

mod parser;
#[cfg(test)]
mod tests;
mod tokens;
mod writer;

use std::io;
use std::path::Path;

use config::text_file::{self, Comments};
use config::{Origin, Problem};

use crate::tree::{Tree, Value};
use parser::Source;
pub use writer::write;

/// Maximum size of a text, together with its includes and the copies that its substitutions make.
const BYTES_MAX: usize = 16 << 20;

/// Parses a text that is not among the node's files, so it cannot include one. `name` stands for it in messages.
///
/// # Errors
/// The line and the cause. The message never quotes the text, which may be a secret.
pub fn parse(text: &str, name: &str) -> Result<Tree, Problem> {
    parser::parse(text, &Source::Text(name))
}

/// Like [`parse`], for the bytes of a file.
///
/// # Errors
/// As for [`parse`].
pub fn parse_bytes(bytes: &[u8], name: &str) -> Result<Tree, Problem> {
    let text = text_file::decode(bytes, Comments::Hocon);
    parse(&text.map_err(|why| Problem::new(None, None, format!("{name} cannot be read: {why}")))?, name)
}

/// Returns the text of a file. It refuses a huge file unread, and so a pipe or a device, which could block or never end.
pub(crate) fn read_text(path: &Path) -> io::Result<String> {
    let is_null = || path.canonicalize().is_ok_and(|real| real == Path::new("/dev/null"));
    match path.metadata() {
        Ok(found) if found.len() > BYTES_MAX as u64 => Err(io::Error::other("it is larger than 16 MB")),
        Ok(found) if !found.is_file() && !found.is_dir() && !is_null() => {
            Err(io::Error::other("it is no regular file"))
        }
        _ => text_file::read(path, Comments::Hocon),
    }
}

/// Parses the text of a file. `shown` is its path from `root`. An included file is looked for beside it, and then in `fallback`.
pub(crate) fn parse_file(text: &str, root: &Path, shown: &Path, fallback: &Path) -> Result<Tree, Problem> {
    parser::parse(text, &Source::File { root, shown, fallback })
}

/// Parses the value of a variable. A value that is not valid HOCON is plain text.
pub(crate) fn parse_variable(name: &str, text: &str) -> Tree {
    let value = parse_as_member(name, text).ok().and_then(|tree| tree.member("value").cloned());
    value.unwrap_or_else(|| Tree { value: Value::Text(text.to_owned()), origin: Origin::Variable(name.to_owned()) })
}

/// Returns why the value of a variable is not valid HOCON.
pub(crate) fn variable_error(name: &str, text: &str) -> Option<Problem> {
    parse_as_member(name, text).err()
}

fn parse_as_member(name: &str, text: &str) -> Result<Tree, Problem> {
    parser::parse(&format!("value={text}"), &Source::Variable(name))
}
