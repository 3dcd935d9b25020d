//! Fuzz tests of the readers of MySQL's answers. A packet is written here without its header.

use super::*;
use crate::harness::fuzz;
use crate::readers::{Cuts, Script, finish, heap_peak, read_both_ways};
use crate::sql::fuzz::{Request, damaged, heap_bytes_max};

const OK: &[u8] = &[0, 0, 0, 2, 0, 0, 0];
const END: &[u8] = &[0xfe, 0, 0, 2, 0];
const END_WITH_MORE: &[u8] = &[0xfe, 0, 0, 10, 0];

fn frame(content: &[u8]) -> Vec<u8> {
    let mut frames = BytesMut::new();
    packet_to_chunks(1, &mut &content[..], &mut frames);
    frames.into()
}

fn framed(packets: &[Vec<u8>]) -> Vec<u8> {
    packets.iter().map(|packet| frame(packet)).collect::<Vec<_>>().concat()
}

fn column(kind: u8) -> Vec<u8> {
    [&b"\x03def\0\0\0\x01a\0\x0c"[..], &[0; 6], &[kind, 0, 0, 0, 0, 0]].concat()
}

fn prepared(placeholders: u8) -> Vec<Vec<u8>> {
    let mut packets = vec![vec![0, 1, 0, 0, 0, 0, 0, placeholders, 0, 0, 0, 0]];
    packets.extend((0..placeholders).map(|_| column(253)).chain((placeholders > 0).then(|| END.into())));
    packets
}

fn table(kinds: &[u8], row: &[u8], end: &[u8]) -> Vec<Vec<u8>> {
    let columns = kinds.iter().map(|kind| column(*kind));
    [vec![kinds.len() as u8]].into_iter().chain(columns).chain([END, row, end].map(Vec::from)).collect()
}

fn error(code: u16) -> Vec<u8> {
    [&[0xff][..], &code.to_le_bytes(), b"#HY000refused"].concat()
}

