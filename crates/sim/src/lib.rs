//! Deterministic simulation of a cluster in one thread. The real machines of `cluster`, `consensus`, `broker`, `mqtt` and `pipeline` run
//! with simulated network, time and disks; a seed decides everything that is random. In the chaos phase of a run the network delays, loses and
//! cuts, nodes crash, pause and restart, clocks jump, and clients connect, move and disconnect. Safety properties are checked
//! during the whole run. After the chaos phase the faults end, and the cluster has to converge and to have kept all acknowledged
//! messages.
//!
//! The threads of a node (shards and control) are simulated too, with queues between them as in `node`.
//!
//! The [`world`] has the nodes, and knows no clients. [`run_seed`] plays a seed in it, and the scenarios in `tests/` play their stories.

pub mod actions;
pub mod allowed;
pub mod client;
pub mod control_io;
pub mod delayed;
pub mod delivery;
pub mod failure;
pub mod flow;
pub mod holds;
pub mod journal;
pub mod journals;
pub mod lanes;
pub mod life;
pub mod memory;
pub mod network;
pub mod process;
pub mod replicated;
pub mod retained;
pub mod rule;
mod run;
mod seeds;
pub mod shard_io;
pub mod sink_task;
pub mod violation;
pub mod world;

pub use failure::Failure;
pub use run::{Counts, Options, run_seed};
pub use seeds::{
    ADDITIONS, CHAOS, DELIVERY, DIVIDED, DIVIDING, EVACUATIONS, EXCLUSIVE, KINDS, OPERATIONS, QUORUM, QUORUM_BURSTS,
    QUORUM_CROWDS, QUORUM_DAMAGE, QUORUM_PAIRS, QUORUM_ROUTINE, QUORUM_SMALL, QUORUM_STORIES, WITH_RACKS, WITH_SINK,
    WITH_STREAMS, parse_seed, seed_name,
};
pub use violation::Check;
