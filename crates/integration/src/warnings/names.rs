//! Suggests the known name that a user probably meant by an unknown name.

/// The words between an unknown name and a known one that is similar.
pub const MISSPELT: &str = "is unknown, and has no effect; did you mean";
/// Longer names are cut off in a warning.
const NAME_CHARACTERS_MAX: usize = 80;

/// Groups of parameter names that mean the same thing in different sinks, or in EMQX 5.
const SYNONYMS: &[&[&str]] = &[
    &["user", "username", "login"],
    &["password", "key", "token"],
    &["server", "servers", "address", "host", "url", "bootstrap_hosts"],
    &["body", "payload", "payload_tmpl", "payload_template", "template"],
    &["ssl", "tls", "https_enabled"],
    &["topic", "target_topic", "forward_topic"],
    &["timeout", "request_timeout"],
];

/// Returns the warning for an unknown parameter name, with a suggestion from `known` if one is similar.
pub fn unknown_name_warning(name: &str, known: &[&str]) -> String {
    let name = shorten_name(name);
    match most_similar_name(&name, known) {
        Some(other) => format!("`{name}` {MISSPELT} `{other}`?"),
        None => format!("`{name}` is unknown, and has no effect"),
    }
}

pub(super) fn most_similar_name<'a>(name: &str, known: &[&'a str]) -> Option<&'a str> {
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
        // Also compares the sorted letters, because in a short word two swapped letters exceed the allowed edit distance.
        .or_else(|| known().find(|word| sorted_bytes(word) == sorted_bytes(&name)))
        .or_else(|| known().find(|word| word.rsplit('.').next() == name.rsplit('.').next()))
        .or_else(|| known().find(|word| has_part(word, &name) || has_part(&name, word)))
}

fn sorted_bytes(word: &str) -> Vec<u8> {
    let mut bytes = word.as_bytes().to_vec();
    bytes.sort_unstable();
    bytes
}

/// Truncates a name and replaces its control characters, so that it fits into one line.
pub(crate) fn shorten_name(name: &str) -> String {
    name.chars().take(NAME_CHARACTERS_MAX).map(|it| if it.is_control() { ' ' } else { it }).collect()
}
