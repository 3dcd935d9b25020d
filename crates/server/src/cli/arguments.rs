//! Checks the arguments of a command. Unknown ones are refused, as one could name a file with access restrictions.

/// The advice for a command that was given an argument although it takes none.
pub(super) const NO_ARGUMENTS: &str = "A node takes its settings from etc/emqx.conf of its installation (`emqx root_dir`) and from \
     EMQX_… variables. `emqx init DIR` makes another installation.";

/// Commands without arguments.
const PLAIN: [&str; 12] = [
    "start",
    "stop",
    "restart",
    "reboot",
    "console",
    "foreground",
    "ping",
    "pid",
    "check_conf",
    "convert",
    "root_dir",
    "versions",
];
/// Flags that service files for EMQ X pass to the Erlang virtual machine. They change no setting.
const ERLANG_FLAGS: [&str; 4] = ["-noshell", "-noinput", "-detached", "--"];

/// Checks the arguments of a command. Returns a warning if the command runs but ignores some of them.
///
/// # Errors
/// The text for standard error. The command must not run.
pub(super) fn check(command: &str, words: &[String]) -> Result<Option<String>, String> {
    if command == "init" && is_secure(words) {
        return Ok(None);
    }
    // Empty arguments are ignored, because a script may pass a variable that is empty.
    let words: Vec<&str> = words.iter().map(String::as_str).filter(|word| !word.is_empty()).collect();
    if command == "init" && (words.len() > 1 || words.iter().any(|word| word.starts_with('-'))) {
        return Err("emqx init takes one directory, and options only with --secure. Nothing was done.".to_owned());
    }
    if words.is_empty() || !PLAIN.contains(&command) {
        return Ok(None);
    }
    // The error shows only the first unknown argument, without a value after `=`, because the rest may contain secrets.
    let Some(word) = words.iter().find(|word| !ERLANG_FLAGS.contains(word)) else {
        return Ok(Some(format!(
            "WARNING: there is no Erlang virtual machine here, so {} has no effect",
            words.join(" ")
        )));
    };
    let name = word.split('=').next().unwrap_or_default();
    Err(format!("emqx {command} takes no arguments, but got `{name}`. Nothing was done.\n{NO_ARGUMENTS}"))
}

/// Returns whether these arguments of `init` ask for secure installations. That command checks its options itself.
pub(super) fn is_secure(words: &[String]) -> bool {
    words.iter().any(|word| word == "--secure")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outcome(line: &str) -> Result<Option<String>, String> {
        let words: Vec<String> = line.split(' ').map(str::to_owned).collect();
        check(&words[0], &words[1..])
    }

    #[test]
    fn a_word_is_used_refused_or_named_in_a_warning() {
        for command in PLAIN {
            assert_eq!(outcome(command), Ok(None));
            assert_eq!(outcome(&format!("{command} ")), Ok(None));
            assert!(outcome(&format!("{command} -c my.conf")).unwrap_err().contains("got `-c`"));
            assert!(outcome(&format!("{command} -noshell")).unwrap().unwrap().contains("-noshell has no effect"));
        }
        assert!(!outcome("start --cookie=s3cret").unwrap_err().contains("s3cret"));
        assert!(["init a b", "init --force"].iter().all(|line| outcome(line).is_err()));
        assert!(["init", "init a", "ctl a b", "import-4.4 --yes"].iter().all(|line| outcome(line) == Ok(None)));
    }
}
