//! The output and the exit status of a command.

use std::io::{self, Write};
use std::process::ExitCode;
use std::sync::atomic::{AtomicBool, Ordering};

/// The exit status of a command, or the text for standard error with which it fails.
pub(super) type Outcome = Result<ExitCode, String>;

static IS_FLOCKMQ: AtomicBool = AtomicBool::new(false);

/// Makes all further texts name the commands as `flockmq` has them.
pub(super) fn speak_as_flockmq() {
    IS_FLOCKMQ.store(true, Ordering::Relaxed);
}

fn with_own_name(text: &str) -> String {
    const STARTS: [(&str, &str); 6] = [
        ("`emqx ctl ", "`flockmq "),
        ("`emqx ", "`flockmq "),
        ("Usage: emqx ", "Usage: flockmq "),
        ("\nemqx ", "\nflockmq "),
        ("bin/emqx ", "bin/flockmq "),
        ("emqx_ctl ", "flockmq "),
    ];
    let starts = STARTS.iter().filter(|_| IS_FLOCKMQ.load(Ordering::Relaxed));
    starts.fold(text.to_owned(), |text, (old, new)| text.replace(old, new))
}

/// Prints a line on standard output. Errors are ignored: the reader may have closed the pipe.
pub(super) fn print(text: &str) {
    let _ = writeln!(io::stdout(), "{}", with_own_name(text));
}

/// Prints a line on standard error. Errors are ignored: a node has to start even if standard error goes to a full disk.
pub(super) fn warn(text: &str) {
    let _ = writeln!(io::stderr(), "{}", with_own_name(text));
}

pub(super) fn succeed(text: &str) -> Outcome {
    print(text);
    Ok(ExitCode::SUCCESS)
}
