//! Texts of `bin/emqx` that are longer than a line, and those about settings.

use std::collections::BTreeMap;
use std::path::Path;

use super::arguments::NO_ARGUMENTS;
use config::{Effect, Settings};
use platform::product::{PRODUCT, VERSION};

/// The help for a command: its syntax, a line for the list of commands, and further text for `emqx COMMAND --help`.
struct CommandHelp {
    words: &'static str,
    about: &'static str,
    more: &'static str,
}

const START_VARIABLES: &str = "EMQX_NODE_NAME, EMQX_NODE_COOKIE and EMQX_… (such as EMQX_LISTENER__TCP__EXTERNAL for \
     listener.tcp.external) replace settings.";

/// Commands of EMQ X 4.4 that the usage leaves out.
pub(super) const UNLISTED: [&str; 13] = [
    "reboot",
    "upgrade",
    "downgrade",
    "install",
    "unpack",
    "uninstall",
    "attach",
    "remote_console",
    "eval",
    "rpc",
    "rpcterms",
    "escript",
    "ertspath",
];

const COMMANDS: &[CommandHelp] = &[
    CommandHelp {
        words: "start",
        about: "start the node in the background; returns when it serves",
        more: "It fails if the node does not serve within WAIT_FOR_ERLANG seconds (150).",
    },
    CommandHelp {
        words: "stop",
        about: "stop the node",
        more: "In a cluster its clients and sessions first move to the other nodes, within node.stop_timeout.\nIt waits until the process has ended, at most EMQX_WAIT_FOR_STOP seconds (120 more than that setting).",
    },
    CommandHelp {
        words: "restart",
        about: "stop it and start it again",
        more: "The node keeps running if its configuration has become invalid.",
    },
    CommandHelp { words: "console", about: "run the node in this terminal", more: "" },
    CommandHelp {
        words: "foreground",
        about: "the same, for containers and service managers",
        more: "It logs to the console unless log.to is set by EMQX_LOG__TO, and tells systemd when the node serves.",
    },
    CommandHelp { words: "ping", about: "say pong if the node answers", more: "" },
    CommandHelp { words: "pid", about: "print the process id of the node", more: "" },
    CommandHelp { words: "ctl", about: "administer the node, as bin/emqx_ctl does: emqx ctl help", more: "" },
    CommandHelp {
        words: "check_conf",
        about: "check etc/emqx.conf and etc/plugins/*.conf, and say which settings have no effect",
        more: "With EMQX_COMPAT=5 it checks the files and variables of EMQX 5. check_config is the same command.",
    },
    CommandHelp {
        words: "convert",
        about: "print the configuration of EMQX 5 as one etc/emqx.conf for a node without EMQX_COMPAT",
        more: "The output has secrets in clear text. Write it to a new file, as etc/emqx.conf is among the inputs.",
    },
    CommandHelp {
        words: "import-4.4",
        about: "report what can be taken over from EMQ X 4.4, and take it over with --yes",
        more: "Arguments: [--yes] [--json] [ETC DATA] [EXPORT.json]. ETC and DATA are the directories of EMQ X, such as /etc/emqx and \
               /var/lib/emqx. Without them it is assumed that this program has replaced EMQ X in place. EXPORT.json is a file of \
               `emqx_ctl data export`, which adds what the database lacks. The old files are never changed. The exit status is 0 \
               if the node can start with all its listeners.",
    },
    CommandHelp {
        words: "import-mosquitto",
        about: "report what can be taken over from Mosquitto, and take it over with --yes",
        more: "Arguments: [--yes] [--json] [--from-version 1.6|2.0|2.1] PATH/mosquitto.conf. The version is that of the Mosquitto \
               that ran last. Mosquitto and this node must be stopped, and the node must have no \
               data. The files of Mosquitto are never changed. The exit status is 0 if the import is done, or without --yes if \
               it is possible once Mosquitto has stopped.",
    },
    CommandHelp {
        words: "init [DIR]",
        about: "write the built-in configuration to etc, or make DIR another installation; with --secure, a closed cluster",
        more: "A program without the directory etc uses the configuration that is built in. With DIR the program is copied too, and \
               DIR/bin/emqx runs another node. Files that exist are kept.

emqx init --secure DIR --hosts a,b,c [OPTIONS]

Writes an installation DIR/HOST for each host, with random secrets, TLS, no anonymous clients and an ACL. It prints the secrets once.
A later run keeps the installations that exist, and adds those of new hosts.

  --hosts a,b,c               host names or IP addresses. 127.0.0.1,127.0.0.2,127.0.0.3 run on one machine
  --renew                     renew the certificates of these hosts, or of all. The old files stay as NAME.old1 and so on
  --names a,b                 further names in each new certificate, such as that of a load balancer. Earlier names stay
  --drop-names a,b            leave these names out of new certificates
  --drop-hosts a,b            forget lost hosts, so that new ones do not wait for them
  --ipv6                      listen on IPv6 too; automatic for a host that is an IPv6 address
  --rsa                       make RSA keys, for devices without elliptic curves. It holds for later runs too
  --cert FILE --key FILE      show this certificate to clients. {host} in a path stands for each host
  --cacert FILE               use it between the nodes too, and trust this CA instead of a new private one
  --cacert FILE --cakey FILE  sign the certificates with this CA. Its key is not copied",
    },
    CommandHelp {
        words: "cert",
        about: "issue or revoke certificates of clients, or renew the test certificates",
        more: "emqx cert issue DIR [NAME...] [OPTIONS]

Writes DIR/clients/NAME.pem and NAME.key for each name. The first run makes the CA of the clients, and prints the settings that it needs.
DIR is that of `emqx init --secure`, or a new directory.

  --names FILE                further names, one in each line
  --csr FILE                  sign the request of one device, which keeps its key. Without NAME, its common name counts
  --days N                    their validity, or an age such as 2y; 730 without this option
  --renew                     also for names that have a certificate. The old files stay as NAME.pem.old1 and so on
  --rsa                       make RSA keys
  --cacert FILE --cakey FILE  sign with this CA instead

emqx cert revoke FILE

Bans the key of that certificate in the running cluster, and ends its connections. The session stays for the next certificate.

emqx cert renew-test [--rsa]

Replaces the test certificates that the first start has made, and keeps the old files. With --rsa they have RSA keys from then on.",
    },
    CommandHelp { words: "root_dir", about: "print the directory of the installation", more: "" },
    CommandHelp { words: "versions", about: "print the version and the commit", more: "" },
    CommandHelp { words: "help", about: "print this text; emqx COMMAND --help says more", more: "" },
];

