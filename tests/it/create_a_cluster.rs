//! The page "Create and change a cluster" on loopback, with its own commands. `tests/lab/page.sh` has hosts and firewalls.

use crate::node::{Node, status_line};
use crate::quorum::is_healthy;

const PAGE: &str = include_str!("../../docs/guide/cluster.md");

/// Runs the first block of commands after a heading on a node, and returns their outputs.
fn run_section(heading: &str, node: &Node, all: &[Node]) -> Vec<String> {
    let block = PAGE.split_once(heading).unwrap().1.split_once("```sh\n").unwrap().1.split_once("```").unwrap().0;
    let block = block.replace("emqx@s1.emqx.io", &all[0].name).replace("emqx@s2.emqx.io", &all[1].name);
    let run = |line: &str| node.ctl(&Vec::from_iter(line.strip_prefix("./bin/emqx_ctl ").unwrap().split(' ')));
    block.lines().map(|line| run(line).ok().to_owned()).collect()
}

#[test]
fn three_nodes_join_pass_a_message_and_part_as_the_page_says() {
    let nodes = [(); 3].map(|()| Node::new());
    let [first, second, third] = &nodes;
    nodes.iter().for_each(|node| _ = node.emqx(&["start"]).has("is started successfully!").ok());
    for count in 2..=3 {
        let outputs = run_section("# Create and change a cluster", &nodes[count - 1], &nodes);
        assert!(outputs[1].starts_with("Join the cluster successfully.\n"), "{outputs:?}");
        nodes[..count].iter().for_each(|node| node.sees(&Vec::from_iter(&nodes[..count]), &[]));
    }
    is_healthy(&nodes);
    crate::node::until("the alarms of the joins have ended", || first.ctl(&["cluster", "doctor"]).code == 0);
    assert_eq!(run_section("## Health", first, &nodes)[0], status_line(&[first, second, third], &[]));

    let mut subscribers = [second, third].map(|node| node.client(&node.name));
    subscribers.iter_mut().for_each(|client| _ = client.subscribe("t", 1));
    [second, third].iter().for_each(|node| first.routes("t", node));
    first.client("publisher").publish("t", "across", 1);
    assert_eq!(subscribers.map(|mut client| client.message().text()), ["across"; 2]);

    assert_eq!(run_section("## Remove a node", second, &nodes)[1], status_line(&[second], &[]));
    third.emqx(&["stop"]).ok();
    first.sees(&[first], &[third]);
    first.ctl(&["cluster", "force-leave", &third.name]).has("Remove the node from cluster successfully.").ok();
    first.sees(&[first], &[]);
}
