//! What is about to be done in a store, and by whom.
//!
//! An intent is durable before the store is asked, and goes with the commit of its change. One that is
//! left over is for [`settling`](super::settling).

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use nexus_kernel::{Durability, Error, Op, Result};
use nexus_service_api::{Context, Principal, PrincipalKind, Settings};
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

use super::listing::Dir;
use super::registry::{Mounted, MountedStores};
use crate::etag::Etag;
use crate::external::NameChange;
use crate::keys;
use crate::records::InodeRecord;
use crate::types::FileKind;

/// Where intents are kept among the settings of the zone.
const SETTINGS: &str = "intents/";
/// So many are read at a time.
const PAGE: usize = 1_000;

/// A change of one key, as it is kept with the zone.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Intent {
    /// Later ones have higher numbers.
    pub(super) number: u64,
    /// The directory on which the store is mounted. The number of a mount may be given out again.
    directory: u64,
    pub(super) key: String,
    /// What the zone has under the name until the change is committed.
    pub(super) before: Option<Version>,
    pub(super) deed: Deed,
    pub(super) author: Author,
}

/// A directory, or a file with one of its contents.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Version {
    ino: u64,
    version: Option<u64>,
}

impl Version {
    pub(super) fn of(ino: u64, record: Option<&InodeRecord>) -> Self {
        let file = record.filter(|record| !record.is_dir());
        let version = file.map(|record| record.version);
        Self { ino, version }
    }
}

#[derive(Clone, Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Deed {
    /// The etag is the zone's, a hash of the content.
    Put {
        etag: String,
        size: u64,
        mode: u32,
    },
    Delete,
    MakeFolder {
        mode: u32,
    },
    RemoveFolder,
}

impl Deed {
    /// None for what no store holds.
    fn of(change: &NameChange<'_>, before: Option<Version>) -> Result<Option<Self>> {
        let Some(now) = &change.now else {
            return Ok(before.map(|before| match before.version {
                Some(_) => Self::Delete,
                None => Self::RemoveFolder,
            }));
        };
        let Some(record) = &now.record else {
            return Ok(None);
        };
        let (size, mode) = (record.size, record.mode);
        Ok(match record.file_kind() {
            FileKind::File => {
                let etag = Etag::from_bytes(&record.etag)?.to_string();
                Some(Self::Put { etag, size, mode })
            }
            FileKind::Directory => Some(Self::MakeFolder { mode }),
            _ => None,
        })
    }
}

/// All that the log says of who made a change.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Author {
    kind: PrincipalKind,
    id: String,
    zone: String,
    key_id: Option<String>,
    on_behalf_of: Option<String>,
    session: Option<String>,
    program: Option<String>,
    request_id: Option<String>,
}

impl Author {
    fn of(context: &Context) -> Self {
        let text = |text: &Option<Arc<str>>| text.as_deref().map(str::to_owned);
        let principal = &context.principal;
        Self {
            kind: principal.kind,
            id: principal.id.clone(),
            zone: principal.zone.clone(),
            key_id: principal.key_id.clone(),
            on_behalf_of: text(&context.on_behalf_of),
            session: text(&context.session),
            program: text(&context.program),
            request_id: text(&context.request_id),
        }
    }

    /// With all rights: the change was allowed when it was made, whatever has become of the key.
    pub(super) fn context(&self) -> Context {
        let text = |text: &Option<String>| text.as_deref().map(Arc::from);
        let principal = Principal {
            kind: self.kind,
            id: self.id.clone(),
            zone: self.zone.clone(),
            key_id: self.key_id.clone(),
            ..Principal::system()
        };
        Context {
            on_behalf_of: text(&self.on_behalf_of),
            session: text(&self.session),
            program: text(&self.program),
            request_id: text(&self.request_id),
            ..Context::new(Arc::new(principal))
        }
    }
}

impl Intent {
    fn row(&self) -> Bytes {
        keys::setting(&format!("{SETTINGS}{}", self.number))
    }

    /// What takes it out of the zone.
    pub(super) fn end(&self) -> Op {
        Op::Delete(self.row())
    }
}

/// The intents of a mounted store that no transaction will commit any more.
#[derive(Default)]
pub(super) struct LeftOver {
    by_number: Mutex<BTreeMap<u64, Intent>>,
    /// Held by who settles one.
    pub(super) turn: tokio::sync::Mutex<()>,
}

impl LeftOver {
    fn add(&self, intent: Intent) {
        self.by_number.lock().insert(intent.number, intent);
    }

