//! One request to a device, from its first datagram to its whole answer: retransmission, and blocks in both directions (RFC 7959).

use std::sync::Arc;

use mqtt::Now;

use super::order::{CommandFailure, PreparedCommand};
use super::path::segments;
use super::turn::DeviceEnvironment;
use super::uplink::{self, Response, Uplink};
use crate::allowance::HEADER_BYTES;
use crate::coap::block::{Block, BlockAssembly};
use crate::coap::code;
use crate::coap::message::{self, CoapOption, Header, Kind, Message, Token};
use crate::coap::retransmission::{EXCHANGE_LIFETIME_MS, Retransmission, RetransmitAction};

/// The largest payload for a device without block-wise transfer. The rest of the datagram is left for the options.
const WHOLE_BYTES_MAX: usize = 60_000;
/// The largest payload without block-wise transfer over DTLS. One DTLS record holds 16,384 bytes.
const WHOLE_DTLS_BYTES_MAX: usize = 16_000;
/// Maximum payload that is resent without blocks after a 4.00. It fits one Ethernet frame, so the device will answer.
const FRAME_BYTES_MAX: usize = 1_400;
/// Number of extra retransmission cycles (five transmissions each) for each block after the first. Without them, long
/// transfers on lossy links nearly always fail.
const SPARE_ROUNDS: u8 = 2;
/// Maximum number of restarts. A transfer restarts if the value changes meanwhile, or if the device wants another block
/// size.
const RESTARTS_MAX: u8 = 3;
/// After an empty ACK, the next command waits this long for the separate response. RFC 7252 §4.7 requires no such wait.
const PATIENCE_MS: u64 = 30_000;

/// A request in flight.
pub struct Exchange {
    pub order: Arc<PreparedCommand>,
    pub token: Token,
    /// A notification has shown that the device has the request, so a missing answer is no failure.
    pub is_notified: bool,
    wait: ExchangeWait,
    transfer: TransferState,
    restarts: u8,
    /// The Accept option: from the command, or else the format of the first block if later blocks came in another format.
    accept: Option<u16>,
    /// The bytes that transmissions have charged to the amplification limit, while the device has not answered.
    allowance_bytes: usize,
    /// The id of the ping (empty CON) that is sent instead of the request while the amplification limit is used up.
    pub ping_id: Option<u16>,
}

enum ExchangeWait {
    /// Waits until another request to the device has ended.
    Turn,
    Ack {
        copies: Retransmission,
        spare_rounds: u8,
    },
    /// Waits for the separate response. Other requests are blocked until the time `patience`; it is `None` afterwards.
    Answer {
        until: Now,
        patience: Option<Now>,
    },
}

enum TransferState {
    Whole,
    /// This block of the request is in flight.
    Request(Block),
    Answer(Box<BlockwiseResponse>),
}

/// An answer in blocks, with the options of its first block.
struct BlockwiseResponse {
    wanted: Block,
    body: BlockAssembly,
    tag: Option<Token>,
    format: Option<u16>,
    observe: Option<u32>,
}

impl BlockwiseResponse {
    /// Returns whether a block names another format than the first block. Some devices name the format only in the first
    /// block.
    fn differs_in_format(&self, block: &Message) -> bool {
        block.content_format().zip(self.format).is_some_and(|(new, old)| new != old)
    }
}

impl Exchange {
    /// Creates an exchange that has sent nothing. In this state it can accept a notification as its answer.
    pub fn new(order: Arc<PreparedCommand>, token: Token) -> Exchange {
        Exchange {
            accept: order.request.accept,
            order,
            token,
            is_notified: false,
            wait: ExchangeWait::Turn,
            transfer: TransferState::Whole,
            restarts: 0,
            allowance_bytes: 0,
            ping_id: None,
        }
    }

    /// Sends the request, or its first block.
    pub fn start(&mut self, turn: &mut DeviceEnvironment) {
        if self.order.request.payload.len() > Block::FIRST.size() {
            self.transfer = TransferState::Request(Block::FIRST);
        }
        self.send(turn);
    }

