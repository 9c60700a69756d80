//! Says whom a zone's work is charged to, and reserves the memory for contents that are held whole.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::Result;
use nexus_resources::Tenant;
use nexus_resources::memory::{self, Budget, Reservation};
use nexus_service_api::Principal;

use crate::compute::compute;
use crate::shared::Shared;
use crate::{Session, Zone};

/// Work on a text of more bytes would hold up the threads that serve requests.
pub(crate) const LARGE_TEXT_BYTES: u64 = 1 << 20;
/// Handing a text of at most this many bytes to another thread takes longer than the usual work on it.
pub(crate) const SMALL_TEXT_BYTES: usize = 64 << 10;

/// Runs `work` on a text of that many bytes: as heavy work if the text is large, and otherwise at once.
#[doc(hidden)]
pub async fn compute_on_text<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T> {
    match bytes as u64 > LARGE_TEXT_BYTES {
        true => compute(work).await,
        false => Ok(work()),
    }
}

fn tenant(zone: &Arc<Shared>, who: &Principal) -> Tenant {
    Tenant::new(
        Arc::as_ptr(zone).addr(),
        who.key_id.as_ref().unwrap_or(&who.id),
    )
    .with_budget(zone.budget.get())
}

impl Zone {
    /// Charges the zone's work to the memory budget of its node. A zone keeps its first budget.
    #[doc(hidden)]
    pub fn set_budget(&self, budget: &Arc<Budget>) {
        self.shared.budget.get_or_init(|| Arc::clone(budget));
    }

    /// Returns the tenant that is charged for the CPU and memory of a caller in this zone.
    #[doc(hidden)]
    #[must_use]
    pub fn tenant(&self, who: &Principal) -> Tenant {
        tenant(&self.shared, who)
    }
}

impl Session {
    /// Returns the tenant that is charged for the CPU and memory of this caller.
    #[doc(hidden)]
    #[must_use]
    pub fn tenant(&self) -> Tenant {
        tenant(&self.zone, &self.context().principal)
    }
}

/// Reserves memory for a content and for an encoded copy of it in a response.
pub(crate) async fn reserve_to_read(size: u64) -> Result<Reservation> {
    memory::reserve(3 * size).await
}

/// Loads two texts of `size` bytes together, and reserves the memory for comparing them.
///
/// That depends on their number of lines, so texts with unusually short lines are loaded twice.
pub(crate) async fn load_to_compare<F>(
    size: u64,
    load: impl Fn() -> F,
) -> Result<([Bytes; 2], Reservation)>
where
    F: Future<Output = Result<[Bytes; 2]>>,
{
    const BYTES_PER_LINE: u64 = 24;
    const USUAL_LINE_BYTES: u64 = 32;
    let needed = |lines: u64| size + size / 2 + lines * BYTES_PER_LINE;
    let reserved = memory::reserve(needed(size / USUAL_LINE_BYTES)).await?;
    let texts = load().await?;
    if reserved.covers(needed(size)) {
        return Ok((texts, reserved));
    }
    let counted = texts.clone();
    let count = move || {
        counted
            .iter()
            .map(|text| memchr::memchr_iter(b'\n', text).count() as u64)
            .sum()
    };
    let lines = compute_on_text(size as usize, count).await?;
    if reserved.covers(needed(lines)) {
        return Ok((texts, reserved));
    }
    drop((texts, reserved));
    let reserved = memory::reserve(needed(lines)).await?;
    Ok((load().await?, reserved))
}
