//! One client connection with blocking calls, for clients that have a thread of their own and must survive their broker.

use std::io::{self, ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::time::Duration;

use crate::wire::{self, Connect, Packet, Version};

/// Limit for the TCP handshake and for each write.
const TIMEOUT: Duration = Duration::from_secs(2);

pub(crate) struct BlockingConnection {
    stream: TcpStream,
    version: Version,
    input: Vec<u8>,
    /// Bytes to send with the next flush.
    pub out: Vec<u8>,
}

impl BlockingConnection {
    /// Connects and queues the CONNECT. Each turn waits up to `wait` for input.
    pub fn open(address: SocketAddr, options: &Connect<'_>, wait: Duration) -> io::Result<BlockingConnection> {
        let stream = TcpStream::connect_timeout(&address, TIMEOUT)?;
        stream.set_nodelay(true)?;
        stream.set_read_timeout(Some(wait))?;
        stream.set_write_timeout(Some(TIMEOUT))?;
        let mut out = Vec::new();
        wire::connect(&mut out, options);
        Ok(BlockingConnection { stream, version: options.version, input: Vec::new(), out })
    }

    pub fn flush(&mut self) -> io::Result<()> {
        self.stream.write_all(&std::mem::take(&mut self.out))
    }

    /// Flushes, reads once, and passes each packet and the output buffer to `receive`.
    ///
    /// # Errors
    /// The broker refuses or ends the connection. The kind is `InvalidData` if its bytes are not MQTT.
    pub fn turn(&mut self, mut receive: impl FnMut(Packet<'_>, &mut Vec<u8>)) -> io::Result<()> {
        self.flush()?;
        let mut buffer = [0; 16 << 10];
        match self.stream.read(&mut buffer) {
            Ok(0) => return Err(io::Error::other("closed by the broker")),
            Ok(read) => self.input.extend_from_slice(&buffer[..read]),
            Err(e) if matches!(e.kind(), ErrorKind::WouldBlock | ErrorKind::Interrupted) => {}
            Err(e) => return Err(e),
        }
        let mut used = 0;
        while let Some((packet, length)) =
            wire::split(&self.input[used..], self.version).map_err(|_| ErrorKind::InvalidData)?
        {
            if matches!(packet, Packet::ConnAck { reason: 1.., .. } | Packet::Disconnect { .. }) {
                return Err(io::Error::other(format!("{packet:x?}")));
            }
            receive(packet, &mut self.out);
            used += length;
        }
        self.input.drain(..used);
        Ok(())
    }
}
