//! Fuzzing of the database. As a plain test the target has a fixed number of runs; `make fuzz SECONDS=n` runs it for that time.

use broker::{ImportedSession, StoredSessions};
use mqtt::Message;
use mqtt::session::InflightState;

use super::tests::{LISTENERS, NOW, SAMPLES, convert_with, old_database, read_conf};
use super::{Contents, survey};
use crate::fuzz::harness::fuzz;

/// The kinds of chunks, the states of messages, and bytes with a meaning in topics.
const SPECIAL: &[u8] = b"\0\x01\x02\x03\x04\x05\x06\x09\x0b\xff/+#$";

/// Any file is converted or refused without a panic, and a node can restore all that is converted.
#[test]
fn databases() {
    let conf = read_conf(LISTENERS);
    let samples: Vec<Vec<u8>> =
        SAMPLES.map(Vec::from).into_iter().chain([2, 3, 4].map(|version| old_database(version, 8))).collect();
    fuzz("mosquitto databases", 5_000, |random| {
        // Most insertions and removals end at the length of their chunk, so half of the runs only overwrite bytes.
        let bytes = random.rest().unwrap_or_else(|| {
            if random.below(2) == 0 {
                return random.bytes(&samples, SPECIAL);
            }
            let mut bytes = samples[random.below(samples.len())].clone();
            for _ in 0..=random.below(3) {
                let at = random.below(bytes.len());
                bytes[at] = random.choose(SPECIAL);
            }
            bytes
        });
        assert!(survey::check(&bytes[..], bytes.len() as u64).is_ok() || Contents::read(&bytes).is_err());
        let out = convert_with(&conf, &bytes, NOW);
        assert!(out.faults.is_empty() || (out.sessions.is_empty() && out.data.retained.is_empty()));
        assert!(out.data.retained.iter().all(|message| Message::from_bytes(message.as_bytes()).is_ok()));
        for session in &out.sessions {
            let mut encoded = Vec::new();
            InflightState::from_parts(session.inflight.clone().into(), session.awaiting_rel.clone())
                .encode(&mut encoded);
            assert!(InflightState::decode(&encoded).is_some());
        }
        let mut log = StoredSessions::default();
        assert_eq!(
            ImportedSession::encode_all(&out.sessions, NOW, |entry| log.apply(&entry).then_some(()).ok_or(())),
            Ok(())
        );
        assert_eq!(log.into_sessions().count(), out.sessions.len());
    });
}
