//! Keeps the last record that the server has accepted. Sending it again tests the server better than a ping (decisions/rules.md#bad-records).

use parking_lot::Mutex;

const BYTES_MAX: usize = 64 << 10;

/// The data of the last delivered record, or a part of it.
#[derive(Default)]
pub struct LastDelivered(Mutex<Vec<u8>>);

impl LastDelivered {
    pub fn remember(&self, data: &[u8]) {
        let mut kept = self.0.lock();
        kept.clear();
        if data.len() <= BYTES_MAX {
            kept.extend_from_slice(data);
        }
    }

    pub fn data(&self) -> Option<Vec<u8>> {
        Some(self.0.lock().clone()).filter(|data| !data.is_empty())
    }
}
