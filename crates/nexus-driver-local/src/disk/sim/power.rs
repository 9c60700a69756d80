//! The power supply of simulated disks, which can be cut at a chosen operation.

use std::io;
use std::sync::Arc;

use parking_lot::Mutex;
use rustix::io::Errno;

/// A simulated power supply. All disks that share it stop at the same moment. Clones refer to the
/// same supply.
#[derive(Clone, Debug, Default)]
pub struct Power(Arc<Mutex<Meter>>);

#[derive(Debug, Default)]
struct Meter {
    operations: u64,
    off_at: Option<u64>,
    is_off: bool,
}

impl Power {
    /// Returns the number of operations counted so far.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.0.lock().operations
    }

    /// Allows `operations` more operations, then cuts the power at the next one.
    pub fn off_after(&self, operations: u64) {
        let mut meter = self.0.lock();
        meter.off_at = Some(meter.operations + operations);
    }

    /// Cuts the power immediately.
    pub fn off(&self) {
        self.0.lock().is_off = true;
    }

    /// Returns whether the power is off.
    #[must_use]
    pub fn is_off(&self) -> bool {
        self.0.lock().is_off
    }

    /// Counts an operation that modifies or flushes something.
    ///
    /// # Errors
    ///
    /// Fails if the power is off or is cut at this operation.
    pub fn draw(&self) -> io::Result<()> {
        let mut meter = self.0.lock();
        meter.is_off |= meter.off_at.is_some_and(|at| meter.operations >= at);
        if meter.is_off {
            return Err(Errno::IO.into());
        }
        meter.operations += 1;
        Ok(())
    }
}
