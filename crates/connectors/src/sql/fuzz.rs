//! The requests and checks that the fuzz tests of all SQL databases share.

use std::time::Duration;

use super::{Connection, Parameter, ParameterKind, ROW_BYTES_MAX, Rows, Statement};
use crate::harness::Random;

/// Returns the most memory for an answer. A header may announce a whole row, and one bit may stand for a value.
pub fn heap_bytes_max(answer: &[u8]) -> usize {
    2 * ROW_BYTES_MAX + 512 * answer.len()
}

/// The first request on a connection.
#[derive(Clone, Copy, Debug)]
pub enum Request {
    LookUp,
    /// Two rows in one statement.
    Insert,
    /// A statement for each of two rows.
    Update,
}

impl Request {
    /// Returns the outcome, and whether the connection may be used again.
    pub async fn run(self, mut connection: impl Connection) -> (Result<String, String>, bool) {
        let statement = match self {
            Request::Insert => "INSERT INTO t VALUES \x01(\0)\x01",
            Request::Update => "UPDATE t SET a = \0",
            Request::LookUp => {
                let answer = connection.look_up("SELECT a", &[Some("é")]).await;
                if let Ok(table) = &answer {
                    assert!(table.rows.iter().all(|row| row.len() == table.columns.len()), "{table:?}");
                }
                let answer = answer.map(|table| format!("{:?}", table.rows)).map_err(|why| format!("{why:?}"));
                return (answer, connection.is_usable());
            }
        };
        let mut rows = Rows::new(Statement(statement));
        for bytes in [b"1", b"2"] {
            rows.push([Parameter { kind: ParameterKind::Number, bytes }].into_iter());
        }
        let written = connection.write(&rows, Duration::from_secs(1)).await;
        assert!(matches!(written, Ok(2) | Err(_)), "{written:?}");
        (written.map(|count| count.to_string()).map_err(|why| format!("{why:?}")), connection.is_usable())
    }
}

/// Changes a valid conversation. Most changes keep the framing, so that they reach the readers of the contents.
pub fn damaged(random: &mut Random, messages: &[Vec<u8>], others: &[Vec<u8>], frame: fn(&[u8]) -> Vec<u8>) -> Vec<u8> {
    const SPECIAL: &[u8] = &[0, 1, b'\\', 0x7f, 0xfb, 0xfc, 0xfd, 0xfe, 0xff];
    let mut list = messages.to_vec();
    for _ in 0..random.below(4) {
        let at = random.below(list.len());
        match random.below(3) {
            0 if list.len() > 1 => drop(list.remove(at)),
            1 => list.insert(at, messages[random.below(messages.len())].clone()),
            _ => list.insert(at, others[random.below(others.len())].clone()),
        }
    }
    let (at, kind) = (random.below(list.len()), random.below(4));
    let mut framed: Vec<_> = list.iter().map(|message| frame(message)).collect();
    if kind == 0 {
        framed[at] = random.bytes(&framed[at..=at], SPECIAL);
    } else if kind > 1 {
        let (head, tail) = list[at].split_at(random.below(list[at].len()));
        framed[at] = frame(&[head, &random.bytes(&[tail.into()], SPECIAL)].concat());
    }
    framed.concat()
}
