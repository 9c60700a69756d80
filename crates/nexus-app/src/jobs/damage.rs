//! Remembers that a verification found damage, until a later one finds none.
//!
//! Only the time is stored, because the name of a file must not outlast its erasure.

use std::sync::Arc;

use nexus_api::time::{format_rfc3339, parse_rfc3339};
use nexus_api::{Component, HealthProblem};
use nexus_kernel::{Result, Timestamp};
use nexus_service_api::{Expect, Settings};
use parking_lot::Mutex;

const SETTING: &str = "verify/damage-found";

/// Records damage in a zone that is not being served, as a verification at the time `found` would.
///
/// # Errors
///
/// Any error from the zone's storage.
pub async fn record_damage(settings: &dyn Settings, found: Timestamp) -> Result<()> {
    let value = Some(format_rfc3339(found).into());
    settings.put(SETTING, value, Expect::Any).await.map(drop)
}

pub(super) struct Damage {
    settings: Arc<dyn Settings>,
    found: Mutex<Option<Timestamp>>,
    writing: tokio::sync::Mutex<()>,
}

impl Damage {
    pub(super) async fn open(settings: Arc<dyn Settings>) -> Result<Self> {
        let stored = settings.get(SETTING).await?;
        let found =
            stored.map(|it| parse_rfc3339(&String::from_utf8_lossy(&it.value)).unwrap_or_default());
        Ok(Self {
            settings,
            found: Mutex::new(found),
            writing: tokio::sync::Mutex::default(),
        })
    }

    pub(super) async fn note_found(&self, now: Timestamp) {
        let _writing = self.writing.lock().await;
        self.set(Some(now)).await;
    }

    /// Notes a complete verification without findings. It says nothing about damage that another has
    /// found since it `began`.
    pub(super) async fn note_clean(&self, began: Timestamp) {
        let _writing = self.writing.lock().await;
        let found = *self.found.lock();
        if found.is_some_and(|found| found <= began) {
            self.set(None).await;
        }
    }

    /// A damaged zone may refuse the write, which must not end the verification.
    async fn set(&self, found: Option<Timestamp>) {
        *self.found.lock() = found;
        let value = found.map(|it| format_rfc3339(it).into());
        if let Err(error) = self.settings.put(SETTING, value, Expect::Any).await {
            tracing::warn!(%error, "cannot store the result of a verification; repeat it after a restart");
        }
    }

    pub(super) fn problem(&self) -> Option<HealthProblem> {
        let found = format_rfc3339((*self.found.lock())?);
        Some(HealthProblem::new(
            Component::Data,
            format!("A verification found damage at {found}."),
            "nexus verify    # lists the damage; run it again after you have restored or erased those files",
        ))
    }
}
