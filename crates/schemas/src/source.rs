//! Scans the text of a `.proto` file without parsing it.

/// The compiler recurses on brackets and on the parts of a name.
pub(crate) const NESTING_MAX: usize = 64;

#[derive(Clone, Copy, PartialEq)]
enum Piece {
    Comment,
    Quoted,
    /// One byte outside of the others.
    Plain,
}

/// Returns the source with spaces in place of its comments, which may have any encoding. Lines and columns stay.
pub fn without_comments(source: &[u8]) -> Vec<u8> {
    let blank = |piece, byte| if piece == Piece::Comment && byte != b'\n' { b' ' } else { byte };
    pieces(source).flat_map(|(piece, bytes)| bytes.iter().map(move |byte| blank(piece, *byte))).collect()
}

/// The size of a source without its comments and its white space.
pub(crate) fn code_bytes(source: &str) -> usize {
    let code = pieces(source.as_bytes()).filter(|(piece, _)| *piece != Piece::Comment);
    code.map(|(_, bytes)| bytes.trim_ascii().len()).sum()
}

pub(crate) fn line_with_deep_nesting(source: &str) -> Option<usize> {
    let (mut line, mut brackets, mut dots) = (1, 0_usize, 0);
    for (_, bytes) in pieces(source.as_bytes()) {
        match bytes {
            b"{" | b"<" | b"[" => brackets += 1,
            b"}" | b">" | b"]" => brackets = brackets.saturating_sub(1),
            b"." => dots += 1,
            b";" | b"," | b":" => dots = 0,
            _ => line += bytes.iter().filter(|byte| **byte == b'\n').count(),
        }
        if brackets.max(dots) > NESTING_MAX {
            return Some(line);
        }
    }
    None
}

fn pieces(mut rest: &[u8]) -> impl Iterator<Item = (Piece, &[u8])> {
    std::iter::from_fn(move || {
        let (piece, len) = match rest {
            [] => return None,
            [b'/', b'*', inner @ ..] => {
                (Piece::Comment, inner.windows(2).position(|it| it == b"*/").map_or(rest.len(), |at| at + 4))
            }
            [b'/', b'/', ..] | [b'#', ..] => (Piece::Comment, rest.iter().take_while(|it| **it != b'\n').count()),
            [quote @ (b'"' | b'\''), ..] => {
                let mut len = 1;
                while rest.get(len).is_some_and(|it| it != quote && *it != b'\n') {
                    len += 1 + usize::from(rest[len] == b'\\');
                }
                (Piece::Quoted, rest.len().min(len + 1))
            }
            _ => (Piece::Plain, 1),
        };
        rest.split_off(..len).map(|bytes| (piece, bytes))
    })
}
