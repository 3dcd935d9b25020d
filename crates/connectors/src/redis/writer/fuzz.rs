//! Fuzz tests of the reader of replies, and of the results that the writer takes from them.

use net::dial::AsyncStream;

use super::*;
use crate::harness::{Random, fuzz};
use crate::readers::{Cuts, Script, finish, read_both_ways};
use crate::redis::connection::exchange;

/// A `|` stands for a line end.
const REPLIES: [&str; 14] = [
    "+OK",
    "+QUEUED",
    ":1",
    "$-1",
    "*-1",
    "$4|-\r\n-",
    "*0",
    "-MOVED 7 b:2",
    "-ASK 7 :2",
    "-OOM full",
    "-WRONGTYPE",
    "-NOPERM",
    "-EXECABORT",
    "-ERR unknown command 'a', with args b",
];

fn reply(random: &mut Random, depth: usize) -> String {
    if depth == 0 || random.below(4) > 0 {
        return format!("{}|", random.choose(&REPLIES)).replace('|', "\r\n");
    }
    let count = 1 + random.below(3);
    (0..count).fold(format!("*{count}\r\n"), |text, _| text + &reply(random, depth - 1))
}

async fn ask(stream: Box<Script>, commands: usize) -> Result<Vec<u8>, String> {
    let request = Request { bytes: Vec::new(), commands };
    exchange(&mut (stream as Box<dyn AsyncStream>), &request, &mut Vec::new()).await
}

#[test]
fn replies_are_the_same_however_they_are_cut() {
    fuzz("redis replies", 3000, |random| {
        let (cuts, commands, is_damaged) = (Cuts::random(random), 1 + random.below(4), random.below(4) > 0);
        let valid: Vec<u8> = (0..commands).map(|_| reply(random, 2)).collect::<String>().into();
        let bytes = if is_damaged { random.bytes(&[valid], b"\r\n$*+-:09") } else { valid };
        let heap_bytes_max = (16 << 10) + 4 * bytes.len();
        let answer = read_both_ways(&bytes, cuts, heap_bytes_max, async |stream| ask(stream, commands).await);
        assert!(is_damaged || answer.as_ref() == Ok(&bytes));
        if let Ok(answer) = answer {
            let mut replies = Replies(&answer);
            assert!(bytes.starts_with(&answer) && replies.skip_replies(commands) == Some(0) && replies.0.is_empty());
        }
    });
}

#[test]
fn any_replies_end_a_run_and_skip_no_command() {
    fuzz("redis results", 2000, |random| {
        let (writer, node) = tests::writer();
        let commands: Vec<_> = (0..=random.below(3)).map(|index| (7, index)).collect();
        let words = vec![[&b"SET"[..]].into_iter(); commands.len()];
        let (mut runs, mut results) = ([SlotCommands::new(&commands)], vec![None; commands.len()]);
        let mut round_trips = 0..(commands.len() + 1) * (usize::from(REDIRECTIONS_MAX) + 1);
        while !runs[0].commands.is_empty() {
            assert!(round_trips.next().is_some(), "the run does not end");
            let (mut request, earlier) = (Request::default(), results.clone());
            runs[0].encode(&words, &mut request);
            let answer: String = (0..request.commands).map(|_| reply(random, 2)).collect();
            writer.handle_replies(&node, Ok(answer.into()), &mut runs, &mut results);
            assert!(earlier.iter().zip(&results).all(|(old, new)| old.is_none() || old == new));
        }
        // Commands stay unsent only behind one that has to be repeated.
        let sent = results.iter().take_while(|result| result.is_some()).count();
        let is_final = |result: &ItemWriteResult| matches!(result, Some(Ok(()) | Err(Fault::BadAnswer(_))));
        assert!(results[sent..].iter().all(Option::is_none), "{results:?}");
        assert!(sent == results.len() || !results[..sent].iter().all(is_final), "{results:?}");
    });
}

/// A reader that searches the whole line again for each piece takes hours.
#[test]
fn a_long_line_in_many_pieces_takes_linear_time() {
    let line = [b"+", &vec![b'x'; 8 << 20][..], b"\r\n"].concat();
    assert!(finish(ask(Script::new(&line, Cuts([100; 3])), 1)) == Ok(line));
    let padded = [b"$", &vec![b'0'; 4 << 20][..], b"4000000\r\n", &vec![b'\n'; 4_000_000], b"\r\n"].concat();
    assert!(finish(ask(Script::new(&padded, Cuts([100; 3])), 1)).is_err());
}
