//! Hashes, compression and encodings.

use std::borrow::Cow;
use std::io::Read;

use base64::Engine;
use base64::engine::{GeneralPurpose, GeneralPurposeConfig};
use flate2::Compression;
use flate2::bufread::{DeflateDecoder, DeflateEncoder, MultiGzDecoder, ZlibDecoder, ZlibEncoder};
use sha2::Digest;

use super::call::{Call, CallResult, rows};
use super::term;
use crate::fault::Fault;
use crate::json;
use crate::value::Value;
use crate::value::strict::for_json;

const BASE64: GeneralPurpose =
    GeneralPurpose::new(&base64::alphabet::STANDARD, GeneralPurposeConfig::new().with_decode_allow_trailing_bits(true));
const LEVEL: Compression = Compression::new(6);
/// The code for Unix in the operating system field of the gzip header.
const UNIX: u8 = 3;

rows! {
    "md5(bytes)": "MD5 in lower-case hexadecimal digits.", "substr(md5('abc'), 0, 8)" => r#""90015098""#,
        |call| Ok(encode_hex(&md5::Md5::digest(call.bytes(0)?)).into());
    "sha(bytes)": "SHA-1 in the same form.", "substr(sha('abc'), 0, 8)" => r#""a9993e36""#, |call| Ok(encode_hex(&sha1::Sha1::digest(call.bytes(0)?)).into());
    "sha256(bytes)": "SHA-256 in the same form.", "substr(sha256('abc'), 0, 8)" => r#""ba7816bf""#,
        |call| Ok(encode_hex(&sha2::Sha256::digest(call.bytes(0)?)).into());
    "hash(algorithm, bytes)": "The same by `'md5'`, `'sha'` or `'sha1'`, `'sha224'`, `'sha256'`, `'sha384'` or `'sha512'`.",
        "substr(hash('sha512', 'abc'), 0, 8)" => r#""ddaf35a1""#, |call| Ok(encode_hex(&call.choice(0, &HASHES)?(call.bytes(1)?)).into());
    "bin2hexstr(bytes[, prefix])": "Upper-case hexadecimal digits.", "bin2hexstr('OK')" => r#""4F4B""#, |call| hex_with_prefix(call, prefix_argument(call)?);
    "sqlserver_bin2hexstr(bytes)": "The same behind `0x`.", "sqlserver_bin2hexstr('OK')" => r#""0x4F4B""#, |call| hex_with_prefix(call, b"0x");
    "hexstr2bin(text[, prefix])": "The bytes of hexadecimal digits. An odd number gets a 0 in front.", "hexstr2bin('4f4B')" => r#""OK""#, decode_hex;
    "base64_encode(bytes)": "Base64 with padding.", "base64_encode('OK')" => r#""T0s=""#, |call| Ok(BASE64.encode(call.bytes(0)?).into());
    "base64_decode(text)": "The reverse. White space is ignored.", "base64_decode('T0s=')" => r#""OK""#, base64_decode;
    "json_encode(x)": "The value as a JSON text.", "json_encode([qos, 2.5])" => r#""[1,2.5]""#,
        |call| Ok(if call.is_strict { for_json(Cow::Borrowed(call.value(0)))?.to_json() } else { call.value(0).to_json() }.into());
    "json_decode(text)": "The value of a JSON text.", "json_decode(payload)" => r#"{"msg":"hello"}"#, json_decode;
    "gzip(bytes)": "Compresses to the gzip format.", "subbits(gzip('OK'), 8)" => "31",
        |call| read_all(call, &mut flate2::GzBuilder::new().operating_system(UNIX).buf_read(call.bytes(0)?, LEVEL));
    "gunzip(bytes)": "The reverse.", "gunzip(gzip('OK'))" => r#""OK""#, |call| read_all(call, &mut MultiGzDecoder::new(call.bytes(0)?));
    "zip(bytes)": "Compresses to deflate without a header.", "bin2hexstr(zip('OK'))" => r#""F3F70600""#,
        |call| read_all(call, &mut DeflateEncoder::new(call.bytes(0)?, LEVEL));
    "unzip(bytes)": "The reverse.", "unzip(zip('OK'))" => r#""OK""#, |call| read_all(call, &mut DeflateDecoder::new(call.bytes(0)?));
    "zip_compress(bytes)": "Compresses to the zlib format.", "subbits(zip_compress('OK'), 8)" => "120",
        |call| read_all(call, &mut ZlibEncoder::new(call.bytes(0)?, LEVEL));
    "zip_uncompress(bytes)": "The reverse.", "zip_uncompress(zip_compress('OK'))" => r#""OK""#, |call| read_all(call, &mut ZlibDecoder::new(call.bytes(0)?));
    "term_encode(x)": "The value in Erlang's external term format.", "bin2hexstr(term_encode(200))" => r#""8361C8""#, |call| Ok(term::encode(call.value(0)).into());
    "term_decode(bytes)": "The reverse. Tuples become arrays, and atoms become texts.", "term_decode(term_encode([2.5, 'OK']))" => r#"[2.5,"OK"]"#,
        |call| term::decode(call.bytes(0)?, call.budget);
    "uuid_v4()": "A random UUID.", "length(split(uuid_v4(), '-'))" => "5", |call| Ok(uuid(call, b"-"));
    "uuid_v4_no_hyphen()": "The same as 32 digits.", "substr(uuid_v4_no_hyphen(), 12, 1)" => r#""4""#, |call| Ok(uuid(call, b""));
}

