//! All loads. Each module has the rows of one page in `docs/dev/benchmarks/`, which describes the method.

mod backups;
mod devices;
mod durable;
mod gateways;
mod logins;
mod million;
mod pairs;
mod routes;
mod rules;
mod shipped;
mod streams;
mod tenants;
mod views;

use crate::load::Load;
use crate::scenarios::SCENARIOS;
use crate::{Fallible, operations};

const PAGES: &[&[Load]] = &[
    SCENARIOS,
    logins::ROWS,
    shipped::ROWS,
    durable::ROWS,
    rules::ROWS,
    gateways::ROWS,
    tenants::ROWS,
    views::ROWS,
    streams::ROWS,
    routes::ROWS,
    backups::ROWS,
    devices::ROWS,
    million::ROWS,
    operations::ROWS,
];

pub(crate) fn all() -> impl Iterator<Item = &'static Load> {
    PAGES.iter().copied().flatten()
}

/// Returns the load with this name.
pub(crate) fn named(name: &str) -> Fallible<&'static Load> {
    Ok(chosen(name)?.into_iter().find(|load| load.name == name).ok_or_else(|| format!("{name} is no single load"))?)
}

/// Returns the loads that a word names: one load, those of a table, or those of a page.
pub(crate) fn chosen(word: &str) -> Fallible<Vec<&'static Load>> {
    let is_named = |load: &&Load| [load.name, load.table].contains(&word) || load.table.split('/').next() == Some(word);
    let loads: Vec<_> = all().filter(is_named).collect();
    if loads.is_empty() {
        return Err(format!("no load or table {word}; `emqx_bench compare --list` names them").into());
    }
    Ok(loads)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_word_names_a_load_a_table_or_a_page() {
        let names = |word| chosen(word).unwrap().iter().map(|load| load.name).collect::<Vec<_>>();
        assert_eq!(names("durable/fail-over"), ["fail-over-leader", "fail-over-follower"]);
        assert!(names("durable").contains(&"fail-over-leader"));
        assert_eq!(names("compare").len(), SCENARIOS.len());
        assert!(chosen("nothing").err().unwrap().to_string().contains("nothing"));
        for load in all() {
            assert_eq!(names(load.name), [load.name]);
        }
    }
}
