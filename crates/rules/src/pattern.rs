//! Regular expressions in the syntax of PCRE, on bytes.
//!
//! Existing rules use look-around and back-references, and a run must be able to stop a search when its budget ends. So this is
//! a small backtracking matcher that counts its steps.

mod class;
mod compile;
mod parse;
mod search;

use compile::Bytecode;
use search::Search;

use crate::fault::{Budget, Fault};

/// A compiled regular expression.
#[derive(Clone, Debug)]
pub(crate) struct Pattern {
    code: Bytecode,
    cost: usize,
}

impl Pattern {
    pub(crate) fn new(text: &[u8]) -> Result<Pattern, Fault> {
        let code = parse::parse(text).and_then(|tree| Bytecode::new(&tree));
        let code = code.map_err(|cause| Fault::new(format!("invalid regular expression: {cause}")))?;
        Ok(Pattern { cost: code.work + 20 * text.len(), code })
    }

    /// The cost of compiling the pattern, in budget steps.
    pub(crate) fn cost(&self) -> usize {
        self.cost
    }

    pub(crate) fn is_match(&self, text: &[u8], budget: &mut Budget) -> Result<bool, Fault> {
        Ok(Search::new(&self.code, text).next_match(budget)?.is_some())
    }

    /// Returns the groups of the first match, up to the last group that has matched.
    pub(crate) fn first_groups(&self, text: &[u8], budget: &mut Budget) -> Result<Vec<Vec<u8>>, Fault> {
        let mut search = Search::new(&self.code, text);
        if search.next_match(budget)?.is_none() {
            return Ok(Vec::new());
        }
        let last = (1..self.code.groups).rfind(|number| search.group(*number).is_some()).unwrap_or(0);
        let groups = (1..=last).map(|number| search.group(number).unwrap_or_default());
        budget.check_bytes(groups.clone().map(<[u8]>::len).sum())?;
        Ok(groups.map(<[u8]>::to_vec).collect())
    }

    pub(crate) fn replace_all(&self, text: &[u8], replacement: &[u8], budget: &mut Budget) -> Result<Vec<u8>, Fault> {
        let (mut search, mut out, mut copied) = (Search::new(&self.code, text), Vec::new(), 0);
        while let Some(found) = search.next_match(budget)? {
            out.extend_from_slice(&text[copied..found.start]);
            copied = found.end;
            budget.spend_steps(replacement.len())?;
            let mut rest = replacement;
            while !rest.is_empty() {
                let piece;
                (piece, rest) = next_replacement_piece(rest, &search)
                    .ok_or_else(|| Fault::new("the new text has an invalid `\\g`"))?;
                budget.check_bytes(out.len() + piece.len())?;
                out.extend_from_slice(piece);
            }
        }
        out.extend_from_slice(&text[copied..]);
        Ok(out)
    }
}

/// Returns the bytes for the first character or reference of a replacement, and the rest of the replacement.
fn next_replacement_piece<'t>(replacement: &'t [u8], search: &Search<'t>) -> Option<(&'t [u8], &'t [u8])> {
    let (group, rest) = match replacement {
        [b'&', rest @ ..] => (0, rest),
        [b'\\', b'g', b'{', rest @ ..] => {
            parse::parse_leading_number(rest).and_then(|(group, rest)| Some((group, rest.strip_prefix(b"}")?)))?
        }
        [b'\\', b'g', rest @ ..] => parse::parse_leading_number(rest)?,
        [b'\\', b'1'..=b'9', ..] => parse::parse_leading_number(&replacement[1..])?,
        [b'\\', _, ..] => return replacement[1..].split_at_checked(1),
        _ => return replacement.split_at_checked(1),
    };
    Some((search.group(group).unwrap_or_default(), rest))
}
