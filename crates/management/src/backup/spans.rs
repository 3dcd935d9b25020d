//! The times that the objects in a target cover. Their names tell that, so it needs no key.
//!
//! A name is `CLUSTER/RUN/NUMBER-FROM-UNTIL.tar.zst.age`, with the fields of its [`Manifest`].

use std::collections::BTreeMap;

use platform::format::local_time;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use super::Result;
use super::object::Manifest;
use super::target::Target;

const ENDING: &str = ".tar.zst.age";

/// Any time in it can be restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Span {
    /// The folder of the cluster in the target.
    pub cluster: String,
    /// Milliseconds since 1970.
    pub from: u64,
    pub until: u64,
    /// The size of its objects.
    pub bytes: u64,
    /// The beginning of the name of a lost object at which it ends.
    pub missing: Option<String>,
}

#[derive(Debug)]
pub(super) struct StoredObject {
    pub name: String,
    pub size: u64,
    /// The name lacks the number of groups and the lineage.
    pub manifest: Manifest,
}

#[derive(Debug)]
pub(super) struct StoredRun {
    pub cluster: String,
    /// In their order.
    pub objects: Vec<StoredObject>,
    /// The names of files that a crash has left unfinished.
    pub leftovers: Vec<String>,
}

pub(super) fn name_of(cluster: &str, Manifest { run, number, from, until, .. }: Manifest) -> String {
    format!("{cluster}/{run}/{number:08}-{from}-{until}{ENDING}")
}

/// Sorts names into runs, by cluster and time. Other files are ignored. The target may be the folder of one cluster.
pub(super) fn runs(names: Vec<(String, u64)>) -> Vec<StoredRun> {
    let mut runs = BTreeMap::new();
    for (name, size) in names {
        let (cluster, run, file) = match Vec::from_iter(name.split('/'))[..] {
            [cluster, run, file] => (cluster, run, file),
            [run, file] => ("", run, file),
            _ => continue,
        };
        let Some((run, (fields, rest))) = run.parse::<u64>().ok().zip(file.split_once(ENDING)) else { continue };
        let new = || StoredRun { cluster: cluster.to_owned(), objects: Vec::new(), leftovers: Vec::new() };
        let stored = runs.entry((cluster.to_owned(), run)).or_insert_with(new);
        match Vec::from_iter(fields.split('-').map(|field| field.parse::<u64>().ok()))[..] {
            [Some(number), Some(from), Some(until)] if rest.is_empty() => {
                let manifest = Manifest { run, number: number as u32, from, until, ..Manifest::default() };
                stored.objects.push(StoredObject { name, size, manifest });
            }
            _ => stored.leftovers.push(name),
        }
    }
    runs.values_mut().for_each(|run| run.objects.sort_by_key(|object| object.manifest.number));
    runs.into_values().collect()
}

impl StoredRun {
    /// The objects before the first one that is missing.
    pub fn unbroken(&self) -> &[StoredObject] {
        &self.objects[..self.objects.iter().zip(1..).take_while(|(it, number)| it.manifest.number == *number).count()]
    }

    /// The latest time that the run would restore if no object were missing; 0 if it has never been whole.
    pub fn until(&self) -> u64 {
        self.objects.last().map_or(0, |last| last.manifest.until)
    }

    /// The beginning of the name of the first object that is missing.
    pub fn missing(&self) -> Option<String> {
        let count = self.unbroken().len();
        self.objects
            .get(count)
            .and_then(|next| next.name.rsplit_once('/'))
            .map(|(run, _)| format!("{run}/{:08}", count + 1))
    }

    pub fn span(&self) -> Option<Span> {
        let Manifest { from, until, .. } =
            self.unbroken().last().map(|last| last.manifest).filter(|it| it.until > 0)?;
        let bytes = self.objects.iter().map(|object| object.size).sum();
        Some(Span { cluster: self.cluster.clone(), from, until, bytes, missing: self.missing() })
    }
}

/// Joins the spans of runs that overlap. So there is a gap between any two spans of a cluster.
pub(super) fn spans(runs: &[StoredRun]) -> Vec<Span> {
    let mut all = Vec::from_iter(runs.iter().filter_map(StoredRun::span));
    all.dedup_by(|next, last| {
        let touches = next.cluster == last.cluster && next.from <= last.until;
        if touches {
            last.missing = if next.until > last.until { next.missing.take() } else { last.missing.take() };
            (last.until, last.bytes) = (last.until.max(next.until), last.bytes + next.bytes);
        }
        touches
    });
    all
}

pub async fn of_target(target: &Target) -> Result<Vec<Span>> {
    Ok(spans(&runs(target.list("").await?)))
}

