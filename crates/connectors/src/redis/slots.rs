//! The slots of a cluster, and the addresses in its redirections.

use config::ServerAddress;

const SLOTS: u16 = 16_384;

/// Returns the hash slot of a key: the CRC16 of its hash tag (the part in braces), or of the whole key.
pub(super) fn hash_slot(key: impl AsRef<[u8]>) -> u16 {
    let key = key.as_ref();
    let opened = key.splitn(2, |byte| *byte == b'{').nth(1).unwrap_or_default();
    let tag = opened.iter().position(|byte| *byte == b'}').filter(|end| *end > 0).map_or(key, |end| &opened[..end]);
    let crc = tag.iter().fold(0_u16, |crc, byte| {
        let mixed = crc ^ (u16::from(*byte) << 8);
        (0..8).fold(mixed, |crc, _| if crc & 0x8000 == 0 { crc << 1 } else { (crc << 1) ^ 0x1021 })
    });
    crc % SLOTS
}

/// Returns the first key of a command. If this guess is wrong, the cluster redirects the command.
pub(super) fn first_key<'a>(mut words: impl Iterator<Item = &'a [u8]>) -> &'a [u8] {
    let skipped = match words.next().unwrap_or_default() {
        b"EVAL" | b"EVALSHA" | b"FCALL" => 2,
        b"BITOP" | b"LMPOP" | b"XGROUP" | b"ZMPOP" => 1,
        _ => 0,
    };
    words.nth(skipped).unwrap_or_default()
}

/// An error that names the node for a key.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Redirect {
    /// This node owns the slot.
    Moved(ServerAddress),
    /// This node imports the slot, and has the key already. It takes the command after `ASKING`.
    Ask(ServerAddress),
}

impl Redirect {
    /// Parses an error of `node`. An empty host means the host of `node` itself.
    pub fn parse(node: &ServerAddress, error: &str) -> Option<Redirect> {
        let mut words = error.split(' ');
        let (code, (host, port)) = (words.next()?, words.nth(1)?.rsplit_once(':')?);
        let host = if host.is_empty() { &node.host } else { host };
        let address = ServerAddress { host: host.to_owned(), port: port.parse().ok()? };
        match code {
            "MOVED" => Some(Redirect::Moved(address)),
            "ASK" => Some(Redirect::Ask(address)),
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_slots_of_the_specification() {
        assert_eq!(hash_slot("123456789"), 0x31C3 % SLOTS);
        assert_eq!(hash_slot("{user1000}.following"), hash_slot("user1000"));
        assert_eq!(hash_slot("foo{{bar}}zap"), hash_slot("{bar"));
        assert_eq!(hash_slot("foo{}{bar}"), 8363);
    }

    #[test]
    fn nodes_name_others() {
        let node = |host: &str, port| ServerAddress { host: host.into(), port };
        let parse = |error| Redirect::parse(&node("h", 1), error);
        assert_eq!(parse("MOVED 7 ::1:7000"), Some(Redirect::Moved(node("::1", 7000))));
        assert_eq!(parse("ASK 7 :7000"), Some(Redirect::Ask(node("h", 7000))));
        assert_eq!([parse("MOVED 7 x"), parse("ERR at h:7000")], [None, None]);
    }
}
