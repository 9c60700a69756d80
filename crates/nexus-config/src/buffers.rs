//! The settings for the buffers of large reads and writes.

use nexus_kernel::Result;

use super::{RawConfig, set, values};

#[derive(Clone, Copy, Debug)]
pub struct BufferConfig {
    pub driver: BufferDriver,
    pub pool_bytes: usize,
}

#[derive(Clone, Copy, Debug)]
pub enum BufferDriver {
    System,
    Pool,
    HugePages,
    Numa,
}

impl BufferConfig {
    pub(super) fn read(raw: &RawConfig) -> Result<Self> {
        let driver = |text: &str| match text {
            "system" => Ok(BufferDriver::System),
            "pool" => Ok(BufferDriver::Pool),
            "huge-pages" => Ok(BufferDriver::HugePages),
            "numa" => Ok(BufferDriver::Numa),
            _ => Err("expected system, pool, huge-pages or numa"),
        };
        Ok(Self {
            driver: raw.read(&set::MEMORY_BUFFERS, driver)?,
            pool_bytes: raw.read(&set::MEMORY_BUFFER_POOL, values::memory)?,
        })
    }
}
