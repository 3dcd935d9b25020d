//! Fuzzing of backups. As a plain test the target has a fixed number of runs; `make fuzz SECONDS=n` runs it for that time.

#[path = "../../../mqtt/tests/fuzz/harness.rs"]
#[allow(dead_code, reason = "other targets use the rest")]
mod harness;

use std::io::{Read, Write};

use flate2::Compression;
use flate2::read::GzDecoder;
use flate2::write::GzEncoder;
use harness::fuzz;

use super::archive::unpack;
use super::tests::{BACKUP, NOW, pack, read_backup, settings};

/// The tags of terms, and bytes with a meaning in paths and HOCON.
const SPECIAL: &[u8] = b"\0\x01\x02abhijklmntw\x83\xff./{}\"";

/// Any archive is read or refused without a panic.
#[test]
fn backups() {
    let root = tempfile::tempdir().unwrap();
    let (settings, mut copy) = (settings(root.path()), Vec::new());
    let unpacked = unpack(&mut &*BACKUP, u64::MAX, &mut copy).unwrap();
    let tables = unpacked.tables.iter();
    let tables = tables.map(|(name, at)| (format!("mnesia/{name}"), copy[at.start as usize..at.end as usize].to_vec()));
    let members = Vec::from_iter(unpacked.files.into_iter().chain(tables));
    let mut plain = Vec::new();
    GzDecoder::new(BACKUP).read_to_end(&mut plain).unwrap();
    fuzz("backups", 1_000, |random| {
        // Changes of the packed bytes would all end at the checksum.
        let archive = match members.get(random.below(members.len() + 2)) {
            Some((name, content)) => {
                let changed = random.bytes(std::slice::from_ref(content), SPECIAL);
                pack(&[("META.hocon", b"version = \"5.8.9\""), (name, &changed)])
            }
            None => {
                let mut packed = GzEncoder::new(Vec::new(), Compression::none());
                packed.write_all(&random.bytes(std::slice::from_ref(&plain), SPECIAL)).unwrap();
                packed.finish().unwrap()
            }
        };
        let _ = read_backup(&archive, &settings, NOW);
    });
}
