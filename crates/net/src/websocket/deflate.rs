//! Compression of WebSocket messages: permessage-deflate (RFC 7692). tungstenite has no extensions, so this module works around it:
//! [`Marks`] below the library, [`Inflater`] and [`Deflater`] above.

mod deflater;
mod inflater;
mod marks;
mod offer;
#[cfg(test)]
mod tests;

use deflater::Deflater;
use inflater::Inflater;
use marks::Marks;
pub(super) use offer::negotiate;

/// The state of a connection that has negotiated compression.
pub(super) struct Compression {
    pub marks: Marks,
    pub inflater: Inflater,
    pub deflater: Deflater,
}

impl Compression {
    pub fn new(agreed: &config::Deflate) -> Compression {
        Compression {
            marks: Marks::default(),
            inflater: Inflater::new(agreed.client),
            deflater: Deflater::new(agreed),
        }
    }
}