/// Returns valid answers to each kind of request, with its outcome.
fn conversations() -> [(Request, Vec<Vec<u8>>, &'static str); 4] {
    let all = table(&[1, 3, 4, 246, 16, 252, 253], b"\0\0\x01\xff\x07\0\0\0\0\0\xc0\x3f\x031.0\x02\x01\0\x01\xff", END);
    let text = |end| table(&[253], b"\0\0\x01x", end);
    let ok = |count| vec![OK.to_vec(); count];
    let set_up = [ok(1), prepared(0), table(&[3], &[0, 0, 0, 0, 1, 0], END)].concat();
    let read = r#"[[Integer(-1), Integer(7), Text("1.5"), Decimal("1.0"), Text("256"), Bytes([255]), Null]]"#;
    let procedure = [prepared(1), vec![error(1366)], text(END_WITH_MORE), text(END_WITH_MORE), ok(1)];
    [
        (Request::LookUp, [prepared(1), all].concat(), read),
        (Request::LookUp, procedure.concat(), r#"[[Text("x")]]"#),
        (Request::Insert, [set_up.clone(), prepared(2), ok(1)].concat(), "2"),
        (Request::Update, [set_up, prepared(1), ok(1), text(END_WITH_MORE), ok(4)].concat(), "2"),
    ]
}

fn read(request: Request, bytes: &[u8], cuts: Cuts) -> (Result<String, String>, bool) {
    read_both_ways(bytes, cuts, heap_bytes_max(bytes), async |stream| request.run(OpenConnection::new(stream)).await)
}

#[test]
fn an_answer_has_one_outcome_however_it_is_cut() {
    let conversations = conversations();
    for (request, packets, outcome) in &conversations {
        assert_eq!(read(*request, &framed(packets), Cuts([1; 3])), (Ok(outcome.to_string()), true));
    }
    let mut others = [1366, 1062, 1213, 1053, 1064].map(error).to_vec();
    others.extend([OK.into(), END.into(), END_WITH_MORE.into(), column(8), column(5), vec![0xfe; 9]]);
    fuzz("mysql answers", 2000, |random| {
        let (cuts, (request, packets, _)) = (Cuts::random(random), &conversations[random.below(4)]);
        drop(read(*request, &damaged(random, packets, &others, frame), cuts));
    });
}

#[test]
fn a_login_has_one_outcome_however_it_is_cut() {
    let greeting = [&b"\x0a8.4\0"[..], &[1; 4 + 8], &[0; 1 + 2 + 3 + 2 + 11], &[2; 12], b"\0caching_sha2_password\0"];
    let switch = |method: &str| [b"\xfe", method.as_bytes(), b"\0a nonce of 20 bytes.\0"].concat();
    let key = openssl::rsa::Rsa::generate(1024).unwrap().public_key_to_pem().unwrap();
    let packets =
        [greeting.concat(), switch("caching_sha2_password"), vec![1, 4], [&[1], &key[..]].concat(), OK.into()];
    let others = [switch("mysql_native_password"), switch("sha256_password"), vec![1, 3], error(1045)];
    let log_in = |bytes: &[u8], cuts, is_encrypted| {
        read_both_ways(bytes, cuts, heap_bytes_max(bytes), async |mut stream| {
            let (_, first) = read_packet(&mut stream).await?.ok_or("too long")?;
            let greeting = handshake::parse_greeting(&first).ok_or("no greeting")?;
            handshake::finish_authentication(&mut (stream as Box<dyn AsyncStream>), greeting, "secret", is_encrypted)
                .await
        })
    };
    assert_eq!(log_in(&framed(&packets), Cuts([1; 3]), false), Ok(()));
    fuzz("mysql login", 200, |random| {
        let (cuts, is_encrypted) = (Cuts::random(random), random.below(2) == 0);
        drop(log_in(&damaged(random, &packets, &others, frame), cuts, is_encrypted));
    });
}

#[test]
fn a_probe_fails_only_if_a_stall_outlasts_a_pause() {
    let number = |value| table(&[3], &[0, 0, value, 0, 0, 0], END);
    let probe = |stalls: &[Vec<Vec<u8>>]| {
        let set_up = [vec![OK.to_vec()], prepared(0), number(255), prepared(0), prepared(0)].concat();
        let script = Script::new(&framed(&[set_up, stalls.concat()].concat()), Cuts::NONE);
        let mut rows = Rows::new(crate::sql::Statement("DELETE FROM t"));
        rows.is_trial = true;
        finish(OpenConnection::new(script).write(&rows, Duration::from_secs(4))).map_err(|error| error.why)
    };
    assert_eq!(probe(&[number(0)]), Ok(0));
    assert_eq!(probe(&[number(1), vec![OK.to_vec()], number(0)]), Ok(0));
    assert!(probe(&[number(1), vec![OK.to_vec()], number(1)]).unwrap_err().starts_with("writes wait"));
}

/// Asserts that a look-up gives up on this answer before it has taken much memory.
fn assert_too_large(answer: &[Vec<u8>]) {
    let script = Script::new(&[framed(&prepared(1)), answer.concat()].concat(), Cuts::NONE);
    let ((outcome, is_usable), peak) = heap_peak(|| finish(Request::LookUp.run(OpenConnection::new(script))));
    assert!(peak < 72 << 20, "{peak}");
    assert!(outcome.unwrap_err().contains("more than 64 MB") && !is_usable);
}

#[test]
fn rows_of_nulls_cannot_fill_the_memory() {
    let row = [&[0][..], &[0xff; 129]].concat();
    assert_too_large(&[frame(&[0xfc, 0, 4]), frame(&column(253)).repeat(1024), frame(END), frame(&row).repeat(4000)]);
}

#[test]
fn endless_columns_cannot_fill_the_memory() {
    let named = [&b"\x03def\0\0\0\xfd\0\0\x0f"[..], &vec![b'a'; 0x0f_0000], b"\0\x0c", &[0; 12]].concat();
    assert_too_large(&[frame(&[0xfe; 9]), frame(&named).repeat(100)]);
}
