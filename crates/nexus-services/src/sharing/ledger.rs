//! Relationships: durable as rows of the zone, and all of them in memory.
//!
//! A row is named by its relationship, and holds what is said of it in brackets. This process is the only
//! one that writes them, and it changes memory before a change returns.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use nexus_kernel::{Error, Outcome, Result, Revision};
use nexus_relations::{Change, Files, Loader, Tuple};
use nexus_service_api::{Context, Expect, RowChange, Service, ServiceRows, Setting, Settings};
use parking_lot::{RwLock, RwLockReadGuard};
use tokio::sync::{Mutex, OwnedMutexGuard, watch};

use crate::task::to_the_end;

pub(super) const RELATIONS: Service = Service {
    name: "relations",
    secret: false,
};
/// The row of the zone's own definitions; no relationship is called so.
const SCHEMA: &str = "schema";
/// Rows read at a time.
const PAGE: usize = 1_000;
/// About a gigabyte of memory.
const RELATIONSHIPS_MAX: usize = 10_000_000;

#[derive(nexus_macros::SendSync)]
pub(super) struct Ledger {
    rows: Arc<dyn ServiceRows>,
    index: RwLock<Files>,
    /// Memory may not be what is stored.
    in_doubt: AtomicBool,
    turns: Arc<Mutex<()>>,
    /// The last commit since the start.
    pub(super) changed: watch::Sender<Revision>,
}

/// The right to make the next change: what is checked while it is held still holds at the commit.
pub(super) struct Turn {
    ledger: Arc<Ledger>,
    who: Context,
    _held: OwnedMutexGuard<()>,
}

impl Ledger {
    pub(super) async fn open(settings: &dyn Settings) -> Result<Self> {
        let rows = settings.rows(RELATIONS);
        let rows =
            rows.ok_or_else(|| Error::unsupported("sharing takes the settings of a zone"))?;
        let schema = rows
            .get(SCHEMA)
            .await?
            .map(|row| row.value)
            .unwrap_or_default();
        let mut index = Loader::new(&String::from_utf8_lossy(&schema)).map_err(unreadable)?;
        let mut page = rows.list(None, PAGE).await?;
        while let Some(last) = page.last() {
            for Setting {
                name,
                value,
                revision,
            } in page.iter().filter(|row| row.name != SCHEMA)
            {
                tuple_of(name, value)
                    .and_then(|tuple| index.load(&tuple, *revision))
                    .map_err(unreadable)?;
            }
            page = rows.list(Some(&last.name), PAGE).await?;
        }
        Ok(Self {
            rows,
            index: RwLock::new(index.finish()),
            in_doubt: AtomicBool::new(false),
            turns: Arc::default(),
            changed: watch::Sender::default(),
        })
    }

    pub(super) fn index(&self) -> Result<RwLockReadGuard<'_, Files>> {
        if self.in_doubt.load(Ordering::Acquire) {
            return Err(Error::unavailable(
                "it is not known whether a change of permissions was stored, so only administrators are served; start the node again",
            ));
        }
        Ok(self.index.read())
    }

    pub(super) async fn turn(self: &Arc<Self>, who: &Context) -> Turn {
        Turn {
            ledger: Arc::clone(self),
            who: who.clone(),
            _held: Arc::clone(&self.turns).lock_owned().await,
        }
    }
}

impl Turn {
    pub(super) async fn change(self, changes: Vec<Change>) -> Result<Revision> {
        self.ledger.index()?.validate(&changes)?;
        let adds = changes
            .iter()
            .any(|change| matches!(change, Change::Write(_)));
        if adds && self.ledger.index()?.engine().len() >= RELATIONSHIPS_MAX {
            return Err(
                Error::limit("the zone has too many relationships; delete some")
                    .with("most", RELATIONSHIPS_MAX),
            );
        }
        let rows = changes.iter().map(row).collect();
        self.commit(rows, move |index, revision| index.apply(revision, &changes))
            .await
    }

    pub(super) async fn define(self, definitions: String) -> Result<Revision> {
        self.ledger.index()?.validate_definitions(&definitions)?;
        let row = RowChange {
            name: SCHEMA.into(),
            value: Some(definitions.clone().into()),
            expect: Expect::Any,
        };
        self.commit(vec![row], move |index, revision| {
            index.set_definitions(revision, &definitions)
        })
        .await
    }

    async fn commit(
        self,
        rows: Vec<RowChange>,
        apply: impl FnOnce(&mut Files, Revision) -> Result<()> + Send + 'static,
    ) -> Result<Revision> {
        to_the_end(async move {
            let Self { ledger, who, _held } = self;
            let done = ledger.rows.commit(&who, &rows).await.and_then(|revision| {
                let mut index = ledger.index.write();
                // Where nothing was to be done there was no commit.
                if revision > index.engine().revision() {
                    apply(&mut index, revision).map_err(Error::outcome_unknown)?;
                    ledger.changed.send_replace(revision);
                }
                Ok(revision)
            });
            if done
                .as_ref()
                .is_err_and(|error| error.outcome() == Outcome::Unknown)
            {
                ledger.in_doubt.store(true, Ordering::Release);
            }
            done
        })
        .await
    }
}

pub(super) fn tuple_of(name: &str, value: &[u8]) -> Result<Tuple> {
    format!("{name}{}", String::from_utf8_lossy(value)).parse()
}

/// A relationship without what is said of it in brackets.
pub(super) fn name_of(tuple: &Tuple) -> String {
    format!("{}#{}@{}", tuple.object, tuple.relation, tuple.subject)
}

fn row(change: &Change) -> RowChange {
    let (tuple, name) = (change.tuple(), name_of(change.tuple()));
    let brackets = tuple.to_string().split_off(name.len());
    let value = matches!(change, Change::Write(_)).then(|| brackets.into());
    RowChange {
        name,
        value,
        expect: Expect::Any,
    }
}

fn unreadable(why: Error) -> Error {
    Error::corrupt("stored permissions cannot be read; run the version that wrote them, or restore the metastore from a copy").with("cause", why)
}