/// The text of `emqx` without a command.
pub(super) fn usage() -> String {
    let mut text = format!("{PRODUCT} {VERSION}\nUsage: emqx COMMAND [ARGUMENTS]\n\n");
    for CommandHelp { words, about, .. } in COMMANDS {
        text.push_str(&format!("  {words:<17} {about}\n"));
    }
    text
}

/// True if `emqx` has this command.
pub(super) fn is_command(word: &str) -> bool {
    help(word).is_some() || UNLISTED.contains(&word) || word == "check_config"
}

/// The message for a command that does not exist.
pub(super) fn unknown_command_message(command: &str) -> String {
    let commands = COMMANDS.iter().filter_map(|help| help.words.split(' ').next());
    let hint = match command {
        option if option.starts_with('-') => format!(" {NO_ARGUMENTS}"),
        "status" => " Did you mean `emqx ctl status`?".to_owned(),
        _ => config::nearest_word(command, commands).map(|word| format!(" Did you mean `{word}`?")).unwrap_or_default(),
    };
    format!("Unknown command `{}`.{hint}", command.split('=').next().unwrap_or_default())
}

/// The text of `emqx COMMAND --help`; `None` if there is no such command.
pub(super) fn help(command: &str) -> Option<String> {
    let named = |help: &&CommandHelp| help.words.split(' ').next() == Some(command);
    let CommandHelp { words, about, more } = COMMANDS.iter().find(named)?;
    let mut text = format!("Usage: emqx {words}\n\n{}{}.\n", about[..1].to_uppercase(), &about[1..]);
    let variables = ["start", "restart", "console", "foreground"].contains(&command).then_some(START_VARIABLES);
    for line in [*more].into_iter().chain(variables).filter(|line| !line.is_empty()) {
        text.push_str(&format!("{line}\n"));
    }
    Some(text)
}

