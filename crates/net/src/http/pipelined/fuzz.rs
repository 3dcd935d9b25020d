//! Fuzz tests of the reader of pipelined responses.

use socket2::{Domain, Type};

use super::*;
use crate::harness::{Random, fuzz};
use crate::readers::{Cuts, read_both_ways};

/// Returns a valid response, and its answer.
fn response(random: &mut Random) -> (String, ResponseHead) {
    let status = random.choose(&[200, 204, 304, 404, 503]);
    let body = random.choose(&["", "x", "0\r\n\r\n", "HTTP/1.1 500 X\r\n\r\n"]);
    let (version, connection, is_last) = random.choose(&[
        (1, "", false),
        (1, "", false),
        (1, "x: a\r\n b\r\n", false),
        (0, "Connection: Keep-Alive\r\n", false),
        (1, "connection: te, close\r\n", true),
        (0, "", true),
    ]);
    let rest = match random.below(3) {
        _ if matches!(status, 204 | 304) => format!("content-length: {}\r\n\r\n", body.len()),
        0 => format!("Content-Length: {}\r\n\r\n{body}", body.len()),
        chunks => {
            let chunk = format!("{:x};a=b\r\n{body}.\r\n", body.len() + 1).repeat(chunks);
            format!("transfer-encoding: gzip, Chunked\r\n\r\n{chunk}0\r\n{}\r\n", random.choose(&["", "sum: 1\r\n"]))
        }
    };
    let interim = random.choose(&["", "", "HTTP/1.1 100 Continue\r\n\r\n"]);
    (
        format!("{interim}HTTP/1.{version} {status} X\r\n{connection}{rest}"),
        ResponseHead { status, is_last, retry_after: None },
    )
}

/// Returns the answers to so many requests, and the end of the exchange.
fn read(bytes: &[u8], cuts: Cuts, count: usize) -> (Vec<ResponseHead>, Result<(), ExchangeError>) {
    // The connection only sets options of this socket.
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
    read_both_ways(bytes, cuts, INPUT_BYTES + 4096, async |stream| {
        let (socket, input, mut answers) = (socket.try_clone().unwrap(), vec![0; INPUT_BYTES], Vec::new());
        let mut connection =
            Connection { stream, socket, round_trip: Duration::ZERO, input, filled: 0, idle_since: None };
        let requests = RequestBatch { bytes: b"GET", count, limit: Duration::from_secs(3600), on_wait: drop };
        let end = connection.exchange(requests, &mut answers).await;
        assert!(connection.idle_since.is_none() || (end.is_ok() && answers.iter().all(|it| !it.is_last)));
        (answers, end)
    })
}

#[test]
fn each_request_gets_its_own_answer_however_the_bytes_are_cut() {
    fuzz("http responses", 1000, |random| {
        let (cuts, count, is_damaged) = (Cuts::random(random), 1 + random.below(4), random.below(4) > 0);
        let (text, mut expected): (String, Vec<_>) = (0..count).map(|_| response(random)).unzip();
        if !is_damaged {
            expected.truncate(expected.iter().position(|it| it.is_last).map_or(count, |last| last + 1));
            return assert_eq!(read(text.as_bytes(), cuts, count), (expected, Ok(())), "{text}");
        }
        let head = &text.as_bytes()[..random.below(text.len())];
        let bytes = [head, &random.bytes(&[text.as_bytes()[head.len()..].into()], b"\r\n:, 0f")].concat();
        let (answers, end) = read(&bytes, cuts, count);
        assert!(answers.len() <= count && answers.iter().rev().skip(1).all(|it| !it.is_last));
        assert!(end.is_err() || answers.len() == count || answers.last().unwrap().is_last);
    });
}
