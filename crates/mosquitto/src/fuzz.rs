//! Fuzzing of `mosquitto.conf` and the text files that it names. The samples are in `fuzz/installations.txt`.

#[path = "../../mqtt/tests/fuzz/harness.rs"]
#[allow(dead_code, reason = "other targets use the rest")]
pub(crate) mod harness;

use std::fs;

use auth::Lists;
use harness::fuzz;

use crate::Version;
use crate::conf::testing::{CERTIFICATE, NOW, install};

/// The files of an input, which `~` separates.
const FILES: [&str; 4] = ["mosquitto.conf", "d/a.conf", "p", "a"];
const SAMPLES: &str = include_str!("fuzz/installations.txt");

/// Any installation is converted or refused without a panic, and a node can read the converted users and rules.
#[test]
fn configurations() {
    let dir = install(&[("in/d/a.conf", ""), ("in/c", CERTIFICATE)]);
    let paths = FILES.map(|name| dir.path().join("in").join(name));
    let samples: Vec<Vec<u8>> = SAMPLES.split("\n\n").map(Vec::from).collect();
    fuzz("mosquitto configurations", 1_000, |random| {
        let bytes = random.bytes(&samples, b" \t\r\n#+/$%:\"{}0-\0\xff");
        let contents = || bytes.splitn(FILES.len(), |byte| *byte == b'~').chain(std::iter::repeat(&[][..]));
        if contents().take(2).any(may_name_foreign_file) {
            return;
        }
        for (path, content) in paths.iter().zip(contents()) {
            // Some file systems write a file to disk at once if it replaces earlier contents.
            let _ = fs::remove_file(path);
            fs::write(path, content).unwrap();
        }
        let version = random.choose(&[Version::Unknown, Version::Before2_1, Version::Since2_1]);
        let out = crate::convert(&paths[0], version, NOW);
        if out.faults.is_empty() {
            assert!(out.data.more_records.iter().all(|record| Lists::is_valid_record(&record.key, &record.value)));
            auth::acl_file::parse(str::from_utf8(&out.files["imported_acl.conf"].bytes).unwrap()).unwrap();
        }
    });
}

/// True if a path may be absolute or lead upwards, also in UTF-16. The files of the host are no input.
fn may_name_foreign_file(conf: &[u8]) -> bool {
    let letters: Vec<u8> = conf.iter().copied().filter(|byte| *byte != 0).collect();
    letters.windows(2).any(|pair| matches!(pair, [..=b' ', b'/'] | b".."))
}
