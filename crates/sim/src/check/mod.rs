//! Properties that must always hold, one in each file.

pub mod accepted;
pub mod acked;
pub mod converged;
pub mod exclusive;
pub mod limits;
pub mod live;
pub mod matching;
pub mod once;
pub mod order;
pub mod owner;
pub mod resumed;
