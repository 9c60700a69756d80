//! SQL over a tree of zones. The rows of mounted zones are fetched for each query, and are added to the
//! tables for that query alone, so no zone stores a copy that erasure would have to find.

use std::collections::{HashSet, VecDeque};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use futures::FutureExt;
use futures::future::join_all;
use nexus_api::{AskSql, SqlAnswer, SqlValue, ask};
use nexus_dispatch::{AnyRequest, Caller};
use nexus_kernel::{Error, Result};
use nexus_macros::compile_once;
use nexus_service_api::Context;
use nexus_service_api::guest::mount_ended;
use serde::{Deserialize, Serialize};
use serde_json::Value;
use tokio::time::{Instant, timeout_at};

use super::Router;
use super::merging::ZONES_AT_ONCE;
use crate::mounts::mapping::rebase;
use crate::mounts::names;
use crate::records::Target;
use crate::site::Site;
use crate::transport::calls::{Call, encode, unreadable};
use crate::transport::messages::SqlCall;
use crate::transport::sent::Proto;

/// The tables that include mounted zones, each with the column by which it is read in pages.
const JOINED: [(&str, &str); 5] = [
    ("files", "path"),
    ("metadata", "path"),
    ("tags", "path"),
    ("operations", "revision"),
    ("versions", "revision"),
];
/// The tables that have only the zone's own rows.
const NOT_JOINED: [&str; 4] = ["snapshots", "grants", "relationships", "memberships"];
const PAGE_ROWS: usize = 20_000;
/// The memory for the fetched rows of one query.
const BYTES_MAX: usize = 256 << 20;
/// The least and the most time for fetching them, in milliseconds.
const TIME_MS: (u64, u64) = (10_000, 3_600_000);

type Rows = Vec<Vec<SqlValue>>;

#[derive(Serialize, Deserialize)]
struct Mounted {
    path: String,
    /// `None` for a peer.
    zone: Option<String>,
    reference: String,
    is_subzone: bool,
    /// The revisions up to this one only copied the files for a split.
    split_at: u64,
}

#[compile_once]
impl Site {
    pub(crate) async fn answer_sql_call(&self, reference: String, call: SqlCall) -> Result<Value> {
        self.state.check_not_shared()?;
        let reference = self
            .state
            .references
            .get(&reference)
            .ok_or_else(mount_ended)?;
        match call {
            SqlCall::Describe => {
                let top = self.state.mounted_directory(reference.directory).await?;
                Ok(encode((top, self.mounts_for_sql().await?)))
            }
            SqlCall::Query(Proto(query)) => {
                let system = Caller::new(Context::system());
                let answer = self.own.dispatch(&system, AnyRequest::new(query)).await?;
                Ok(encode(Proto(answer.into_inner::<SqlAnswer>())))
            }
        }
    }

    async fn mounts_for_sql(&self) -> Result<Vec<Mounted>> {
        let mut found = Vec::new();
        for mount in self.state.mounts.all().values() {
            if !mount.is_ended
                && mount.root.is_none()
                && let Some(path) = self.state.path_of(mount.ino).await?
            {
                found.push(Mounted {
                    path,
                    zone: mount
                        .label()
                        .filter(|_| matches!(mount.target, Target::Zone(_))),
                    reference: mount.reference.clone(),
                    is_subzone: mount.is_subzone(),
                    split_at: mount.split.map_or(0, |split| split.revision),
                });
            }
        }
        Ok(found)
    }
}

/// Fetches the rows of mounted zones for one query.
struct Fetcher {
    site: Site,
    query: AskSql,
    tables: Vec<(&'static str, &'static str)>,
    may_cross_borders: bool,
    bytes: AtomicUsize,
}

/// One mount whose rows are being fetched.
struct Source<'a> {
    mount: &'a Mounted,
    zone: &'a str,
    /// The path of the mounted directory in its zone.
    top: String,
}

