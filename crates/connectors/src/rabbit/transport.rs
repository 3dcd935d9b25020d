//! Runs lapin on a stream that this crate opens. lapin's own TLS would check certificates by other rules, and would change
//! the features of rustls for the listeners too.

use std::io;
use std::net::{Shutdown, SocketAddr, TcpStream};
use std::os::fd::AsFd;
use std::pin::Pin;
use std::task::{Context, Poll};
use std::time::{Duration, Instant};

use async_rs::traits::Reactor;
use async_rs::util::RuntimeParts;
use async_rs::{Runtime, Tokio};
use futures_io::{AsyncRead, AsyncWrite};
use lapin::uri::AMQPUri;
use lapin::{AsyncTcpStream, Connection, ConnectionProperties};
use net::dial::AsyncStream;
use parking_lot::Mutex;
use tokio::io::ReadBuf;

use crate::server::Server;

/// Shuts the socket down when dropped, which also ends lapin's thread. lapin itself would wait for a server that hangs.
pub(super) struct ShutdownOnDrop(TcpStream);

impl Drop for ShutdownOnDrop {
    fn drop(&mut self) {
        // An error is ignored, as the server may have closed the socket already.
        let _ = self.0.shutdown(Shutdown::Both);
    }
}

/// Connects and logs in. The address in `uri` is not used.
pub(super) async fn connect(server: &Server, uri: AMQPUri, name: &str) -> lapin::Result<(Connection, ShutdownOnDrop)> {
    let plain = server.connect().await.map_err(io::Error::other)?;
    let socket = ShutdownOnDrop(plain.as_fd().try_clone_to_owned()?.into());
    let stream = Mutex::new(Some(Stream(server.upgrade_to_tls(plain).await.map_err(io::Error::other)?)));
    let take_stream = async move |_, _| {
        stream
            .lock()
            .take()
            .map(AsyncTcpStream::Plain)
            .ok_or_else(|| io::Error::from(io::ErrorKind::NotConnected).into())
    };
    let runtime = Runtime::new(RuntimeParts::new(Tokio::current(), TimerReactor(Tokio::current())));
    let properties = ConnectionProperties::default().with_connection_name(name.into());
    Ok((Connection::connector(uri, runtime, take_stream, properties).await?, socket))
}

/// A reactor for lapin that provides only timers. It declares the stream type, but never opens a stream.
#[derive(Clone, Debug)]
struct TimerReactor(Tokio);

impl Reactor for TimerReactor {
    type TcpStream = Stream;
    type Sleep = tokio::time::Sleep;

    fn sleep(&self, time: Duration) -> Self::Sleep {
        self.0.sleep(time)
    }

    fn interval(&self, period: Duration) -> impl futures_util::Stream<Item = Instant> + Send + 'static {
        self.0.interval(period)
    }

    fn register<H>(&self, _: H) -> io::Result<impl AsyncRead + AsyncWrite + Send + Unpin + 'static> {
        Err::<Stream, _>(io::ErrorKind::Unsupported.into())
    }

    fn tcp_connect_addr(&self, _: SocketAddr) -> impl Future<Output = io::Result<Stream>> + Send + 'static {
        std::future::ready(Err(io::ErrorKind::Unsupported.into()))
    }
}

/// Adapts a Tokio stream to the I/O traits of `futures`.
struct Stream(Box<dyn AsyncStream>);

impl AsyncRead for Stream {
    fn poll_read(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &mut [u8]) -> Poll<io::Result<usize>> {
        let mut buffer = ReadBuf::new(bytes);
        Pin::new(&mut *self.0).poll_read(context, &mut buffer).map_ok(|()| buffer.filled().len())
    }
}

impl AsyncWrite for Stream {
    fn poll_write(mut self: Pin<&mut Self>, context: &mut Context<'_>, bytes: &[u8]) -> Poll<io::Result<usize>> {
        Pin::new(&mut *self.0).poll_write(context, bytes)
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_flush(context)
    }

    fn poll_close(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut *self.0).poll_shutdown(context)
    }
}
