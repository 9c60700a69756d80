//! A few thousand named things of one kind: durable as rows of the zone, in JSON, and all of them in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use nexus_api::path::shown;
use nexus_kernel::{Error, Outcome, Result};
use nexus_service_api::{Context, Expect, RowChange, Service, ServiceRows, Setting, Settings};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;

use crate::task::to_the_end;

const ENTRIES_MAX: usize = 10_000;

/// What a register holds.
pub trait Registered: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// Whose rows they are; its name is their plural.
    const SERVICE: Service;
    /// What one is called in errors.
    const NOUN: &'static str;
    /// The largest entry, as JSON.
    const BYTES_MAX: usize = 32 << 10;
}

type Entries<T> = BTreeMap<String, Arc<T>>;

/// This process is the only one that writes it.
pub struct Register<T> {
    rows: Arc<dyn ServiceRows>,
    entries: Arc<ArcSwap<Entries<T>>>,
    turns: Arc<Mutex<()>>,
}

impl<T: Registered> Register<T> {
    /// Reads all of them.
    pub async fn open(settings: &dyn Settings) -> Result<Self> {
        let rows = settings.rows(T::SERVICE);
        let rows = rows.ok_or_else(|| Error::unsupported("this takes the settings of a zone"))?;
        let mut entries = Entries::new();
        loop {
            let after = entries.keys().next_back().map(String::as_str);
            let page = rows.list(after, 1_000).await?;
            if page.is_empty() {
                break;
            }
            for row in page {
                let entry = Self::read(&row)?;
                entries.insert(row.name, Arc::new(entry));
            }
        }
        Ok(Self {
            rows,
            entries: Arc::new(ArcSwap::from_pointee(entries)),
            turns: Arc::default(),
        })
    }

    pub(crate) fn read(row: &Setting) -> Result<T> {
        // What the parser says may quote a secret.
        serde_json::from_slice(&row.value).map_err(|_| {
            Error::corrupt("a stored row cannot be read; run the version that wrote it, or restore the metastore from a copy")
                .with(T::NOUN, shown(&row.name))
        })
    }

    /// By name.
    pub fn all(&self) -> Arc<Entries<T>> {
        self.entries.load_full()
    }

    /// One, if there is such.
    pub fn get(&self, name: &str) -> Option<Arc<T>> {
        self.entries.load().get(name).cloned()
    }

    /// One, or `NotFound`.
    pub fn find(&self, name: &str) -> Result<Arc<T>> {
        self.get(name).ok_or_else(|| Self::missing(name))
    }

    pub(crate) fn missing(name: &str) -> Error {
        let (one, all) = (T::NOUN, T::SERVICE.name);
        Error::not_found(format!(
            "there is no such {one}; `nexus {all} list` tells which there are"
        ))
        .with(one, shown(name))
    }

    /// Stores what `make` answers. No other change comes between the two.
    pub async fn put(
        &self,
        who: &Context,
        name: &str,
        make: impl FnOnce() -> Result<T>,
    ) -> Result<Arc<T>> {
        let mut stored = None;
        let change = || {
            let entry = stored.insert(Arc::new(make()?));
            Ok(vec![(name.to_owned(), Some(Arc::clone(entry)))])
        };
        self.change_all(who, change).await?;
        Ok(stored.expect("there is what was made"))
    }

    /// Forgets one.
    pub async fn remove(&self, who: &Context, name: &str) -> Result<()> {
        self.change_all(who, || Ok(vec![(name.to_owned(), None)]))
            .await
    }

    /// Stores or removes the entries that `make` names, in one commit.
    pub(crate) async fn change_all(
        &self,
        who: &Context,
        make: impl FnOnce() -> Result<Vec<(String, Option<Arc<T>>)>>,
    ) -> Result<()> {
        let turn = Arc::clone(&self.turns).lock_owned().await;
        let (mut after, mut changes) = (Entries::clone(&self.all()), Vec::new());
        for (name, entry) in make()? {
            let value = entry
                .as_deref()
                .map(|entry| serde_json::to_vec(entry).expect("it is plain data"));
            if value
                .as_ref()
                .is_some_and(|value| value.len() > T::BYTES_MAX)
            {
                return Err(Error::limit("its texts are too long; shorten them")
                    .with(T::NOUN, shown(&name))
                    .with("bytes_max", T::BYTES_MAX));
            }
            match entry {
                Some(entry) => after.insert(name.clone(), entry),
                None => after.remove(&name),
            };
            changes.push(RowChange {
                name,
                value: value.map(Into::into),
                expect: Expect::Any,
            });
        }
        if after.len() > ENTRIES_MAX {
            let message = format!("there are too many {}; remove some", T::SERVICE.name);
            return Err(Error::limit(message).with("most", ENTRIES_MAX));
        }
        let (rows, entries, who) = (
            Arc::clone(&self.rows),
            Arc::clone(&self.entries),
            who.clone(),
        );
        to_the_end(async move {
            let _turn = turn;
            let stored = rows.commit(&who, &changes).await;
            // In doubt, what was asked for holds: it may have been to keep somebody out.
            if stored
                .as_ref()
                .err()
                .is_none_or(|why| why.outcome() == Outcome::Unknown)
            {
                entries.store(Arc::new(after));
            }
            stored.map(drop)
        })
        .await
    }
}

/// Checks a name that stands in addresses, and in the names of folders.
pub fn check_label(noun: &'static str, name: &str) -> Result<()> {
    let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    if (1..=63).contains(&name.len()) && name.bytes().all(is_plain) && !name.starts_with('-') {
        return Ok(());
    }
    Err(
        Error::invalid("the name has 1 to 63 small letters, digits and hyphens, like team-a")
            .with(noun, shown(name)),
    )
}
