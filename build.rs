//! Links the program to nothing but libc, folds its equal functions, and names its build for `emqx versions`.

use std::path::{Path, PathBuf};
use std::process::Command;

const DEVELOPMENT: &str = "development build";

fn main() {
    println!("cargo::rerun-if-changed=build.rs");
    let out = PathBuf::from(std::env::var_os("OUT_DIR").expect("cargo sets this variable"));
    link_unwinder(&out);
    let build = build_name();
    println!("cargo::rustc-env=FLOCKMQ_BUILD={build}");
    // A folded function has the name of any of its copies, which would mislead a profile or a backtrace.
    if !build.starts_with(DEVELOPMENT) {
        fold_equal_functions(&out);
    }
}

/// Returns the words after the version in `emqx versions`.
fn build_name() -> String {
    // `tools/release.sh` names the build itself, so that a new commit does not link the program again.
    println!("cargo::rerun-if-env-changed=FLOCKMQ_BUILD");
    let is_release = std::env::var("PROFILE").is_ok_and(|profile| profile == "release");
    std::env::var("FLOCKMQ_BUILD").unwrap_or_else(|_| if is_release { commit() } else { DEVELOPMENT.to_owned() })
}

/// Links the unwinder of the compiler's runtime (libgcc_s) statically.
fn link_unwinder(out: &Path) {
    let gnu = std::env::var("CARGO_CFG_TARGET_ENV").is_ok_and(|env| env == "gnu");
    // The standard library links to the shared libgcc_s by name. The linker finds this script first, which names the static parts
    // of the same library instead.
    let script = "GROUP ( -lgcc_eh -lgcc )\n";
    if gnu && std::fs::write(out.join("libgcc_s.so"), script).is_ok() {
        println!("cargo::rustc-link-arg-bins=-L{}", out.display());
    }
}

/// Keeps one copy of functions with equal code. Several crates compile the same generic functions, and thin LTO does not merge them.
fn fold_equal_functions(out: &Path) {
    const OPTION: &str = "-Wl,--icf=all";
    if linker_accepts(OPTION, out).unwrap_or(false) {
        println!("cargo::rustc-link-arg-bins={OPTION}");
    }
}

/// Links an empty program with the option, as cargo would. The linker depends on the target, the toolchain and the user's settings.
fn linker_accepts(option: &str, out: &Path) -> Option<bool> {
    let variable = |name| std::env::var(name).ok();
    std::fs::write(out.join("empty.rs"), "fn main() {}\n").ok()?;
    let mut rustc = Command::new(variable("RUSTC")?);
    rustc.arg(out.join("empty.rs")).arg("--out-dir").arg(out).args(["--target", &variable("TARGET")?]);
    rustc.args(variable("RUSTC_LINKER").map(|linker| format!("-Clinker={linker}")));
    rustc.args(variable("CARGO_ENCODED_RUSTFLAGS")?.split('\x1f').filter(|flag| !flag.is_empty()));
    Some(rustc.arg(format!("-Clink-arg={option}")).output().ok()?.status.success())
}

/// Returns the commit of the sources, and lets cargo run this script again when it changes.
fn commit() -> String {
    for file in ["HEAD", "logs/HEAD"] {
        if let Some(path) = git(&["rev-parse", "--git-path", file]) {
            println!("cargo::rerun-if-changed={path}");
        }
    }
    let commit = git(&["rev-parse", "--short=12", "HEAD"]);
    commit.map_or_else(|| "commit unknown".to_owned(), |commit| format!("commit {commit}"))
}

/// Returns the output of git; `None` if there is no git, or if the sources are not in a repository.
fn git(arguments: &[&str]) -> Option<String> {
    let output = Command::new("git").args(arguments).output().ok()?;
    output.status.success().then(|| String::from_utf8_lossy(&output.stdout).trim().to_owned())
}
