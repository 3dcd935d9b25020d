//! A state machine that is replicated to the nodes of a cluster by Raft.
#![forbid(unsafe_code)]
