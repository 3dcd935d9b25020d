//! The `$SYS` topic for an event of a client. A client chooses its id, and a subscriber disconnects if it gets an invalid
//! topic.

use std::fmt::Write;

use mqtt::topic::{has_discouraged_characters, has_wildcard};

/// A client id with more slashes is encoded as one topic level. A Mosquitto broker behind a bridge refuses topics with 200
/// levels.
const SLASHES_MAX: usize = 100;

/// Returns `$SYS/brokers/NODE/clients/ID/WORD`. Characters that a topic must not or should not have (§1.5.4, §4.7.1) are percent-encoded,
/// and an id that does not fit is cut. So two ids may have the same topic, and only the payload tells them apart.
pub(super) fn client_topic(node: &str, id: &str, word: &str) -> String {
    let mut topic = format!("$SYS/brokers/{node}/clients/");
    let (end, is_too_deep) = (usize::from(u16::MAX) - word.len() - 1, id.matches('/').count() > SLASHES_MAX);
    for letter in id.split_inclusive(|_| true) {
        let before = topic.len();
        if has_wildcard(letter) || has_discouraged_characters(letter) || (is_too_deep && letter == "/") {
            letter.bytes().for_each(|byte| _ = write!(topic, "%{byte:02X}"));
        } else {
            topic.push_str(letter);
        }
        if topic.len() > end {
            topic.truncate(before);
            break;
        }
    }
    topic + "/" + word
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_characters_that_clients_refuse_are_encoded() {
        for (id, level) in [
            ("pump-7", "pump-7"),
            ("a/b 50% $é泵😀", "a/b 50% $é泵😀"),
            ("meter\r\n", "meter%0D%0A"),
            ("a+b/#", "a%2Bb/%23"),
            ("\0\x7f\u{85}", "%00%7F%C2%85"),
            ("\u{fdd0}\u{ffff}\u{10fffe}", "%EF%B7%90%EF%BF%BF%F4%8F%BF%BE"),
            (&"/".repeat(101), &"%2F".repeat(101)),
        ] {
            assert_eq!(client_topic("n@h", id, "connected"), format!("$SYS/brokers/n@h/clients/{level}/connected"));
        }
    }

    #[test]
    fn a_long_id_is_cut_between_two_characters() {
        for letter in ["x", "泵", "\n", "\u{ffff}"] {
            let topic = client_topic("n@h", &letter.repeat(65_535 / letter.len()), "disconnected");
            assert!(mqtt::topic::valid_name(&topic, Some(6)) && !has_discouraged_characters(&topic));
            assert!(topic.len() > 65_535 - 9 && topic.ends_with("/disconnected"));
        }
    }
}
