//! Reports the lines that no translator has taken, and those that a later line replaces.

use std::collections::HashMap;

use crate::conf::options::{self, Fate};
use crate::conf::{Conf, Line, Section};
use crate::conversion::Conversion;

pub(crate) fn report(conf: &Conf, out: &mut Conversion) {
    // A translator that has failed leaves lines behind, which would hide the cause.
    if !out.faults.is_empty() {
        return;
    }
    let listeners = conf.listeners.iter().map(|listener| &listener.options);
    let blocks = || conf.bridges.iter().chain(conf.plugins.iter().map(|plugin| &plugin.block));
    for section in listeners.chain(blocks().map(|block| &block.options)).chain([&conf.global]) {
        report_section(section, out);
    }
    blocks().for_each(|block| report_line(&block.head, out));
    out.without_effect.sort();
    out.without_effect.dedup_by(|next, first| next.place == first.place && next.place.line.is_some());
}

fn report_section(section: &Section, out: &mut Conversion) {
    let last: HashMap<&str, &Line> = section.lines.iter().map(|line| (line.name.as_str(), line)).collect();
    for line in &section.lines {
        let counting = last[line.name.as_str()];
        if std::ptr::eq(line, counting) || options::is_repeatable(&line.name) {
            report_line(line, out);
        } else {
            out.ignore(&line.place, format!("{}: {} replaces it", line.name, counting.place));
        }
    }
}

fn report_line(line: &Line, out: &mut Conversion) {
    match options::find(&line.name) {
        _ if line.is_taken() => {}
        Some((_, Fate::NoEffect(reason))) => out.ignore(&line.place, format!("{}: {reason}", line.name)),
        _ => out.refuse(&line.place, format!("{} may concern access, and cannot be converted here", line.name)),
    }
}
