//! The bodies that a client fetches in blocks (Block2). A body does not change between its first and its last block.

use std::sync::Arc;

use mqtt::Now;

use super::budget::Body;
use super::exchange::{Exchange, Resource, Root};
use super::turn::ClientEnvironment;
use crate::coap::block::Block;
use crate::coap::code;
use crate::coap::duplicates::Key;
use crate::coap::message::{CoapOption, Message};
use crate::coap::retransmission::TRANSMIT_SPAN_MS;
use crate::datagram::Peer;
use crate::session::LossReason;

const DOWNLOADS_MAX: usize = 64;
/// The lifetime of an idle block-wise download. It outlasts all retransmissions of the notification that starts it.
const LIFETIME_MS: u64 = 100_000;
/// The wait for the second block request. It is short, as a client without block support never sends that request.
const SECOND_BLOCK_WAIT_MS: u64 = 4_000;
/// The wait for the next block request. It covers all retransmissions of that request (MAX_TRANSMIT_SPAN).
const NEXT_BLOCK_WAIT_MS: u64 = TRANSMIT_SPAN_MS + 5_000;

/// The downloads of a client, the oldest first.
#[derive(Default)]
pub struct Downloads(Vec<Download>);

/// A body with its content format, ready to be put into a response.
#[derive(Clone)]
pub struct ResponseContent {
    pub body: Arc<Body>,
    pub format: u16,
    /// A notification is lost if the client does not fetch all its blocks. A stored value can be read again.
    pub is_notification: bool,
}

struct Download {
    peer: Peer,
    resource: Resource,
    version: ContentWithEtag,
    /// The number of bytes from the start of the body that were sent without a gap.
    sent: usize,
    is_requested: bool,
    used_at: Now,
    /// The latest request for a final block, with its body. A duplicate of it may arrive after the next body has begun.
    ending: Option<(Key, ContentWithEtag)>,
}

#[derive(Clone)]
struct ContentWithEtag {
    content: ResponseContent,
    etag: [u8; 4],
}

impl Downloads {
    /// Puts a body into a response: whole, or its first block.
    pub fn begin(
        &mut self,
        response: Message,
        content: ResponseContent,
        first: Block,
        (peer, resource): (&Peer, &Resource),
        turn: &mut ClientEnvironment<'_>,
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
        let (mut ending, mut etag) = (None, (turn.shared.random.next_u64() as u32).to_be_bytes());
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
        *turn.shared.peers.last_block_sender_mut(peer) = turn.session;
        let version = ContentWithEtag { content, etag };
        let response = version.write_block(response, first);
        let (peer, resource, sent) = (*peer, resource.clone(), first.next().offset());
        self.0.push(Download { peer, resource, version, sent, is_requested: false, used_at: turn.now, ending });
        response
    }

    /// Answers a request for a block, if it belongs to a download.
    pub fn serve_block(&mut self, exchange: &Exchange, now: Now) -> Option<Message> {
        let Exchange { peer, resource, key, .. } = exchange;
        let block = exchange.block2?;
        let has_moved = |download: &Download| download.resource == *resource && download.peer.may_move_to(peer);
        let index = self.position(peer, resource).or_else(|| self.0.iter().rposition(has_moved))?;
        let download = &mut self.0[index];
        // A request for block 0 normally asks for the current value, or is a ping. It is answered from this download only if
        // the download is an unfinished notification.
        if block.number == 0 && (resource.root == Root::Ps || download.is_complete()) {
            return None;
        }
        if !exchange.accepts_format(download.version.content.format) {
            return Some(exchange.header.response(code::NOT_ACCEPTABLE));
        }
        let response = exchange.header.response(code::CONTENT);
        if let Some((_, version)) = download.ending.as_ref().filter(|(last, _)| last == key) {
            return Some(version.write_block(response, block));
        }
        (download.used_at, download.is_requested) = (now, true);
        if !download.is_complete() && block.offset() <= download.sent {
            download.sent = download.sent.max(block.next().offset());
            if download.is_complete() {
                download.ending = Some((*key, download.version.clone()));
            }
        }
        Some(download.version.write_block(response, block))
    }

    pub fn contains(&self, peer: &Peer, resource: &Resource) -> bool {
        self.position(peer, resource).is_some()
    }

    /// Records that the peer has acknowledged the first block.
    pub fn confirm_first_block(&mut self, peer: &Peer, resource: &Resource, body: &Arc<Body>, now: Now) {
        if let Some(download) =
            self.0.iter_mut().find(|it| it.resource == *resource && Arc::ptr_eq(&it.version.content.body, body))
        {
            (download.peer, download.used_at) = (*peer, now);
        }
    }

    /// Forgets the download of a notification that is sent again or reported as lost.
    pub fn cancel_download(&mut self, resource: &Resource, body: &Arc<Body>) {
        self.0.retain(|it| it.resource != *resource || !Arc::ptr_eq(&it.version.content.body, body));
    }

    /// The time until which an unfinished download blocks the next notification, of `blocks` blocks, for its resource.
    pub fn delays_notification_until(&self, peer: &Peer, resource: &Resource, blocks: usize) -> Option<Now> {
        let download = &self.0[self.position(peer, resource)?];
        let wait_ms = if download.is_requested || blocks > 1 { NEXT_BLOCK_WAIT_MS } else { SECOND_BLOCK_WAIT_MS };
        (!download.is_complete()).then(|| download.used_at.plus(wait_ms))
    }

    pub fn expire(&mut self, turn: &mut ClientEnvironment<'_>) {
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

    fn end(self, turn: &mut ClientEnvironment<'_>) {
        if self.version.content.is_notification && !self.is_complete() {
            turn.report_dropped(&self.version.content.body.topic, LossReason::Expired);
        }
    }
}

impl ContentWithEtag {
    fn write_block(&self, mut response: Message, block: Block) -> Message {
        let ResponseContent { body, format, .. } = &self.content;
        let Some((block, payload)) = block.slice_body(&body.payload) else {
            response.header.code = code::BAD_OPTION;
            return response;
        };
        response
            .with_option(CoapOption::ETag, &self.etag)
            .with_number(CoapOption::ContentFormat, u32::from(*format))
            .with_block(CoapOption::Block2, block)
            .with_number(CoapOption::Size2, u32::try_from(body.payload.len()).ok())
            .with_payload(payload)
    }
}
