//! Messages to and from a server.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use net::dial::AsyncStream;
use postgres_protocol::message::backend::{ErrorResponseBody, Header, Message};
use tokio::io::{AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::sql::ROW_BYTES_MAX;

const READ_BYTES: usize = 4 << 10;
/// Maximum buffer capacity that is kept between exchanges. A larger buffer is freed.
const KEPT_BYTES_MAX: usize = 2 << 20;

pub(crate) struct MessageStream {
    stream: Box<dyn AsyncStream>,
    input: BytesMut,
    /// Encoded messages for the server. They are sent while the next incoming message is awaited.
    pub output: BytesMut,
    pub message_bytes_max: usize,
    /// The backend process id that the server has reported during the handshake.
    pub process_id: i32,
    /// The secret that authorizes a cancel request for the backend process.
    pub secret_key: i32,
}

/// Reason why an exchange has failed.
pub(crate) enum ExchangeError {
    /// An error of the server, with its SQLSTATE.
    Server {
        code: String,
        message: String,
    },
    Broken(String),
    /// The response cannot be used, and the rest of it was not read.
    Useless(String),
}

impl MessageStream {
    pub fn new(stream: Box<dyn AsyncStream>) -> MessageStream {
        MessageStream {
            stream,
            input: BytesMut::new(),
            output: BytesMut::new(),
            message_bytes_max: ROW_BYTES_MAX,
            process_id: 0,
            secret_key: 0,
        }
    }

    /// Sends the output and returns the next message. Notices are skipped, and an error message becomes an `Err`.
    pub async fn next(&mut self) -> Result<Message, ExchangeError> {
        let bytes_max = self.message_bytes_max;
        loop {
            match Header::parse(&self.input)?.filter(|header| header.len() as usize > bytes_max).map(Header::tag) {
                Some(b'D') => {
                    return Err(ExchangeError::Useless(format!("a row has more than {bytes_max} bytes")));
                }
                Some(_) => return Err(ExchangeError::malformed()),
                None => {}
            }
            match Message::parse(&mut self.input)? {
                Some(Message::NoticeResponse(_) | Message::ParameterStatus(_) | Message::NotificationResponse(_)) => {}
                Some(Message::ErrorResponse(error)) => {
                    return Err(ExchangeError::from_error_response(&error));
                }
                Some(message) => return Ok(message),
                None => {
                    self.input.reserve(READ_BYTES);
                    if poll_fn(|context| self.poll_transfer(context)).await? == 0 {
                        return Err(ExchangeError::Broken("the server has closed the connection".into()));
                    }
                }
            }
        }
    }

    /// Reads and writes at the same time, because a server whose responses are not read stops reading a long pipeline.
    fn poll_transfer(&mut self, context: &mut Context<'_>) -> Poll<io::Result<usize>> {
        let _is_sent = self.poll_send(context)?;
        pin!(self.stream.read_buf(&mut self.input)).poll(context)
    }

    fn poll_send(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        ready!(pin!(self.stream.write_all_buf(&mut self.output)).poll(context))?;
        Pin::new(&mut self.stream).poll_flush(context)
    }

    /// Frees the memory of an unusually large exchange.
    pub fn shrink(&mut self) {
        for buffer in [&mut self.input, &mut self.output] {
            if buffer.is_empty() && buffer.try_reclaim(KEPT_BYTES_MAX) {
                *buffer = BytesMut::new();
            }
        }
    }
}

impl ExchangeError {
    pub fn malformed() -> ExchangeError {
        ExchangeError::Broken("the server does not speak the protocol of PostgreSQL".into())
    }

    fn from_error_response(error: &ErrorResponseBody) -> ExchangeError {
        let field = |letter: u8| {
            let found = error.fields().find(|field| Ok(field.type_() == letter)).ok().flatten();
            found.map(|field| String::from_utf8_lossy(field.value_bytes()).into_owned()).unwrap_or_default()
        };
        ExchangeError::Server { code: field(b'C'), message: field(b'M') }
    }

    pub fn into_reason(self) -> String {
        // The message may be in any language, so refused authentication is detected by the SQLSTATE class 28.
        if let ExchangeError::Server { code, message } = &self
            && code.starts_with("28")
        {
            return format!("the server refuses the login: {message}");
        }
        let (ExchangeError::Server { message: why, .. } | ExchangeError::Broken(why) | ExchangeError::Useless(why)) =
            self;
        why
    }
}

impl From<io::Error> for ExchangeError {
    fn from(error: io::Error) -> ExchangeError {
        ExchangeError::Broken(error.to_string())
    }
}
