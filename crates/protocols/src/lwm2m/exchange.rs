//! One request to a device, from its first datagram to its whole answer: retransmission, and blocks in both directions (RFC 7959).

use std::sync::Arc;

use mqtt::Now;

use super::order::{Failure, Order};
use super::path::segments;
use super::turn::{Contact, Turn};
use super::uplink::{self, Response, Uplink};
use crate::allowance::HEADER_BYTES;
use crate::coap::block::{Assembly, Block};
use crate::coap::code;
use crate::coap::message::{self, CoapOption, Header, Kind, Message, Token};
use crate::coap::retransmission::{EXCHANGE_LIFETIME_MS, Retransmission, Step};

/// The largest payload for a device without block-wise transfer. The rest of the datagram is left for the options.
const WHOLE_BYTES_MAX: usize = 60_000;
/// The same limit for one DTLS record, which holds 16,384 bytes.
const WHOLE_DTLS_BYTES_MAX: usize = 16_000;
/// Such a payload fits one Ethernet frame, so even a device that refuses it again will answer.
const FRAME_BYTES_MAX: usize = 1_400;
/// Further rounds of five copies for each block after the first. With one round, a long transfer on a lossy link nearly always fails.
const SPARE_ROUNDS: u8 = 2;
/// A transfer starts anew if the value changes meanwhile, or if the device wants other blocks.
const RESTARTS_MAX: u8 = 3;
/// After an empty ACK the next command waits so long for the answer. RFC 7252 §4.7 would let it go at once.
const PATIENCE_MS: u64 = 30_000;

/// A request in flight.
pub struct Exchange {
    pub order: Arc<Order>,
    pub token: Token,
    /// A notification has shown that the device has the request, so a missing answer is no failure.
    pub is_notified: bool,
    wait: Wait,
    transfer: Transfer,
    restarts: u8,
    /// The Accept option: that of the command, or the format of a first block that later ones have lacked.
    accept: Option<u16>,
    /// The bytes that the copies have taken from the allowance of an address that has not answered.
    allowance_bytes: usize,
    /// The id of the empty CON that goes in place of a copy while the allowance is used up.
    pub ping_id: Option<u16>,
}

enum Wait {
    /// Another request of the device has to end first.
    Turn,
    Ack {
        copies: Retransmission,
        spare_rounds: u8,
    },
    /// Other requests wait until `patience`, which is `None` after that time.
    Answer {
        until: Now,
        patience: Option<Now>,
    },
}

enum Transfer {
    Whole,
    /// This block of the request is in flight.
    Request(Block),
    Answer(Box<Download>),
}

/// An answer in blocks, with the options of its first block.
struct Download {
    wanted: Block,
    body: Assembly,
    tag: Option<Token>,
    format: Option<u16>,
    observe: Option<u32>,
}

impl Download {
    /// Some devices name the format only in the first block.
    fn differs_in_format(&self, block: &Message) -> bool {
        block.format().zip(self.format).is_some_and(|(new, old)| new != old)
    }
}

impl Exchange {
    /// An exchange that has sent nothing. In this state it can take a notification as its answer.
    pub fn new(order: Arc<Order>, token: Token) -> Exchange {
        Exchange {
            accept: order.request.accept,
            order,
            token,
            is_notified: false,
            wait: Wait::Turn,
            transfer: Transfer::Whole,
            restarts: 0,
            allowance_bytes: 0,
            ping_id: None,
        }
    }

    /// Sends the request, or its first block.
    pub fn start(&mut self, turn: &mut Turn) {
        if self.order.request.payload.len() > Block::FIRST.size() {
            self.transfer = Transfer::Request(Block::FIRST);
        }
        self.send(turn);
    }

