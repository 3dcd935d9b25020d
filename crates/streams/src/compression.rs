//! Sections of blocks and indexes: a length, and the bytes in the format of Zstandard.

use consensus::codec::{self, Raw};

/// Higher levels save a few per cent, and take twice the time.
const LEVEL: i32 = 1;
/// More than a block with the largest message has.
const BYTES_MAX: usize = 128 << 20;

pub fn put_section(out: &mut Vec<u8>, plain: &[u8]) {
    let mut packed = vec![0; zstd_safe::compress_bound(plain.len())];
    let len = zstd_safe::compress(&mut packed[..], plain, LEVEL).ok().filter(|len| *len < plain.len());
    // Equal lengths mean that the bytes are not compressed.
    codec::put(out, &(plain.len(), Raw(len.map_or(plain, |len| &packed[..len]))));
}

/// A section that is not unpacked yet.
pub struct Section<'a>(usize, &'a [u8]);

impl<'a> Section<'a> {
    pub fn take(bytes: &mut &'a [u8]) -> Option<Section<'a>> {
        codec::take(bytes).map(|(len, Raw(packed))| Section(len, packed)).filter(|it| it.0 <= BYTES_MAX)
    }

    pub fn unpack(&self) -> Option<Vec<u8>> {
        let Section(len, packed) = *self;
        if len == packed.len() {
            return Some(packed.to_vec());
        }
        let mut plain = vec![0; len];
        (zstd_safe::decompress(&mut plain[..], packed).ok()? == len).then_some(plain)
    }
}
