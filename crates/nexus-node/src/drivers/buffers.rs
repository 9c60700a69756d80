//! Installs the allocator for the buffers of large reads and writes.

use nexus_buffers::{NumaPools, Pool};
use nexus_config::{BufferConfig, BufferDriver};
use nexus_kernel::{Error, Result};

/// Installs the configured allocator. All nodes in one process share the first pool.
pub(crate) fn install(config: BufferConfig) -> Result<()> {
    let bytes = config.pool_bytes;
    let installed = match config.driver {
        BufferDriver::System => return Ok(()),
        BufferDriver::Pool => Pool::new(bytes).map(nexus_buffers::install),
        BufferDriver::HugePages => pool_on_huge_pages(bytes).map(nexus_buffers::install),
        BufferDriver::Numa => NumaPools::new(bytes).map(nexus_buffers::install),
    };
    installed.map_err(|cause| {
        Error::unsupported(
            "cannot create the buffer pool on this machine; change memory.buffer_pool, or set \
             memory.buffers to system",
        )
        .with("cause", cause)
    })
}

fn pool_on_huge_pages(bytes: usize) -> std::io::Result<Pool> {
    // The program starts with huge pages turned off.
    #[cfg(target_os = "linux")]
    rustix::thread::disable_transparent_huge_pages(false)?;
    Pool::on_huge_pages(bytes)
}
