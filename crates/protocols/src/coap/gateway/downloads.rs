//! The bodies that a client fetches by Block2. Each stays the same from its first block to its last.

use std::sync::Arc;

use mqtt::Now;

use super::budget::Body;
use super::exchange::{Exchange, Resource, Root};
use super::turn::Turn;
use crate::coap::block::Block;
use crate::coap::code;
use crate::coap::duplicates::Key;
use crate::coap::message::{CoapOption, Message};
use crate::coap::retransmission::TRANSMIT_SPAN_MS;
use crate::datagram::Peer;
use crate::session::Loss;

const DOWNLOADS_MAX: usize = 64;
/// Longer than all retransmissions of a notification with the first block.
const LIFETIME_MS: u64 = 100_000;
/// A client that knows no blocks never asks for the second, and should soon get its next short notification.
const SECOND_BLOCK_WAIT_MS: u64 = 4_000;
/// The last copy of a request for a block leaves at the end of the span, which begins when the block before has arrived.
const NEXT_BLOCK_WAIT_MS: u64 = TRANSMIT_SPAN_MS + 5_000;

/// The downloads of a client, the oldest first.
#[derive(Default)]
pub struct Downloads(Vec<Download>);

/// A body as a response carries it.
#[derive(Clone)]
pub struct Content {
    pub body: Arc<Body>,
    pub format: u16,
    /// Unlike a value, a notification is lost if the client does not fetch it.
    pub is_notification: bool,
}

struct Download {
    peer: Peer,
    resource: Resource,
    version: Version,
    /// The bytes that were sent without a gap.
    sent: usize,
    is_requested: bool,
    used_at: Now,
    /// The request for the last block of this or the previous body. It may come again after the next body has begun.
    ending: Option<(Key, Version)>,
}

#[derive(Clone)]
struct Version {
    content: Content,
    etag: [u8; 4],
}

impl Downloads {
    /// Puts a body into a response: whole, or its first block.
    pub fn begin(
        &mut self,
        response: Message,
        content: Content,
        first: Block,
        (peer, resource): (&Peer, &Resource),
        turn: &mut Turn<'_>,
    ) -> Message {
        if content.body.payload.len() <= first.size() && first.number == 0 {
            return response
                .with_number(CoapOption::ContentFormat, u32::from(content.format))
                .with_payload(&content.body.payload);
        }
        let is_replaced = |old: &Download| {
            old.resource == *resource
                && (old.peer == *peer || (old.version.content.is_notification && content.is_notification))
        };
        let (mut ending, mut etag) = (None, (turn.shared.random.number() as u32).to_be_bytes());
        for mut old in self.0.extract_if(.., |old| is_replaced(old)) {
            ending = old.ending.take();
            if Arc::ptr_eq(&old.version.content.body, &content.body) && !content.is_notification {
                etag = old.version.etag;
            }
            old.end(turn);
        }
        if self.0.len() == DOWNLOADS_MAX {
            self.0.remove(self.0.iter().position(Download::is_complete).unwrap_or(0)).end(turn);
        }
        *turn.shared.peers.block_sender(peer) = turn.session;
        let version = Version { content, etag };
        let response = version.fill(response, first);
        let (peer, resource, sent) = (*peer, resource.clone(), first.next().offset());
        self.0.push(Download {
            peer,
            resource,
            version,
            sent,
            is_requested: false,
            used_at: turn.now,
            ending,
        });
        response
    }

    /// Answers a request for a block, if it belongs to a download.
    pub fn serve(&mut self, exchange: &Exchange, now: Now) -> Option<Message> {
        let Exchange { peer, resource, key, .. } = exchange;
        let block = exchange.block2?;
        let has_moved =
            |download: &Download| download.resource == *resource && download.peer.may_move_to(peer);
        let index = self.position(peer, resource).or_else(|| self.0.iter().rposition(has_moved))?;
        let download = &mut self.0[index];
        // Block 0 asks for the present value, or is a ping. Only an unfinished notification has no other source.
        if block.number == 0 && (resource.root == Root::Ps || download.is_complete()) {
            return None;
        }
        if !exchange.accepts(download.version.content.format) {
            return Some(exchange.header.response(code::NOT_ACCEPTABLE));
        }
        let response = exchange.header.response(code::CONTENT);
        if let Some((_, version)) = download.ending.as_ref().filter(|(last, _)| last == key) {
            return Some(version.fill(response, block));
        }
        (download.used_at, download.is_requested) = (now, true);
        if !download.is_complete() && block.offset() <= download.sent {
            download.sent = download.sent.max(block.next().offset());
            if download.is_complete() {
                download.ending = Some((*key, download.version.clone()));
            }
        }
        Some(download.version.fill(response, block))
    }

    pub fn has(&self, peer: &Peer, resource: &Resource) -> bool {
        self.position(peer, resource).is_some()
    }

    /// Notes that the first block has arrived.
    pub fn confirm(&mut self, peer: &Peer, resource: &Resource, body: &Arc<Body>, now: Now) {
        if let Some(download) = self
            .0
            .iter_mut()
            .find(|it| it.resource == *resource && Arc::ptr_eq(&it.version.content.body, body))
        {
            (download.peer, download.used_at) = (*peer, now);
        }
    }

    /// Forgets the download of a notification that is sent again or reported as lost.
    pub fn withdraw(&mut self, resource: &Resource, body: &Arc<Body>) {
        self.0.retain(|it| it.resource != *resource || !Arc::ptr_eq(&it.version.content.body, body));
    }

    /// The time until which a download delays the next notification of its resource, which has `blocks` blocks.
    pub fn delay(&self, peer: &Peer, resource: &Resource, blocks: usize) -> Option<Now> {
        let download = &self.0[self.position(peer, resource)?];
        let wait_ms =
            if download.is_requested || blocks > 1 { NEXT_BLOCK_WAIT_MS } else { SECOND_BLOCK_WAIT_MS };
        (!download.is_complete()).then(|| download.used_at.plus(wait_ms))
    }

    pub fn expire(&mut self, turn: &mut Turn<'_>) {
        let now = turn.now;
        self.0
            .extract_if(.., |download| now.since(download.used_at) >= LIFETIME_MS)
            .for_each(|download| download.end(turn));
    }

    pub fn wake_at(&self) -> Option<Now> {
        self.0.iter().map(|download| download.used_at.plus(LIFETIME_MS)).min()
    }

    fn position(&self, peer: &Peer, resource: &Resource) -> Option<usize> {
        self.0.iter().rposition(|download| download.peer == *peer && download.resource == *resource)
    }
}

impl Download {
    fn is_complete(&self) -> bool {
        self.sent >= self.version.content.body.payload.len()
    }

    fn end(self, turn: &mut Turn<'_>) {
        if self.version.content.is_notification && !self.is_complete() {
            turn.report(&self.version.content.body.topic, Loss::Expired);
        }
    }
}

impl Version {
    fn fill(&self, mut response: Message, block: Block) -> Message {
        let Content { body, format, .. } = &self.content;
        let Some((block, payload)) = block.cut(&body.payload) else {
            response.header.code = code::BAD_OPTION;
            return response;
        };
        response
            .with(CoapOption::ETag, &self.etag)
            .with_number(CoapOption::ContentFormat, u32::from(*format))
            .with_block(CoapOption::Block2, block)
            .with_number(CoapOption::Size2, u32::try_from(body.payload.len()).ok())
            .with_payload(payload)
    }
}
