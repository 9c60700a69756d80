//! The token bucket that rate-limits one API key on one node.

use std::time::Duration;

use nexus_service_api::Rate;
use tokio::time::Instant;

pub(super) struct Bucket {
    rate: Rate,
    /// The number of tokens at the time `at`. It is negative if other nodes used more than the
    /// bucket held.
    tokens: f64,
    at: Instant,
    /// The tokens that overflowed since the shared counter was last read. Other nodes' usage is
    /// charged to these first.
    spilled: f64,
    /// The tokens used on this node and not yet reported.
    unreported: u64,
    /// The last value of the shared counter, or `None` if it is unknown how much of this node's
    /// usage the counter includes.
    counted: Option<u64>,
    /// The earliest time of the next report, and whether a reporting task is running.
    pub(super) next_report: Instant,
    reporting: bool,
}

impl Bucket {
    pub(super) fn full(rate: Rate, now: Instant) -> Self {
        Self {
            rate,
            tokens: f64::from(rate.burst),
            at: now,
            spilled: 0.0,
            unreported: 0,
            counted: None,
            next_report: now,
            reporting: false,
        }
    }

    /// Takes a token, or returns how long it is until one is available.
    pub(super) fn take(&mut self, rate: Rate, now: Instant) -> Result<(), Duration> {
        self.fill(now);
        if self.rate != rate {
            self.rate = rate;
            self.tokens = self.tokens.min(f64::from(rate.burst));
        }
        if self.tokens >= 1.0 {
            self.tokens -= 1.0;
            self.unreported += 1;
            return Ok(());
        }
        let missing = 1.0 - self.tokens;
        Err(Duration::from_secs_f64(
            missing / f64::from(self.rate.per_second),
        ))
    }

    fn fill(&mut self, now: Instant) {
        let passed = now.saturating_duration_since(self.at).as_secs_f64();
        let tokens = self.tokens + passed * f64::from(self.rate.per_second);
        self.tokens = tokens.min(f64::from(self.rate.burst));
        self.spilled += tokens - self.tokens;
        self.at = now;
    }

    /// Returns whether the bucket is full and idle, and therefore equivalent to a new one.
    pub(super) fn is_idle(&mut self, now: Instant) -> bool {
        self.fill(now);
        !self.reporting && self.tokens >= f64::from(self.rate.burst)
    }

    /// Returns whether the caller must start a task to report usage.
    pub(super) fn start_reporting(&mut self) -> bool {
        let begins = self.unreported > 0 && !self.reporting;
        self.reporting |= begins;
        begins
    }

    /// Takes the usage to report, and schedules the following report for `next`. Returns `None`,
    /// and ends reporting, if there is no usage.
    pub(super) fn take_report(&mut self, next: Instant) -> Option<u64> {
        self.reporting = self.unreported > 0;
        self.reporting.then(|| {
            self.next_report = next;
            std::mem::take(&mut self.unreported)
        })
    }

    /// Deducts other nodes' usage. `sum` is the shared counter after `taken` was added, or `None`
    /// if the store did not respond.
    pub(super) fn apply_shared_count(&mut self, taken: u64, sum: Option<u64>) {
        let before = std::mem::replace(&mut self.counted, sum);
        let (Some(sum), Some(before)) = (sum, before) else {
            return;
        };
        // If the store lost the counter, it restarted from zero.
        let others = sum.checked_sub(before + taken);
        let others = others.unwrap_or_else(|| sum.saturating_sub(taken));
        let theirs = (others as f64 - self.spilled).max(0.0);
        self.spilled = 0.0;
        // Limit the debt, so that a wrong value from the store cannot block a key for longer than
        // it takes to fill a bucket.
        let least = -f64::from(self.rate.burst);
        self.tokens = (self.tokens - theirs).max(least.min(self.tokens));
    }
}
