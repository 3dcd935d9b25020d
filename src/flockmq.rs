//! `flockmq` for `cargo install`, which creates no symbolic links. It runs `emqx` from the same directory under this name.

use std::os::unix::process::CommandExt;
use std::process::{Command, ExitCode};

fn main() -> ExitCode {
    let program = std::env::current_exe().map(|this| this.with_file_name("emqx"));
    let error = match program {
        Ok(program) => Command::new(program).arg0("flockmq").args(std::env::args_os().skip(1)).exec(),
        Err(error) => error,
    };
    eprintln!("The program emqx beside this one cannot be run: {error}");
    ExitCode::FAILURE
}
