//! Messages to and from a server.

use std::io;

use bytes::BytesMut;
use fallible_iterator::FallibleIterator;
use net::dial::AsyncStream;
use postgres_protocol::message::backend::{ErrorResponseBody, Header, Message};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::sql::ROW_BYTES_MAX;

const READ_BYTES: usize = 4 << 10;

pub(crate) struct Wire {
    stream: Box<dyn AsyncStream>,
    input: BytesMut,
    /// Messages that are sent before the next one is read.
    pub output: BytesMut,
}

/// Reason why an exchange has failed.
pub(crate) enum Trouble {
    /// An error of the server, with its SQLSTATE.
    Server {
        code: String,
        message: String,
    },
    Broken(String),
    /// The answer cannot be used. The rest of it was not read.
    Useless(String),
}

impl Wire {
    pub fn new(stream: Box<dyn AsyncStream>) -> Wire {
        Wire { stream, input: BytesMut::new(), output: BytesMut::new() }
    }

    /// Sends the output, and returns the next message that is no notice and no error.
    pub async fn next(&mut self) -> Result<Message, Trouble> {
        if !self.output.is_empty() {
            self.stream.write_all_buf(&mut self.output).await?;
            self.stream.flush().await?;
        }
        loop {
            match Header::parse(&self.input)?
                .filter(|header| header.len() as usize > ROW_BYTES_MAX)
                .map(Header::tag)
            {
                Some(b'D') => {
                    return Err(Trouble::Useless(format!("a row has more than {ROW_BYTES_MAX} bytes")));
                }
                Some(_) => return Err(Trouble::malformed()),
                None => {}
            }
            match Message::parse(&mut self.input)? {
                Some(
                    Message::NoticeResponse(_)
                    | Message::ParameterStatus(_)
                    | Message::NotificationResponse(_),
                ) => {}
                Some(Message::ErrorResponse(error)) => return Err(Trouble::of_server(&error)),
                Some(message) => return Ok(message),
                None => {
                    self.input.reserve(READ_BYTES);
                    if self.stream.read_buf(&mut self.input).await? == 0 {
                        return Err(Trouble::Broken("the server has closed the connection".into()));
                    }
                }
            }
        }
    }
}

impl Trouble {
    pub fn malformed() -> Trouble {
        Trouble::Broken("the server does not speak the protocol of PostgreSQL".into())
    }

    fn of_server(error: &ErrorResponseBody) -> Trouble {
        let field = |letter: u8| {
            let found = error.fields().find(|field| Ok(field.type_() == letter)).ok().flatten();
            found.map(|field| String::from_utf8_lossy(field.value_bytes()).into_owned()).unwrap_or_default()
        };
        Trouble::Server { code: field(b'C'), message: field(b'M') }
    }

    pub fn into_reason(self) -> String {
        let (Trouble::Server { message: why, .. } | Trouble::Broken(why) | Trouble::Useless(why)) = self;
        why
    }
}

impl From<io::Error> for Trouble {
    fn from(error: io::Error) -> Trouble {
        Trouble::Broken(error.to_string())
    }
}
