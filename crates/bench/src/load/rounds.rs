//! Repeats the measurement of a load on request of `emqx_bench compare`, while the clients stay connected.

use std::io;

use serde_json::json;

use super::metrics::{FAULTS, Metrics, figures};
use super::options::RunOptions;
use crate::{Fallible, process};

/// Answers the last request, and waits for the next one: a line of standard input. Returns false at its end.
pub(crate) fn await_request(options: &RunOptions, answer: &Metrics) -> io::Result<bool> {
    // The next broker gets the same core.
    process::await_quiet(&options.brokers)?;
    println!("{}", json!({ "figures": figures(answer), "repeats": true }));
    Ok(io::stdin().read_line(&mut String::new())? > 0)
}

/// Measures once, or for each request if the options say so. `measure` returns the faults of all its calls together, and keeps the
/// processes of `options` running.
pub(crate) fn repeat(options: &RunOptions, mut measure: impl FnMut() -> Fallible<Metrics>) -> Fallible<Metrics> {
    let mut reported = [0.0; FAULTS.len()];
    loop {
        let mut metrics = measure()?;
        metrics.push(("peak_bytes", options.peak()?));
        let faults = metrics.iter_mut().filter(|(name, _)| FAULTS.contains(name));
        for ((_, count), reported) in faults.zip(&mut reported) {
            *count -= std::mem::replace(reported, *count);
        }
        if !options.is_on_demand || !await_request(options, &metrics)? {
            return Ok(metrics);
        }
    }
}
