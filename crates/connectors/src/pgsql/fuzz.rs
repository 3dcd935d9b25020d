//! Fuzz tests of the readers of PostgreSQL's answers. A message is written here as its tag and its body.

use config::Secret;

use super::*;
use crate::harness::fuzz;
use crate::readers::{Cuts, Script, finish, heap_peak, read_both_ways};
use crate::sql::fuzz::{Request, damaged, heap_bytes_max};

const READY: &[u8] = b"ZI";
const CLOSED: &str = "the server has closed the connection";

fn frame(message: &[u8]) -> Vec<u8> {
    let (tag, body) = message.split_at(message.len().min(1));
    [tag, &(body.len() as u32 + 4).to_be_bytes(), body].concat()
}

fn columns(types: &[Oid]) -> Vec<u8> {
    let column = |oid: &Oid| [&b"a\0"[..], &[0; 6], &oid.to_be_bytes(), &[0; 8]].concat();
    [&b"T"[..], &(types.len() as u16).to_be_bytes(), &types.iter().flat_map(column).collect::<Vec<_>>()].concat()
}

fn row(values: &[Option<&str>]) -> Vec<u8> {
    let value = |value: &Option<&str>| match value {
        Some(text) => [&(text.len() as u32).to_be_bytes(), text.as_bytes()].concat(),
        None => vec![0xff; 4],
    };
    [&b"D"[..], &(values.len() as u16).to_be_bytes(), &values.iter().flat_map(value).collect::<Vec<_>>()].concat()
}

fn table(types: &[Oid], values: &[Option<&str>]) -> Vec<Vec<u8>> {
    vec![b"1".into(), b"2".into(), columns(types), row(values), b"CSELECT 1\0".into(), READY.into()]
}

fn error(code: &str) -> Vec<u8> {
    format!("ESERROR\0C{code}\0Mno type of $1\0\0").into()
}

/// Returns valid answers to each kind of request, with its outcome.
fn conversations() -> [(Request, Vec<Vec<u8>>, &'static str); 4] {
    let values = [Some("t"), Some("-7"), Some("1.5"), Some(r"\x00ff"), Some(r"a\\\001"), Some("é"), None];
    let text = table(&[25], &[Some("x")]);
    let refused = |code| vec![error(code), READY.into()];
    let described =
        |oid: Oid| vec![b"1".into(), [&b"t\0\x01"[..], &oid.to_be_bytes()].concat(), b"n".into(), READY.into()];
    let done = vec![b"2".into(), b"CINSERT 0 2\0".into(), READY.into()];
    let direct =
        [table(&[23], &[Some("0")]), text.clone(), described(23), vec![b"1".into(), READY.into()], done.clone()];
    let pooled = [table(&[23], &[Some("9")]), refused("42P18"), described(20_000), table(&[16], &[Some("t")]), done];
    let read = r#"[[Boolean(true), Integer(-7), Decimal("1.5"), Bytes([0, 255]), Text("a\\\u{1}"), Text("é"), Null]]"#;
    [
        (Request::LookUp, table(&[16, 23, 1700, 17, 17, 25, 25], &values), read),
        (Request::LookUp, [refused("22P02"), text, refused("22P02")].concat(), r#"[[Text("x")]]"#),
        (Request::Insert, direct.concat(), "2"),
        (Request::Update, pooled.concat(), "2"),
    ]
}

fn connection(stream: Box<Script>) -> OpenConnection {
    OpenConnection { wire: MessageStream::new(stream), session: Session::default(), is_idle: true }
}

fn read(request: Request, bytes: &[u8], cuts: Cuts) -> (Result<String, String>, bool) {
    read_both_ways(bytes, cuts, heap_bytes_max(bytes), async |mut stream| {
        // The limit for the answer to a write depends on the bytes that are not sent yet.
        stream.ends_answer = Some(|sent| matches!(sent, [.., b'Z', 0, 0, 0, 5, _]));
        request.run(connection(stream)).await
    })
}

fn framed(messages: &[Vec<u8>]) -> Vec<u8> {
    messages.iter().map(|message| frame(message)).collect::<Vec<_>>().concat()
}

#[test]
fn an_answer_has_one_outcome_however_it_is_cut() {
    let conversations = conversations();
    for (request, messages, outcome) in &conversations {
        assert_eq!(read(*request, &framed(messages), Cuts([1; 3])), (Ok(outcome.to_string()), true));
    }
    let mut others = ["22P02", "42P18", "57P01", "54000"].map(error).to_vec();
    others.extend([b"NMnote\0\0".into(), b"Sa\0b\0".into(), columns(&[17, 20]), row(&[None]), b"I".into()]);
    fuzz("postgresql answers", 2000, |random| {
        let (cuts, (request, messages, _)) = (Cuts::random(random), &conversations[random.below(4)]);
        let bytes = damaged(random, messages, &others, frame);
        let (outcome, is_usable) = read(*request, &bytes, cuts);
        // A fuzzer learns the words that the test compares, and puts them into the server's error message.
        let is_quoted = bytes.windows(CLOSED.len()).any(|words| words == CLOSED.as_bytes());
        assert!(!is_usable || is_quoted || !outcome.is_err_and(|why| why.contains(CLOSED)));
    });
}

#[test]
fn a_login_has_one_outcome_however_it_is_cut() {
    let account = Account { database: "d".into(), username: "u".into(), password: Some(Secret::new("p".into())) };
    let request = |kind: u8, rest: &[u8]| [&[b'R', 0, 0, 0, kind], rest].concat();
    let messages = [request(5, b"salt"), request(0, b""), b"Sa\0b\0".into(), b"K\0\0\0\x07abcd".into(), READY.into()];
    let others = [request(3, b""), request(10, b"SCRAM-SHA-256\0\0"), request(11, b"r=a,s=YQ==,i=1"), error("28P01")];
    let log_in = |bytes: &[u8], cuts| {
        read_both_ways(bytes, cuts, heap_bytes_max(bytes), async |stream| {
            let wire = handshake::log_in(MessageStream::new(stream), &account).await;
            wire.map(|wire| wire.process_id).map_err(ExchangeError::into_reason)
        })
    };
    assert_eq!(log_in(&framed(&messages), Cuts([1; 3])), Ok(7));
    fuzz("postgresql login", 500, |random| {
        let cuts = Cuts::random(random);
        drop(log_in(&damaged(random, &messages, &others, frame), cuts));
    });
}

#[test]
fn rows_and_columns_of_different_widths_are_refused() {
    let messages = [columns(&[25]), row(&[Some("x")]), columns(&[25, 25]), READY.into()];
    let (outcome, is_usable) = read(Request::LookUp, &framed(&messages), Cuts::NONE);
    assert!(outcome.unwrap_err().contains("does not speak the protocol") && !is_usable);
}

#[test]
fn rows_within_their_limits_cannot_fill_the_memory() {
    let long = "x".repeat(1_000_000);
    let script = Script::new(&[frame(&columns(&[25])), frame(&row(&[Some(&long)])).repeat(100)].concat(), Cuts::NONE);
    let ((outcome, is_usable), peak) = heap_peak(|| finish(Request::LookUp.run(connection(script))));
    assert!(peak < 72 << 20, "{peak}");
    assert!(outcome.unwrap_err().contains("more than 64 MB") && !is_usable);
}
