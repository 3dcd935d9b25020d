//! The program under the name `flockmq`: the commands of `emqx`, `run`, and the administration commands of `admin`.

use std::io::{self, BufRead, BufReader};
use std::os::fd::OwnedFd;

use admin::ctl::flockmq::{self, SERVER_VARIABLE};
use config::Settings;
use node::ready::StartupReporter;
use platform::product::{PRODUCT, VERSION};

use super::output::{Outcome, print, succeed, warn};
use super::{Installation, RunNodeFn, import_mosquitto, is_help, is_revocation, run_node_command, serve, texts, user};

const RUN_HELP: &str = "Usage: flockmq run

Runs a node in this terminal, until Ctrl-C.
Inside an installation or the image, their settings count. Otherwise the node listens on loopback only, and keeps its data in
~/.local/share/emqx, or below XDG_DATA_HOME. The other commands find it there.
`flockmq conf set` and variables such as EMQX_LISTENER__TCP__EXTERNAL=0.0.0.0:1883 change its settings.";

const COMPLETIONS_HELP: &str = "Usage: flockmq completions bash|zsh|fish

Prints the script by which a shell completes the commands. The packages install it. Otherwise add a line to your shell's start:
  source <(flockmq completions bash)";

/// Each script asks the hidden command `__complete` for the words that may follow.
const COMPLETIONS: [(&str, &str); 3] = [
    (
        "bash",
        r#"_flockmq() {
	local unwanted='-*'
	[[ $2 != -* ]] || unwanted=
	mapfile -t COMPREPLY < <(compgen -W "$("$1" __complete "${COMP_WORDS[@]:1:COMP_CWORD-1}")" -X "$unwanted" -- "$2")
}
complete -o default -F _flockmq flockmq"#,
    ),
    (
        "zsh",
        r#"#compdef flockmq
_flockmq() {
	local -a next=(${(f)"$(${words[1]} __complete "${(@)words[2,CURRENT-1]}")"})
	[[ $PREFIX == -* ]] || next=(${next:#-*})
	compadd -a next || _files
}
_flockmq_register() {
	(( $+functions[compdef] )) || { autoload -Uz compinit && compinit -i; }
	compdef _flockmq flockmq
	precmd_functions=(${precmd_functions:#_flockmq_register})
}
# A later compinit forgets all completions, so the first prompt registers this one again.
if [[ $funcstack[1] == _flockmq ]]; then _flockmq; else _flockmq_register; precmd_functions+=(_flockmq_register); fi"#,
    ),
    (
        "fish",
        r#"complete -c flockmq -a '(flockmq __complete (commandline -opc)[2..] | string match -v -- "-*")'
complete -c flockmq -n 'string match -q -- "-*" (commandline -ct)' -a '(flockmq __complete (commandline -opc)[2..])'"#,
    ),
];

pub(super) fn main(install: &Installation, node: RunNodeFn, commit: &str, words: &[String]) -> Outcome {
    let is_version_5 = install.environment.has_front_end();
    match Vec::from_iter(words.iter().map(String::as_str))[..] {
        [word, group, ..] if is_help(word) && !is_help(group) => {
            let subject = if texts::is_command(group) { &words[1..2] } else { &words[1..] };
            main(install, node, commit, &[subject, &["--help".to_owned()]].concat())
        }
        ["run"] => run(install, node),
        ["run", word] if is_help(word) => succeed(RUN_HELP),
        ["run", ..] => Err(format!("flockmq run takes no arguments.\n\n{RUN_HELP}")),
        ["completions", word] if is_help(word) => succeed(COMPLETIONS_HELP),
        ["completions", ref shell @ ..] => match COMPLETIONS.iter().find(|(name, _)| shell == [*name]) {
            Some((_, script)) => succeed(script),
            None => Err(COMPLETIONS_HELP.to_owned()),
        },
        ["__complete", "completions"] => succeed(&COMPLETIONS.map(|(shell, _)| shell).join("\n")),
        ["__complete", ..] => succeed(&flockmq::complete(&words[1..], is_version_5).join("\n")),
        ["ctl", ..] => main(install, node, commit, &words[1..]),
        ["stop" | "restart" | "reboot" | "ping" | "pid"] if std::env::var_os(SERVER_VARIABLE).is_some() => {
            Err("This command acts only on the node of this machine, but FLOCKMQ_SERVER names another one. Unset it."
                .into())
        }
        [first, ..] if (texts::is_command(first) && !is_revocation(words)) || first == serve::SERVE => {
            run_node_command(install, node, commit, words)
        }
        _ => {
            let (mut out, mut err) = (io::stdout().lock(), io::stderr());
            Ok(flockmq::run(words, &install.controlled_node(), is_version_5, &mut out, &mut err).into())
        }
    }
}

fn run(install: &Installation, node: RunNodeFn) -> Outcome {
    import_mosquitto::markers::check_start(install)?;
    user::become_previous_user(&install.data_dir);
    let (outcome, waiter) = io::pipe().map_err(|_| "This process cannot open a pipe")?;
    let own = install.clone();
    std::thread::spawn(move || {
        // The start prints its failure itself.
        for line in BufReader::new(outcome).lines().map_while(Result::ok).take_while(|it| !it.starts_with("failed: ")) {
            match (line == "ready").then(|| own.load_settings()) {
                Some(settings) => settings.iter().for_each(|settings| print(&summary(settings))),
                None => warn(&line),
            }
        }
    });
    serve::run_in_foreground(install, node, StartupReporter::to_pipe(OwnedFd::from(waiter).into()))
}

fn summary(settings: &Settings) -> String {
    let mut lines = Vec::from_iter(settings.listeners.iter().map(|it| (it.full_name(), it.address.to_string())));
    for listener in &settings.management.listeners {
        let (scheme, _) = listener.name.split_once(':').unwrap_or_default();
        let (address, title) = (listener.address, if listener.for_users { "Dashboard" } else { "HTTP API" });
        let host =
            if address.ip().is_unspecified() { format!("localhost:{}", address.port()) } else { address.to_string() };
        lines.push((title.to_owned(), format!("{scheme}://{host}")));
    }
    if let Some(password) = management::access::first_password::read_first_password(&settings.node.data_dir) {
        lines.push(("Dashboard user".to_owned(), settings.management.first_user.name.clone()));
        lines.push(("Dashboard password".to_owned(), password));
    }
    lines.push(("Data".to_owned(), settings.node.data_dir.display().to_string()));
    let lines = String::from_iter(lines.iter().map(|(title, text)| format!("  {title:<19}{text}\n")));
    format!(
        "\n{PRODUCT} {VERSION} is running as {}.\n\n{lines}\nCtrl-C stops it. `flockmq --help` lists the commands.",
        settings.node.name
    )
}
