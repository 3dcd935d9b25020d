//! The rules between streams and queues, and between them and their tenants. They need no cluster.

use std::collections::{BTreeMap, BTreeSet};

use broker::streams::declaration::{Declaration, Kind, Terms};
use mqtt::tenant;
use platform::format::size;

use crate::refusal::Mistake;

/// Maximum number of streams and queues, in the cluster and of one tenant.
const COUNT_MAX: usize = 1_000;
const OF_TENANT_MAX: usize = 100;

/// Declarations by their ids.
pub type Declarations = BTreeMap<String, Declaration>;
/// The new declarations by their ids. `None` deletes one.
pub type Edits = BTreeMap<String, Option<Declaration>>;

/// The sizes that the rules depend on.
#[derive(Default)]
pub struct Limits {
    /// The present size of `auto`.
    pub auto_bytes: u64,
    /// The `max_stored_bytes` of the tenants.
    pub stored_bytes: BTreeMap<String, Option<u64>>,
}

impl Limits {
    pub fn bytes_max(&self, declaration: &Declaration) -> u64 {
        let limit = match declaration.terms {
            Terms::Queue(terms) => terms.max_bytes,
            Terms::Stream(terms) => terms.max_bytes,
        };
        if limit == config::AUTO_BYTES { self.auto_bytes } else { limit }
    }

    fn stream_bytes(&self, declaration: &Declaration) -> u64 {
        if declaration.kind() == Kind::Stream { self.bytes_max(declaration) } else { 0 }
    }

    /// Returns the edits that cannot be made, by their ids. The others are valid together, in whatever order they were given.
    pub fn mistakes(&self, present: &Declarations, edits: &Edits) -> Vec<(String, Mistake)> {
        // The totals begin with all that the edits free.
        let (mut count, mut tenants) = (0, BTreeMap::<Option<&str>, (usize, u64)>::new());
        for (id, old) in present {
            let Some(new) = edits.get(id).map_or(Some(old), Option::as_ref) else { continue };
            let own = tenants.entry(tenant::of(&old.name)).or_default();
            (count, *own) = (count + 1, (own.0 + 1, own.1 + self.stream_bytes(old).min(self.stream_bytes(new))));
        }
        // Only queues with one filter can have one shared group.
        let filters = BTreeSet::from_iter(edits.values().flatten().map(|it| &it.filter));
        let queues = present.values().filter(|it| it.kind() == Kind::Queue && filters.contains(&it.filter));
        let (mut groups, mut mistakes) = (BTreeMap::from_iter(queues.map(|it| (it.subscription(), it))), Vec::new());
        for (id, new) in edits.iter().filter_map(|(id, new)| Some((id, new.as_ref()?))) {
            let (old, owner) = (present.get(id), tenant::of(&new.name));
            let (own, group) =
                (tenants.entry(owner).or_default(), (new.kind() == Kind::Queue).then(|| new.subscription()));
            let growth = self.stream_bytes(new).saturating_sub(old.map_or(0, |old| self.stream_bytes(old)));
            let limit = owner.and_then(|name| *self.stored_bytes.get(name)?).filter(|_| growth > 0);
            let mistake = if old.is_some_and(|old| old.filter != new.filter) {
                (
                    "filter",
                    format!("the filter of a {} cannot change; give the new one another name", new.kind().word()),
                )
            } else if old.is_none() && (count >= COUNT_MAX || (owner.is_some() && own.0 >= OF_TENANT_MAX)) {
                ("", format!("a cluster has at most {COUNT_MAX} streams and queues, and a tenant {OF_TENANT_MAX}"))
            } else if old.is_none() && group.as_ref().is_some_and(|key| groups.contains_key(key)) {
                ("name", "another queue has this name and these topics, and would share its jobs".to_owned())
            } else if let Some(limit) = limit.filter(|limit| !fits(own.1 + growth, *limit)) {
                let half = size(limit / 2);
                ("max_bytes", format!("the streams of this tenant may have {half} together: half its max_stored_bytes"))
            } else {
                let added = usize::from(old.is_none());
                (count, *own) = (count + added, (own.0 + added, own.1 + growth));
                groups.extend(group.map(|key| (key, new)));
                continue;
            };
            mistakes.push((id.clone(), mistake));
        }
        mistakes
    }

