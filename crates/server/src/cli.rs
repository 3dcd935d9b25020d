//! The command line: `bin/emqx` with its commands, and the same program under the names `emqx_ctl` and `flockmq`.
//!
//! The program finds the directory of its node from its own path (`home.rs`).

mod arguments;
mod convert;
mod flockmq;
mod full_disk;
mod home;
mod import;
mod import_mosquitto;
mod init;
mod installation;
mod lock;
mod output;
mod serve;
mod test_certificates;
mod texts;
mod user;

use std::ffi::OsString;
use std::io::{self, Write};
use std::path::Path;
use std::process::ExitCode;

pub use texts::{settings_without_effect, ulimit_warning};

use crate::run::StartCheckResults;
use admin::ctl;
use config::Settings;
use installation::Installation;
use net::tls::installation::KeyKind;
use node::ready::{StartError, StartupReporter};
use output::{Outcome, print, succeed, warn};
use platform::product::{PRODUCT, VERSION};

/// The function that runs a node. It reports when the node is ready, and returns when the node has stopped.
pub type RunNodeFn = fn(Settings, StartupReporter) -> Result<(), StartError>;

const NOT_RUNNING_YET: &str = "The node is just starting or ending; try again";

/// Executes the command of this process. `node` runs a node; `commit` is the Git commit from which the program was built.
pub fn main(node: RunNodeFn, commit: &str) -> ExitCode {
    execute(node, commit).inspect_err(|why| warn(why)).unwrap_or(ExitCode::FAILURE)
}

fn execute(node: RunNodeFn, commit: &str) -> Outcome {
    let mut arguments = std::env::args_os();
    let called = arguments.next().unwrap_or_default();
    // Valid commands are always UTF-8. Invalid bytes are replaced, so that the error message can show the argument.
    let words: Vec<String> = arguments.map(|word: OsString| word.to_string_lossy().into_owned()).collect();
    let name = Path::new(&called).file_name().and_then(|name| name.to_str()).unwrap_or_default();
    if matches!(&words[..], [word] | [_, word] if word == "--version" && ["ctl", word].contains(&&*words[0])) {
        return succeed(&format!("{PRODUCT} {VERSION} ({commit})"));
    }
    if name == "flockmq" {
        output::speak_as_flockmq();
    }
    let install = Installation::from_current_process(name == "flockmq")?;
    match name {
        "emqx_ctl" => run_ctl(&install, &words),
        "flockmq" => flockmq::main(&install, node, commit, &words),
        _ => run_node_command(&install, node, commit, &words),
    }
}

/// Runs a command of `emqx`.
fn run_node_command(install: &Installation, node: RunNodeFn, commit: &str, words: &[String]) -> Outcome {
    if is_revocation(words) {
        return run_ctl(install, words);
    }
    let mut words = words.iter().map(String::as_str);
    let Some(command) = words.next() else {
        let _ = write!(io::stdout(), "{}", texts::usage());
        return Ok(ExitCode::FAILURE);
    };
    let command = if command == "check_config" { "check_conf" } else { command };
    let rest: Vec<String> = words.map(str::to_owned).collect();
    if let Some(status) = print_help_if_requested(command, &rest) {
        return status;
    }
    arguments::check(command, &rest)?.iter().for_each(|line| warn(line));
    if command == "versions" {
        return succeed(&format!("{PRODUCT} {VERSION} ({commit})"));
    }
    run_command(install, node, command, &rest)
}

fn is_help(word: &str) -> bool {
    ["help", "--help", "-h"].contains(&word)
}

/// Prints the help if the arguments ask for it.
fn print_help_if_requested(command: &str, rest: &[String]) -> Option<Outcome> {
    let subject = match rest {
        _ if is_help(command) => rest.first().map(String::as_str).filter(|word| !is_help(word)),
        [.., word] if ["init", "cert"].contains(&command) && word == "--help" => Some(command),
        [word] if command != "ctl" && is_help(word) => Some(command),
        _ => return None,
    };
    Some(match subject.map(|command| (command, texts::help(command))) {
        Some((_, Some(text))) => succeed(text.trim_end()),
        Some((command, None)) if !texts::UNLISTED.contains(&command) => fail_unknown_command(command),
        _ => succeed(texts::usage().trim_end()),
    })
}

/// Unlike the other commands of `cert`, this one asks the cluster.
fn is_revocation(words: &[String]) -> bool {
    words.iter().take(2).eq(["cert", "revoke"])
}

