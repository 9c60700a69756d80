//! `nexus sql`: runs a read-only SQL query and prints the result as a table, CSV or JSON.

use std::time::Duration;

use clap::Args;
use nexus_api::{AskSql, GetSqlSchema, SqlAnswer, SqlSchema, SqlValue, ask};
use nexus_client::Result;

use crate::app::App;
use crate::io::{STANDARD, read_text};
use crate::style::{Paint, Style};
use crate::{format, json, points, report};

#[derive(Args, Debug)]
#[command(after_help = "\
This command runs one SELECT statement, and is for administrators. The result includes every change
that was acknowledged before the query started.

Times are in UTC. A week ago is datetime('now', '-7 days') on SQLite, and now() - interval '7 days'
on PostgreSQL. With --json, a result that contains times also has the field `rows_rfc3339`, which
repeats the rows with the times as RFC 3339.

Examples:
  nexus sql --schema
  nexus sql \"select path, size from files order by size desc limit 10\"
  nexus sql \"select owner, count(*), sum(size) from files group by owner\"
  nexus sql \"select extension, count(*) from files where path like '/project/%' group by 1\"
  nexus sql \"select path, author, modified from files where modified > '2026-01-31 12:00'\"
  nexus sql \"select path, size from files join tags using (path) where tag = 'draft'\"
  nexus sql \"select path from metadata where key = 'status' and value = 'approved'\"
  nexus sql \"select time, actor, path from operations where kind like '%delete'\"
  nexus sql \"select session, actor, count(*), max(time) from operations group by 1, 2\"
  nexus sql \"select path from versions group by path having count(distinct author) >= 3\"
  nexus sql \"select name, path, time from snapshots order by time\" --csv")]
pub struct Sql {
    /// The statement; - reads it from standard input
    #[arg(
        required_unless_present = "schema",
        conflicts_with = "schema",
        allow_hyphen_values = true
    )]
    sql: Option<String>,
    /// Show the tables and their columns
    #[arg(long)]
    schema: bool,
    /// Print the result as comma-separated values
    #[arg(long, conflicts_with_all = ["schema", "json"])]
    csv: bool,
    /// Return at most this many rows
    #[arg(long, short = 'n', value_name = "ROWS", default_value_t = 1_000)]
    limit: usize,
    /// The time limit for the query
    #[arg(long, value_name = "TIME", value_parser = points::length, default_value = "10s")]
    timeout: Duration,
    /// Do not wait for the tables to catch up with the newest changes
    #[arg(long)]
    stale: bool,
    /// Leave out all mounted zones, which is faster
    #[arg(long, conflicts_with = "schema")]
    no_mounts: bool,
    /// Also include the mounted zones that are not subzones
    #[arg(long, conflicts_with_all = ["schema", "no_mounts"])]
    cross_mounts: bool,
}

impl Sql {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let sql = match self.sql {
            Some(sql) if sql == STANDARD => read_text(STANDARD.as_ref()).await?,
            Some(sql) => sql,
            None => {
                let found = client.call(GetSqlSchema::default()).await?;
                return app.out.show_value(&found, |style| schema(&found, style));
            }
        };
        let asked = ask!(AskSql {
            sql,
            limit: Some(self.limit),
            timeout_ms: u64::try_from(self.timeout.as_millis()).ok(),
            stale: self.stale,
            no_mounts: self.no_mounts,
            cross_mounts: self.cross_mounts
        });
        let answer = client.call(asked).await?;
        let text = |style| {
            if self.csv {
                csv(&answer)
            } else {
                table(&answer, style)
            }
        };
        app.out.show(|| json::sql(&answer), text)?;
        if answer.truncated && !app.out.is_json() {
            app.out.flush()?;
            report::warn(match answer.rows.len() == self.limit {
                true => "there are more rows; raise --limit, or narrow the query",
                false => {
                    "there are more rows than fit in one response; fetch them in pages with \
                     ORDER BY and WHERE"
                }
            });
        }
        Ok(())
    }
}

fn plain(value: &SqlValue) -> String {
    match value {
        SqlValue::Null => String::new(),
        SqlValue::Integer(number) => number.to_string(),
        SqlValue::Real(number) => number.to_string(),
        SqlValue::Text(text) => text.clone(),
    }
}

/// Formats a result as aligned columns, with numbers aligned to the right.
fn table(answer: &SqlAnswer, style: Style) -> String {
    /// The maximum width of a column, so that one long value does not widen every row.
    const WIDTH_MAX: usize = 100;
    let mut lines = vec![String::new(); 1 + answer.rows.len()];
    for (column, name) in answer.columns.iter().enumerate() {
        let values = answer.rows.iter().filter_map(|row| row.get(column));
        let is_text = values
            .clone()
            .any(|value| matches!(value, SqlValue::Text(_)));
        let texts = [name.clone()].into_iter().chain(values.map(plain));
        let texts: Vec<_> = texts.map(|text| format::printable(&text)).collect();
        let width = texts.iter().map(|text| text.chars().count()).max();
        let width = width.unwrap_or_default().min(WIDTH_MAX);
        for (line, text) in lines.iter_mut().zip(texts) {
            *line += &match is_text {
                true => format!("{text:<width$}  "),
                false => format!("{text:>width$}  "),
            };
        }
    }
    lines[0] = style.paint(Paint::Strong, lines[0].trim_end());
    lines
        .iter()
        .map(|line| line.trim_end())
        .collect::<Vec<_>>()
        .join("\n")
}

/// Formats a result as CSV (RFC 4180). Text that a spreadsheet would treat as a formula is prefixed
/// with an apostrophe.
fn csv(answer: &SqlAnswer) -> String {
    let quoted = |text: &str| {
        let lead = if text.starts_with(['=', '+', '-', '@', '\t', '\r']) {
            "'"
        } else {
            ""
        };
        match text.contains([',', ';', '"', '\t', '\r', '\n']) {
            true => format!("\"{lead}{}\"", text.replace('"', "\"\"")),
            false => format!("{lead}{text}"),
        }
    };
    let field = |value: &SqlValue| match value {
        SqlValue::Text(text) => quoted(text),
        value => plain(value),
    };
    let head: Vec<_> = answer.columns.iter().map(|name| quoted(name)).collect();
    let rows = answer
        .rows
        .iter()
        .map(|row| row.iter().map(field).collect());
    let lines: Vec<_> = [head]
        .into_iter()
        .chain(rows)
        .map(|fields| fields.join(","))
        .collect();
    lines.join("\n")
}

fn schema(schema: &SqlSchema, style: Style) -> String {
    let mut text = format!("dialect: {}", schema.dialect);
    for table in &schema.tables {
        text += &format!(
            "\n\n{}: {}",
            style.paint(Paint::Strong, &table.name),
            table.about
        );
        for column in &table.columns {
            text += &format!(
                "\n  {:<13} {:<8} {}",
                column.name, column.kind, column.about
            );
        }
    }
    text
}
