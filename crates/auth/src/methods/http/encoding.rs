//! Compressed answers. The node does not ask for them, but some services and proxies send them anyway.

use std::io::Read;

use flate2::read::{DeflateDecoder, MultiGzDecoder, ZlibDecoder};
use hyper::body::Bytes;

/// Limit for a decompressed body. A verdict is short, and decompression holds up other requests.
const PLAIN_BYTES_MAX: usize = 1 << 20;
/// A proxy may compress a compressed body again.
const LAYERS_MAX: usize = 3;

const GZIP: &[u8] = b"\x1f\x8b";
const ZSTD: &[u8] = b"\x28\xb5\x2f\xfd";

/// Returns a body without its compression. `encoding` is the header `Content-Encoding`, which may be missing or wrong.
///
/// # Errors
/// The body may have a verdict that cannot be read. The text names the encoding.
pub(super) fn decode(mut body: Bytes, encoding: &[u8]) -> Result<Bytes, String> {
    let names = String::from_utf8_lossy(encoding).to_ascii_lowercase();
    // Services also put character sets into this header, which name no compression.
    let mut names = names.rsplit(',').map(str::trim).filter(|name| is_compression(name));
    for _ in 0..=LAYERS_MAX {
        let name = names.next();
        let plain = match name {
            _ if body.is_empty() => return Ok(body),
            _ if body.starts_with(GZIP) => read(MultiGzDecoder::new(&body[..])),
            _ if body.starts_with(ZSTD) => return Err("zstd".to_owned()),
            None => return Ok(body),
            // `deflate` is sent both with and without the frame of zlib.
            Some("deflate") => {
                read(ZlibDecoder::new(&body[..])).or_else(|| read(DeflateDecoder::new(&body[..])))
            }
            // A proxy has decompressed the body, and has left the header.
            Some("gzip" | "x-gzip") if std::str::from_utf8(&body).is_ok() => return Ok(body),
            Some(_) => None,
        };
        body = plain.ok_or_else(|| name.unwrap_or("gzip").to_owned())?;
    }
    Err("gzip".to_owned())
}

fn is_compression(name: &str) -> bool {
    [
        "gzip",
        "x-gzip",
        "deflate",
        "br",
        "zstd",
        "compress",
        "x-compress",
        "dcb",
        "dcz",
        "bzip2",
        "xz",
        "lz4",
        "snappy",
    ]
    .contains(&name)
}

fn read(decoder: impl Read) -> Option<Bytes> {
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
        read(GzEncoder::new(bytes, Compression::fast())).unwrap()
    }

    #[test]
    fn a_body_is_decompressed_whatever_its_header_says() {
        let zlib = read(ZlibEncoder::new(DENY, Compression::fast())).unwrap();
        for (body, header) in [
            (gzip(DENY), "gzip"),
            (gzip(DENY), ""),
            (gzip(&gzip(DENY)), "X-Gzip"),
            (gzip(&zlib), "deflate, gzip"),
            (zlib, "deflate"),
            (read(DeflateEncoder::new(DENY, Compression::fast())).unwrap(), "deflate"),
            (DENY.into(), "identity"),
            (DENY.into(), "UTF-8"),
            (DENY.into(), "gzip"),
        ] {
            assert_eq!(decode(body, header.as_bytes()), Ok(DENY.into()), "{header}");
        }
        assert_eq!(decode(Bytes::new(), b"br"), Ok(Bytes::new()));
    }

    #[test]
    fn a_body_that_cannot_be_decompressed_is_an_error() {
        for (body, header, name) in [
            (gzip(DENY).slice(..14), "gzip", "gzip"),
            (gzip(&vec![b' '; PLAIN_BYTES_MAX + 1]), "gzip", "gzip"),
            (Bytes::from_static(b"\x0b\x08\x80deny\x03"), "br", "br"),
            (Bytes::from_static(b"\x28\xb5\x2f\xfd\0"), "", "zstd"),
        ] {
            assert_eq!(decode(body, header.as_bytes()), Err(name.to_owned()));
        }
    }
}
