//! A keyed hash for cookies. Its key lasts as long as the process.

use std::sync::LazyLock;

use openssl::sha::Sha256;

static KEY: LazyLock<[u8; 32]> = LazyLock::new(platform::random::bytes);

/// Returns a keyed SHA-256, cut to half its length to prevent length extension. The first part names the purpose.
pub(super) fn keyed_hash(parts: &[&[u8]]) -> [u8; 16] {
    let mut sha = Sha256::new();
    sha.update(&*KEY);
    for part in parts {
        sha.update(&part.len().to_be_bytes());
        sha.update(part);
    }
    let whole = sha.finish();
    std::array::from_fn(|at| whole[at])
}