    /// Sends the datagram that is due next.
    pub fn send(&mut self, turn: &mut Turn) {
        let request = &self.order.request;
        let header = Header {
            kind: Kind::Confirmable,
            code: request.method,
            id: turn.new_message_id(),
            token: self.token,
        };
        let path = segments(turn.endpoint.registration.alternate_path())
            .chain(request.path.iter().map(String::as_str));
        let message =
            path.fold(Message::new(header), |it, part| it.with(CoapOption::UriPath, part.as_bytes()));
        let message = (request.query.iter())
            .fold(message, |it, word| it.with(CoapOption::UriQuery, word.as_bytes()))
            .with_number(CoapOption::ContentFormat, request.format.map(u32::from))
            .with_number(CoapOption::Accept, self.accept.map(u32::from))
            .with_number(CoapOption::Observe, request.observe.filter(|_| !self.is_downloading()));
        let (message, is_first) = match &self.transfer {
            Transfer::Whole => (message.with_payload(&request.payload), true),
            Transfer::Request(block) => {
                let (block, part) = block.cut(&request.payload).expect("the last block has no successor");
                let size = u32::try_from(request.payload.len()).ok().filter(|_| block.number == 0);
                let message =
                    message.with_block(CoapOption::Block1, block).with_number(CoapOption::Size1, size);
                (message.with_payload(part), block.number == 0)
            }
            Transfer::Answer(download) => {
                // The payload of a FETCH selects the answer, so it is repeated unless it went in blocks (§3.3).
                let selection = Some(&*request.payload).filter(|it| it.len() <= Block::FIRST.size());
                (
                    message
                        .with_block(CoapOption::Block2, download.wanted)
                        .with_payload(selection.unwrap_or_default()),
                    false,
                )
            }
        };
        let copies = Retransmission::new(message.encode(), turn.now, &mut turn.shared.random);
        self.wait = Wait::Ack { copies, spare_rounds: if is_first { 0 } else { SPARE_ROUNDS } };
        self.send_copy(turn);
    }

    /// A registration may have a forged address, so that gets only its allowance until it has answered (RFC 7252 §11.3).
    fn send_copy(&mut self, turn: &mut Turn) {
        let Wait::Ack { copies, .. } = &self.wait else { return };
        let (peer, bytes) = (turn.endpoint.peer, HEADER_BYTES + copies.datagram().len());
        if peer.association.is_none() && turn.endpoint.contact < Contact::Answered {
            if !turn.shared.allowance.spend(peer.ip, bytes, turn.now) {
                let id = *self.ping_id.get_or_insert_with(|| turn.new_message_id());
                return turn.send(&message::ping(id));
            }
            self.allowance_bytes += bytes;
        }
        turn.send(copies.datagram());
    }

    /// Returns the allowance of the copies, as the device has answered.
    pub fn refund(&mut self, turn: &mut Turn) {
        if let bytes @ 1.. = std::mem::take(&mut self.allowance_bytes) {
            turn.shared.allowance.refund(turn.endpoint.peer.ip, bytes);
        }
    }

    /// Handles the answer to a ping. The request keeps its message id, as the device may have an earlier copy.
    pub fn receive_pong(&mut self, turn: &mut Turn) {
        self.ping_id = None;
        if let Wait::Ack { copies, .. } = &mut self.wait {
            *copies = Retransmission::new(copies.datagram().into(), turn.now, &mut turn.shared.random);
        }
        self.send_copy(turn);
    }

    /// Lets the next datagram wait until [`Exchange::send`].
    pub fn await_turn(&mut self) {
        self.wait = Wait::Turn;
    }

    pub fn awaits_turn(&self) -> bool {
        matches!(self.wait, Wait::Turn)
    }

    /// Returns whether the device is working on this request, so that it must get no other.
    pub fn is_outstanding(&self) -> bool {
        matches!(self.wait, Wait::Ack { .. } | Wait::Answer { patience: Some(_), .. })
    }

    /// Returns true if the request may be sent again after a refusal, and counts that.
    pub fn may_repeat(&mut self) -> bool {
        let is_at_start = !matches!(self.transfer, Transfer::Request(block) if block.number > 0);
        self.restarts = self.restarts.saturating_add(1);
        is_at_start && !self.is_downloading() && self.restarts <= RESTARTS_MAX
    }

    /// The message id that awaits its ACK.
    pub fn unacknowledged(&self) -> Option<u16> {
        if let Wait::Ack { copies, .. } = &self.wait { Some(copies.id()) } else { None }
    }

    fn is_uploading(&self) -> bool {
        matches!(self.transfer, Transfer::Request(_))
    }

    pub fn is_downloading(&self) -> bool {
        matches!(self.transfer, Transfer::Answer(_))
    }

