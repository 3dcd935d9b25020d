//! The administration commands under the name `flockmq`: those of `emqx_ctl` with tables and sentences, `apply` and `dump`.

mod apply;
mod files;

use std::io::Write;

use super::parser::Parser;
use super::term::Program;
use super::{ControlledNode, help, parser, run_line};

/// The variable that names a node on another machine, as `--server` does.
pub const SERVER_VARIABLE: &str = super::remote::SERVER_VARIABLE;

/// Runs one command and returns the exit status. `is_version_5` adds the commands of EMQX 5.
pub fn run(
    words: &[String],
    node: &ControlledNode,
    is_version_5: bool,
    out: &mut dyn Write,
    err: &mut dyn Write,
) -> u8 {
    // The commands of version 5 need the node's socket.
    let is_remote =
        std::env::var_os(SERVER_VARIABLE).is_some() || words.iter().any(|it| it.split('=').next() == Some("--server"));
    run_line(&commands(is_version_5 && !is_remote), words, node, out, err)
}

/// Returns the words that a shell may offer after `typed`.
pub fn complete(typed: &[String], is_version_5: bool) -> Vec<String> {
    help::complete(&commands(is_version_5), typed)
}

pub(super) fn commands(is_version_5: bool) -> Parser {
    let of_5 = if is_version_5 { crate::v5::FURTHER_COMMANDS } else { &[] };
    parser(Program::Flockmq, &[&[apply::COMMANDS], of_5].concat())
}
