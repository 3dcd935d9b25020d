//! Links of the cluster machine: one task per link reads and writes its socket.

use std::collections::HashMap;
use std::io;
use std::time::Duration;

use cluster::LinkId;
use net::wire::Wire;
use platform::inbox::Sender;
use tokio::sync::mpsc;

use super::message::ControlMessage;
use super::wire::AsyncWire;

/// Timeout for writing the remaining bytes when a link is being closed.
const CLOSE_LIMIT: Duration = Duration::from_secs(1);

/// The open links.
#[derive(Default)]
pub(super) struct Links {
    tasks: HashMap<LinkId, mpsc::UnboundedSender<LinkCommand>>,
    serial: u64,
}

/// A command to the task of a link.
enum LinkCommand {
    /// Write these bytes.
    Send(Vec<u8>),
    /// Write the remaining bytes, then end the task.
    Close,
}

impl Links {
    /// Starts the task of a link. `None` if its socket cannot be polled.
    pub(super) fn open(&mut self, wire: Wire, control: Sender<ControlMessage>) -> Option<LinkId> {
        let wire = AsyncWire::new(wire).ok()?;
        self.serial += 1;
        let link = LinkId(self.serial);
        let (sender, commands) = mpsc::unbounded_channel();
        self.tasks.insert(link, sender);
        platform::task::spawn_local(run(link, wire, commands, control));
        Some(link)
    }

    pub(super) fn send(&self, link: LinkId, bytes: &[u8]) {
        if let Some(task) = self.tasks.get(&link) {
            // Ignore a send error: a link task that has ended reports its end itself.
            let _ = task.send(LinkCommand::Send(bytes.to_vec()));
        }
    }

    /// Closes a link once everything sent before is written. No [`ControlMessage::LinkDown`] follows.
    pub(super) fn close(&mut self, link: LinkId) {
        if let Some(task) = self.tasks.remove(&link) {
            let _ = task.send(LinkCommand::Close);
        }
    }

    /// Removes a link whose task has ended.
    pub(super) fn remove(&mut self, link: LinkId) {
        self.tasks.remove(&link);
    }
}

/// Reads and writes the socket of a link until the link ends.
async fn run(
    link: LinkId,
    mut wire: AsyncWire,
    mut commands: mpsc::UnboundedReceiver<LinkCommand>,
    control: Sender<ControlMessage>,
) {
    let mut out: Vec<u8> = Vec::new();
    let mut written = 0;
    let mut closing = false;
    let mut buffer = vec![0; 64 << 10];
    let outcome: io::Result<()> = async {
        loop {
            while let Ok(command) = commands.try_recv() {
                match command {
                    LinkCommand::Send(bytes) => out.extend_from_slice(&bytes),
                    LinkCommand::Close => closing = true,
                }
            }
            let blocked = !write(&mut wire, &mut out, &mut written)?;
            if out.is_empty() && closing && !blocked {
                return Ok(());
            }
            read(link, &mut wire, &mut buffer, &control).await?;
            if closing {
                tokio::time::timeout(CLOSE_LIMIT, wire.ready(blocked)).await.map_err(io::Error::other)??;
                continue;
            }
            tokio::select! {
                command = commands.recv() => match command {
                    Some(LinkCommand::Send(bytes)) => out.extend_from_slice(&bytes),
                    Some(LinkCommand::Close) | None => closing = true,
                },
                ready = wire.ready(blocked) => ready?,
            }
        }
    }
    .await;
    if !closing {
        if let Err(error) = outcome {
            tracing::debug!(%error, "a link between nodes has ended");
        }
        // Read once more: a write can fail before the peer's last bytes are read, and these may announce an orderly stop.
        let _ = read(link, &mut wire, &mut buffer, &control).await;
        control.send(ControlMessage::LinkDown { link });
    }
}

