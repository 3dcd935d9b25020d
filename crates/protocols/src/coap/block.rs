//! Block-wise transfer (RFC 7959): cutting a body into blocks, and joining them within a limit.
#![deny(clippy::indexing_slicing)]

use super::code;

/// The value of a Block1 or Block2 option. The type in `coap-lite` is not used, as it supports only blocks up to 4,095.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Block {
    /// The block number, counted from 0 in blocks of this size.
    pub number: u32,
    /// Another block follows.
    pub more: bool,
    /// The size exponent (SZX): from 0 for 16 bytes to 6 for 1,024 bytes.
    pub exponent: u8,
}

impl Block {
    /// The first block of the largest size.
    pub const FIRST: Block = Block { number: 0, more: false, exponent: 6 };

    pub(super) fn decode(value: u32) -> Option<Block> {
        let exponent = (value & 7) as u8;
        (exponent < 7).then_some(Block { number: value >> 4, more: value & 8 != 0, exponent })
    }

    pub(super) fn encode(self) -> u32 {
        (self.number << 4) | (u32::from(self.more) << 3) | u32::from(self.exponent)
    }

    /// The size of a full block in bytes.
    pub fn size(self) -> usize {
        16 << self.exponent
    }

    /// The position of the block in the body.
    pub fn offset(self) -> usize {
        self.number as usize * self.size()
    }

    /// The block after this one.
    pub fn next(self) -> Block {
        self.next_with_exponent(self.exponent)
    }

    /// The block after this one, in the size that the peer asks for if that is smaller (§2.5).
    pub fn next_with_exponent(self, exponent: u8) -> Block {
        let exponent = exponent.min(self.exponent);
        Block { number: (self.number + 1) << (self.exponent - exponent), more: false, exponent }
    }

    /// Returns this block with `more` set correctly, and its part of the body; `None` if the block is beyond the end.
    pub fn slice_body(self, body: &[u8]) -> Option<(Block, &[u8])> {
        let rest = body.get(self.offset()..).filter(|rest| !rest.is_empty() || self.number == 0)?;
        Some((Block { more: rest.len() > self.size(), ..self }, rest.get(..self.size()).unwrap_or(rest)))
    }
}

/// Reassembles a body from blocks that arrive in order.
#[derive(Debug, Default)]
pub struct BlockAssembly {
    body: Vec<u8>,
}

impl BlockAssembly {
    /// Adds a block, and returns the body after the last one. Block 0 starts anew; another repeated block changes nothing.
    ///
    /// # Errors
    /// The response code for a block of the wrong length, a gap, or a body above `bytes_max`. The block is not added.
    pub fn add(&mut self, block: Block, payload: &[u8], bytes_max: usize) -> Result<Option<Vec<u8>>, u8> {
        if payload.len() > block.size() || (block.more && payload.len() < block.size()) {
            return Err(code::BAD_REQUEST);
        }
        if block.number == 0 {
            self.body = Vec::new();
        }
        let end = block.offset() + payload.len();
        if block.offset() != self.body.len() {
            let is_repeated = block.more && self.body.get(block.offset()..end) == Some(payload);
            return if is_repeated { Ok(None) } else { Err(code::INCOMPLETE) };
        }
        if end > bytes_max {
            return Err(code::TOO_LARGE);
        }
        self.body.extend_from_slice(payload);
        Ok((!block.more).then(|| std::mem::take(&mut self.body)))
    }

    /// The number of bytes received so far.
    pub fn bytes(&self) -> usize {
        self.body.len()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_body_survives_a_change_of_the_block_size() {
        for length in [0, 1, 1024, 1025, 2048, 3000] {
            let body: Vec<u8> = (0..=250).cycle().take(length).collect();
            let (mut assembly, mut wanted, mut whole) = (BlockAssembly::default(), Block::FIRST, None);
            while let Some((block, payload)) = wanted.slice_body(&body) {
                whole = assembly.add(block, payload, length).unwrap();
                wanted = block.next_with_exponent(2);
            }
            assert_eq!(whole, Some(body));
        }
    }

    #[test]
    fn gaps_short_blocks_and_excess_are_refused() {
        let mut assembly = BlockAssembly::default();
        let mut add = |number, payload: &[u8]| assembly.add(Block { number, more: true, exponent: 0 }, payload, 40);
        assert_eq!(add(1, &[1; 16]), Err(code::INCOMPLETE));
        assert_eq!(add(0, &[0; 15]), Err(code::BAD_REQUEST));
        assert_eq!([add(0, &[0; 16]), add(1, &[1; 16]), add(1, &[1; 16])], [Ok(None), Ok(None), Ok(None)]);
        assert_eq!(add(1, &[9; 16]), Err(code::INCOMPLETE));
        assert_eq!(add(2, &[2; 16]), Err(code::TOO_LARGE));
    }
}
