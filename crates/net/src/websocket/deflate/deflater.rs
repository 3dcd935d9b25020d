//! Compresses the messages to a client (RFC 7692 §7.2.1).

use std::cell::Cell;
use std::io;

use config::DeflateStrategy;
use zlib_rs::{Deflate, DeflateConfig, DeflateFlush, Strategy};

/// Shorter messages are sent uncompressed, so a client that only gets acknowledgements needs no compressor.
const MESSAGE_BYTES_MIN: usize = 64;
/// Each flush ends with the same four bytes, which are not sent.
const FLUSH_BYTES: usize = 4;

thread_local! {
    /// The compressor that connections without context takeover share.
    static SHARED: Cell<Option<(DeflateConfig, Deflate)>> = const { Cell::new(None) };
}

pub struct Deflater {
    config: DeflateConfig,
    takeover: bool,
    /// The connection's own compressor, needed with context takeover. Created at the first compressed message.
    own: Option<Deflate>,
}

impl Deflater {
    pub fn new(agreed: &config::Deflate) -> Deflater {
        let config = DeflateConfig {
            level: agreed.level.into(),
            // A negative value omits the zlib header. zlib has no 8-bit window, but with 9 bits it refers back at most 250
            // bytes.
            window_bits: -i32::from(agreed.server.bits.max(9)),
            mem_level: agreed.mem_level.into(),
            strategy: match agreed.strategy {
                DeflateStrategy::Default => Strategy::Default,
                DeflateStrategy::Filtered => Strategy::Filtered,
                DeflateStrategy::HuffmanOnly => Strategy::HuffmanOnly,
                DeflateStrategy::Rle => Strategy::Rle,
            },
            ..DeflateConfig::default()
        };
        Deflater { config, takeover: agreed.server.takeover, own: None }
    }

    /// Returns the compressed payload, which must be sent, as later messages may refer to it. `None`: send the plain bytes.
    pub fn compress(&mut self, plain: &[u8]) -> io::Result<Option<Vec<u8>>> {
        if plain.len() < MESSAGE_BYTES_MIN || self.config.level == 0 {
            return Ok(None);
        }
        let config = self.config;
        let create = || Deflate::new_with_config(config);
        if self.takeover {
            return compress(self.own.get_or_insert_with(create), plain).map(Some);
        }
        let shared = SHARED.take().filter(|(its, _)| *its == config);
        let mut stream = shared.map_or_else(create, |(_, stream)| stream);
        let payload = compress(&mut stream, plain)?;
        stream.reset();
        SHARED.set(Some((config, stream)));
        Ok((payload.len() < plain.len()).then_some(payload))
    }
}

fn compress(stream: &mut Deflate, plain: &[u8]) -> io::Result<Vec<u8>> {
    // Incompressible data grows by at most an eighth, plus the block headers.
    let mut payload = vec![0; plain.len() + plain.len() / 4 + 64];
    let before = stream.total_out();
    let outcome = stream.compress(plain, &mut payload, DeflateFlush::SyncFlush);
    let written = (stream.total_out() - before) as usize;
    if outcome.is_err() || !(FLUSH_BYTES..payload.len()).contains(&written) {
        return Err(io::Error::other("a WebSocket message cannot be compressed"));
    }
    payload.truncate(written - FLUSH_BYTES);
    Ok(payload)
}