    /// Sends the datagram that is due next.
    pub fn send(&mut self, turn: &mut DeviceEnvironment) {
        let request = &self.order.request;
        let header =
            Header { kind: Kind::Confirmable, code: request.method, id: turn.new_message_id(), token: self.token };
        let path = segments(turn.endpoint.registration.alternate_path()).chain(request.path.iter().map(String::as_str));
        let message = path.fold(Message::new(header), |it, part| it.with_option(CoapOption::UriPath, part.as_bytes()));
        let message = (request.query.iter())
            .fold(message, |it, word| it.with_option(CoapOption::UriQuery, word.as_bytes()))
            .with_number(CoapOption::ContentFormat, request.format.map(u32::from))
            .with_number(CoapOption::Accept, self.accept.map(u32::from))
            .with_number(CoapOption::Observe, request.observe.filter(|_| !self.is_downloading()));
        let (message, is_first) = match &self.transfer {
            TransferState::Whole => (message.with_payload(&request.payload), true),
            TransferState::Request(block) => {
                let (block, part) = block.slice_body(&request.payload).expect("the last block has no successor");
                let size = u32::try_from(request.payload.len()).ok().filter(|_| block.number == 0);
                let message = message.with_block(CoapOption::Block1, block).with_number(CoapOption::Size1, size);
                (message.with_payload(part), block.number == 0)
            }
            TransferState::Answer(download) => {
                // A FETCH payload says what to return, so block requests repeat it, unless it was sent in blocks (§3.3).
                let selection = Some(&*request.payload).filter(|it| it.len() <= Block::FIRST.size());
                (
                    message.with_block(CoapOption::Block2, download.wanted).with_payload(selection.unwrap_or_default()),
                    false,
                )
            }
        };
        let copies = Retransmission::new(message.encode(), turn.now, &mut turn.shared.random);
        self.wait = ExchangeWait::Ack { copies, spare_rounds: if is_first { 0 } else { SPARE_ROUNDS } };
        self.transmit_or_ping(turn);
    }

    /// Transmits the request, or a ping if the amplification limit is used up. That limit applies until the device has
    /// answered, because the address of a registration may be forged (RFC 7252 §11.3).
    fn transmit_or_ping(&mut self, turn: &mut DeviceEnvironment) {
        let ExchangeWait::Ack { copies, .. } = &self.wait else { return };
        let (peer, bytes) = (turn.endpoint.peer, HEADER_BYTES + copies.datagram().len());
        if !turn.is_address_verified() {
            if !turn.shared.allowance.try_spend(peer.ip, bytes, turn.now) {
                let id = *self.ping_id.get_or_insert_with(|| turn.new_message_id());
                return turn.send(&message::ping(id));
            }
            self.allowance_bytes += bytes;
        }
        turn.send(copies.datagram());
    }

    /// Refunds the transmitted bytes to the amplification limit, because the device has answered.
    pub fn refund_amplification_limit(&mut self, turn: &mut DeviceEnvironment) {
        if let bytes @ 1.. = std::mem::take(&mut self.allowance_bytes) {
            turn.shared.allowance.refund(turn.endpoint.peer.ip, bytes);
        }
    }

    /// Handles the answer to a ping, and sends the request. Its message id stays, as the device may have an earlier copy.
    pub fn receive_pong(&mut self, turn: &mut DeviceEnvironment) {
        self.ping_id = None;
        if let ExchangeWait::Ack { copies, .. } = &mut self.wait {
            *copies = Retransmission::new(copies.datagram().into(), turn.now, &mut turn.shared.random);
        }
        self.transmit_or_ping(turn);
    }

    /// Defers the next datagram until [`Exchange::send`] is called.
    pub fn defer_send(&mut self) {
        self.wait = ExchangeWait::Turn;
    }

    pub fn is_deferred(&self) -> bool {
        matches!(self.wait, ExchangeWait::Turn)
    }

    /// Returns whether the device is working on this request, so that no other request may be sent to it.
    pub fn is_outstanding(&self) -> bool {
        matches!(self.wait, ExchangeWait::Ack { .. } | ExchangeWait::Answer { patience: Some(_), .. })
    }

    /// Counts a restart of the transfer, and returns true if the refused request may be sent again.
    pub fn try_restart(&mut self) -> bool {
        let is_at_start = !matches!(self.transfer, TransferState::Request(block) if block.number > 0);
        self.restarts = self.restarts.saturating_add(1);
        is_at_start && !self.is_downloading() && self.restarts <= RESTARTS_MAX
    }

    /// The message id that awaits its ACK.
    pub fn unacknowledged_id(&self) -> Option<u16> {
        if let ExchangeWait::Ack { copies, .. } = &self.wait { Some(copies.id()) } else { None }
    }

    fn is_uploading(&self) -> bool {
        matches!(self.transfer, TransferState::Request(_))
    }

    pub fn is_downloading(&self) -> bool {
        matches!(self.transfer, TransferState::Answer(_))
    }