    pub(super) fn has(&self, intent: &Intent) -> bool {
        self.by_number.lock().contains_key(&intent.number)
    }

    pub(super) fn remove(&self, intent: &Intent) {
        self.by_number.lock().remove(&intent.number);
    }

    /// Those whose keys begin so, the oldest first.
    pub(super) fn below(&self, prefix: &str) -> Vec<Intent> {
        let all = self.by_number.lock();
        let below = all.values().filter(|intent| intent.key.starts_with(prefix));
        below.cloned().collect()
    }
}

/// The intents of a transaction. Those that it still has when it is dropped are left over.
pub(super) struct Intended {
    /// The number that goes with the first change.
    first: u64,
    intents: Vec<(Arc<Mounted>, Intent)>,
}

impl Intended {
    /// What takes them out of the zone.
    pub(super) fn ends(&self) -> Vec<Op> {
        self.intents
            .iter()
            .map(|(_, intent)| intent.end())
            .collect()
    }

    /// Their [`ends`](Self::ends) are committed.
    pub(super) fn ended(&mut self) {
        self.intents.clear();
    }
}

impl Drop for Intended {
    fn drop(&mut self) {
        for (mount, intent) in self.intents.drain(..) {
            mount.left_over.add(intent);
        }
    }
}

impl MountedStores {
    /// Records, for good, that these changes are about to be made.
    pub(super) async fn intend(
        &self,
        context: &Context,
        changed: &[(Arc<Dir>, &NameChange<'_>)],
    ) -> Result<Intended> {
        let count = changed.len() as u64;
        let first = self.next_intent.fetch_add(count, Ordering::Relaxed);
        let (mut intents, mut ops) = (Vec::new(), Vec::new());
        for (number, (dir, change)) in (first..).zip(changed) {
            let before = change.before.as_ref();
            let before = before.map(|named| Version::of(named.ino, named.record.as_ref()));
            let Some(deed) = Deed::of(change, before)? else {
                continue;
            };
            let intent = Intent {
                number,
                directory: dir.mount.kept.directory,
                key: dir.key_of(change)?,
                before,
                deed,
                author: Author::of(context),
            };
            let value = serde_json::to_vec(&intent).expect("it is plain data");
            ops.push(Op::Put(intent.row(), value.into()));
            intents.push((Arc::clone(&dir.mount), intent));
        }
        if changed.iter().all(|(_, change)| change.now.is_none()) {
            // Files can be removed on a full disk.
            ops.push(Op::Delete(Bytes::from_static(keys::ROOM)));
        }
        let intended = Intended { first, intents };
        self.commit(ops, Durability::Sync).await?;
        Ok(intended)
    }

    /// Takes back the intents of all but the first `tried` changes: the store has none of them.
    pub(super) async fn withdraw(&self, mut intended: Intended, tried: u64) {
        let first = intended.first + tried;
        let intents = &mut intended.intents;
        let at = intents.partition_point(|(_, intent)| intent.number < first);
        let intents = intents.split_off(at);
        let mut withdrawn = Intended { first, intents };
        // If not, they are left over, and the store is asked.
        if self
            .commit(withdrawn.ends(), Durability::Relaxed)
            .await
            .is_ok()
        {
            withdrawn.ended();
        }
    }

    /// Takes up what an earlier run has left over.
    pub(super) async fn load_intents(&self) -> Result<()> {
        let settings = self.settings()?;
        let mut after = None;
        loop {
            let page = settings.list(SETTINGS, after.as_deref(), PAGE).await?;
            let Some(last) = page.last() else {
                return Ok(());
            };
            after = Some(last.name.clone());
            let mut unmounted = Vec::new();
            for setting in page {
                let intent: Intent = serde_json::from_slice(&setting.value).map_err(|why| {
                    Error::corrupt("a change of a mounted store cannot be read; remove its setting")
                        .with("setting", &setting.name)
                        .because(why)
                })?;
                self.next_intent
                    .fetch_max(intent.number + 1, Ordering::Relaxed);
                match self.root(intent.directory) {
                    Ok(mount) => mount.left_over.add(intent),
                    Err(_) => unmounted.push(intent.end()),
                }
            }
            self.commit(unmounted, Durability::Relaxed).await?;
        }
    }

    /// Changes rows of intents, and nothing else.
    pub(super) async fn commit(&self, ops: Vec<Op>, durability: Durability) -> Result<()> {
        if !ops.is_empty() {
            self.tree()?.commit_rows(vec![], ops, durability).await?;
        }
        Ok(())
    }
}
