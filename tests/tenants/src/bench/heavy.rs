//! The kinds of heavy work that a noisy tenant does.

use anyhow::{Result, ensure};
use clap::ValueEnum;
use nexus_peers::report::MIB;
use serde_json::json;

use crate::client::{Client, expect};
use crate::load::{in_parallel, prose};
use crate::mcp::Session;

const MB: usize = 1_000_000;
/// An account allows one login a second, so the logins are spread over many.
const ACCOUNTS: usize = 64;
const PASSWORD: &str = "a password for the benchmark";
const SQL: &str = "with recursive n(i) as (select 1 union all select i + 1 from n where i < 5000) \
    select count(distinct path || i) from files, n where kind = 'file'";

#[derive(Clone, Copy, Debug, PartialEq, ValueEnum)]
pub(super) enum Kind {
    /// A regular expression without a literal, over 40 files of 1 MB.
    Grep,
    /// A comparison of two texts of 3 MB that differ in every hundredth line.
    Diff,
    /// The dry run of a merge in which both sides changed such a text.
    Merge,
    /// An edit of a text of 38 MB. Each client has its own copy.
    Edit,
    /// An agent reads the first page of such a text over MCP, and edits it.
    Mcp,
    /// A new HTML document of 256 KiB, until it is parsed and indexed.
    Documents,
    /// A new text of 64 KiB, until it is indexed and embedded.
    Embedding,
    /// A login with a password.
    Logins,
    /// An export of a zone with 40 files of 1 MB. A zone allows two at once.
    Export,
    /// A query that counts the distinct values of 200,000 rows.
    Sql,
}

impl Kind {
    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    /// Returns the number of such requests that a zone may have at once.
    pub(super) fn clients_max(self) -> usize {
        if self == Self::Export { 2 } else { usize::MAX }
    }

    /// Creates what the work of that many clients needs in an empty zone.
    pub(super) fn prepare(self, admin: &mut Client, clients: usize) -> Result<()> {
        match self {
            Self::Grep | Self::Export | Self::Sql => {
                let length = if self == Self::Sql { 100 } else { MB };
                for file in 0..40 {
                    admin.write(&format!("/{file}.txt"), prose(file, length))?;
                }
                admin.append("/0.txt", "year 2026\n")?;
            }
            Self::Diff | Self::Merge => {
                let text = prose(0, 3 * MB);
                admin.write("/ours/text", &text)?;
                admin.post("forks", json!({"from": "/ours", "to": "/theirs"}))?;
                admin.write("/ours/text", changed(&text, 0))?;
                admin.write("/theirs/text", changed(&text, 100))?;
            }
            Self::Edit | Self::Mcp => {
                admin.write(
                    "/0.txt",
                    prose(0, 19 * MB) + "edits:\n" + &prose(1, 19 * MB),
                )?;
                for client in 1..clients {
                    admin.post(
                        "copy",
                        json!({"from": "/0.txt", "to": format!("/{client}.txt")}),
                    )?;
                }
            }
            Self::Logins => {
                in_parallel(0..2, |half| create_accounts(admin.another(), half))?;
            }
            Self::Documents | Self::Embedding => {}
        }
        Ok(())
    }

    /// Does one unit of work as the client `index`, and checks the result. `unit` is never reused.
    pub(super) fn work(self, client: &mut Client, index: usize, unit: usize) -> Result<()> {
        match self {
            Self::Grep => {
                // The pattern is \w+\s+\d{4}.
                let found = client.lines("grep?pattern=%5Cw%2B%5Cs%2B%5Cd%7B4%7D")?;
                ensure!(found.len() == 1, "expected one match: {found:?}");
                expect(&found[0], "/matched", "year 2026")
            }
            Self::Diff => {
                let diff = client.get("diff?from=latest&path=/ours/text&to_path=/theirs/text")?;
                expect(&diff, "/added", 423)
            }
            Self::Merge => {
                let merge = client.post("merge", json!({"fork": "/theirs", "dry_run": true}))?;
                expect(&merge, "/conflicts", json!([]))?;
                expect(&merge, "/changes/0/kind", "merged")
            }
            Self::Edit => client.edit(
                &format!("/{index}.txt"),
                "edits:",
                &format!("edits: {unit}"),
            ),
            Self::Mcp => read_and_edit(Session::open(client)?, &format!("/{index}.txt"), unit),
            Self::Documents => {
                let body = prose(unit, MIB / 4).replace('\n', "</p><p>");
                let page = format!("<!doctype html><html><body><p>{body}</p></body></html>");
                write_and_index(client, index, "page.html", &page)
            }
            Self::Embedding => write_and_index(client, index, "text.txt", &prose(unit, MIB / 16)),
            Self::Logins => {
                let user = format!("user-{}", unit % ACCOUNTS);
                let login = json!({"user": user, "password": PASSWORD});
                expect(
                    &client.post("/zone:noisy/api/v2/sessions", login)?,
                    "/key/id",
                    user,
                )
            }
            Self::Export => {
                let length = client.send("GET", "zone/archive", &[], b"")?.body.len();
                ensure!(length > 10 * MB, "the archive has only {length} bytes");
                Ok(())
            }
            Self::Sql => {
                let query = json!({"sql": SQL, "timeout_ms": 100_000});
                expect(&client.post("sql", query)?, "/rows/0/0", 200_000)
            }
        }
    }
}

/// Changes one line in every 200, beginning with the line `first`.
fn changed(text: &str, first: usize) -> String {
    let lines = text.split_inclusive('\n').enumerate();
    lines
        .flat_map(|(index, line)| [if index % 200 == first { "changed " } else { "" }, line])
        .collect()
}

fn read_and_edit(mut agent: Session<'_>, path: &str, unit: usize) -> Result<()> {
    let page = agent.call("read", json!({"path": path, "limit": 10}))?;
    ensure!(page.contains("continue with offset 11"), "{page}");
    let new = format!("edits: {unit}");
    let edit = json!({"path": path, "old_string": "edits:", "new_string": new});
    agent.call("edit", edit)?;
    agent.close()
}

fn create_accounts(mut admin: Client, half: usize) -> Result<()> {
    for account in (half..ACCOUNTS).step_by(2) {
        admin.post("users", json!({"name": format!("user-{account}")}))?;
        let route = format!("users/user-{account}/password");
        admin.call("PUT", &route, json!({"password": PASSWORD}))?;
    }
    Ok(())
}

fn write_and_index(client: &mut Client, index: usize, name: &str, content: &str) -> Result<()> {
    client.write(&format!("/{index}/{name}"), content)?;
    let status = client.get(&format!("search/status?path=/{index}&wait_ms=100000"))?;
    expect(&status, "/files", 1)?;
    expect(&status, "/waiting", 0)?;
    expect(&status, "/without_vectors", 0)?;
    expect(&status, "/unreadable", json!([]))
}
