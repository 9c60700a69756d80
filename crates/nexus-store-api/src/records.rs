//! The store that answers questions.

use std::ops::Range;
use std::time::Duration;

use async_trait::async_trait;
use futures::stream::BoxStream;
use nexus_kernel::{Result, Revision, Timestamp};

pub mod tables;

use tables::Table;

/// [Tables](tables) about one zone, for questions in SQL.
///
/// **It is a projection.** The truth lies in the zone: a [`RecordSource`] makes all rows anew, so
/// losing the database loses nothing. A store is made without reaching its database, and finds its way
/// back after every failure.
#[async_trait]
pub trait RecordStore: Send + Sync + 'static {
    /// Whose SQL it speaks: `sqlite`, `postgresql`.
    fn dialect(&self) -> &'static str;

    /// Makes or migrates the tables, and takes the lease to write them, unless another node has it.
    /// Whoever has it calls this or [`apply`](Self::apply) at least every [`CLAIM_EVERY`].
    ///
    /// # Errors
    ///
    /// `Unavailable` while the database is away, `PermissionDenied` without the rights to write it,
    /// `LimitExceeded` when it is full, `Unsupported` for tables of a newer version.
    async fn claim(&self) -> Result<Claim>;

    /// Makes all edits and moves the mark, in one transaction.
    ///
    /// # Errors
    ///
    /// `Conflict` when the tables are not at `from`, or another has taken the lease: so no update is
    /// applied twice. The first error among the edits; as [`claim`](Self::claim).
    async fn apply(&self, from: Option<Mark>, update: Update) -> Result<()>;

    /// Answers one statement, which the database lets read the tables and do nothing else.
    ///
    /// # Errors
    ///
    /// `InvalidArgument` for SQL that is wrong or does more than read, `LimitExceeded` when it takes too
    /// long, `Unavailable` while the database is away.
    async fn query(&self, sql: &str, limits: QueryLimits) -> Result<Rows>;

    /// Says what would keep it from working, and changes nothing.
    ///
    /// # Errors
    ///
    /// As [`claim`](Self::claim).
    async fn check(&self) -> Result<()>;

    /// Removes from the database's files what they still hold of deleted rows. Returns a sentence for each place where
    /// such data may remain.
    ///
    /// # Errors
    ///
    /// As [`claim`](Self::claim).
    async fn scrub(&self) -> Result<Vec<String>> {
        Ok(vec![format!(
            "the {} database of the SQL tables may keep deleted rows",
            self.dialect()
        )])
    }

    /// Gives the lease back, if the database can be reached; else it runs out.
    async fn release(&self);

    /// As [`release`](Self::release), and lets go of the database.
    async fn close(&self);
}

/// How often the holder of a lease renews it.
pub const CLAIM_EVERY: Duration = Duration::from_secs(2);

/// A zone as rows of the [tables].
#[async_trait]
pub trait RecordSource: Send + Sync + 'static {
    /// The newest revision, once that is later than `after`.
    async fn changed(&self, after: Revision) -> Result<Revision>;

    /// What tables at this mark are to the zone.
    async fn fit(&self, mark: Mark) -> Result<Fit>;

    /// What brings tables further that [follow](Fit::Follows) the zone; without a mark, what makes them
    /// anew.
    async fn update(&self, after: Option<Mark>) -> Result<Update>;
}

/// What a store found when it asked for the lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    /// Whether this store may write.
    pub is_ours: bool,
    /// How far the tables are; none before their first update.
    pub mark: Option<Mark>,
}

/// How far tables have come, and in which history.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Mark {
    /// When the zone was made, which tells it from others.
    pub zone: Timestamp,
    /// Every commit up to this one is in the tables.
    pub revision: Revision,
    /// The newest operation that rows may show, and its time. A zone that lacks it has gone back.
    pub witness: (Revision, Timestamp),
}

/// What tables are to a zone.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fit {
    /// Its log leads from them to today.
    Follows,
    /// They show what the zone has lost in a crash or by a restore, or its log does not reach back to
    /// them.
    Astray,
    /// They are of another zone.
    Foreign,
}

/// What one transaction does to the tables.
pub struct Update {
    /// In order, each of a bounded size.
    pub edits: BoxStream<'static, Result<Edit>>,
    /// Where they lead.
    pub mark: Mark,
}

/// A change of a table. Rows are found by its first column.
#[derive(Clone, Debug)]
pub enum Edit {
    /// Removes all rows.
    Clear(&'static Table),
    /// Removes the rows with one of these values.
    Delete(&'static Table, Vec<Cell>),
    /// Removes the rows in a range; texts are in the order of their bytes.
    DeleteRange(&'static Table, Range<Cell>),
    /// Adds rows, each with a cell for every column.
    Insert(&'static Table, Vec<Vec<Cell>>),
}

/// How the rows that a service keeps in the zone make a table. Secret ones make none.
#[derive(Clone, Copy, Debug)]
pub struct ServiceTable {
    /// Whose.
    pub service: &'static str,
    /// Its first column has the name of the row.
    pub table: &'static Table,
    /// The cells for a name, its value and the commit that wrote it; none to leave it out.
    pub cells: fn(&str, &[u8], Revision) -> Option<Vec<Cell>>,
}

/// A value in a row.
#[derive(Clone, Debug, PartialEq)]
pub enum Cell {
    /// None.
    Null,
    /// A whole number; also 1 for true and 0 for false.
    Integer(i64),
    /// Another number.
    Real(f64),
    /// Text. A time is `2026-01-31 12:00:00.000000`, in UTC.
    Text(String),
}

impl From<u64> for Cell {
    fn from(number: u64) -> Self {
        Self::Integer(number.cast_signed())
    }
}

impl From<String> for Cell {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<&str> for Cell {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<Timestamp> for Cell {
    fn from(time: Timestamp) -> Self {
        const PRINTER: jiff::fmt::temporal::DateTimePrinter =
            jiff::fmt::temporal::DateTimePrinter::new()
                .separator(b' ')
                .precision(Some(6));
        let time = jiff::Timestamp::from_nanosecond(time.0.into());
        let time = time.expect("64 bits of nanoseconds are 292 years");
        Self::Text(PRINTER.datetime_to_string(&jiff::tz::Offset::UTC.to_datetime(time)))
    }
}

impl<T: Into<Self>> From<Option<T>> for Cell {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Null, T::into)
    }
}

/// What a question may take.
#[derive(Clone, Copy, Debug)]
pub struct QueryLimits {
    /// Most rows of the answer.
    pub rows: usize,
    /// Most bytes in them.
    pub bytes: usize,
    /// Longest time.
    pub time: Duration,
}

/// An answer.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Rows {
    /// The names of the columns.
    pub columns: Vec<String>,
    /// The rows.
    pub rows: Vec<Vec<Cell>>,
    /// Whether there were more than the limits allow.
    pub truncated: bool,
}
