//! Converts table edits into SQL statements. Identifiers come from the table definitions, and all
//! values are bound as parameters.

use std::fmt::Write;

use nexus_store_api::tables::{Column, ColumnKind, Table};
use nexus_store_api::{Cell, Edit};
use sea_orm::{DbBackend, Statement, Value};

/// The numbers of rows that a statement may have. There are few sizes, so that each statement is
/// prepared once. SQLite allows 32,766 parameters and PostgreSQL 65,535.
const SIZES: [usize; 4] = [128, 16, 4, 1];

pub(crate) fn statements(backend: DbBackend, edit: Edit) -> Vec<Statement> {
    let delete = |table: &Table| Text::new(backend, format!("DELETE FROM nexus_{}", table.name));
    match edit {
        Edit::Clear(table) => vec![delete(table).done()],
        Edit::DeleteRange(table, range) => {
            let (mut text, key) = (delete(table), &table.columns[0]);
            text.add(&format!(" WHERE {} >= ", key.name))
                .value(key, range.start);
            text.add(&format!(" AND {} < ", key.name))
                .value(key, range.end);
            vec![text.done()]
        }
        Edit::Delete(table, keys) => in_parts(keys, |keys| {
            let (mut text, key) = (delete(table), &table.columns[0]);
            text.add(&format!(" WHERE {} IN ", key.name))
                .list(keys.map(|cell| (key, cell)));
            text.done()
        }),
        Edit::Insert(table, rows) => in_parts(rows, |rows| {
            let mut text = Text::new(backend, format!("INSERT INTO nexus_{} VALUES", table.name));
            for (i, row) in rows.enumerate() {
                text.add(if i == 0 { " " } else { "," })
                    .list(table.columns.iter().zip(row));
            }
            text.done()
        }),
    }
}

fn in_parts<T>(
    all: Vec<T>,
    make: impl Fn(&mut dyn Iterator<Item = T>) -> Statement,
) -> Vec<Statement> {
    let mut rest = all.into_iter();
    let mut statements = Vec::new();
    for size in SIZES {
        while rest.len() >= size {
            statements.push(make(&mut rest.by_ref().take(size)));
        }
    }
    statements
}

struct Text {
    backend: DbBackend,
    sql: String,
    values: Vec<Value>,
}

impl Text {
    fn new(backend: DbBackend, sql: String) -> Self {
        Self {
            backend,
            sql,
            values: Vec::new(),
        }
    }

    fn add(&mut self, sql: &str) -> &mut Self {
        self.sql.push_str(sql);
        self
    }

    fn list<'c>(&mut self, cells: impl Iterator<Item = (&'c Column, Cell)>) {
        for (i, (column, cell)) in cells.enumerate() {
            self.add(if i == 0 { "(" } else { "," }).value(column, cell);
        }
        self.add(")");
    }

    fn value(&mut self, column: &Column, cell: Cell) {
        self.values.push(match cell {
            Cell::Null if column.kind == ColumnKind::Integer => Value::BigInt(None),
            Cell::Null => Value::String(None),
            Cell::Integer(number) => number.into(),
            Cell::Real(number) => number.into(),
            // PostgreSQL text cannot contain a NUL character, and one such row would block all
            // later updates.
            Cell::Text(text) if text.contains('\0') => text.replace('\0', "\u{fffd}").into(),
            Cell::Text(text) => text.into(),
        });
        if self.backend == DbBackend::Sqlite {
            return self.sql.push('?');
        }
        _ = write!(self.sql, "${}", self.values.len());
        if column.kind == ColumnKind::Time {
            // sqlx sets the time zone of its connections to UTC.
            self.add("::timestamptz");
        }
    }

    fn done(self) -> Statement {
        Statement::from_sql_and_values(self.backend, self.sql, self.values)
    }
}
