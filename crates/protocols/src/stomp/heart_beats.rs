//! Heart-beats in both directions. The server agrees to the intervals that the client asks for, down to a minimum.

use mqtt::Now;

/// The minimum interval in milliseconds. With a shorter interval an idle client would keep the thread busy, and ordinary
/// network delays would end its connection.
const INTERVAL_MS_MIN: u64 = 100;

/// The heart-beat intervals of a connection in milliseconds (0 is off), and the times of its last input and output.
#[derive(Clone, Copy)]
pub(super) struct HeartBeats {
    incoming: u64,
    outgoing: u64,
    pub heard_at: Now,
    pub sent_at: Now,
}

impl HeartBeats {
    /// Parses the `heart-beat` header of a CONNECT.
    pub fn parse(header: &str, now: Now) -> Option<HeartBeats> {
        let (incoming, outgoing) = header.split_once(',')?;
        let interval =
            |text: &str| text.trim().parse().ok().map(|ms: u64| if ms == 0 { 0 } else { ms.max(INTERVAL_MS_MIN) });
        let (incoming, outgoing) = (interval(incoming)?, interval(outgoing)?);
        Some(HeartBeats { incoming, outgoing, heard_at: now, sent_at: now })
    }

    /// The value of the `heart-beat` header for the CONNECTED frame.
    pub fn header_for_connected_frame(&self) -> String {
        format!("{},{}", self.outgoing, self.incoming)
    }

    /// The client's interval in seconds.
    pub fn keep_alive(&self) -> u16 {
        (self.incoming / 1000).try_into().unwrap_or(u16::MAX)
    }

    /// The next heart-beat is due after 0.75 intervals without output.
    pub fn send_at(&self) -> Option<Now> {
        (self.outgoing > 0).then(|| self.sent_at.plus(self.outgoing / 4 * 3))
    }

    /// The client is lost after 2.75 intervals without input.
    pub fn timeout_at(&self) -> Option<Now> {
        (self.incoming > 0).then(|| self.heard_at.plus(self.incoming.saturating_mul(11) / 4))
    }
}
