//! The program of `make bench-guard`.

use std::path::Path;
use std::process::ExitCode;

use instruction_count::instructions;

fn main() -> ExitCode {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let outcome = match arguments.iter().map(String::as_str).collect::<Vec<_>>()[..] {
        ["guard", "--work", case] => instructions::work(case),
        [table] => instructions::run(Path::new(table), None, false),
        _ => Err("usage: count TABLE".into()),
    };
    outcome.inspect_err(|error| eprintln!("{error}")).map_or(ExitCode::FAILURE, |()| ExitCode::SUCCESS)
}