/// Returns the run that restores a time, or the latest one.
pub(super) fn choose(runs: &[StoredRun], at: Option<u64>) -> Result<&StoredRun> {
    let whole = Vec::from_iter(runs.iter().filter(|run| run.until() > 0));
    let latest = whole.iter().max_by_key(|run| run.until()).ok_or("it has no whole backup")?;
    if let Some(other) = whole.iter().find(|run| run.cluster != latest.cluster) {
        let (one, other) = (&latest.cluster, &other.cluster);
        return Err(format!(
            "it has the backups of several clusters, such as {one} and {other}. Add the folder of one to its name"
        ));
    }
    let covers =
        |run: &&&StoredRun| run.span().is_some_and(|span| at.is_some_and(|at| (span.from..=span.until).contains(&at)));
    let times = Vec::from_iter(
        spans(runs).iter().map(|it| format!("{} to {}", local_time(it.from + 999), local_time(it.until))),
    );
    let times = if times.is_empty() { "none".into() } else { times.join(", ") };
    match (at, latest.missing()) {
        (None, None) => Ok(latest),
        (None, Some(missing)) => {
            Err(format!("the object {missing} is missing. These times can be restored by --at: {times}"))
        }
        (Some(at), _) => whole
            .iter()
            .rfind(covers)
            .copied()
            .ok_or_else(|| format!("it does not cover {}, but: {times}", local_time(at))),
    }
}

/// Returns the runs of a cluster that no time since `oldest` needs. The run `current` and later ones stay.
pub(super) fn obsolete(runs: &[StoredRun], oldest: u64, current: u64) -> impl Iterator<Item = &StoredRun> {
    let began = |run: &StoredRun| run.objects.first().map_or(0, |first| first.manifest.run);
    // The last whole run stays however old it is.
    let first_needed = runs.iter().rfind(|run| run.span().is_some_and(|span| span.from <= oldest)).map_or(0, began);
    let latest = runs.iter().filter_map(StoredRun::span).map(|span| span.until).max().unwrap_or(0);
    runs.iter().filter(move |run| {
        began(run) < current && (began(run) < first_needed || run.until() == 0 || run.until() < oldest.min(latest))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cluster of a run, its beginning, and the number and `until` of each object.
    type Listed<'a> = (&'a str, u64, &'a [(u32, u64)]);

    fn stored(all: &[Listed<'_>]) -> Vec<StoredRun> {
        let names = all.iter().flat_map(|&(cluster, run, objects)| {
            objects.iter().map(move |&(number, until)| {
                name_of(cluster, Manifest { run, number, from: run + 1, until, ..Manifest::default() })
            })
        });
        runs(names.rev().chain(["notes.txt".into(), "a/b/c".into()]).map(|name| (name, 10)).collect())
    }

    fn began(run: &StoredRun) -> u64 {
        run.objects[0].manifest.run
    }

    #[test]
    fn overlapping_runs_are_one_span_and_a_gap_shows() {
        let runs = stored(&[
            ("a", 100, &[(1, 0), (2, 250)]),
            ("a", 200, &[(1, 300)]),
            ("a", 400, &[(1, 0)]),
            ("a", 500, &[(1, 600)]),
        ]);
        assert_eq!(
            Vec::from_iter(spans(&runs).iter().map(|it| (it.from, it.until, it.bytes))),
            [(101, 300, 30), (501, 600, 10)]
        );
        for (at, run) in [(None, 500), (Some(150), 100), (Some(220), 200), (Some(600), 500)] {
            assert_eq!(choose(&runs, at).map(began), Ok(run));
        }
        for at in [100, 450, 601] {
            assert!(choose(&runs, Some(at)).is_err_and(|why| why.contains("does not cover")));
        }
    }

    #[test]
    fn a_missing_object_is_named_and_only_earlier_times_are_restored() {
        let runs = stored(&[("a", 100, &[(1, 200), (2, 300), (4, 500)])]);
        assert!(choose(&runs, None).is_err_and(|why| why.contains("a/100/00000003 is missing")));
        assert!(choose(&runs, Some(300)).is_ok() && choose(&runs, Some(400)).is_err());
    }

    #[test]
    fn a_restore_does_not_guess_among_clusters() {
        let runs = stored(&[("a", 100, &[(1, 200)]), ("b", 300, &[(1, 400)])]);
        assert!(choose(&runs, None).is_err_and(|why| why.contains("several clusters")));
        assert!(choose(&stored(&[("a", 100, &[(1, 0)])]), None).is_err_and(|why| why.contains("no whole backup")));
    }

    #[test]
    fn only_runs_that_no_kept_time_needs_are_obsolete() {
        let runs =
            stored(&[("a", 100, &[(1, 250)]), ("a", 200, &[(1, 300)]), ("a", 400, &[(1, 0)]), ("a", 500, &[(1, 0)])]);
        let gone = |oldest| Vec::from_iter(obsolete(&runs, oldest, 500).map(began));
        assert_eq!(gone(150), [400]);
        assert_eq!(gone(220), [100, 400]);
        assert_eq!(gone(9_000), [100, 400], "the last whole run stays while the new one is not whole");
    }
}
