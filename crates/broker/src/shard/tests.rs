//! Tests of several shards that a harness connects in memory, in place of drivers with sockets and threads.

mod absent;
mod bursts;
mod delaying;
mod deleted_rules;
mod evacuating;
mod events;
mod exclusive;
mod gateways;
mod harness;
mod in_place;
mod merging;
mod outboxes;
mod owner_queries;
mod parts;
mod sessions;
mod sharing;
mod storing;
mod subscribing;
mod tickets;
mod will_rights;
