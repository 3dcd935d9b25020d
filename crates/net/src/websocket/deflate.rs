//! Compression of WebSocket messages: permessage-deflate (RFC 7692).

mod deflater;
mod inflater;
mod offer;
#[cfg(test)]
mod tests;

pub(super) use deflater::Deflater;
use inflater::Inflater;
pub(super) use offer::negotiate;

/// The state of a connection that has negotiated compression.
pub(super) struct Compression {
    pub inflater: Inflater,
    pub deflater: Deflater,
}

impl Compression {
    pub fn new(agreed: &config::Deflate) -> Compression {
        Compression { inflater: Inflater::new(agreed.client), deflater: Deflater::new(agreed) }
    }
}