/// Writes `out` from offset `written` until the socket blocks. Returns `true` if nothing is left in `out` or the TLS buffer.
fn write(wire: &mut AsyncWire, out: &mut Vec<u8>, written: &mut usize) -> io::Result<bool> {
    let mut blocked = false;
    while *written < out.len() {
        match wire.try_write(&out[*written..]) {
            Ok(count) => *written += count,
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => {
                blocked = true;
                break;
            }
            Err(e) => return Err(e),
        }
    }
    blocked |= !wire.try_flush()?;
    if *written == out.len() {
        out.clear();
        *written = 0;
        out.shrink_to(64 << 10);
    }
    Ok(!blocked)
}

/// Reads all available bytes and passes them to the control thread.
async fn read(
    link: LinkId,
    wire: &mut AsyncWire,
    buffer: &mut [u8],
    control: &Sender<ControlMessage>,
) -> io::Result<()> {
    loop {
        match wire.try_read(buffer) {
            Ok(0) => return Err(io::ErrorKind::UnexpectedEof.into()),
            Ok(count) => {
                control.send(ControlMessage::LinkBytes { link, bytes: buffer[..count].to_vec() });
                // Yield, so that a peer that sends continuously neither blocks the other links nor fills the inbox faster
                // than the control thread reads it.
                tokio::task::yield_now().await;
            }
            Err(e) if e.kind() == io::ErrorKind::WouldBlock => return Ok(()),
            Err(e) => return Err(e),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;

    use tokio::sync::Notify;

    use super::*;

    #[tokio::test]
    async fn the_last_bytes_of_a_peer_arrive_although_a_write_fails() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let mut peer = std::net::TcpStream::connect(listener.local_addr().expect("a port")).expect("connects");
        let (mut tcp, _) = listener.accept().expect("accepts");
        peer.write_all(b"bye").expect("writes");
        tcp.peek(&mut [0]).expect("arrives");
        drop(peer);
        while tcp.write(b"x").is_ok() {}
        tcp.set_nonblocking(true).expect("a socket");
        let (sender, inbox) = platform::inbox::inbox(Box::new(Notify::new()));
        let (commands, receiver) = mpsc::unbounded_channel();
        commands.send(LinkCommand::Send(vec![0])).expect("a receiver");
        let wire = AsyncWire::new(Wire::plain(mio::net::TcpStream::from_std(tcp))).expect("a wire");
        run(LinkId(1), wire, receiver, sender).await;
        let mut messages = Vec::new();
        inbox.take(&mut messages);
        assert!(matches!(
            &messages[..],
            [ControlMessage::LinkBytes { bytes, .. }, ControlMessage::LinkDown { .. }] if bytes == b"bye"
        ));
    }

    #[tokio::test]
    async fn a_link_that_receives_without_a_pause_does_not_block_its_thread() {
        let listener = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
        let mut peer = std::net::TcpStream::connect(listener.local_addr().expect("a port")).expect("connects");
        let (tcp, _) = listener.accept().expect("accepts");
        tcp.set_nonblocking(true).expect("a socket");
        let sending = std::thread::spawn(move || peer.write_all(&vec![0; 100 << 20]));
        let local = tokio::task::LocalSet::new();
        let (sender, inbox) = platform::inbox::inbox(Box::new(Notify::new()));
        let (_commands, receiver) = mpsc::unbounded_channel();
        local.spawn_local(async move {
            let wire = AsyncWire::new(Wire::plain(mio::net::TcpStream::from_std(tcp))).expect("a wire");
            run(LinkId(1), wire, receiver, sender).await;
        });
        // Another task of the thread finds no more than a few pieces each time it runs.
        let most = local.spawn_local(async move {
            let (mut most, mut messages, mut has_ended) = (0, Vec::new(), false);
            while !has_ended {
                tokio::task::yield_now().await;
                inbox.take(&mut messages);
                most = most.max(messages.len());
                let is_end = |message| matches!(message, ControlMessage::LinkDown { .. });
                has_ended = messages.drain(..).any(is_end);
            }
            most
        });
        let most = local.run_until(most).await.expect("ends");
        assert!(most < 10, "{most} pieces at once");
        sending.join().expect("ends").expect("all is taken");
    }
}
