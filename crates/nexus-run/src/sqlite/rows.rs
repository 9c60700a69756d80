//! Merges the rows that a run changed into a real database, in one transaction of SQLite's own. Other programs may
//! have that database open. Only agents' databases are merged, whose conversations have keys of their own.

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use percent_encoding::{NON_ALPHANUMERIC, percent_encode};
use rusqlite::{Connection, Result};

/// A real database, with the states `old` and `new` of the run's copy attached.
pub(crate) struct Merge(Connection);

/// What the run did to a table.
pub(crate) struct Changes {
    pub(crate) adds_or_updates: bool,
    pub(crate) removes: bool,
}

/// Parts of SQL statements about one table.
struct Table {
    name: String,
    columns: String,
    key: String,
    /// Whether SQLite numbers the rows, so that both sides give their next rows the same key.
    is_numbered: bool,
    /// The queries for all rows of each state.
    real: String,
    old: String,
    new: String,
}

fn quoted(name: &str) -> String {
    format!("\"{}\"", name.replace('"', "\"\""))
}

impl Merge {
    /// `old` and `new` must have no logs. A missing database counts as empty.
    pub(crate) fn open(real: Option<&Path>, old: Option<&Path>, new: &Path) -> Result<Self> {
        let connection = super::connect(real.unwrap_or(Path::new(":memory:")))?;
        for (name, file) in [("old", old), ("new", Some(new))] {
            let path = file.map(|it| percent_encode(it.as_os_str().as_bytes(), NON_ALPHANUMERIC));
            let uri = path.map_or_else(
                || ":memory:".to_owned(),
                |path| format!("file:{path}?immutable=1"),
            );
            connection.execute("ATTACH ? AS ?", [&uri, name])?;
        }
        Ok(Self(connection))
    }

    /// Returns the definitions of the tables of a state, by name.
    fn schema(&self, state: &str) -> Result<BTreeMap<String, String>> {
        let query = format!(
            "SELECT name, sql FROM {state}.sqlite_schema WHERE type = 'table' AND name NOT GLOB 'sqlite_*'"
        );
        self.0
            .prepare(&query)?
            .query_map([], |row| row.try_into())?
            .collect()
    }

    fn table(&self, name: &str) -> Result<Table> {
        let mut query = self.0.prepare(
            "SELECT name, pk > 0, upper(type) = 'INTEGER' FROM pragma_table_info(?, 'new')",
        )?;
        let mut columns: Vec<(String, bool, bool)> = query
            .query_map([name], |row| row.try_into())?
            .collect::<Result<_>>()?;
        if !columns.iter().any(|(_, is_key, _)| *is_key) {
            columns.push(("rowid".to_owned(), true, true));
        }
        let key: Vec<_> = columns.iter().filter(|(_, is_key, _)| *is_key).collect();
        let all = Vec::from_iter(columns.iter().map(|it| quoted(&it.0))).join(", ");
        let rows = |state: &str| format!("SELECT {all} FROM {state}.{}", quoted(name));
        Ok(Table {
            name: quoted(name),
            is_numbered: matches!(key[..], [(_, _, true)]),
            key: Vec::from_iter(key.iter().map(|it| quoted(&it.0))).join(", "),
            real: rows("main"),
            old: if self.0.table_exists(Some("old"), name)? {
                rows("old")
            } else {
                rows("new") + " WHERE false"
            },
            new: rows("new"),
            columns: all,
        })
    }

    fn any(&self, query: &str) -> Result<bool> {
        self.0.prepare(query)?.exists([])
    }

    pub(crate) fn changes(&self, table: &str) -> Result<Changes> {
        if !self.0.table_exists(Some("new"), table)? {
            return Ok(Changes {
                adds_or_updates: false,
                removes: self.0.table_exists(Some("old"), table)?,
            });
        }
        let Table { key, old, new, .. } = self.table(table)?;
        Ok(Changes {
            adds_or_updates: self.any(&format!("{new} EXCEPT {old}"))?,
            removes: self.any(&format!(
                "SELECT {key} FROM ({old}) EXCEPT SELECT {key} FROM ({new})"
            ))?,
        })
    }

    /// Returns whether all states have the same ordinary tables.
    pub(crate) fn is_possible(&self) -> Result<bool> {
        let (old, new) = (self.schema("old")?, self.schema("new")?);
        let is_ordinary = new.values().all(|sql| sql.starts_with("CREATE TABLE"));
        Ok(is_ordinary && (old.is_empty() || old == new) && self.schema("main")? == new)
    }

    /// Applies the changes, or returns false and changes nothing. A row that both sides changed stays as it is in
    /// the real database, but it is a conflict in the `strict` tables, and where it could be two different rows.
    pub(crate) fn apply(self, strict: &[String]) -> Result<bool> {
        self.0
            .execute_batch("PRAGMA secure_delete = true; BEGIN IMMEDIATE")?;
        for table in self.schema("new")?.keys() {
            let Table {
                name,
                columns,
                key,
                is_numbered,
                real,
                old,
                new,
            } = self.table(table)?;
            self.0.execute_batch(&format!(
                "CREATE TEMP TABLE going AS {old} EXCEPT {new};
                 CREATE TEMP TABLE coming AS {new} EXCEPT {old};
                 DELETE FROM main.{name} WHERE ({key}) IN (SELECT {key} FROM (
                     {real} WHERE ({key}) IN (SELECT {key} FROM going) INTERSECT SELECT * FROM going));"
            ))?;
            let is_strict = strict.contains(table)
                || is_numbered && self.any(&format!("{new} LIMIT 1 OFFSET 1"))?;
            let contested = format!(
                "{real} WHERE ({key}) IN (SELECT {key} FROM coming UNION SELECT {key} FROM going) EXCEPT SELECT * FROM coming"
            );
            if is_strict && self.any(&contested)? {
                return Ok(false);
            }
            self.0.execute_batch(&format!(
                "INSERT OR ABORT INTO main.{name} ({columns}) SELECT * FROM coming
                     WHERE ({key}) NOT IN (SELECT {key} FROM main.{name});
                 DROP TABLE temp.going; DROP TABLE temp.coming;"
            ))?;
        }
        self.0.execute_batch("COMMIT").map(|()| true)
    }
}