#[compile_once]
impl Fetcher {
    /// A border is crossed only on request, and a quoted path in it counts as one.
    fn includes(&self, mount: &Mounted) -> bool {
        let path = mount.path.replace('\'', "''");
        let names = |end: char| self.query.sql.contains(&format!("'{path}{end}"));
        let is_wanted = self.query.cross_mounts || names('/') || names('\'');
        mount.is_subzone || (self.may_cross_borders && is_wanted)
    }

    /// Returns the rows of a mount for each table, and the mounts inside it.
    async fn fetch(&self, mount: &Mounted) -> Result<(Vec<Rows>, Vec<Mounted>)> {
        let zone = mount.zone.as_deref().filter(|_| self.includes(mount));
        let zone = zone.ok_or_else(|| Error::denied("the query does not cross this mount"))?;
        let describe = Call::Sql(mount.reference.clone(), SqlCall::Describe);
        let (top, mut inside): (String, Vec<Mounted>) = self.site.call(zone, describe).await?;
        inside.retain_mut(|it| rebase(&mut it.path, &top, &mount.path));
        let (source, mut tables) = (Source { mount, zone, top }, Vec::new());
        for (table, key) in &self.tables {
            tables.push(self.read_table(&source, table, key).await?);
        }
        Ok((tables, inside))
    }

    async fn read_table(&self, source: &Source<'_>, table: &str, key: &str) -> Result<Rows> {
        let too_large = || Error::limit("the mounted zones have too many rows for one query");
        let mut rows = Rows::new();
        let mut from = match key {
            "revision" => (source.mount.split_at + 1).to_string(),
            _ => quoted(&source.top),
        };
        loop {
            let query = ask!(AskSql {
                sql: format!("SELECT * FROM {table} WHERE {key} >= {from} ORDER BY {key}"),
                limit: Some(PAGE_ROWS),
                timeout_ms: self.query.timeout_ms,
                stale: self.query.stale,
            });
            let call = Call::Sql(source.mount.reference.clone(), SqlCall::Query(Proto(query)));
            let Proto::<SqlAnswer>(mut page) = self.site.call(source.zone, call).await?;
            if page.truncated {
                // The next page starts with all rows that have the last key.
                let column = page
                    .columns
                    .iter()
                    .position(|it| it == key)
                    .ok_or_else(unreadable)?;
                let last = page.rows.last().ok_or_else(too_large)?[column].clone();
                page.rows.retain(|row| row[column] != last);
                from = match last {
                    _ if page.rows.is_empty() => return Err(too_large()),
                    SqlValue::Integer(number) => number.to_string(),
                    SqlValue::Text(text) => quoted(&text),
                    _ => return Err(unreadable()),
                };
            }
            let home = &self.site.state.name;
            page.rows
                .retain_mut(|row| source.translate(home, table, &page.columns, row));
            let bytes: usize = page.rows.iter().flatten().map(bytes_of).sum();
            if self.bytes.fetch_add(bytes, Ordering::Relaxed) + bytes > BYTES_MAX {
                return Err(too_large());
            }
            rows.append(&mut page.rows);
            if !page.truncated {
                return Ok(rows);
            }
        }
    }
}

impl Source<'_> {
    /// Rewrites a row for the zone `home`, and returns whether it belongs to that zone's tree.
    fn translate(&self, home: &str, table: &str, columns: &[String], row: &mut [SqlValue]) -> bool {
        let moves = |path: &mut String| rebase(path, &self.top, &self.mount.path);
        let mut belongs = false;
        for (column, value) in columns.iter().zip(row) {
            match (column.as_str(), &mut *value) {
                // The mount point has a row already, and changes of a zone's settings are logged at its root.
                ("path", SqlValue::Text(path)) => {
                    belongs =
                        (*path != self.top || matches!(table, "metadata" | "tags")) && moves(path);
                }
                ("directory" | "old_path", SqlValue::Text(path)) => {
                    let is_inside = moves(path);
                    if !is_inside {
                        *value = SqlValue::Null;
                    }
                }
                ("owner" | "author" | "actor" | "on_behalf_of", SqlValue::Text(name)) => {
                    *name = names::of_actor(name, |id| {
                        names::returning(self.zone, &names::leaving(home, id))
                    });
                }
                // A guest's key id starts with the references of the mounts that it came through.
                ("key_id", SqlValue::Text(key)) => {
                    key.replace_range(..key.rfind(':').map_or(0, |end| end + 1), "");
                }
                ("inode", SqlValue::Integer(ino)) => *ino = inode_in_tree(self.zone, *ino),
                _ => {}
            }
        }
        belongs
    }
}