    /// Handles an empty ACK. Returns true if the device has thereby confirmed the whole command.
    pub fn handle_empty_ack(&mut self, now: Now) -> bool {
        let (is_whole, until) =
            (!self.is_downloading() && self.unfinished_block().is_none(), now.plus(EXCHANGE_LIFETIME_MS));
        // No other request may come between two blocks.
        let patience = if matches!(self.transfer, TransferState::Whole) { now.plus(PATIENCE_MS) } else { until };
        self.wait = ExchangeWait::Answer { until, patience: Some(patience) };
        is_whole
    }

    /// Returns whether a separate response belongs to an earlier block. A device may answer each retransmission of a
    /// request.
    pub fn is_for_earlier_block(&self, response: &Message) -> bool {
        let (option, current) = match &self.transfer {
            TransferState::Whole => return false,
            TransferState::Request(block) => (CoapOption::Block1, *block),
            TransferState::Answer(download) => (CoapOption::Block2, download.wanted),
        };
        response.header.kind != Kind::Acknowledgement
            && response.block_option(option).is_some_and(|block| block.number < current.number)
    }

    /// Returns the uplink message if this response ends the exchange. Otherwise the caller continues with
    /// [`Exchange::send`].
    pub fn receive(&mut self, message: &Message, turn: &mut DeviceEnvironment) -> Option<Uplink> {
        if let Some(transfer) = self.next_upload_state(message, turn) {
            self.transfer = transfer;
            return None;
        }
        if self.restart_with_accept_option(message) {
            return None;
        }
        let (code, observe) = (message.header.code, message.option_number(CoapOption::Observe));
        let response = Response { code, format: message.content_format(), observe, payload: message.payload() };
        let is_subgroup = message.block_option(CoapOption::Block2).is_some_and(|block| block.more || block.number > 0);
        let reads = matches!(self.order.request.method, code::GET | code::FETCH);
        let outcome = if !code::is_success(code) {
            Err(code)
        } else if self.unfinished_block().is_some() {
            // The device has answered before the last block, so it has taken one block for the whole value.
            Err(code::INCOMPLETE)
        } else if self.is_downloading() || (is_subgroup && reads) {
            self.receive_block(message, turn)
        } else {
            Ok(Some(self.build_uplink(&response, turn)))
        };
        outcome.unwrap_or_else(|code| Some(self.build_uplink(&Response { code, ..response }, turn)))
    }

    /// Restarts the download with an Accept option if a later block may have another format than the first. Returns true if
    /// it does so.
    ///
    /// Accept is not simply added to the later requests, because many devices demand the same options in all of them.
    fn restart_with_accept_option(&mut self, response: &Message) -> bool {
        let TransferState::Answer(download) = &self.transfer else { return false };
        // In a more compact format the body is shorter, so the requested block may be beyond its end.
        let may_differ = matches!(response.header.code, code::BAD_OPTION | code::BAD_REQUEST)
            || (code::is_success(response.header.code) && download.differs_in_format(response));
        let restarts = may_differ && download.wanted.number > 0 && self.accept.is_none() && download.format.is_some();
        if restarts {
            self.accept = download.format;
            self.restart_download();
        }
        restarts
    }

    /// Discards the blocks of the answer so far, because they may belong to an older value.
    pub fn restart_download(&mut self) {
        if let TransferState::Answer(download) = &mut self.transfer {
            download.wanted.number = 0;
            self.restarts += 1;
        }
    }

    /// Repeats the request if that is due. Returns true if the exchange has timed out.
    pub fn expire(&mut self, turn: &mut DeviceEnvironment) -> bool {
        let (copies, spare_rounds) = match &mut self.wait {
            ExchangeWait::Turn => return false,
            ExchangeWait::Ack { copies, spare_rounds } => (copies, spare_rounds),
            ExchangeWait::Answer { until, patience } => {
                patience.take_if(|at| *at <= turn.now);
                return *until <= turn.now;
            }
        };
        match copies.poll(turn.now) {
            RetransmitAction::Wait => return false,
            RetransmitAction::Send => {}
            RetransmitAction::GiveUp if *spare_rounds == 0 => return true,
            RetransmitAction::GiveUp => {
                *spare_rounds -= 1;
                *copies = Retransmission::new(copies.datagram().into(), turn.now, &mut turn.shared.random);
            }
        }
        self.transmit_or_ping(turn);
        false
    }

    /// Reports that the exchange ends without an uplink.
    pub fn report_failure(&self, failure: CommandFailure, turn: &mut DeviceEnvironment) {
        if self.is_downloading() && self.order.command.starts_observation() {
            turn.drop_uplink(failure.1);
        } else if !self.is_notified {
            turn.drop_prepared_command(&self.order, failure);
        }
    }

