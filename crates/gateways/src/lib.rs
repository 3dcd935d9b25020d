//! The gateways of a node: the sockets and threads that drive the machines of `protocols` (decisions/gateways.md#gateways-are-clients-of-the-node).

mod coap_values;
mod object_files;
pub mod pipes;
mod registrations;
mod service;
pub mod tcp;
pub mod thread;
mod topic_ids;
pub mod udp;

pub use object_files::xml_files;
pub use service::Gateways;
pub use topic_ids::TOPIC_IDS;