/// Inode numbers repeat between zones, which would join the rows of different files.
fn inode_in_tree(zone: &str, ino: i64) -> i64 {
    let mut hasher = DefaultHasher::new();
    zone.hash(&mut hasher);
    (hasher.finish().cast_signed() ^ ino) | i64::MIN
}

fn quoted(text: &str) -> String {
    format!("'{}'", text.replace('\'', "''"))
}

fn bytes_of(value: &SqlValue) -> usize {
    match value {
        SqlValue::Text(text) => size_of::<SqlValue>() + text.len(),
        _ => size_of::<SqlValue>(),
    }
}

fn words_of(sql: &str) -> HashSet<String> {
    let words = sql.split(|c: char| !c.is_ascii_alphanumeric() && c != '_');
    words.map(str::to_ascii_lowercase).collect()
}

#[compile_once]
impl Router {
    pub(super) async fn sql(&self, caller: &Caller, mut query: AskSql) -> Result<SqlAnswer> {
        let (who, site, words) = (&caller.context, self.space.site(), words_of(&query.sql));
        site.state.shares.administer(who).await?;
        let tables = Vec::from_iter(JOINED.into_iter().filter(|(name, _)| words.contains(*name)));
        let mounts = site.mounts_for_sql().await?;
        if query.no_mounts || NOT_JOINED.iter().any(|name| words.contains(*name)) {
            self.left_out
                .extend(mounts.iter().map(|it| it.path.clone()));
        }
        if !query.no_mounts && !tables.is_empty() {
            let fetcher = Fetcher {
                site: site.clone(),
                query: query.clone(),
                tables,
                may_cross_borders: site.check_root_administrator(who).await.is_ok(),
                bytes: AtomicUsize::new(0),
            };
            query.mounted_rows = self.fetch_rows(&fetcher, mounts.into()).await;
        }
        let answer = self.space.own().dispatch(caller, AnyRequest::new(query));
        Ok(answer.await?.into_inner())
    }

    /// Returns the rows below some mounts by table, and names each mount that it leaves out.
    async fn fetch_rows(
        &self,
        fetcher: &Fetcher,
        mut mounts: VecDeque<Mounted>,
    ) -> Vec<(&'static str, Rows)> {
        let time = fetcher
            .query
            .timeout_ms
            .unwrap_or(0)
            .clamp(TIME_MS.0, TIME_MS.1);
        let deadline = Instant::now() + Duration::from_millis(time);
        let mut all = Vec::from_iter(fetcher.tables.iter().map(|(name, _)| (*name, Rows::new())));
        while !mounts.is_empty() && Instant::now() < deadline {
            let (batch, mut calls) = (
                Vec::from_iter(mounts.drain(..mounts.len().min(ZONES_AT_ONCE))),
                Vec::new(),
            );
            for mount in &batch {
                calls.push(timeout_at(deadline, fetcher.fetch(mount)).boxed());
            }
            for (fetched, mount) in join_all(calls).await.into_iter().zip(&batch) {
                let Ok(Ok((tables, inside))) = fetched else {
                    self.left_out.extend([mount.path.clone()]);
                    continue;
                };
                for ((_, rows), more) in all.iter_mut().zip(tables) {
                    rows.extend(more);
                }
                mounts.extend(inside);
            }
        }
        self.left_out.extend(mounts.into_iter().map(|it| it.path));
        all.retain(|(_, rows)| !rows.is_empty());
        all
    }
}
