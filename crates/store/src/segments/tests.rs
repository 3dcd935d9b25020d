use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

use super::*;

const RECORD_BYTES: usize = HEADER_BYTES + 30;

fn open(dir: &Path) -> Segments {
    Segments::open(Arc::new(Catalog::open(dir).unwrap()), 7).unwrap()
}

/// Appends a record whose bytes tell their addresses.
fn append(segments: &mut Segments, bytes: u64) {
    let start = segments.end + HEADER_BYTES as u64;
    segments.append(segments.end, &[expected(&(start..start + bytes)).into()]);
    segments.sync().unwrap();
}

fn expected(range: &Range<u64>) -> Vec<u8> {
    let period: Vec<u8> = (range.start..range.start + 251).map(|address| (address % 251) as u8 + 1).collect();
    let length = (range.end - range.start) as usize;
    period.repeat(length / 251 + 1)[..length].to_vec()
}

/// A journal with so many full segments.
fn filled(dir: &Path, count: u64) -> Segments {
    let mut segments = open(dir);
    (0..count).for_each(|_| append(&mut segments, SEGMENT_BYTES - HEADER_BYTES as u64));
    segments
}

fn part(segment: u64, range: Range<u64>) -> Range<u64> {
    segment * SEGMENT_BYTES + range.start..segment * SEGMENT_BYTES + range.end
}

#[test]
fn only_the_parts_of_a_dense_read_share_their_buffer() {
    let dir = tempfile::tempdir().unwrap();
    let mut segments = Segments::open(Arc::new(Catalog::open(dir.path()).unwrap()), 1).unwrap();
    segments.append(0, &[vec![7; 4_000].into()]);
    segments.sync().unwrap();
    for (second, is_shared) in [(210..310, true), (3_000..3_100, false)] {
        let parts = segments.catalog.read(&[100..200, second]).unwrap();
        assert!(parts.iter().all(|part| *part == [7; 100][..] && part.is_unique() != is_shared));
    }
}

fn has(dir: &Path, ranges: &[Range<u64>]) -> bool {
    Catalog::open(dir).unwrap().read(ranges).unwrap().into_iter().eq(ranges.iter().map(expected))
}

fn paths(dir: &Path, kind: &str) -> Vec<PathBuf> {
    let mut names = catalog::file_names(dir).unwrap();
    names.sort();
    names.into_iter().filter(|name| name.starts_with(kind)).map(|name| dir.join(name)).collect()
}

/// Damages a file at each byte of its records in turn. Exactly the records that differ are missing. If the last one is, that is
/// seen, unless only zeros are left behind the others.
fn damage_everywhere(damage: impl Fn(&mut Vec<u8>, usize)) {
    let (dir, records, mut stale) = (tempfile::tempdir().unwrap(), 6 * RECORD_BYTES, Vec::new());
    let mut segments = open(dir.path());
    (0..6).for_each(|_| append(&mut segments, 30));
    // The file had more records with an earlier salt.
    (0..12).for_each(|n| record::encode(&mut stale, 6, n * RECORD_BYTES as u64, &[[9; 30]]));
    let path = &paths(dir.path(), "log")[0];
    let written = &fs::read(path).unwrap()[..records + HEADER_BYTES];
    for whole in [written.to_vec(), [written, &stale[written.len()..]].concat()] {
        for at in 0..whole.len() {
            let (mut bytes, mut found) = (whole.clone(), Vec::new());
            damage(&mut bytes, at);
            fs::write(path, &bytes).unwrap();
            let both =
                (0..).step_by(RECORD_BYTES).zip(bytes.chunks(RECORD_BYTES).zip(whole[..records].chunks(RECORD_BYTES)));
            let intact: Vec<usize> = both.filter(|(_, (is, was))| is == was).map(|(address, _)| address).collect();
            let end = intact.last().map_or(0, |last| last + RECORD_BYTES);
            let is_torn = !bytes[end..].starts_with(&written[records..]) && bytes[end..].iter().any(|byte| *byte != 0);
            let opened = open(dir.path());
            opened.catalog.scan(0..u64::MAX, |address, _| found.push(address as usize)).unwrap();
            assert_eq!((found, opened.end, opened.is_torn), (intact, end as u64, is_torn), "byte {at}");
        }
    }
}

