//! Zone settings: small named values without history, stored in the zone's metastore.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use nexus_kernel::{Durability, Error, Freshness, Guard, KeyRange, Op, Result, Revision, Scan};
use nexus_service_api::{Expect, Service, ServiceRows, Setting, Settings};

use crate::keys;
use crate::services::service_rows::{ZoneRows, named};
use crate::tree::Tree;
use crate::view::next_key;

const NAME_BYTES_MAX: usize = 512;

pub(crate) struct ZoneSettings(pub(crate) Arc<Tree>);

fn check_name(name: &str) -> Result<()> {
    if (1..=NAME_BYTES_MAX).contains(&name.len()) && !name.contains('\0') {
        return Ok(());
    }
    Err(
        Error::invalid("a setting name must have 1 to 512 bytes and no NUL character")
            .with("name", crate::path::shown(name)),
    )
}

#[async_trait]
impl Settings for ZoneSettings {
    async fn get(&self, name: &str) -> Result<Option<Setting>> {
        check_name(name)?;
        let found = self
            .0
            .metastore
            .get(&keys::setting(name), Freshness::Linearizable)
            .await?;
        Ok(found.map(|value| Setting {
            name: name.to_owned(),
            value: value.bytes,
            revision: value.revision,
        }))
    }

    async fn list(&self, prefix: &str, after: Option<&str>, limit: usize) -> Result<Vec<Setting>> {
        let mut range = KeyRange::prefix(keys::setting(prefix));
        if let Some(after) = after {
            range.start = range.start.max(next_key(&keys::setting(after)));
        }
        let page = self.0.scan(Scan::forward(range, limit)).await?;
        let tag = keys::setting("");
        let settings = page.entries.into_iter().map(|entry| named(entry, &tag));
        Ok(settings.collect())
    }

    fn rows(&self, service: Service) -> Option<Arc<dyn ServiceRows>> {
        let tree = Arc::clone(&self.0);
        Some(Arc::new(ZoneRows { tree, service }))
    }

    async fn put(&self, name: &str, value: Option<Bytes>, expect: Expect) -> Result<Revision> {
        check_name(name)?;
        let key = keys::setting(name);
        let guards = match expect {
            Expect::Any => vec![],
            Expect::Absent => vec![Guard::Absent(key.clone())],
            Expect::Revision(revision) => vec![Guard::RevisionIs(key.clone(), revision)],
        };
        let op = match value {
            Some(value) => Op::Put(key, value),
            None => Op::Delete(key),
        };
        // Allow this on a full disk, because it is how stores are detached and uploads abandoned.
        let ops = vec![op, Op::Delete(Bytes::from_static(keys::ROOM))];
        let revision = self.0.commit_rows(guards, ops, Durability::Sync).await?;
        revision.ok_or_else(|| {
            Error::conflict("the setting was changed by someone else; read it again")
                .with("name", name)
        })
    }
}
