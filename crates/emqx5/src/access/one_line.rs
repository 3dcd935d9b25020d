//! Writes queries and ACL rules in one line, as our settings have them.

/// Replaces each line end, with the blanks around it, by one blank. A comment ends with its line, so it is left out.
/// `comments` are the marks that begin one outside of quotes.
pub(super) fn fold(text: &str, comments: &[&str], has_escapes: bool) -> String {
    let (mut lines, mut quote) = (Vec::new(), None);
    for line in text.lines() {
        let (mut end, mut is_escaped) = (line.len(), false);
        for (at, letter) in line.char_indices() {
            match quote {
                Some(_) if std::mem::take(&mut is_escaped) => {}
                Some(_) if letter == '\\' && has_escapes => is_escaped = true,
                Some(open) if letter == open => quote = None,
                None if matches!(letter, '\'' | '"' | '`') => quote = Some(letter),
                None if comments.iter().any(|mark| line[at..].starts_with(mark)) => {
                    end = at;
                    break;
                }
                _ => {}
            }
        }
        lines.extend(Some(line[..end].trim()).filter(|line| !line.is_empty()));
    }
    lines.join(" ").replace('\t', " ")
}
