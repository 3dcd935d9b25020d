//! Tests of the change log with real files.

use super::*;

struct Data {
    store: Store,
    root: tempfile::TempDir,
}

impl Data {
    fn new() -> Data {
        let root = tempfile::tempdir().expect("a directory");
        Data { store: Store::open(&root.path().join("store")).expect("opens"), root }
    }

    /// Returns the log, and the keys of its changes in a row.
    fn open(&self) -> Result<(ChangeLog, String), StoreError> {
        let mut keys = String::new();
        let visit = |key: &[u8], value: &[u8]| {
            assert!(value.starts_with(key));
            keys.push_str(&String::from_utf8_lossy(key));
        };
        let log = ChangeLog::open(&self.root.path().join("log"), &self.store, &Space("s".into()), 7, visit)?;
        Ok((log, keys))
    }

    fn keys(&self) -> String {
        self.open().expect("opens").1
    }
}

/// Appends a change for each letter.
fn append(log: &mut ChangeLog, keys: &str, tail: &[u8]) {
    log.append(keys.as_bytes().chunks(1).map(|key| (key, key, tail))).expect("appends");
}

#[test]
fn changes_return_in_order_until_their_files_are_removed() {
    let data = Data::new();
    let (mut log, _) = data.open().expect("opens");
    append(&mut log, "abcde", &[0; RECORD_BYTES / 2]);
    log.seal().expect("seals");
    append(&mut log, "f", b"");
    let (mut log, keys) = data.open().expect("opens");
    assert_eq!((&*keys, log.has_sealed()), ("abcdef", true));
    append(&mut log, "g", b"");
    log.remove_sealed().expect("removes");
    assert_eq!(data.keys(), "fg");
    log.seal().expect("seals");
    append(&mut log, "hi", b"");
    log.clear().expect("clears");
    append(&mut log, "j", b"");
    assert_eq!((data.keys(), data.store.take_damage()), ("j".into(), vec![]));
}

#[test]
fn a_damaged_byte_costs_only_its_record_and_is_reported_once() {
    let data = Data::new();
    let (mut log, _) = data.open().expect("opens");
    ["a", "b", "c"].iter().for_each(|key| append(&mut log, key, b""));
    let path = log.name.path_in(&log.path);
    let intact = fs::read(&path).expect("reads");
    for at in intact.len() / 3..intact.len() / 3 * 2 {
        let mut bytes = intact.clone();
        bytes[at] ^= 0x10;
        fs::write(&path, bytes).expect("writes");
        assert_eq!([data.keys(), data.keys()], ["ac", "ac"], "byte {at}");
        assert!(matches!(data.store.take_damage()[..], [Damage { only_last_write: false, .. }]), "byte {at}");
    }
}

#[test]
fn an_incomplete_write_is_cut_off_and_a_record_in_its_value_is_ignored() {
    let data = Data::new();
    let (mut log, _) = data.open().expect("opens");
    let mut forged = Vec::new();
    record::encode(&mut forged, 8, 8, &[b"\0\x01\0\0\0\x01xx"]);
    append(&mut log, "a", b"");
    append(&mut log, "b", &forged.repeat(2));
    log.file.set_len(log.end - 1).expect("truncates");
    append(&mut data.open().expect("opens").0, "c", b"");
    assert_eq!(data.keys(), "ac");
    assert!(matches!(data.store.take_damage()[..], [Damage { only_last_write: true, backup: Some(_), .. }]));
}

#[test]
fn zeros_after_the_last_record_are_damage_only_in_a_sealed_file() {
    let data = Data::new();
    let (mut log, _) = data.open().expect("opens");
    append(&mut log, "a", &[0; 9]);
    for zeros in [1, 5_000] {
        log.file.set_len(log.end + zeros).expect("grows");
        assert_eq!((data.open().expect("opens").0.end, data.store.take_damage()), (log.end, vec![]));
    }
    log.file.set_len(log.end + 5_000).expect("grows");
    log.seal().expect("seals");
    assert_eq!(data.keys(), "a");
    assert!(matches!(data.store.take_damage()[..], [Damage { only_last_write: false, .. }]));
}

#[test]
fn a_later_format_is_refused() {
    let data = Data::new();
    let (log, _) = data.open().expect("opens");
    fs::write(log.path.join("1-7.v2"), "").expect("writes");
    assert!(data.open().is_err_and(|error| error.to_string().contains("format 2")));
}
