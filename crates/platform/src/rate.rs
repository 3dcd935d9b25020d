//! The rate at which a counter grows.

/// The time window of the moving average, in seconds.
const AVERAGE_SECONDS: f64 = 300.0;

/// Events per second: between the last two samples, at most, and on average over five minutes.
#[derive(Clone, Copy, Default)]
pub struct Rate {
    pub current: f64,
    pub max: f64,
    pub average: f64,
    total: u64,
    seconds: f64,
}

impl Rate {
    /// Takes a sample of the counter. `seconds` is the time since the last one.
    pub fn update(&mut self, total: u64, seconds: f64) {
        self.current = total.saturating_sub(std::mem::replace(&mut self.total, total)) as f64 / seconds;
        self.max = self.max.max(self.current);
        self.seconds = (self.seconds + seconds).min(AVERAGE_SECONDS);
        self.average += (self.current - self.average) * (seconds / self.seconds).min(1.0);
    }

    /// Returns the current, the highest and the average rate, rounded to hundredths.
    pub fn rounded(&self) -> [f64; 3] {
        [self.current, self.max, self.average].map(|rate| (rate * 100.0).round() / 100.0)
    }
}