#[test]
fn a_file_may_be_cut_anywhere() {
    damage_everywhere(Vec::truncate);
}

#[test]
fn a_flipped_bit_costs_one_record() {
    damage_everywhere(|bytes, at| bytes[at] ^= 1 << (at % 8));
}

#[test]
fn records_behind_zeros_are_found() {
    damage_everywhere(|bytes, at| bytes.iter_mut().skip(at).take(64).for_each(|byte| *byte = 0));
}

#[test]
fn live_bytes_keep_their_addresses_and_little_else_stays() {
    let (dir, backup) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
    let (dir, mut segments) = (dir.path(), filled(dir.path(), 6));
    hard_link_journal(dir, backup.path()).unwrap();
    let live = [part(0, 50..90), part(0, 9_000..900_000), part(2, 20..30), part(3, 20..6 << 20), part(4, 70..99)];
    segments.catalog.compact(segments.end, &live, Packing::Cheap, || false).unwrap();
    assert_eq!([paths(dir, "log").len(), paths(dir, "packed").len()], [2, 2]);
    // A crash may keep the files that a packed one has replaced.
    let old = &paths(backup.path(), "log")[2];
    fs::copy(old, dir.join(old.file_name().unwrap())).unwrap();
    assert!(has(dir, &live) && paths(dir, "log").len() == 2);

    let live = [part(0, 50..90), part(4, 70..99)];
    segments.catalog.compact(segments.end, &live, Packing::Cheap, || false).unwrap();
    let [packed] = &paths(dir, "packed")[..] else { panic!("one packed file") };
    let mut bytes = fs::read(packed).unwrap();
    assert!(bytes.len() < 200);
    // In the first index, and in the first extent.
    [25, 60].into_iter().for_each(|at| bytes[at] ^= 1);
    fs::write(packed, bytes).unwrap();
    assert!(!has(dir, &live) && segments.catalog.repair(50, &expected(&live[0])).is_ok() && has(dir, &live));
    segments.clear().unwrap();
    assert_eq!(paths(dir, ""), [] as [PathBuf; 0]);
}

#[test]
fn a_short_disk_gets_back_the_dead_quarter_of_a_file() {
    let dir = tempfile::tempdir().unwrap();
    let (segments, live) = (filled(dir.path(), 2), [part(0, 20..6 << 20)]);
    for (packing, packed) in [(Packing::Cheap, 0), (Packing::Tight, 1)] {
        segments.catalog.compact(segments.end, &live, packing, || false).unwrap();
        assert!(has(dir.path(), &live) && paths(dir.path(), "packed").len() == packed);
    }
}

#[test]
fn the_bytes_of_a_packed_file_without_an_intact_index_can_be_put_back() {
    let dir = tempfile::tempdir().unwrap();
    let (segments, live) = (filled(dir.path(), 2), [part(0, 50..90), part(0, 500..900)]);
    segments.catalog.compact(segments.end, &live, Packing::Cheap, || false).unwrap();
    let packed = &paths(dir.path(), "packed")[0];
    let mut bytes = fs::read(packed).unwrap();
    [25, bytes.len() - 10].into_iter().for_each(|at| bytes[at] ^= 1);
    fs::write(packed, bytes).unwrap();
    assert!(!has(dir.path(), &live));
    live.iter().for_each(|range| segments.catalog.repair(range.start, &expected(range)).unwrap());
    assert!(has(dir.path(), &live));
}

#[test]
fn the_bytes_of_a_lost_file_can_be_put_back() {
    let dir = tempfile::tempdir().unwrap();
    drop(filled(dir.path(), 3));
    fs::remove_file(&paths(dir.path(), "log")[1]).unwrap();
    let (segments, live) = (open(dir.path()), [part(0, 20..SEGMENT_BYTES), part(1, 20..90), part(1, 500..900)]);
    live[1..].iter().for_each(|range| segments.catalog.repair(range.start, &expected(range)).unwrap());
    assert!(has(dir.path(), &live));
    segments.catalog.compact(segments.end, &live, Packing::Cheap, || false).unwrap();
    assert!(has(dir.path(), &live) && paths(dir.path(), "packed").len() == 1);
}

