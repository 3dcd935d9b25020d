//! Records which sockets and pipes can be read or written.

use super::*;

impl Worker {
    pub(super) fn handle_events(&mut self, events: &Events) {
        for event in events {
            match event.token().0 {
                token if token == WAKE.0 => {}
                token if token >= LANES => {
                    self.effects.lanes.mark_ready(token, event.is_readable(), event.is_writable());
                    if event.is_read_closed() || event.is_error() {
                        self.effects.lanes.mark_closed_by_peer(token);
                    }
                }
                token if token >= LISTENERS => self.pending_conns.add_listener(token - LISTENERS),
                token => {
                    if event.is_writable() {
                        self.mark_writable(token as u32);
                    }
                    if event.is_readable() || event.is_read_closed() || event.is_error() {
                        self.mark_readable(token as u32, event.is_read_closed());
                    }
                }
            }
        }
    }

    /// Handles a readiness signal of an in-memory pipe. Its connection may have moved or ended since the signal.
    pub(super) fn handle_pipe_ready(&mut self, at: u32) {
        if let Some(Conn { stream: net::stream::Stream::Pipe(pipe), .. }) = self.conns.get(at as usize) {
            let has_ended = pipe.rearm_ready_callback();
            self.mark_writable(at);
            self.mark_readable(at, has_ended);
        }
    }

    #[inline(always)]
    fn mark_writable(&mut self, at: u32) {
        if let Some(conn) = self.conns.get_mut(at as usize)
            && conn.write_blocked
        {
            conn.write_blocked = false;
            self.write_blocked.remove(&at);
            self.effects.resume_writing(at);
        }
    }

    #[inline(always)]
    fn mark_readable(&mut self, at: u32, has_ended: bool) {
        let Some(conn) = self.conns.get_mut(at as usize) else { return };
        // Remember the close: its event may come together with the last bytes, and is not repeated.
        conn.read_closed |= has_ended;
        if !conn.in_read_queue {
            conn.in_read_queue = true;
            self.read_queue.push(at);
        }
    }
}
