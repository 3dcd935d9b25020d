//! Functions that select byte ranges from the slices of a vectored write.

use std::io::IoSlice;
use std::ops::Range;

pub fn total_length(pieces: &[IoSlice<'_>]) -> usize {
    pieces.iter().map(|piece| piece.len()).sum()
}

/// Returns the non-empty parts of `pieces` that lie in a byte range.
pub fn slices_in_range<'a>(pieces: &'a [IoSlice<'_>], mut range: Range<usize>) -> impl Iterator<Item = &'a [u8]> {
    pieces.iter().filter_map(move |piece| {
        let part = piece.get(range.start..range.end.min(piece.len()));
        range = range.start.saturating_sub(piece.len())..range.end.saturating_sub(piece.len());
        part.filter(|part| !part.is_empty())
    })
}

#[inline]
pub fn append(pieces: &[IoSlice<'_>], range: Range<usize>, to: &mut Vec<u8>) {
    to.reserve(range.len());
    slices_in_range(pieces, range).for_each(|part| to.extend_from_slice(part));
}

/// Returns a range as one slice. It is copied into `scratch` only if it spans several pieces.
#[inline]
pub fn contiguous_range<'a>(pieces: &'a [IoSlice<'_>], range: Range<usize>, scratch: &'a mut Vec<u8>) -> &'a [u8] {
    if let Some(whole) = slices_in_range(pieces, range.clone()).next().filter(|part| part.len() == range.len()) {
        return whole;
    }
    scratch.clear();
    append(pieces, range, scratch);
    scratch
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_range_across_pieces_is_copied() {
        let pieces = ["abc", "", "defg"].map(|text| IoSlice::new(text.as_bytes()));
        for (start, end) in (0..=7).flat_map(|start| (start..=7).map(move |end| (start, end))) {
            let mut scratch = Vec::new();
            assert_eq!(contiguous_range(&pieces, start..end, &mut scratch), &b"abcdefg"[start..end]);
            assert_eq!(scratch.is_empty(), end <= 3 || start >= 3, "{start}..{end}");
        }
    }
}