#[test]
fn an_obsolete_file_is_written_over_unless_a_backup_has_it() {
    for has_backup in [false, true] {
        let (dir, backup) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let mut segments = filled(dir.path(), 2);
        if has_backup {
            hard_link_journal(dir.path(), backup.path()).unwrap();
        }
        segments.catalog.compact(segments.end, &[], Packing::Cheap, || false).unwrap();
        append(&mut segments, 30);
        assert_eq!(fs::metadata(&paths(dir.path(), "log")[1]).unwrap().len() < SEGMENT_BYTES, has_backup);
        assert_eq!(has(backup.path(), &[part(0, 20..99)]), has_backup);
        let mut next = open(dir.path());
        assert_eq!((next.end, next.is_torn), (segments.end, false));
        append(&mut next, 30);
        assert!(has(dir.path(), &[part(2, 20..50), part(2, 70..100)]));
    }
}

#[test]
fn either_copy_of_a_checkpoint_restores_the_other() {
    let dir = tempfile::tempdir().unwrap();
    let catalog = Catalog::open(dir.path()).unwrap();
    let mut new = NewCheckpoint::begin(&catalog).unwrap();
    [b"one", b"two"].into_iter().for_each(|piece| new.add(piece).unwrap());
    new.commit(&catalog).unwrap();
    NewCheckpoint::begin(&catalog).unwrap().add(b"unfinished").unwrap();
    for (at, path) in (0..3 * HEADER_BYTES + 6).zip(paths(dir.path(), "").iter().cycle()) {
        let mut bytes = fs::read(path).unwrap();
        bytes[at] ^= 1;
        fs::write(path, bytes).unwrap();
        let (pieces, damaged) = catalog.open_checkpoint().unwrap();
        assert!(pieces.unwrap().map(Result::unwrap).eq([b"one", b"two"]) && damaged == 1, "byte {at}");
    }
}

#[test]
fn records_are_written_when_the_disk_takes_them_again() {
    let parent = tempfile::tempdir().unwrap();
    let dir = parent.path().join("journal");
    let mut segments = open(&dir);
    fs::write(&dir, "in the way").unwrap();
    segments.append(0, &[expected(&(20..50)).into()]);
    assert!(segments.sync().is_err());
    fs::remove_file(&dir).unwrap();
    segments.sync().unwrap();
    assert!(has(&dir, &[part(0, 20..50)]));
}

#[test]
fn records_with_large_pieces_have_the_same_bytes_on_disk_as_copied_ones() {
    let (dir, mut copied) = (tempfile::tempdir().unwrap(), Vec::new());
    let [small, large] = [0..9, 9..100_000].map(|range| Bytes::from(expected(&range)));
    let mut segments = open(dir.path());
    for (n, pieces) in [[&small, &large], [&small, &small], [&large, &large], [&large, &small]].iter().enumerate() {
        record::encode(&mut copied, 7, segments.end, pieces);
        segments.append(segments.end, &pieces.map(Bytes::clone));
        if n % 2 == 0 {
            segments.write().unwrap();
        }
    }
    assert!(!large.is_unique(), "a failed sync needs it again");
    segments.sync().unwrap();
    record::encode(&mut copied, 7, segments.end, &[[]]);
    assert!(large.is_unique() && fs::read(&paths(dir.path(), "log")[0]).unwrap() == copied);
}

/// Two journals that have the files of a third one, which is gone.
fn sharing(root: &Path, count: u64) -> [Segments; 2] {
    let first = filled(&root.join("first"), count);
    let dirs = ["a", "b"].map(|name| root.join(name));
    dirs.iter().for_each(|dir| first.catalog.link_records(dir).unwrap());
    first.catalog.remove_records().unwrap();
    dirs.map(|dir| Segments::open(Arc::new(Catalog::open_shared(&dir).unwrap()), 70).unwrap())
}

