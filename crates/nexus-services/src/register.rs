//! A small durable map from names to records of one kind, such as users or links. Records are
//! stored as JSON in the zone's service rows, and all of them, at most 10,000, are kept in memory.

use std::collections::BTreeMap;
use std::sync::Arc;

use arc_swap::ArcSwap;
use nexus_api::path::shown;
use nexus_kernel::{Error, Outcome, Result};
use nexus_service_api::{Context, Expect, RowChange, Service, ServiceRows, Setting, Settings};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tokio::sync::Mutex;

use crate::task::run_to_completion;

const ENTRIES_MAX: usize = 10_000;

/// A type of record that a [`Register`] can hold.
pub trait Registered: Serialize + DeserializeOwned + Send + Sync + 'static {
    /// The service that owns the rows. Its name is the plural of [`NOUN`](Self::NOUN).
    const SERVICE: Service;
    /// The noun for one record in error messages.
    const NOUN: &'static str;
    /// The maximum size of one record as JSON, in bytes.
    const BYTES_MAX: usize = 32 << 10;
}

type Entries<T> = BTreeMap<String, Arc<T>>;

/// A durable map from names to records, held in memory. This process must be its only writer.
pub struct Register<T> {
    rows: Arc<dyn ServiceRows>,
    entries: Arc<ArcSwap<Entries<T>>>,
    turns: Arc<Mutex<()>>,
}

impl<T: Registered> Register<T> {
    /// Loads all records.
    pub async fn open(settings: &dyn Settings) -> Result<Self> {
        let rows = settings.rows(T::SERVICE);
        let rows = rows
            .ok_or_else(|| Error::unsupported("this service requires a zone's settings store"))?;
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
        // The parser's error is dropped because it may quote a secret.
        serde_json::from_slice(&row.value).map_err(|_| {
            Error::corrupt(
                "a stored record cannot be read; run the version that wrote it, or restore \
                 the metastore from a backup",
            )
            .with(T::NOUN, shown(&row.name))
        })
    }

    /// Returns all records, by name.
    pub fn all(&self) -> Arc<Entries<T>> {
        self.entries.load_full()
    }

    /// Returns the named record, if it exists.
    pub fn get(&self, name: &str) -> Option<Arc<T>> {
        self.entries.load().get(name).cloned()
    }

    /// Returns the named record, or `NotFound`.
    pub fn find(&self, name: &str) -> Result<Arc<T>> {
        self.get(name).ok_or_else(|| Self::missing(name))
    }

    pub(crate) fn missing(name: &str) -> Error {
        let (one, all) = (T::NOUN, T::SERVICE.name);
        Error::not_found(format!("there is no such {one}; see `nexus {all} list`"))
            .with(one, shown(name))
    }

    /// Stores the record that `make` returns. No other change can happen between calling `make` and
    /// storing its result.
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
        Ok(stored.expect("the change stored a record"))
    }

    /// Removes a record.
    pub async fn remove(&self, who: &Context, name: &str) -> Result<()> {
        self.change_all(who, || Ok(vec![(name.to_owned(), None)]))
            .await
    }

    /// Stores or removes the records that `make` returns, in one commit.
    pub async fn change_all(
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
                return Err(
                    Error::limit("the record is too large; shorten its text fields")
                        .with(T::NOUN, shown(&name))
                        .with("bytes_max", T::BYTES_MAX),
                );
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
        run_to_completion(async move {
            let _turn = turn;
            let stored = rows.commit(&who, &changes).await;
            // If the outcome is unknown, apply the change in memory, because it may have been meant
            // to revoke access.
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

/// Validates a name that is used in URLs and in the names of folders.
pub fn check_label(noun: &'static str, name: &str) -> Result<()> {
    let is_plain = |byte| matches!(byte, b'a'..=b'z' | b'0'..=b'9' | b'-');
    if (1..=63).contains(&name.len()) && name.bytes().all(is_plain) && !name.starts_with('-') {
        return Ok(());
    }
    Err(Error::invalid(
        "the name must have 1 to 63 lower-case letters, digits and hyphens, and not start \
             with a hyphen, such as team-a",
    )
    .with(noun, shown(name)))
}