fn cert(install: &Installation, words: &[String]) -> Result<String, String> {
    match Vec::from_iter(words.iter().map(String::as_str))[..] {
        ["issue", ..] => init::secure::clients::issue(&words[1..]),
        ["renew-test"] => test_certificates::renew(&install.load_settings()?, None),
        ["renew-test", "--rsa"] => test_certificates::renew(&install.load_settings()?, Some(KeyKind::Rsa)),
        _ => Err("emqx cert has the commands issue, revoke and renew-test. `emqx cert --help` lists their options."
            .to_owned()),
    }
}

fn fail_unknown_command(command: &str) -> Outcome {
    print(texts::usage().trim_end());
    Err(texts::unknown_command_message(command))
}

fn run_command(install: &Installation, node: RunNodeFn, command: &str, rest: &[String]) -> Outcome {
    // These commands report all errors of the configuration. The other commands need only the name of the node.
    let checks_start =
        ["start", "restart", "reboot", "console", "foreground", "check_conf", serve::SERVE].contains(&command);
    if checks_start {
        import_mosquitto::markers::check_start(install)?;
    } else if !["convert", "import-4.4", "import-mosquitto"].contains(&command) {
        config::validate_node_name(&install.node_name)?;
    }
    // `check_conf` too acts as the node's user, who may not be able to read every file that root can read. `foreground` keeps its
    // user, because the container or the service manager has chosen that one.
    if ["start", "restart", "reboot", "console", "check_conf"].contains(&command) {
        user::become_previous_user(&install.data_dir);
    }
    let fail = |why: &str| Err(why.to_owned());
    match command {
        "start" => serve::start(install),
        "console" | "foreground" => serve::run_in_foreground(install, node, StartupReporter::to_console()),
        serve::SERVE => serve::run_in_background(install, node),
        "stop" => serve::stop(install).and_then(|()| succeed("ok")),
        "restart" | "reboot" => restart(install),
        "ping" if ctl::ping(&install.controlled_node()) => succeed("pong"),
        "pid" => match lock::holder_pid(&install.data_dir).flatten() {
            Some(pid) => succeed(&pid.to_string()),
            None => Err(install.not_responding_message()),
        },
        "ping" => {
            Err(ctl::permission_error(&install.controlled_node()).unwrap_or_else(|| install.not_responding_message()))
        }
        "ctl" => run_ctl(install, rest),
        "check_conf" => check_conf(install),
        "convert" => convert::convert(install),
        "import-4.4" if install.environment.has_front_end() => fail(
            "With EMQX_COMPAT=5 the first start takes over the data directory. Remove that variable to import from EMQ X 4.4",
        ),
        "import-4.4" => import::import(install, rest),
        "import-mosquitto" if install.environment.has_front_end() => fail(
            "The import writes settings that EMQX_COMPAT=5 does not read. Remove that variable to import from Mosquitto",
        ),
        "import-mosquitto" => import_mosquitto::import(install, rest),
        "cert" => succeed(&cert(install, rest)?),
        "root_dir" => succeed(&install.root.display().to_string()),
        "init" if arguments::is_secure(rest) && install.environment.has_front_end() => {
            fail("emqx init --secure writes settings that EMQX_COMPAT=5 does not read. Remove that variable")
        }
        "init" if arguments::is_secure(rest) => init::secure::init(rest).map(|()| ExitCode::SUCCESS),
        "init" => succeed(&init::init(install, rest.first().map(String::as_str))?),
        "upgrade" | "downgrade" | "install" | "unpack" | "uninstall" if rest.is_empty() => {
            print(&format!("Missing version argument\nUsage: emqx {command} {{version}}"));
            Ok(ExitCode::FAILURE)
        }
        "upgrade" | "downgrade" | "install" | "unpack" | "uninstall" => {
            fail("There are no release packages: put the new program in the place of bin/emqx and restart the node")
        }
        "attach" | "remote_console" | "eval" | "rpc" | "rpcterms" if !ctl::ping(&install.controlled_node()) => {
            fail("Node is not running!")
        }
        "attach" | "remote_console" | "eval" | "rpc" | "rpcterms" | "escript" | "ertspath" => {
            fail(&format!("{command}: there is no Erlang virtual machine here; use emqx ctl"))
        }
        _ => fail_unknown_command(command),
    }
}

