//! Scenarios that are expected to fail. Each one asserts the promised behaviour, and names its entry of `docs/dev/defects.md`.
//! When a fault is mended, its story moves to the file of its topic, and its entry goes.

use std::panic::{AssertUnwindSafe, catch_unwind};

const DEFECTS: &str = include_str!("../../../../docs/dev/defects.md");

/// Plays a story that has to fail with a text that contains `failure`. `entry` is a part of its line in the list of defects.
#[track_caller]
fn fails(entry: &str, failure: &str, story: impl FnOnce()) {
    assert!(DEFECTS.contains(entry), "docs/dev/defects.md has no entry with \"{entry}\"");
    let Err(panic) = catch_unwind(AssertUnwindSafe(story)) else {
        panic!("the story passes now: make it an ordinary scenario, and remove the defect \"{entry}\"")
    };
    let text = panic.downcast_ref::<String>().map(String::as_str).or_else(|| panic.downcast_ref::<&str>().copied());
    assert!(text.is_some_and(|text| text.contains(failure)), "the story fails with {text:?} instead of {failure:?}");
}

#[test]
fn an_expected_failure_needs_its_entry_and_its_text() {
    let accepts = |entry, story: fn()| catch_unwind(|| fails(entry, "lost", story)).is_ok();
    assert!(accepts("# Defects", || panic!("a message is lost")));
    assert!(!accepts("# Defects", || panic!("a message is late")));
    assert!(!accepts("# Defects", || {}));
    assert!(!accepts("no such entry", || panic!("a message is lost")));
}