/// The lines that tell where the node keeps its files. They are printed after a start with the built-in configuration.
pub(super) fn file_locations(settings: &Settings) -> String {
    format!(
        "Data: {}\nLog: {}\nConfiguration: built in; `emqx init` writes it to {}",
        settings.node.data_dir.display(),
        settings.log.dir.display(),
        settings.root.join("etc").display()
    )
}

/// The warning about a low limit of open files; `None` if the limit is high enough.
pub fn ulimit_warning(files_max: u64) -> Option<String> {
    (files_max < 1024).then(|| format!("!!!! WARNING: ulimit -n is {files_max}; 1024 is the recommended minimum."))
}

/// The message after a start that takes too long.
pub(super) fn start_timeout_message(seconds: u64, log_dir: &Path) -> String {
    format!(
        "{PRODUCT} {VERSION} failed to start within {seconds} seconds,\n\
         see the output of 'emqx console' for more information.\n\
         If you want to increase the startup timeout, set the environment variable WAIT_FOR_ERLANG.\n\
         The log is in {}.",
        log_dir.display()
    )
}

/// The message `etc/emqx.conf is ok`, which also lists the included files.
pub(super) fn conf_ok_message(settings: &Settings) -> String {
    let included = settings.files.get(1..).unwrap_or_default();
    let include = if included.is_empty() { String::new() } else { format!("(include {})", included.join(" ")) };
    format!("{}{include} is ok", settings.root.join("etc/emqx.conf").display())
}

/// The message about listeners that stay closed, with a line for each listener.
pub(super) fn closed_listeners_message(listeners: &[String]) -> String {
    let lines = listeners.iter().map(|why| format!("The node starts without this listener: {why}"));
    lines.collect::<Vec<_>>().join("\n")
}

/// Lists the settings without effect that `is_wanted` selects, in a line for each reason. A further line has the modules and
/// plugins that are switched on but do not exist here.
pub fn settings_without_effect(settings: &Settings, is_wanted: impl Fn(&str) -> bool) -> Vec<String> {
    let mut lines = Vec::new();
    if !settings.modules.absent.is_empty() {
        let absent = settings.modules.absent.join(", ");
        lines.push(format!("Switched on, but not there: {absent}. What they did is not done."));
    }
    if settings.modules.plugins.is_on("emqx_exproto") {
        lines.push(format!("{}.", config::EXPROTO_REFUSAL));
    }
    let mut translated: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    for (why, key) in settings.layers.translated.iter().flat_map(|translated| &translated.ignored) {
        translated.entry(why).or_default().push(key);
    }
    lines.extend(translated.iter().map(|(why, keys)| format!("No effect here: {}: {why}.", keys.join(", "))));
    for (effect, keys) in settings.values.without_effect() {
        let keys: Vec<&str> = keys.into_iter().filter(|key| is_wanted(key)).collect();
        if keys.is_empty() {
            continue;
        }
        let keys = keys.join(", ");
        match effect {
            Effect::Works => {}
            Effect::NoEffect(why) => lines.push(format!("No effect here: {keys}: {why}.")),
            Effect::Later(why) => lines.push(format!("Not yet in effect: {keys}: {why}.")),
        }
    }
    lines
}