    /// Handles an empty ACK. Returns true if the device has thereby confirmed the whole command.
    pub fn acknowledge(&mut self, now: Now) -> bool {
        let (is_whole, until) =
            (!self.is_downloading() && self.unfinished_block().is_none(), now.plus(EXCHANGE_LIFETIME_MS));
        // No other request may come between two blocks.
        let patience = if matches!(self.transfer, Transfer::Whole) { now.plus(PATIENCE_MS) } else { until };
        self.wait = Wait::Answer { until, patience: Some(patience) };
        is_whole
    }

    /// Returns whether a separate response belongs to an earlier block. A device may answer each copy of a request.
    pub fn is_past(&self, response: &Message) -> bool {
        let (option, current) = match &self.transfer {
            Transfer::Whole => return false,
            Transfer::Request(block) => (CoapOption::Block1, *block),
            Transfer::Answer(download) => (CoapOption::Block2, download.wanted),
        };
        response.header.kind != Kind::Acknowledgement
            && response.block(option).is_some_and(|block| block.number < current.number)
    }

    /// Returns the uplink if this response ends the exchange. Otherwise the caller goes on with [`Exchange::send`].
    pub fn receive(&mut self, message: &Message, turn: &mut Turn) -> Option<Uplink> {
        if let Some(transfer) = self.next_upload(message, turn) {
            self.transfer = transfer;
            return None;
        }
        if self.restart_in_one_format(message) {
            return None;
        }
        let (code, observe) = (message.header.code, message.number(CoapOption::Observe));
        let response = Response { code, format: message.format(), observe, payload: message.payload() };
        let is_part = message.block(CoapOption::Block2).is_some_and(|block| block.more || block.number > 0);
        let reads = matches!(self.order.request.method, code::GET | code::FETCH);
        let outcome = if !code::is_success(code) {
            Err(code)
        } else if self.unfinished_block().is_some() {
            // The device has taken one block for the whole value.
            Err(code::INCOMPLETE)
        } else if self.is_downloading() || (is_part && reads) {
            self.download(message, turn)
        } else {
            Ok(Some(self.uplink(&response, turn)))
        };
        outcome.unwrap_or_else(|code| Some(self.uplink(&Response { code, ..response }, turn)))
    }

    /// Starts the answer anew with Accept if a later block may have another format than the first, and returns true then.
    ///
    /// Accept is not simply added to the later requests, because many devices demand the same options in all of them.
    fn restart_in_one_format(&mut self, response: &Message) -> bool {
        let Transfer::Answer(download) = &self.transfer else { return false };
        // In a shorter format the block may be beyond the end.
        let may_differ = matches!(response.header.code, code::BAD_OPTION | code::BAD_REQUEST)
            || (code::is_success(response.header.code) && download.differs_in_format(response));
        let restarts =
            may_differ && download.wanted.number > 0 && self.accept.is_none() && download.format.is_some();
        if restarts {
            self.accept = download.format;
            self.restart_download();
        }
        restarts
    }

    /// Discards the blocks of the answer so far, because they may belong to an older value.
    pub fn restart_download(&mut self) {
        if let Transfer::Answer(download) = &mut self.transfer {
            download.wanted.number = 0;
            self.restarts += 1;
        }
    }

    /// Repeats the request if that is due. Returns true if the exchange has timed out.
    pub fn expire(&mut self, turn: &mut Turn) -> bool {
        let (copies, spare_rounds) = match &mut self.wait {
            Wait::Turn => return false,
            Wait::Ack { copies, spare_rounds } => (copies, spare_rounds),
            Wait::Answer { until, patience } => {
                patience.take_if(|at| *at <= turn.now);
                return *until <= turn.now;
            }
        };
        match copies.poll(turn.now) {
            Step::Wait => return false,
            Step::Send => {}
            Step::GiveUp if *spare_rounds == 0 => return true,
            Step::GiveUp => {
                *spare_rounds -= 1;
                *copies = Retransmission::new(copies.datagram().into(), turn.now, &mut turn.shared.random);
            }
        }
        self.send_copy(turn);
        false
    }

    /// Reports that the exchange ends without an uplink.
    pub fn fail(&self, failure: Failure, turn: &mut Turn) {
        if self.is_downloading() && self.order.command.observes() {
            turn.drop_uplink(failure.1);
        } else if !self.is_notified {
            turn.drop_order(&self.order, failure);
        }
    }

    pub fn wake_at(&self) -> Option<Now> {
        match &self.wait {
            Wait::Turn => None,
            Wait::Ack { copies, .. } => Some(copies.due()),
            Wait::Answer { until, patience } => patience.or(Some(*until)),
        }
    }

