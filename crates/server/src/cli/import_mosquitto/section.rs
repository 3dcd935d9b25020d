//! The edit that an import makes in a file of settings: it comments out the lines that it replaces, and appends a section with its
//! own. The edit can be undone, so that a rehearsal can be followed by the real import.

use sha1::{Digest, Sha1};

const REPLACED: &str = "#replaced# ";
const BEGIN: &str = "## Imported from Mosquitto. These lines replace those that begin with #replaced#.\n";
/// The beginning of the last line of a section. The checksum of the section follows.
const END: &str = "## End of the import ";

/// Returns the key of a line of settings. For other lines the result is no key.
pub(super) fn key_of(line: &str) -> &str {
    line.split('=').next().unwrap_or_default().trim()
}

pub(super) fn checksum(bytes: &[u8]) -> String {
    auth::passwords::hex(&Sha1::digest(bytes))
}

/// Comments out the lines whose keys are replaced, and appends the section.
pub(super) fn apply(text: &str, is_replaced: impl Fn(&str) -> bool, section: &str) -> String {
    let mark = |line: &str| if is_replaced(key_of(line)) { REPLACED } else { "" };
    let edited: String = text.lines().flat_map(|line| [mark(line), line, "\n"]).collect();
    if section.is_empty() && !edited.contains(REPLACED) {
        return text.to_owned();
    }
    format!("{edited}\n{BEGIN}{section}{END}{}\n", checksum(section.as_bytes()))
}

/// Returns the text without the edit of an earlier import, and the section of that import. Returns `None` if somebody has
/// changed the section.
pub(super) fn undo(text: &str) -> Option<(String, &str)> {
    let Some((before, rest)) = text.split_once(BEGIN) else { return Some((text.to_owned(), "")) };
    let (section, rest) = rest.split_once(END)?;
    let after = rest.strip_prefix(&checksum(section.as_bytes()))?;
    let before = before.strip_suffix('\n').unwrap_or(before);
    let restored = before.lines().flat_map(|line| [line.strip_prefix(REPLACED).unwrap_or(line), "\n"]);
    Some((restored.chain([after.strip_prefix('\n').unwrap_or(after)]).collect(), section))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_edit_can_be_undone_unless_its_section_has_changed() {
        let text = "## a = 0\n a = 1\nb = 2\n";
        let edited = apply(text, |key| key == "a", "a = 3\n");
        assert!(edited.starts_with("## a = 0\n#replaced#  a = 1\nb = 2\n\n## Imported"), "{edited}");
        assert_eq!(undo(&edited), Some((text.to_owned(), "a = 3\n")));
        assert_eq!(undo(&format!("{edited}c = 4\n")).unwrap().0, format!("{text}c = 4\n"));
        assert_eq!(undo(&edited.replace("a = 3", "a = 4")), None);
        assert_eq!(apply("b = 2", |key| key == "a", ""), "b = 2");
    }
}
