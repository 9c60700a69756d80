//! Adds a server to a TOML configuration, and preserves every other byte.

use nexus_client::Result;
use toml::Spanned;
use toml::de::DeTable;

use super::entry::{Entry, line_end, malformed};

const SECTION: &str = "mcp_servers";

pub(super) fn edit(text: &str, entry: &Entry) -> Result<String> {
    let root = DeTable::parse(text).map_err(|error| {
        let before = text.bytes().take(error.span().unwrap_or_default().start);
        let line = before.filter(|&byte| byte == b'\n').count() + 1;
        malformed(&format!("{} at line {line}", error.message()))
    })?;
    let (name, (command, args)) = (entry.name.as_str(), entry.values());
    if let Some(section) = root.get_ref().get(SECTION) {
        let Some(servers) = section.get_ref().as_table() else {
            return Err(malformed(&format!("{SECTION} is not a table")));
        };
        if let Some(old) = servers.get(name) {
            return entry.update(text, &|field| old.get_ref().get(field).map(Spanned::span));
        }
        // A later header cannot extend an inline table.
        if text[section.span()].starts_with('{') {
            let (before, after) = text.split_at(section.span().start + 1);
            let comma = if servers.is_empty() { " " } else { "," };
            let value = format!("{{ command = {command}, args = {args} }}");
            return Ok(format!("{before} {name} = {value}{comma}{after}"));
        }
    }
    let gap = match text.chars().next_back() {
        None => "",
        Some('\n') => "\n",
        Some(_) => "\n\n",
    };
    let table = format!("{gap}[{SECTION}.{name}]\ncommand = {command}\nargs = {args}\n");
    Ok(format!("{text}{}", table.replace('\n', line_end(text))))
}
