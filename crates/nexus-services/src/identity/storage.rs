//! The durable storage of API keys, indexed by key id: either a zone's service rows or a settings
//! store.

use std::sync::Arc;

use bytes::Bytes;
use nexus_kernel::{Result, Revision};
use nexus_service_api::{Context, Expect, RowChange, Service, ServiceRows, Setting, Settings};

pub(super) const KEYS: Service = Service {
    name: "keys",
    secret: true,
};
/// The prefix of a key's name in a settings store.
const FOLDER: &str = "key/";

pub(super) enum KeyStorage {
    /// The service rows of a zone.
    Rows(Arc<dyn ServiceRows>),
    /// The settings store of a program that embeds the service and provides no service rows.
    Settings(Arc<dyn Settings>),
}

impl KeyStorage {
    /// Opens the storage. Zones up to format 5 store their keys as settings, which this migrates to
    /// rows.
    pub(super) async fn open(settings: &Arc<dyn Settings>) -> Result<Self> {
        let Some(rows) = settings.rows(KEYS) else {
            return Ok(Self::Settings(Arc::clone(settings)));
        };
        rows.adopt_settings(FOLDER).await?;
        Ok(Self::Rows(rows))
    }

    pub(super) async fn get(&self, key_id: &str) -> Result<Option<Setting>> {
        match self {
            Self::Rows(rows) => rows.get(key_id).await,
            Self::Settings(settings) => Ok(settings.get(&setting(key_id)).await?.map(by_id)),
        }
    }

    pub(super) async fn list(&self, after: Option<&str>, limit: usize) -> Result<Vec<Setting>> {
        match self {
            Self::Rows(rows) => rows.list(after, limit).await,
            Self::Settings(settings) => {
                let after = after.map(setting);
                let page = settings.list(FOLDER, after.as_deref(), limit).await?;
                Ok(page.into_iter().map(by_id).collect())
            }
        }
    }

    pub(super) async fn put(
        &self,
        who: &Context,
        key_id: &str,
        value: Option<Bytes>,
        expect: Expect,
    ) -> Result<Revision> {
        match self {
            Self::Rows(rows) => {
                let name = key_id.to_owned();
                // Keys are not files, so drop the fences: an expired lease must not prevent a
                // revocation.
                let who = Context {
                    fences: Vec::new(),
                    ..who.clone()
                };
                rows.commit(
                    &who,
                    &[RowChange {
                        name,
                        value,
                        expect,
                    }],
                )
                .await
            }
            Self::Settings(settings) => settings.put(&setting(key_id), value, expect).await,
        }
    }
}

/// Returns the name of the setting that holds a key.
pub(super) fn setting(key_id: &str) -> String {
    format!("{FOLDER}{key_id}")
}

fn by_id(mut setting: Setting) -> Setting {
    setting.name.drain(..FOLDER.len());
    setting
}
