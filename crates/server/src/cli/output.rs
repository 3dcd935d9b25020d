//! The output and the exit status of a command.

use std::io::{self, Write};
use std::process::ExitCode;

/// Prints a line on standard output. Errors are ignored: the reader may have closed the pipe.
pub(super) fn print(text: &str) {
    let _ = writeln!(io::stdout(), "{text}");
}

/// Prints a line on standard error. Errors are ignored: a node has to start even if standard error goes to a full disk.
pub(super) fn warn(text: &str) {
    let _ = writeln!(io::stderr(), "{text}");
}

pub(super) fn succeed(text: &str) -> ExitCode {
    print(text);
    ExitCode::SUCCESS
}

pub(super) fn fail(text: &str) -> ExitCode {
    warn(text);
    ExitCode::FAILURE
}
