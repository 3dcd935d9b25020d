use super::*;

/// Ten records fill a segment.
const RECORD_BYTES: usize = 103;

fn open(directory: &Path) -> Spool {
    Spool::open(directory, 16 << 10, 5).unwrap()
}

fn append(spool: &mut Spool, values: Range<u8>) {
    values.for_each(|value| spool.append(&[&[value; RECORD_BYTES - record::HEADER_BYTES]]));
}

fn read(spool: &mut Spool, count: usize) -> Vec<u8> {
    let mut values = Vec::new();
    let take = |_, body: &[u8]| {
        values.push(body[0]);
        if values.len() == count { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
    };
    spool.read(take).unwrap();
    values
}

fn files(directory: &Path) -> Vec<PathBuf> {
    Vec::from_iter(fs::read_dir(directory).unwrap().map(|entry| entry.unwrap().path()).collect::<BTreeSet<_>>())
}

#[test]
fn a_restart_gives_exactly_the_unfinished_records_and_finished_files_go() {
    let directory = tempfile::tempdir().unwrap();
    let mut spool = open(directory.path());
    append(&mut spool, 0..35);
    assert_eq!(read(&mut spool, 32), Vec::from_iter(0..32));
    (0..32).filter(|number| *number != 4).for_each(|number| spool.finish(number));
    spool.sync().unwrap();
    assert_eq!(files(directory.path()).len(), 3);
    append(&mut spool, 35..36);
    spool.write().unwrap();
    assert!(Spool::open(directory.path(), 1, 1).is_err());
    drop(spool);

    let mut spool = open(directory.path());
    append(&mut spool, 36..37);
    assert_eq!((spool.unread_count(), read(&mut spool, 99), spool.damaged), (6, vec![4, 32, 33, 34, 35, 36], 0));
    (0..37).for_each(|number| spool.finish(number));
    spool.sync().unwrap();
    assert_eq!(files(directory.path()), [directory.path().join(POSITION)]);
}

#[test]
fn a_file_that_is_torn_anywhere_keeps_its_whole_records() {
    for length in (0..3 * RECORD_BYTES).step_by(7) {
        let directory = tempfile::tempdir().unwrap();
        let mut spool = open(directory.path());
        append(&mut spool, 0..3);
        spool.write().unwrap();
        drop(spool);
        File::options().write(true).open(&files(directory.path())[0]).unwrap().set_len(length as u64).unwrap();
        let mut spool = Spool::open(directory.path(), 1 << 20, 6).unwrap();
        append(&mut spool, 9..10);
        assert_eq!(read(&mut spool, 99), Vec::from_iter((0..(length / RECORD_BYTES) as u8).chain([9])));
    }
}

#[test]
fn damage_costs_only_its_records_and_is_counted() {
    let directory = tempfile::tempdir().unwrap();
    let mut spool = open(directory.path());
    append(&mut spool, 0..40);
    spool.sync().unwrap();
    drop(spool);
    let files = files(directory.path());
    let mut bytes = fs::read(&files[0]).unwrap();
    bytes[RECORD_BYTES + 17] ^= 1;
    fs::write(&files[0], bytes).unwrap();
    fs::write(&files[1], "").unwrap();
    fs::write(directory.path().join(POSITION), "garbage").unwrap();
    let mut spool = open(directory.path());
    fs::remove_file(&files[2]).unwrap();
    assert_eq!(read(&mut spool, 99), Vec::from_iter((0..1).chain(2..10).chain(30..40)));
    assert_eq!((spool.damaged, spool.unread_count()), (21, 0));
}

#[test]
fn the_oldest_segments_go_beyond_the_limit() {
    let directory = tempfile::tempdir().unwrap();
    let (mut spool, mut dropped) = (open(directory.path()), Vec::new());
    append(&mut spool, 0..175);
    spool.write().unwrap();
    read(&mut spool, 3);
    spool.evict(|body| dropped.push(body[0])).unwrap();
    assert_eq!((dropped, spool.first_record_number(), read(&mut spool, 1)), (Vec::from_iter(3..20), 20, vec![20]));
    assert_eq!(files(directory.path()).len(), 16);
}

#[test]
fn records_that_a_full_disk_refuses_are_readable_and_are_written_later() {
    let directory = tempfile::tempdir().unwrap();
    let mut spool = open(directory.path());
    let first = directory.path().join(format!("spool1-{0:016x}-{0:016x}-{1:016x}", 0, 5));
    std::os::unix::fs::symlink("/dev/full", &first).unwrap();
    append(&mut spool, 0..15);
    assert_eq!(spool.sync().unwrap_err().kind(), io::ErrorKind::StorageFull);
    assert_eq!(read(&mut spool, 2), [0, 1]);
    spool.finish(0);
    fs::remove_file(first).unwrap();
    spool.sync().unwrap();
    drop(spool);
    assert_eq!(read(&mut open(directory.path()), 99), Vec::from_iter(1..15));
}

#[test]
fn foreign_files_are_left_alone() {
    let directory = tempfile::tempdir().unwrap();
    let foreign =
        ["0000000001.replaylog", "COMMIT", "spool1-0-1-2", "spool2-position"].map(|name| directory.path().join(name));
    foreign.iter().for_each(|path| fs::write(path, "theirs").unwrap());
    let mut spool = open(directory.path());
    append(&mut spool, 0..1);
    spool.sync().unwrap();
    assert_eq!((read(&mut spool, 9), spool.damaged), (vec![0], 0));
    spool.remove().unwrap();
    assert_eq!(files(directory.path()), foreign);
}

#[test]
fn the_bytes_of_a_failed_sync_are_written_again() {
    let directory = tempfile::tempdir().unwrap();
    let mut spool = open(directory.path());
    append(&mut spool, 0..2);
    spool.sync().unwrap();
    append(&mut spool, 2..4);
    spool.write().unwrap();
    append(&mut spool, 4..5);
    spool.segments[0].finish_sync(Err(io::Error::other("EIO"))).unwrap_err();
    let file = File::options().write(true).open(&files(directory.path())[0]).unwrap();
    file.set_len(2 * RECORD_BYTES as u64).unwrap();
    spool.write().unwrap();
    assert_eq!(spool.unwritten_bytes(), 3 * RECORD_BYTES);
    spool.sync().unwrap();
    assert_eq!(spool.unwritten_bytes(), 0);
    drop(spool);
    assert_eq!(read(&mut open(directory.path()), 99), [0, 1, 2, 3, 4]);
}

#[test]
fn a_peek_reads_nothing_and_records_are_finished_without_a_read() {
    let directory = tempfile::tempdir().unwrap();
    let mut spool = open(directory.path());
    append(&mut spool, 0..35);
    let mut seen = Vec::new();
    spool.peek(8..12, |number, body| seen.push((number, body[0]))).unwrap();
    assert_eq!((seen, spool.new_numbers()), (vec![(8, 8), (9, 9), (10, 10), (11, 11)], 0..35));
    spool.finish_before(25);
    spool.sync().unwrap();
    drop(spool);
    let mut spool = open(directory.path());
    assert_eq!((spool.new_numbers(), spool.segment_numbers().collect()), (25..35, vec![20..30, 30..35]));
    assert_eq!(read(&mut spool, 99), Vec::from_iter(25..35));
}