#[test]
fn a_journal_neither_reuses_nor_extends_a_file_that_another_one_has() {
    let root = tempfile::tempdir().unwrap();
    let [mut a, b] = sharing(root.path(), 3);
    a.catalog.compact(a.end, &[], Packing::Cheap, || false).unwrap();
    (0..3).for_each(|_| append(&mut a, SEGMENT_BYTES));
    assert!(has(&root.path().join("b"), &[0, 1, 2].map(|segment| part(segment, 20..SEGMENT_BYTES))));
    let again = open(&root.path().join("b"));
    assert_eq!((again.end, again.is_torn), (b.end, false));
}

#[test]
fn a_shared_file_counts_once_and_is_packed_when_the_other_journal_has_left_it() {
    let root = tempfile::tempdir().unwrap();
    let ([a, mut b], dir) = (sharing(root.path(), 3), root.path().join("a"));
    assert_eq!((a.catalog.bytes() + b.catalog.bytes()) / SEGMENT_BYTES, 3);
    let live = [0, 1].map(|segment| part(segment, 20..SEGMENT_BYTES / 3));
    a.catalog.compact(a.end, &live, Packing::Cheap, || false).unwrap();
    assert!(paths(&dir, "packed").is_empty() && a.catalog.has_shared_files());
    b.clear().unwrap();
    a.catalog.compact(a.end, &live, Packing::Cheap, || false).unwrap();
    assert!(paths(&dir, "log").len() == 1 && !a.catalog.has_shared_files() && has(&dir, &live));
}

fn with_checkpoint(segments: Segments) -> Segments {
    let mut checkpoint = NewCheckpoint::begin(&segments.catalog).unwrap();
    checkpoint.add(b"state").unwrap();
    checkpoint.commit(&segments.catalog).unwrap();
    segments
}

#[test]
fn a_frozen_journal_and_its_later_records_meet_although_the_files_are_reused() {
    let dir = tempfile::tempdir().unwrap();
    let mut segments = with_checkpoint(filled(&dir.path().join("live"), 2));
    append(&mut segments, 30);
    let (copy, end) = (dir.path().join("copy"), segments.end);
    let frozen = segments.catalog.freeze(&copy).unwrap();
    let lengths = Vec::from_iter(frozen.files[1..].iter().map(|(_, length)| *length));
    assert_eq!((frozen.end, lengths), (end, vec![SEGMENT_BYTES, SEGMENT_BYTES, RECORD_BYTES as u64]));

    segments.catalog.compact(end, &[], Packing::Cheap, || false).unwrap();
    (0..3).for_each(|_| append(&mut segments, SEGMENT_BYTES));
    assert!(has(&copy, &[part(0, 100..200), part(1, 100..200)]));
    let mut addresses = Vec::new();
    segments.catalog.read_on(end, |address, _| addresses.push(address)).unwrap();
    assert_eq!(addresses, [end]);
    assert_eq!(segments.catalog.read_on(segments.end, |_, _| panic!()).unwrap(), segments.end);
}

#[test]
fn a_compaction_spares_a_follower_only_while_it_lives_and_is_near_and_the_disk_has_room() {
    for (is_kept, packing, before, is_spared) in [
        (true, Packing::Cheap, 3 * SEGMENT_BYTES, true),
        (false, Packing::Cheap, 3 * SEGMENT_BYTES, false),
        (true, Packing::Tight, 3 * SEGMENT_BYTES, false),
        (true, Packing::Cheap, 1 << 30, false),
    ] {
        let dir = tempfile::tempdir().unwrap();
        let catalog = filled(dir.path(), 4).catalog;
        let _follower = is_kept.then_some(catalog.follow(SEGMENT_BYTES));
        catalog.compact(before, &[], packing, || false).unwrap();
        assert!(catalog.read_on(0, |_, _| ()).is_err());
        assert_eq!(catalog.read_on(SEGMENT_BYTES, |_, _| ()).ok(), is_spared.then_some(2 * SEGMENT_BYTES));
    }
}
