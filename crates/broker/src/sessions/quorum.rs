//! The side of a shard towards the replicated sessions of [`crate::replica`] (ADR 0021).

pub(crate) mod adopt;
pub(crate) mod attach;
pub(crate) mod attachment;
pub(crate) mod delayed_copies;
pub(crate) mod feed;
pub(crate) mod fetch;
pub(crate) mod order;
pub(crate) mod outbox;
pub(crate) mod records;
pub(crate) mod replicate;
pub(crate) mod switch_back;
pub(crate) mod switch_back_state;
pub(crate) mod wait;
pub(crate) mod work_queues;