    pub fn bytes(&self) -> usize {
        self.order.bytes()
            + if let Transfer::Answer(download) = &self.transfer { download.body.bytes() } else { 0 }
    }

    /// The block of the request that is in flight, unless it is the last one.
    fn unfinished_block(&self) -> Option<Block> {
        let Transfer::Request(block) = self.transfer else { return None };
        (block.next().offset() < self.order.request.payload.len()).then_some(block)
    }

    /// Returns the part of the request that a response asks for.
    fn next_upload(&mut self, response: &Message, turn: &Turn) -> Option<Transfer> {
        let (code, wish) = (response.header.code, response.block(CoapOption::Block1));
        if code == code::CONTINUE || (code::is_success(code) && wish.is_some()) {
            let block = self.unfinished_block()?;
            return Some(Transfer::Request(block.next_with(wish.unwrap_or(block).exponent)));
        }
        let bytes = self.order.request.payload.len();
        let sent_bytes = match self.transfer {
            Transfer::Whole => bytes,
            Transfer::Request(block) if block.number == 0 => block.size(),
            _ => return None,
        };
        let whole_bytes_max =
            if turn.endpoint.peer.association.is_some() { WHOLE_DTLS_BYTES_MAX } else { WHOLE_BYTES_MAX };
        let transfer = match (code, wish) {
            // The device wants smaller blocks (§2.9.3).
            (code::TOO_LARGE, Some(wish)) if wish.size() < sent_bytes => {
                Transfer::Request(Block { number: 0, ..wish })
            }
            // The device knows no blocks, so it gets one datagram, as from 4.4.
            (code::BAD_OPTION | code::NOT_IMPLEMENTED, _)
                if self.is_uploading() && bytes <= whole_bytes_max =>
            {
                Transfer::Whole
            }
            // The device may have ignored the option, and found the value cut.
            (code::BAD_REQUEST, None) if self.is_uploading() && bytes <= FRAME_BYTES_MAX => Transfer::Whole,
            _ => return None,
        };
        self.restarts += 1;
        (self.restarts <= RESTARTS_MAX).then_some(transfer)
    }

    /// Adds a block of the answer. The error is the code for an uplink without content.
    fn download(&mut self, message: &Message, turn: &mut Turn) -> Result<Option<Uplink>, u8> {
        let block = message.block(CoapOption::Block2).unwrap_or(Block::FIRST);
        let (tag, format) = (message.values(CoapOption::ETag).next().and_then(Token::new), message.format());
        let Transfer::Answer(download) = &mut self.transfer else {
            // The token of an observation stays reserved for its notifications (§2.6).
            if self.order.request.observe.is_some() {
                self.token = turn.new_token();
            }
            let (wanted, body, observe) =
                (Block::FIRST, Assembly::default(), message.number(CoapOption::Observe));
            self.transfer = Transfer::Answer(Box::new(Download { wanted, body, tag, format, observe }));
            return self.download(message, turn);
        };
        if block.offset() != download.wanted.offset() {
            return Err(code::INCOMPLETE);
        }
        if block.number == 0 {
            (download.tag, download.format) = (tag, format);
        } else if tag.zip(download.tag).is_some_and(|(new, old)| new != old)
            || download.differs_in_format(message)
        {
            self.restart_download();
            return if self.restarts <= RESTARTS_MAX { Ok(None) } else { Err(code::INCOMPLETE) };
        }
        if !turn.may_hold(message.payload().len()) {
            return Err(code::TOO_LARGE);
        }
        download.wanted = block.next();
        let body = download.body.add(block, message.payload(), turn.uplink_bytes_max())?;
        let (code, format, observe) = (message.header.code, download.format, download.observe);
        Ok(body.map(|body| self.uplink(&Response { code, format, observe, payload: &body }, turn)))
    }

    fn uplink(&self, response: &Response, turn: &mut Turn) -> Uplink {
        // As in 4.4, a notification without an Observe number gets a random one.
        let random = || 2 + (turn.shared.random.number() % 1_000_000) as u32;
        let observe = response.observe.or_else(|| self.order.command.observes().then(random));
        let response = Response { observe, ..*response };
        uplink::answer(&self.order.command, &response, &turn.shared.objects, turn.uplink_bytes_max())
    }
}
