//! Finds the status and the end of each response in a stream of bytes (RFC 9112, 6.3). Bodies are skipped.

use std::mem::MaybeUninit;
use std::time::Duration;

use httparse::{ParserConfig, Status};

use super::pool::HEADERS_MAX;
use super::retry_after::parse_retry_after;

/// The status and relevant headers of a response whose head is complete.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ResponseHead {
    pub status: u16,
    /// The server reads no further request on this connection.
    pub is_last: bool,
    /// The value of the `Retry-After` header, if the status is an error.
    pub retry_after: Option<Duration>,
}

/// The part of a response that comes next.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum ResponsePart {
    Head,
    /// The number of bytes that remain of a body, or of a chunk including its line end.
    Body(u64),
    Chunk(u64),
    ChunkSize,
    Trailer,
    UntilClose,
}

impl ResponsePart {
    /// Parses one part of a response, and returns the number of bytes consumed: 0 if more input is needed.
    pub fn parse_next_part(&mut self, bytes: &[u8], answers: &mut Vec<ResponseHead>) -> Result<usize, &'static str> {
        let all = bytes.len() as u64;
        let (length, next) = match *self {
            ResponsePart::Head => parse_head(bytes, answers)?,
            ResponsePart::Body(left) if left > all => (bytes.len(), ResponsePart::Body(left - all)),
            ResponsePart::Chunk(left) if left > all => (bytes.len(), ResponsePart::Chunk(left - all)),
            ResponsePart::Body(left) => (left as usize, ResponsePart::Head),
            ResponsePart::Chunk(left) => (left as usize, ResponsePart::ChunkSize),
            ResponsePart::ChunkSize => {
                match httparse::parse_chunk_size(bytes).map_err(|_| "a chunk has no valid size")? {
                    Status::Partial => (0, ResponsePart::ChunkSize),
                    Status::Complete((length, 0)) => (length, ResponsePart::Trailer),
                    Status::Complete((length, size)) => (length, ResponsePart::Chunk(size.saturating_add(2))),
                }
            }
            ResponsePart::Trailer => match bytes.iter().position(|byte| *byte == b'\n') {
                None => (0, ResponsePart::Trailer),
                Some(end) => (end + 1, if end <= 1 { ResponsePart::Head } else { ResponsePart::Trailer }),
            },
            ResponsePart::UntilClose => (bytes.len(), ResponsePart::UntilClose),
        };
        *self = next;
        Ok(length)
    }
}

fn parse_head(bytes: &[u8], answers: &mut Vec<ResponseHead>) -> Result<(usize, ResponsePart), &'static str> {
    let (mut headers, mut response) =
        ([const { MaybeUninit::uninit() }; HEADERS_MAX], httparse::Response::new(&mut []));
    let parsed = ParserConfig::default()
        .allow_obsolete_multiline_headers_in_responses(true)
        .allow_spaces_after_header_name_in_responses(true)
        .parse_response_with_uninit_headers(&mut response, bytes, &mut headers);
    let Status::Complete(length) = parsed.map_err(|_| "it is not HTTP/1")? else {
        return Ok((0, ResponsePart::Head));
    };
    let words = |name: &'static str| {
        let headers = response.headers.iter().filter(move |header| header.name.eq_ignore_ascii_case(name));
        headers.flat_map(|header| header.value.split(|byte| *byte == b',')).map(<[u8]>::trim_ascii)
    };
    let status = response.code.unwrap_or_default();
    let body = match (status, words("transfer-encoding").next_back()) {
        (100 | 102..200, _) => return Ok((length, ResponsePart::Head)),
        (204 | 304, _) => ResponsePart::Head,
        (_, Some(coding)) if coding.eq_ignore_ascii_case(b"chunked") => ResponsePart::ChunkSize,
        (_, Some(_)) => ResponsePart::UntilClose,
        (_, None) => {
            let mut sizes = words("content-length").map(|size| str::from_utf8(size).ok()?.parse().ok());
            match sizes.next().filter(|first| sizes.all(|other| other == *first)).flatten() {
                Some(0) => ResponsePart::Head,
                Some(size) => ResponsePart::Body(size),
                None => ResponsePart::UntilClose,
            }
        }
    };
    let says = |word: &[u8]| words("connection").any(|it| it.eq_ignore_ascii_case(word));
    let is_last =
        body == ResponsePart::UntilClose || says(b"close") || (response.version == Some(0) && !says(b"keep-alive"));
    let asked = response.headers.iter().find(|it| status >= 400 && it.name.eq_ignore_ascii_case("retry-after"));
    answers.push(ResponseHead {
        status,
        is_last,
        retry_after: asked.and_then(|header| parse_retry_after(header.value)),
    });
    Ok((length, body))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(text: &str, piece: usize) -> Result<Vec<(u16, bool)>, &'static str> {
        let (mut part, mut input, mut answers) = (ResponsePart::Head, Vec::new(), Vec::new());
        for piece in text.as_bytes().chunks(piece) {
            input.extend(piece);
            while let length @ 1.. = part.parse_next_part(&input, &mut answers)? {
                input.drain(..length);
            }
        }
        Ok(answers.iter().map(|answer| (answer.status, answer.is_last)).collect())
    }

    #[test]
    fn responses_are_told_apart_wherever_the_stream_is_cut() {
        let text = "HTTP/1.1 100 Continue\r\n\r\nHTTP/1.1 204 X\r\nContent-Length: 7\r\n\r\n\
            HTTP/1.1 200 OK\r\nContent-Length: 18\r\n\r\nHTTP/1.1 500 X\r\n\r\n\
            HTTP/1.1 422 X\r\nTransfer-Encoding: gzip, Chunked\r\n\r\n3;a=b\r\n0\r\n\r\n0\r\nsum: 1\r\n\r\n\
            HTTP/1.0 201 X\r\nconnection: Keep-Alive\r\ncontent-length: 0\r\n\r\n\
            HTTP/1.1 503 X\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
        for piece in 1..text.len() {
            assert_eq!(
                parse(text, piece).unwrap(),
                [(204, false), (200, false), (422, false), (201, false), (503, true)]
            );
        }
    }

    #[test]
    fn a_response_without_a_clear_end_is_the_last() {
        for headers in ["", "content-length: x\r\n", "content-length: 0\r\ncontent-length: 2\r\n"] {
            assert_eq!(
                parse(&format!("HTTP/1.1 200 OK\r\n{headers}\r\nHTTP/1.1 204 X\r\n\r\n"), 9).unwrap(),
                [(200, true)]
            );
        }
        assert_eq!(parse("220 mail ready\r\n", 9), Err("it is not HTTP/1"));
    }
}
