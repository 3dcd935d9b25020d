//! The status of the connections to the other members, for display to operators.

use cluster::{Cause, DownReason, LinkState, MemberLink};

use super::Control;
use crate::shard::lanes::LaneBacklog;
use crate::status::{Link, LinkWord};

impl Control {
    /// Returns the connections to the other members, sorted by name. Round-trip times are not filled in.
    pub(super) fn member_links(&mut self, backlogs: &[LaneBacklog]) -> Vec<Link> {
        let now = self.shared.clock.cluster_now();
        let mut links: Vec<Link> = Vec::new();
        for member in self.machine.node.member_links(now) {
            let destination = self.machine.destination_of(member.id);
            let own = backlogs.iter().filter(|backlog| Some(backlog.peer) == destination);
            let (bytes, frames) =
                own.clone().fold(member.waiting, |(bytes, frames), lane| (bytes + lane.bytes, frames + lane.frames));
            links.push(Link {
                node: member.name.to_string(),
                state: match member.state {
                    LinkState::Connected => LinkWord::Connected,
                    LinkState::Silent => LinkWord::Silent,
                    LinkState::Down => LinkWord::Down,
                },
                round_trip_ms: None,
                waiting_bytes: bytes,
                waiting_frames: frames,
                waiting_messages: own.map(|lane| lane.messages).sum(),
                since: member.since,
                error: disconnection_reason(&member).map(str::to_owned),
            });
        }
        links.sort_by(|a, b| a.node.cmp(&b.node));
        links
    }
}

/// Returns a sentence about the reason why a member is not connected.
fn disconnection_reason(link: &MemberLink) -> Option<&'static str> {
    if link.state == LinkState::Connected {
        return None;
    }
    if link.is_apart {
        return Some("The network works again, and `flockmq cluster heal` merges the two sides.");
    }
    Some(match (link.failure, link.down) {
        (Some(Cause::BadCookie), _) => "Its cookie is another one (node.cookie).",
        (Some(Cause::NotInvited), _) => "It lacks the secret of the cluster, and has not invited this node.",
        (Some(Cause::BadCertificate), _) => {
            "TLS fails: one of the two nodes does not accept the certificate of the other."
        }
        (Some(Cause::IncompatibleVersion), _) => "The two versions have no protocol in common.",
        (Some(Cause::NameMismatch), _) => "Another node answers at its address.",
        (Some(Cause::NotAPeer), _) => "Another program answers at its address.",
        (_, Some(DownReason::Stopped)) => "It was stopped.",
        (Some(Cause::NodeDown), _) | (_, Some(DownReason::Refused)) => "It does not run: its host refuses connections.",
        (_, Some(DownReason::Restarted)) => "It restarts.",
        _ => "Nothing arrives from it: its host or the network is down.",
    })
}
