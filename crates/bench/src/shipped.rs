//! Measures FlockMQ with its shipped settings, beside its peers and another build. The parts return the rows of one table.

mod brokers;
mod figures;
mod fleet;
mod footprint;
mod groups;
mod logins;
mod messages;
mod row;

use std::time::Instant;

use crate::durable::Options;
use crate::{Fallible, report};
use brokers::Brokers;
use row::Row;

type Part = fn(&Options, &Brokers) -> Fallible<Vec<Row>>;

const PARTS: &[(&str, Part)] = &[
    ("logins", logins::run),
    ("devices", messages::devices),
    ("drain", messages::drain),
    ("streams", messages::streams),
    ("replicated", messages::replicated),
    ("footprint", footprint::run),
    ("fleet-memory", fleet::memory),
    ("fleet-start", fleet::start),
    ("groups", groups::on_disk),
    ("groups-in-memory", groups::in_memory),
];

pub(crate) fn part_names() -> Vec<&'static str> {
    PARTS.iter().map(|(name, _)| *name).collect()
}

/// Runs the parts with these names. `settings` are `key=value` for our build. A part that fails does not stop the others.
pub(crate) fn run(options: &Options, settings: &[String], names: &[String]) -> Fallible<()> {
    println!("machine: {}", report::machine());
    let brokers = Brokers::find(options, settings)?;
    brokers.notes.iter().for_each(|note| println!("{note}"));
    let (mut rows, mut failed) = (Vec::new(), Vec::new());
    for (name, part) in PARTS.iter().filter(|(name, _)| names.iter().any(|wanted| wanted == name)) {
        println!("\n## {name}\n");
        let begun = Instant::now();
        match part(options, &brokers) {
            Ok(more) => rows.extend(more),
            Err(e) => {
                println!("FAILED: {e}");
                failed.push(*name);
            }
        }
        println!("{name} took {:.0?}", begun.elapsed());
    }
    println!("\n{}", row::HEAD);
    rows.iter().for_each(|row| println!("{row}"));
    println!("\nFigures are medians of the rounds, with their range. Ratios are taken within each round.");
    brokers.notes.iter().for_each(|note| println!("{note}"));
    if failed.is_empty() { Ok(()) } else { Err(format!("failed: {}", failed.join(", ")).into()) }
}