    /// Checks a lower `max_stored_bytes` of a tenant against the streams that will exist.
    pub fn check_tenant<'a>(
        &self,
        name: &str,
        limit: u64,
        all: impl IntoIterator<Item = &'a Declaration>,
    ) -> Result<(), Mistake> {
        let bytes =
            all.into_iter().filter(|it| tenant::of(&it.name) == Some(name)).map(|it| self.stream_bytes(it)).sum();
        fits(bytes, limit).then_some(()).ok_or_else(|| {
            let (streams, least) = (size(bytes), (2 * bytes).div_ceil(1 << 20));
            let why = format!(
                "the streams of this tenant may have {streams} together, so max_stored_bytes must be {least}MB or more"
            );
            ("max_stored_bytes", why + ". Lower their max_bytes first")
        })
    }
}

/// At its limit a tenant cannot publish, and a stream that is not full itself would make no room.
fn fits(stream_bytes: u64, max_stored_bytes: u64) -> bool {
    stream_bytes <= max_stored_bytes / 2
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::streams::entries::Entry;

    fn declare(entry: serde_json::Value) -> (String, Declaration) {
        let declaration = serde_json::from_value::<Entry>(entry).unwrap().to_declaration().unwrap();
        (declaration.id(), declaration)
    }

    fn stream(name: &str, megabytes: u64) -> (String, Declaration) {
        declare(json!({"stream": {"name": name, "tenant": "acme", "filter": "#", "max_bytes": megabytes << 20}}))
    }

    fn fields(present: &[(String, Declaration)], new: &[(String, Declaration)], deleted: &[&str]) -> Vec<&'static str> {
        let limits = Limits { auto_bytes: 1 << 30, stored_bytes: [("acme".to_owned(), Some(20 << 20))].into() };
        let mut edits = Edits::from_iter(new.iter().cloned().map(|(id, it)| (id, Some(it))));
        edits.extend(deleted.iter().map(|id| (id.to_string(), None)));
        limits.mistakes(&present.iter().cloned().collect(), &edits).into_iter().map(|(_, (field, _))| field).collect()
    }

    #[test]
    fn the_streams_of_a_tenant_have_half_its_limit_after_all_edits() {
        let present = [stream("a", 2), stream("b", 8)];
        assert_eq!(fields(&present, &[stream("a", 3)], &[]), ["max_bytes"]);
        assert_eq!(fields(&present, &[stream("c", 1)], &[]), ["max_bytes"]);
        assert!(fields(&present, &[stream("a", 8), stream("b", 2)], &[]).is_empty());
        assert!(fields(&present, &[stream("a", 10)], &[&present[1].0]).is_empty());
        assert!(fields(&[stream("a", 50)], &[stream("a", 40)], &[]).is_empty(), "a step towards the rule is allowed");
        let check = |name, megabytes: u64| {
            Limits::default().check_tenant(name, megabytes << 20, present.iter().map(|it| &it.1))
        };
        assert!(check("acme", 20).is_ok() && check("beta", 1).is_ok());
        assert!(check("acme", 19).unwrap_err().1.contains("20MB or more"));
    }

    #[test]
    fn only_the_entries_beyond_the_maximum_count_are_refused() {
        let queue =
            |n: usize, tenant| declare(json!({"queue": {"name": format!("q{n}"), "filter": "#", "tenant": tenant}}));
        let all = Vec::from_iter((0..1_002).map(|n| queue(n, None)));
        assert_eq!(fields(&[], &all, &[]), ["", ""]);
        assert_eq!(fields(&all[..1_000], &all[999..], &[&all[0].0]), [""]);
        assert_eq!(fields(&[], &Vec::from_iter((0..101).map(|n| queue(n, Some("acme")))), &[]), [""]);
    }

    #[test]
    fn two_queues_never_share_their_jobs() {
        let queue = |tenant, filter| declare(json!({"queue": {"name": "print", "tenant": tenant, "filter": filter}}));
        let both = [queue(Some("acme"), "jobs/#"), queue(None, "$tenants/acme/jobs/#")];
        assert_eq!([fields(&both[..1], &both[1..], &[]), fields(&both[1..], &both[..1], &[])], [["name"]; 2]);
        assert_eq!(fields(&[], &both, &[]), ["name"]);
        assert!(fields(&both[..1], &[queue(None, "jobs/#")], &[]).is_empty());
        assert_eq!(fields(&both[..1], &[queue(Some("acme"), "other/#")], &[]), ["filter"]);
    }
}
