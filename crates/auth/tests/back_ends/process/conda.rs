//! Servers that Debian lacks. `tools/setup.sh` installs them from conda-forge if the machine has micromamba.

use std::io::Write;
use std::path::Path;
use std::process::Command;

/// Returns the path of a program; `None`: it is missing, and the test is skipped.
pub fn program(name: &str) -> Option<String> {
    program_in("databases", name)
}

/// The same for another folder of cargo's target directory.
pub fn program_in(folder: &str, name: &str) -> Option<String> {
    let path = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name(folder).join("bin").join(name);
    if path.exists() {
        return Some(path.display().to_string());
    }
    let why = format!("{name} is missing; `tools/setup.sh` installs it if the machine has micromamba");
    let has_micromamba = Command::new("micromamba").arg("--version").output().is_ok();
    let is_required = has_micromamba && std::env::var("CI").is_ok_and(|value| value == "true");
    assert!(!is_required, "{why}");
    report_skipped(&why);
    None
}

/// Says that this test is skipped.
pub fn report_skipped(why: &str) {
    let line = format!("SKIP {}: {why}\n", std::thread::current().name().unwrap_or_default());
    // Test runners hide the output of a test that passes, so `tools/test.sh` names a file for these lines.
    let written = match std::env::var_os("SKIPPED_TESTS") {
        Some(path) => {
            std::fs::File::options().append(true).open(path).and_then(|mut file| file.write_all(line.as_bytes()))
        }
        None => std::io::stderr().write_all(line.as_bytes()),
    };
    written.expect("writes the line");
}
