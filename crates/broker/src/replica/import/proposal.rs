//! The proposals of an import before they are sorted into groups. They name the part of all that they contain, so they fit
//! a cluster that is divided, that is not, or that is divided in the middle of the import. They never leave the process.

use std::collections::BTreeMap;

use consensus::codec::{self, Raw};
use serde::{Deserialize, Serialize};

use crate::replica::request::{CheckedMessageBytes, Extension, Recipient, Request, WillRequest};
use crate::replica::session_group::{SessionGroup, SessionGroups};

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
pub(in crate::replica) fn requests_by_group(mut proposal: &[u8], is_divided: bool) -> BTreeMap<SessionGroup, Vec<u8>> {
    let mut all: BTreeMap<SessionGroup, Vec<u8>> = BTreeMap::new();
    let group_of = |part| if is_divided { part } else { SessionGroup::WHOLE };
    while let Some(record) = codec::take(&mut proposal) {
        match record {
            ImportRecord::Session(part, Raw(requests)) => all.entry(group_of(part)).or_default().extend(requests),
            ImportRecord::Message { bytes: Raw(bytes), recipients, is_will } => {
                let mut by_group: BTreeMap<SessionGroup, Vec<Recipient<'_>>> = BTreeMap::new();
                recipients.into_iter().for_each(|(part, it)| by_group.entry(group_of(part)).or_default().push(it));
                for (group, recipients) in by_group {
                    Extension::Imported(CheckedMessageBytes(bytes), recipients, is_will)
                        .encode_into(all.entry(group).or_default());
                }
            }
        }
    }
    all
}

/// Sorts requests that a replica has made for the whole into the parts: its salvage, and the changes of operators. It leaves
/// out the maintenance that each part does by itself, and buffers, which their consumers and imports create.
pub(in crate::replica) fn sort_into_parts(mut requests: &[u8]) -> BTreeMap<SessionGroup, Vec<u8>> {
    let mut all: BTreeMap<SessionGroup, Vec<u8>> = BTreeMap::new();
    let part_of = |id: &str| match id.starts_with('\0') {
        true => SessionGroups::NONE,
        false => SessionGroup::part_for(id.as_bytes()).into(),
    };
    let mut unsorted = requests;
    while let Some(request) = codec::take::<Request<'_>>(&mut requests) {
        let parts = match request {
            Request::Publish { frame, .. } => match Extension::parse(frame.0) {
                // This request belongs to the next one.
                Some(Extension::Import { .. }) => continue,
                Some(Extension::Will(WillRequest::Published(..) | WillRequest::Lost { .. })) => SessionGroups::PARTS,
                Some(Extension::Will(WillRequest::Remove { id, .. })) => part_of(id),
                _ => SessionGroups::NONE,
            },
            Request::Adopt(adopted) => part_of(adopted.terms.id),
            Request::Absent(id, _) => part_of(id),
            Request::Reset => SessionGroups::PARTS,
            _ => SessionGroups::NONE,
        };
        let bytes = &unsorted[..unsorted.len() - requests.len()];
        parts.iter().for_each(|part| all.entry(part).or_default().extend_from_slice(bytes));
        unsorted = requests;
    }
    all
}
