//! Finds the name that the author of an unknown one has probably meant.

/// Longer names are cut off in a warning.
const NAME_CHARACTERS_MAX: usize = 80;

/// The words that different sinks, and EMQX 5, have for one thing.
const SYNONYMS: &[&[&str]] = &[
    &["user", "username", "login"],
    &["password", "key", "token"],
    &["server", "servers", "address", "host", "url", "bootstrap_hosts"],
    &["body", "payload", "payload_tmpl", "payload_template", "template"],
    &["ssl", "tls", "https_enabled"],
    &["topic", "target_topic", "forward_topic"],
    &["timeout", "request_timeout"],
];

/// The warning about a name that is not among the known ones.
pub fn unknown(name: &str, known: &[&str]) -> String {
    let name = short(name);
    match nearest(&name, known) {
        Some(other) => format!("`{name}` is unknown, and has no effect; did you mean `{other}`?"),
        None => format!("`{name}` is unknown, and has no effect"),
    }
}

pub(super) fn nearest<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
    let typed = name.trim().trim_start_matches('.');
    let name = typed.to_lowercase();
    let known = || known.iter().copied();
    let synonym = || {
        let group = SYNONYMS.iter().find(|group| group.contains(&&*name))?;
        known().find(|word| group.contains(word))
    };
    let has_part = |whole: &str, part: &str| whole.split(['_', '.']).any(|word| word == part);
    known()
        .find(|word| word.eq_ignore_ascii_case(&name))
        .or_else(synonym)
        .or_else(|| config::nearest_word(&name, known()).or_else(|| config::nearest_word(typed, known())))
        // Two swapped letters are too many edits for a short word.
        .or_else(|| known().find(|word| sorted(word) == sorted(&name)))
        .or_else(|| known().find(|word| word.rsplit('.').next() == name.rsplit('.').next()))
        .or_else(|| known().find(|word| has_part(word, &name) || has_part(&name, word)))
}

fn sorted(word: &str) -> Vec<u8> {
    let mut bytes = word.as_bytes().to_vec();
    bytes.sort_unstable();
    bytes
}

/// Returns a name that fits into one line.
pub(crate) fn short(name: &str) -> String {
    name.chars().take(NAME_CHARACTERS_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
}