    pub fn wake_at(&self) -> Option<Now> {
        match &self.wait {
            ExchangeWait::Turn => None,
            ExchangeWait::Ack { copies, .. } => Some(copies.due_at()),
            ExchangeWait::Answer { until, patience } => patience.or(Some(*until)),
        }
    }

    pub fn bytes(&self) -> usize {
        self.order.bytes()
            + if let TransferState::Answer(download) = &self.transfer { download.body.bytes() } else { 0 }
    }

    /// The block of the request that is in flight, unless it is the last one.
    fn unfinished_block(&self) -> Option<Block> {
        let TransferState::Request(block) = self.transfer else { return None };
        (block.next().offset() < self.order.request.payload.len()).then_some(block)
    }

    /// Returns the part of the request to send next, if the response asks for another block or a restart.
    fn next_upload_state(&mut self, response: &Message, turn: &DeviceEnvironment) -> Option<TransferState> {
        let (code, wish) = (response.header.code, response.block_option(CoapOption::Block1));
        if code == code::CONTINUE || (code::is_success(code) && wish.is_some()) {
            let block = self.unfinished_block()?;
            return Some(TransferState::Request(block.next_with_exponent(wish.unwrap_or(block).exponent)));
        }
        let bytes = self.order.request.payload.len();
        let sent_bytes = match self.transfer {
            TransferState::Whole => bytes,
            TransferState::Request(block) if block.number == 0 => block.size(),
            _ => return None,
        };
        let whole_bytes_max =
            if turn.endpoint.peer.association.is_some() { WHOLE_DTLS_BYTES_MAX } else { WHOLE_BYTES_MAX };
        let transfer = match (code, wish) {
            // The device wants smaller blocks (§2.9.3).
            (code::TOO_LARGE, Some(wish)) if wish.size() < sent_bytes => {
                TransferState::Request(Block { number: 0, ..wish })
            }
            // The device does not support blocks, so it gets the request in one datagram, as EMQ X 4.4 sends it.
            (code::BAD_OPTION | code::NOT_IMPLEMENTED, _) if self.is_uploading() && bytes <= whole_bytes_max => {
                TransferState::Whole
            }
            // The device may have ignored the Block1 option, and found the value truncated.
            (code::BAD_REQUEST, None) if self.is_uploading() && bytes <= FRAME_BYTES_MAX => TransferState::Whole,
            _ => return None,
        };
        self.restarts += 1;
        (self.restarts <= RESTARTS_MAX).then_some(transfer)
    }

    /// Adds a block of the answer. The error is the CoAP code to report in an uplink message without content.
    fn receive_block(&mut self, message: &Message, turn: &mut DeviceEnvironment) -> Result<Option<Uplink>, u8> {
        let block = message.block_option(CoapOption::Block2).unwrap_or(Block::FIRST);
        let (tag, format) =
            (message.option_values(CoapOption::ETag).next().and_then(Token::new), message.content_format());
        let TransferState::Answer(download) = &mut self.transfer else {
            // The token of an observation stays reserved for its notifications (§2.6).
            if self.order.request.observe.is_some() {
                self.token = turn.new_token();
            }
            let (wanted, body, observe) =
                (Block::FIRST, BlockAssembly::default(), message.option_number(CoapOption::Observe));
            self.transfer = TransferState::Answer(Box::new(BlockwiseResponse { wanted, body, tag, format, observe }));
            return self.receive_block(message, turn);
        };
        if block.offset() != download.wanted.offset() {
            return Err(code::INCOMPLETE);
        }
        if block.number == 0 {
            (download.tag, download.format) = (tag, format);
        } else if tag.zip(download.tag).is_some_and(|(new, old)| new != old) || download.differs_in_format(message) {
            self.restart_download();
            return if self.restarts <= RESTARTS_MAX { Ok(None) } else { Err(code::INCOMPLETE) };
        }
        if !turn.has_memory_for(message.payload().len()) {
            return Err(code::TOO_LARGE);
        }
        download.wanted = block.next();
        let body = download.body.add(block, message.payload(), turn.uplink_bytes_max())?;
        let (code, format, observe) = (message.header.code, download.format, download.observe);
        Ok(body.map(|body| self.build_uplink(&Response { code, format, observe, payload: &body }, turn)))
    }

    fn build_uplink(&self, response: &Response, turn: &mut DeviceEnvironment) -> Uplink {
        // As in 4.4, a notification without an Observe number gets a random one.
        let random = || 2 + (turn.shared.random.next_u64() % 1_000_000) as u32;
        let observe = response.observe.or_else(|| self.order.command.starts_observation().then(random));
        let response = Response { observe, ..*response };
        uplink::from_response(&self.order.command, &response, &turn.shared.objects, turn.uplink_bytes_max())
    }
}
