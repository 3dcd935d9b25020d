//! The proposals of an import, before they are split by session group. Each record names its subgroup, so the same proposal works
//! before, during and after a division. This encoding never leaves the process.

use std::collections::BTreeMap;

use consensus::codec::{self, Raw};
use model::routing::frame;
use model::{SessionGroup, SessionGroups};
use serde::{Deserialize, Serialize};

use crate::request::{CheckedMessageBytes, Extension, Publisher, Recipient, Request, WillRequest};

#[derive(Serialize, Deserialize)]
pub(super) enum ImportRecord<'a> {
    /// The encoded requests that create a session.
    Session(SessionGroup, #[serde(borrow)] Raw<'a>),
    Message {
        bytes: Raw<'a>,
        recipients: Vec<(SessionGroup, Recipient<'a>)>,
        is_will: bool,
    },
}

/// Returns the requests of a proposal of an [`super::Import`] for each group.
pub(crate) fn requests_by_group(mut proposal: &[u8], is_divided: bool) -> BTreeMap<SessionGroup, Vec<u8>> {
    let mut all: BTreeMap<SessionGroup, Vec<u8>> = BTreeMap::new();
    let group_of = |subgroup| if is_divided { subgroup } else { SessionGroup::UNDIVIDED };
    while let Some(record) = codec::take(&mut proposal) {
        match record {
            ImportRecord::Session(subgroup, Raw(requests)) => {
                all.entry(group_of(subgroup)).or_default().extend(requests)
            }
            ImportRecord::Message { bytes: Raw(bytes), recipients, is_will } => {
                let mut by_group: BTreeMap<SessionGroup, Vec<Recipient<'_>>> = BTreeMap::new();
                recipients
                    .into_iter()
                    .for_each(|(subgroup, it)| by_group.entry(group_of(subgroup)).or_default().push(it));
                for (group, recipients) in by_group {
                    Extension::Imported(CheckedMessageBytes(bytes), recipients, is_will)
                        .encode_into(all.entry(group).or_default());
                }
            }
        }
    }
    all
}

/// Splits requests for the undivided group by subgroup. It keeps salvaged sessions, the changes of operators, and wills. It drops
/// other messages, which their clients repeat. It also drops maintenance and buffers, which each subgroup creates anew.
pub(crate) fn sort_into_parts(mut requests: &[u8]) -> BTreeMap<SessionGroup, Vec<u8>> {
    let mut all: BTreeMap<SessionGroup, Vec<u8>> = BTreeMap::new();
    let subgroup_of = |id: &str| match id.starts_with('\0') {
        true => SessionGroups::NONE,
        false => SessionGroup::subgroup_for(id.as_bytes()).into(),
    };
    let mut unsorted = requests;
    while let Some(request) = codec::take::<Request<'_>>(&mut requests) {
        let subgroups = match request {
            Request::Publish { by, frame } => match Extension::parse(frame.0) {
                // An `Import` goes to the same subgroup as the `Adopt` that follows it.
                Some(Extension::Import { .. }) => continue,
                Some(Extension::Will(WillRequest::Published(..) | WillRequest::Lost { .. })) => {
                    SessionGroups::SUBGROUPS
                }
                Some(Extension::Will(WillRequest::Remove { id, .. } | WillRequest::Start { id, .. })) => {
                    subgroup_of(id)
                }
                None if matches!(by, Publisher::Any) => {
                    add_if_will(frame.0, &mut all);
                    SessionGroups::NONE
                }
                _ => SessionGroups::NONE,
            },
            Request::Adopt(adopted) => subgroup_of(adopted.terms.id),
            Request::Absent(id, _) => subgroup_of(id),
            Request::Reset => SessionGroups::SUBGROUPS,
            _ => SessionGroups::NONE,
        };
        let bytes = &unsorted[..unsorted.len() - requests.len()];
        subgroups.iter().for_each(|subgroup| all.entry(subgroup).or_default().extend_from_slice(bytes));
        unsorted = requests;
    }
    all
}

/// Gives a will to the plain subscribers of all subgroups. Only the first subgroup gets its shared groups, and passes the will on
/// to their members.
fn add_if_will(bytes: &[u8], all: &mut BTreeMap<SessionGroup, Vec<u8>>) {
    // Skip a will of QoS 0, which must not come twice. The undivided group may have committed it without this node's knowledge.
    let is_acknowledged = |message| mqtt::message::decode(message).is_ok_and(|it| it.qos > mqtt::QoS::AtMostOnce);
    let Some(will) = frame::parse(bytes).filter(|it| it.head.is_ordered && is_acknowledged(it.message)) else { return };
    let mut plain = Vec::new();
    frame::write_header(&mut plain, will.head);
    plain.extend_from_slice(will.message);
    for subgroup in SessionGroups::SUBGROUPS.iter() {
        let frame = Raw(if subgroup == SessionGroup::FIRST { bytes } else { &plain });
        codec::put(all.entry(subgroup).or_default(), &Request::Publish { by: Publisher::Any, frame });
    }
}
