//! Sends the requests of many callers over one connection, without waiting for the replies to earlier requests.

use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite};
use tokio::sync::mpsc::{Receiver, Sender, channel};
use tokio::sync::oneshot;

use super::connection::{CLOSED, Stream, read_replies, send_bytes};
use super::wire::Request;
use crate::multiplexed::Connection;

/// Maximum number of requests that wait to be sent, and of requests that wait for their replies. Further callers wait.
const REQUESTS_MAX: usize = 1_024;

type ReplySender = oneshot::Sender<Result<Vec<u8>, String>>;

/// The handle of a shared connection.
#[derive(Clone)]
pub(super) struct RequestSender(Sender<(Request, ReplySender)>);

impl RequestSender {
    /// Spawns the task that does the I/O of `stream`.
    pub fn spawn(stream: Stream) -> Connection<RequestSender> {
        let (sender, requests) = channel(REQUESTS_MAX);
        Connection::new(RequestSender(sender), async move {
            let ((reader, writer), (sent, unanswered)) = (tokio::io::split(stream), channel(REQUESTS_MAX));
            // A failed write does not end the task: the reader may still get the error for which the server has closed.
            let writing = async {
                write_requests(writer, requests, sent).await;
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = writing => {}
                () = pass_on_replies(reader, unanswered) => {}
            }
        })
    }

    /// Returns one reply for each command of the request.
    pub async fn send_request(&self, request: Request) -> Result<Vec<u8>, String> {
        let (reply_to, replies) = oneshot::channel();
        self.0.send((request, reply_to)).await.map_err(|_| CLOSED)?;
        replies.await.map_err(|_| CLOSED)?
    }
}

/// Writes all waiting requests at once, and tells the reader how many replies belong to each caller.
async fn write_requests(
    mut writer: impl AsyncWrite + Unpin,
    mut requests: Receiver<(Request, ReplySender)>,
    sent: Sender<(usize, ReplySender)>,
) -> Option<()> {
    let mut batch = Vec::new();
    while requests.recv_many(&mut batch, REQUESTS_MAX).await > 0 {
        let mut bytes = Vec::new();
        for (request, reply_to) in batch.drain(..) {
            bytes.extend(request.bytes);
            sent.send((request.commands, reply_to)).await.ok()?;
        }
        send_bytes(&mut writer, &bytes).await.ok()?;
    }
    None
}

/// Returns after an error, and after bytes that answer no request, as a later caller would mistake them for its reply.
async fn pass_on_replies(mut reader: impl AsyncRead + Unpin, mut unanswered: Receiver<(usize, ReplySender)>) {
    let mut received = Vec::new();
    while received.is_empty() || !unanswered.is_empty() {
        let next = tokio::select! {
            biased;
            next = unanswered.recv() => next,
            _ = reader.read_u8() => None,
        };
        let Some((count, reply_to)) = next else { return };
        let replies = read_replies(&mut reader, count, &mut received).await;
        let has_failed = replies.is_err();
        // The receiver is gone if the caller has timed out.
        let _ = reply_to.send(replies);
        if has_failed {
            return;
        }
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::join_all;
    use tokio::io::{AsyncWriteExt, duplex};

    use super::*;

    const PING: &[u8] = b"*1\r\n$4\r\nPING\r\n";

    fn ping() -> Request {
        Request::from_command(&["PING"])
    }

    #[tokio::test]
    async fn more_callers_than_the_queues_hold_get_their_own_replies() {
        let (near, mut far) = duplex(100);
        let connection = RequestSender::spawn(Box::new(near));
        let mut calls: Vec<_> =
            (0..3 * REQUESTS_MAX).map(|_| Box::pin(connection.handle.send_request(ping()))).collect();
        // A caller that gives up does not shift the replies of the others.
        assert!(calls.remove(0).now_or_never().is_none());
        let calls: Vec<_> = calls.into_iter().map(tokio::task::unconstrained).collect();
        let server = async {
            // Two requests are read before the first of them is answered.
            for number in (0..3 * REQUESTS_MAX).step_by(2) {
                far.read_exact(&mut [0; 2 * PING.len()]).await.unwrap();
                far.write_all(format!(":{number}\r\n:{}\r\n", number + 1).as_bytes()).await.unwrap();
            }
        };
        let (replies, ()) = tokio::join!(join_all(calls), server);
        for (reply, number) in replies.into_iter().zip(1..) {
            assert_eq!(reply, Ok(format!(":{number}\r\n").into_bytes()));
        }
    }

    #[tokio::test]
    async fn a_reply_without_a_request_ends_the_connection() {
        for (with_reply, later) in [(":1\r\n:2\r\n", ""), (":1\r\n", ":2\r\n")] {
            let (near, mut far) = duplex(100);
            let connection = RequestSender::spawn(Box::new(near));
            let server = async {
                far.read_exact(&mut [0; PING.len()]).await.unwrap();
                far.write_all(with_reply.as_bytes()).await.unwrap();
            };
            assert_eq!(tokio::join!(connection.handle.send_request(ping()), server).0, Ok(b":1\r\n".into()));
            let _ = far.write_all(later.as_bytes()).await;
            assert!(far.read_u8().await.is_err());
            assert_eq!(connection.handle.send_request(ping()).await, Err(CLOSED.into()));
        }
    }
}
