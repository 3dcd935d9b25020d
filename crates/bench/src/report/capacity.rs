//! Calculates the capacity for durable messages by the number of nodes, from the costs that were measured on nine.

use super::curves::{self, Chart, Curve};
use super::markup::COLOURS;
use crate::results::Results;

const GROUPS: f64 = 12.0;
const REPLICAS: f64 = 3.0 * GROUPS;
const NODES: &[f64] = &[3.0, 6.0, 9.0, 12.0, 18.0, 36.0];

/// The number of replicas on the fullest node of a divided cluster.
fn replicas_of_fullest(nodes: f64) -> f64 {
    (REPLICAS / nodes.round()).ceil()
}

/// The work of the busiest node of a divided cluster. A leader counts as two replicas, as it also sends each message twice.
fn work_of_busiest(nodes: f64) -> f64 {
    replicas_of_fullest(nodes) + (GROUPS / nodes.round()).ceil()
}

/// Plots the capacity with one group and with twelve. One group is drawn with the rate of nine nodes, which more nodes only lower.
pub(super) fn plot(results: &Results) -> Option<String> {
    let millions = |load| results.own(load, "busiest_thread_us").median().map(f64::recip);
    let (whole, divided) = (millions("growth-9")?, millions("growth-9-groups")?);
    let curves = |whole: f64, divided: Box<dyn Fn(f64) -> f64>| {
        vec![
            Curve { name: "one group", colour: COLOURS[1], function: Box::new(move |_| whole) },
            Curve { name: "twelve groups", colour: COLOURS[0], function: divided },
        ]
    };
    let rate = move |nodes| divided * work_of_busiest(9.0) / work_of_busiest(nodes);
    Some(curves::draw(&[
        Chart {
            title: "Million messages a second, at most",
            x_title: "nodes",
            x_marks: NODES,
            y_marks: &[0.1, 0.3, 1.0, 3.0, 10.0],
            curves: curves(whole, Box::new(rate)),
        },
        Chart {
            title: "Backlog, in disks of one node",
            x_title: "nodes",
            x_marks: NODES,
            y_marks: &[0.5, 1.0, 2.0, 4.0, 8.0, 16.0],
            curves: curves(1.0, Box::new(|nodes| GROUPS / replicas_of_fullest(nodes))),
        },
    ]))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_fullest_node_has_fewer_replicas_until_each_node_has_one() {
        assert_eq!([3.0, 5.0, 9.0, 36.0, 50.0].map(replicas_of_fullest), [12.0, 8.0, 4.0, 1.0, 1.0]);
        assert_eq!([3.0, 9.0, 36.0].map(work_of_busiest), [16.0, 6.0, 2.0]);
    }
}