fn restart(install: &Installation) -> Outcome {
    // The running node is stopped only if a new start would accept the configuration.
    load_and_check_settings(install)?;
    match serve::stop(install) {
        Ok(()) => print(&format!("{PRODUCT} {VERSION} is stopped: ok")),
        Err(why) if lock::holder_pid(&install.data_dir).is_some() => return Err(why),
        Err(why) => warn(&why),
    }
    serve::start(install)
}

fn check_conf(install: &Installation) -> Outcome {
    let (settings, mut found) = load_and_check_settings(install)?;
    let without_test_files: Vec<String> =
        found.closed.extract_if(.., |line| lacks_test_certificate(&settings, line)).collect();
    let mut lines = vec![texts::conf_ok_message(&settings)];
    if let count @ 1.. = settings.layers.cluster.len() {
        let file = settings.node.data_dir.join(config::cluster_values::FILE);
        lines.push(format!("Values of the cluster win over the files: {count} in {}", file.display()));
    }
    lines.extend(found.login);
    lines.extend(security_lines(install, &settings));
    lines.extend(found.warnings.iter().map(|line| format!("WARNING: {line}")));
    lines.extend(texts::closed_listeners_message(&without_test_files).lines().map(|line| format!("WARNING: {line}")));
    lines.extend(texts::settings_without_effect(&settings, |key| !settings.values.is_as_shipped(key)));
    print(&lines.join("\n"));
    // The check also fails if the node would start, but without some of its listeners, pre-shared keys or rules.
    let missing = [
        vec![texts::closed_listeners_message(&found.closed)],
        found.skipped_keys,
        management::rule_engine::rules_file::check_definitions(&settings),
    ];
    let missing = missing.concat().join("\n");
    if missing.trim().is_empty() { Ok(ExitCode::SUCCESS) } else { Err(missing.trim().to_owned()) }
}

/// Returns the security findings for the files. Only a running node knows its stored passwords and rules.
fn security_lines(install: &Installation, settings: &Settings) -> Vec<String> {
    let Ok(mut report) = security::examine_files(settings) else { return Vec::new() };
    let is_running = ctl::security_report(&install.controlled_node()).map(|it| report.correct_by(it)).is_some();
    let line = |it: &security::Finding| format!("{}: {it}", if it.alarm.is_some() { "WARNING" } else { "SECURITY" });
    let note = "The node is not running, so the passwords and ACL rules that it has stored are not examined.";
    let has_records = settings.node.data_dir.join("store").exists();
    report.findings.iter().map(line).chain((has_records && !is_running).then(|| note.to_owned())).collect()
}

/// Returns whether the line about a closed listener names a missing file that the image of EMQX 5 brings. Its default listeners
/// use these files even if the operator has never heard of them.
fn lacks_test_certificate(settings: &Settings, line: &str) -> bool {
    let dirs = settings.certificate_dirs();
    let mut files = dirs.iter().flat_map(|dir| ["cert.pem", "key.pem", "cacert.pem"].map(|name| dir.join(name)));
    ::emqx5::is_on(settings) && files.any(|file| !file.exists() && line.contains(&*file.to_string_lossy()))
}

/// Loads the settings and checks the files that they name.
///
/// # Errors
/// All faults that would keep the node from starting.
fn load_and_check_settings(install: &Installation) -> Result<(Settings, StartCheckResults), String> {
    let settings = install.load_settings()?;
    let warnings = settings.warnings.clone();
    match crate::run::emqx5::check(&settings).and_then(|of_5| Ok((of_5, crate::run::check_start_files(&settings)?))) {
        Ok((of_5, found)) => {
            let of_5 = of_5.iter().map(|line| format!("{line} for EMQX 5, and the node does not apply that"));
            let warnings = [warnings, of_5.collect(), found.warnings].concat();
            Ok((settings, StartCheckResults { warnings, ..found }))
        }
        // Show the warnings too, because the cause may be a setting with a warning, such as a value in quotes.
        Err(why) => Err([warnings, vec![why], Vec::from_iter(settings.recovery_advice())].concat().join("\n")),
    }
}

fn run_ctl(install: &Installation, words: &[String]) -> Outcome {
    let (mut out, mut err) = (io::stdout().lock(), io::stderr().lock());
    let run = if install.environment.has_front_end() { admin::v5::run_command } else { ctl::run };
    Ok(ExitCode::from(run(words, &install.controlled_node(), &mut out, &mut err)))
}