type HashFn = fn(&[u8]) -> Vec<u8>;

const HASHES: [(&str, HashFn); 7] = [
    ("md5", digest::<md5::Md5>),
    ("sha", digest::<sha1::Sha1>),
    ("sha1", digest::<sha1::Sha1>),
    ("sha224", digest::<sha2::Sha224>),
    ("sha256", digest::<sha2::Sha256>),
    ("sha384", digest::<sha2::Sha384>),
    ("sha512", digest::<sha2::Sha512>),
];

fn digest<D: Digest>(bytes: &[u8]) -> Vec<u8> {
    D::digest(bytes).to_vec()
}

fn prefix_argument<'c>(call: &Call<'_, 'c>) -> Result<&'c [u8], Fault> {
    if *call.value(1) == Value::Missing { Ok(b"") } else { call.bytes(1) }
}

fn hex_with_prefix(call: &Call, prefix: &[u8]) -> CallResult<'static> {
    Ok([prefix, &encode_hex(call.bytes(0)?).to_ascii_uppercase()[..]].concat().into())
}

fn encode_hex(bytes: &[u8]) -> Vec<u8> {
    hex::encode(bytes).into_bytes()
}

fn decode_hex<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let digits =
        call.bytes(0)?.strip_prefix(prefix_argument(call)?).ok_or_else(|| Fault::new("the prefix is missing"))?;
    let bytes = hex::decode([&b"0"[..digits.len() % 2], digits].concat());
    bytes.map(Value::from).map_err(|_| Fault::new("a character is not a hexadecimal digit"))
}

fn base64_decode<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    let text: Vec<u8> = call.bytes(0)?.iter().copied().filter(|byte| !byte.is_ascii_whitespace()).collect();
    BASE64.decode(text).map(Value::from).map_err(|_| Fault::new("the text is not Base64"))
}

pub(super) fn json_decode<'r>(call: &mut Call<'r, '_>) -> CallResult<'r> {
    match call.value(0) {
        Value::Text(Cow::Borrowed(text)) => json::parse(text, call.budget),
        _ => json::parse(call.bytes(0)?, call.budget).map(Value::into_owned),
    }
}

/// Reads a stream to its end. Stops with a fault one byte after the remaining byte budget.
fn read_all(call: &mut Call, stream: &mut dyn Read) -> CallResult<'static> {
    Ok(crate::formats::read_all(stream, call.budget)?.into())
}

fn uuid(call: &mut Call, separator: &[u8]) -> Value<'static> {
    let mut bytes = [call.host.random().to_le_bytes(), call.host.random().to_le_bytes()].concat();
    // Sets the version and variant bits of a random UUID (RFC 9562).
    bytes[6] = (bytes[6] & 0x0F) | 0x40;
    bytes[8] = (bytes[8] & 0x3F) | 0x80;
    [0..4, 4..6, 6..8, 8..10, 10..16].map(|group| encode_hex(&bytes[group])).join(separator).into()
}
