//! Decompresses HTTP responses. The node does not request compression, but some services and proxies use it anyway.

use std::io::Read;

use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use hyper::body::Bytes;

/// Maximum size of a decompressed body. A verdict is short, and decompression delays other requests.
const PLAIN_BYTES_MAX: usize = 1 << 20;
/// Maximum number of nested compression layers. A proxy may compress a compressed body again.
const LAYERS_MAX: usize = 3;

const GZIP: &[u8] = b"\x1f\x8b";
const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";

/// Returns a body without its compression. `encoding` is the header `Content-Encoding`, which may be missing or wrong.
///
/// # Errors
/// The body cannot be decompressed, so its verdict is unknown. The error is the name of the encoding.
pub(crate) fn decompress_body(mut body: Bytes, encoding: &[u8]) -> Result<Bytes, String> {
    let names = String::from_utf8_lossy(encoding).to_ascii_lowercase();
    // Some services also put character sets into `Content-Encoding`, so keep only the names of compressions.
    let mut names = names.rsplit(',').map(str::trim).filter(|name| is_compression(name));
    for _ in 0..=LAYERS_MAX {
        let name = names.next();
        let plain = match name {
            _ if body.is_empty() => return Ok(body),
            _ if body.starts_with(GZIP) => decompress_limited(MultiGzDecoder::new(&body[..])),
            _ if body.starts_with(ZSTD) => return Err("zstd".to_owned()),
            None => return Ok(body),
            // Services send `deflate` both with and without the zlib wrapper.
            Some("deflate") => decompress_limited(ZlibDecoder::new(&body[..]))
                .or_else(|| decompress_limited(DeflateDecoder::new(&body[..]))),
            // A proxy has decompressed the body, and has left the header.
            Some("gzip" | "x-gzip") if std::str::from_utf8(&body).is_ok() => return Ok(body),
            Some(_) => None,
        };
        body = plain.ok_or_else(|| name.unwrap_or("gzip").to_owned())?;
    }
    Err("gzip".to_owned())
}

fn is_compression(name: &str) -> bool {
    ["gzip", "x-gzip", "deflate", "br", "zstd", "compress", "x-compress", "dcb", "dcz", "bzip2", "xz", "lz4", "snappy"]
        .contains(&name)
}

fn decompress_limited(decoder: impl Read) -> Option<Bytes> {
    let mut plain = Vec::new();
    decoder.take(PLAIN_BYTES_MAX as u64 + 1).read_to_end(&mut plain).ok()?;
    (plain.len() <= PLAIN_BYTES_MAX).then(|| plain.into())
}

#[cfg(test)]
mod tests {
    use flate2::Compression;
    use flate2::read::{DeflateEncoder, GzEncoder, ZlibEncoder};

    use super::*;

    const DENY: &[u8] = br#"{"result":"deny"}"#;

    fn gzip(bytes: &[u8]) -> Bytes {
        decompress_limited(GzEncoder::new(bytes, Compression::fast())).unwrap()
    }

    #[test]
    fn a_body_is_decompressed_whatever_its_header_says() {
        let zlib = decompress_limited(ZlibEncoder::new(DENY, Compression::fast())).unwrap();
        for (body, header) in [
            (gzip(DENY), "gzip"),
            (gzip(DENY), ""),
            (gzip(&gzip(DENY)), "X-Gzip"),
            (gzip(&zlib), "deflate, gzip"),
            (zlib, "deflate"),
            (decompress_limited(DeflateEncoder::new(DENY, Compression::fast())).unwrap(), "deflate"),
            (DENY.into(), "identity"),
            (DENY.into(), "UTF-8"),
            (DENY.into(), "gzip"),
        ] {
            assert_eq!(decompress_body(body, header.as_bytes()), Ok(DENY.into()), "{header}");
        }
        assert_eq!(decompress_body(Bytes::new(), b"br"), Ok(Bytes::new()));
    }

    #[test]
    fn a_body_that_cannot_be_decompressed_is_an_error() {
        for (body, header, name) in [
            (gzip(DENY).slice(..14), "gzip", "gzip"),
            (gzip(&vec![b' '; PLAIN_BYTES_MAX + 1]), "gzip", "gzip"),
            (Bytes::from_static(b"\x0b\x08\x80deny\x03"), "br", "br"),
            (Bytes::from_static(b"\x28\xb5\x2f\xfd\0"), "", "zstd"),
        ] {
            assert_eq!(decompress_body(body, header.as_bytes()), Err(name.to_owned()));
        }
    }
}
