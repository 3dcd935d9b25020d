//! The program around the state machines of `mqtt`, `cluster` and `broker`: sockets, threads, time, disk and the command line.

pub mod cli;
mod files;
pub mod run;
mod stop;
mod stop_progress;
