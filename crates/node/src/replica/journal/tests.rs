use std::fs;

use consensus::{Bytes, CheckpointStep};

use super::checkpoints::write_checkpoint_step;
use super::*;

const RECORD: &[u8] = b"acknowledged";

fn steps(first_piece: &[u8]) -> impl Iterator<Item = CheckpointStep> + use<> {
    [CheckpointStep::Begin(first_piece.to_vec()), CheckpointStep::End { before: 0, live: Vec::new() }].into_iter()
}

/// A journal of the undivided group with one record, and a checkpoint of this format.
fn undivided(data_dir: &Path, format: u8) -> Arc<Catalog> {
    let catalog = Arc::new(Catalog::open(&data_dir.join(layout::DIR)).unwrap());
    let (mut segments, mut new) = (Segments::open(catalog.clone(), 7).unwrap(), None);
    segments.append(0, &[Bytes::from_static(RECORD)]);
    segments.sync().unwrap();
    steps(&[format; 100]).for_each(|step| write_checkpoint_step(&catalog, &mut new, &step).unwrap());
    catalog
}

fn has_record(data_dir: &Path, group: SessionGroup) -> bool {
    let (catalog, mut found) = (Catalog::open(&layout::journal_dir(data_dir, group)).unwrap(), false);
    catalog.scan(0..u64::MAX, |_, record| found = record == RECORD).unwrap();
    found
}

/// Makes the first `count` steps of a division.
fn divide(data_dir: &Path, count: usize) {
    let catalog = undivided(data_dir, 2);
    let build = || division::build_journals(data_dir, &catalog, |_| steps(&[2; 100])).map(drop);
    let all: [&dyn Fn() -> io::Result<()>; 4] =
        [&build, &|| layout::publish_groups(data_dir), &|| layout::commit_division(&catalog), &|| {
            layout::finish_division(data_dir, &catalog)
        }];
    all[..count].iter().for_each(|step| step().unwrap());
}

fn assert_layout(data_dir: &Path, is_divided: bool) {
    for _start in 0..2 {
        assert_eq!(layout::settle(data_dir).unwrap(), is_divided);
        assert_eq!(has_record(data_dir, SessionGroup::UNDIVIDED), !is_divided);
        assert!(SessionGroups::SUBGROUPS.iter().all(|subgroup| has_record(data_dir, subgroup) == is_divided));
    }
}

#[test]
fn a_crash_after_any_step_of_a_division_leaves_one_journal_or_twelve() {
    for count in 0..=4 {
        let data = tempfile::tempdir().unwrap();
        divide(data.path(), count);
        assert_layout(data.path(), count >= 3);
    }
}

#[test]
fn the_first_copy_of_the_checkpoint_decides_if_a_power_cut_has_kept_one_rename() {
    for (old, is_divided) in segments::CHECKPOINT_FILES.into_iter().zip([false, true]) {
        let (data, before) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        divide(data.path(), 3);
        undivided(before.path(), 2);
        fs::copy(before.path().join("replica").join(old), data.path().join("replica").join(old)).unwrap();
        assert_layout(data.path(), is_divided);
    }
}

#[test]
fn the_groups_survive_the_loss_of_the_number_of_their_format() {
    let data = tempfile::tempdir().unwrap();
    divide(data.path(), 4);
    segments::CHECKPOINT_FILES.iter().for_each(|name| fs::write(data.path().join("replica").join(name), "").unwrap());
    assert_layout(data.path(), true);
}

#[test]
fn a_later_format_is_refused_and_left_alone() {
    let data = tempfile::tempdir().unwrap();
    divide(data.path(), 4);
    undivided(data.path(), 9);
    assert!(Journal::open(data.path(), 1).is_err_and(|why| why.contains("a later version")));
    assert!(has_record(data.path(), SessionGroup::FIRST));
}

#[test]
fn a_divided_directory_does_not_open_as_one_journal() {
    let data = tempfile::tempdir().unwrap();
    divide(data.path(), 4);
    assert!(open_journal(data.path(), SessionGroup::UNDIVIDED, 1).is_err());
}

#[test]
fn a_backup_has_all_groups_and_groups_made_from_a_copy_are_copies() {
    let [data, backup] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    fs::create_dir(data.path().join("replica")).unwrap();
    stamp::mark_as_copy(&data.path().join("replica")).unwrap();
    divide(data.path(), 4);
    let is_copy = |group| stamp::is_copy(&layout::journal_dir(data.path(), group));
    assert!(SessionGroups::SUBGROUPS.iter().all(|subgroup| is_copy(subgroup) == is_copy(SessionGroup::UNDIVIDED)));
    back_up(data.path(), backup.path()).unwrap();
    layout::remove_groups(data.path()).unwrap();
    assert_layout(backup.path(), true);
}
