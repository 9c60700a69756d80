//! The MCP extension `io.modelcontextprotocol/skills`, which serves skills at URIs such as
//! `skill://TIER/NAME/SKILL.md`.
//!
//! See <https://github.com/modelcontextprotocol/ext-skills>. As the extension requires, only valid
//! skills are served.

use nexus_dispatch::requests::LocateSkillFile;
use nexus_kernel::{Error, Kind, Result};
use percent_encoding::{percent_decode_str, utf8_percent_encode};
use rmcp::model::{CacheScope, GetSkillResult, ListSkillsResult, Skill};
use serde_json::{Value, json};

use crate::operations::{ask, each, text};
use crate::resources::NOT_PLAIN;
use crate::tools::Call;

pub(crate) const EXTENSION: &str = "io.modelcontextprotocol/skills";
pub(crate) const SCHEME: &str = "skill://";
const MAIN: &str = "SKILL.md";
/// The number of skills in one page. It is small, because listing a skill reads and hashes all its
/// files.
const PAGE: usize = 50;

pub(crate) async fn get(call: &Call<'_>, uri: &str) -> Result<GetSkillResult> {
    let entry = entry(&find(call, uri).await?).filter(|entry| entry.uri == uri);
    // Skills differ between callers and can change at any time, so the result must not be cached.
    Ok(GetSkillResult::new(entry.ok_or_else(|| unknown(uri))?)
        .with_ttl_ms(0)
        .with_cache_scope(CacheScope::Private))
}

pub(crate) async fn list(call: &Call<'_>, after: &str) -> Result<ListSkillsResult> {
    let all = ask(call, "list_skills", json!({})).await?;
    let rest: Vec<_> = each(&all, "skills")
        .filter(|skill| is_valid(skill) && text(skill, "name") > after)
        .collect();
    let mut skills = Vec::new();
    for skill in rest.iter().take(PAGE) {
        match find(call, &uri(skill, MAIN)).await {
            Err(error) if error.kind() == Kind::InvalidArgument => {}
            found => skills.extend(entry(&found?)),
        }
    }
    let mut page = ListSkillsResult::with_all_items(skills);
    page.next_cursor = (rest.len() > PAGE).then(|| text(rest[PAGE - 1], "name").to_owned());
    (page.ttl_ms, page.cache_scope) = (Some(0), Some(CacheScope::Private));
    Ok(page)
}

/// Returns the path in the zone of the skill file that `uri` refers to.
pub(crate) async fn path(call: &Call<'_>, uri: &str) -> Result<String> {
    // Skills are served only if API operations are available.
    let place = parse(uri).filter(|_| call.operations.is_some());
    let place = place.ok_or_else(|| unknown(uri))?;
    or_unknown(call.files.call(place).await, uri)
}

/// Returns the valid skill that `uri` points into, with the hashes of all its files.
async fn find(call: &Call<'_>, uri: &str) -> Result<Value> {
    let LocateSkillFile { tier, name, .. } = parse(uri).ok_or_else(|| unknown(uri))?;
    let skill = ask(call, "skill", json!({"name": name, "tier": tier})).await;
    or_unknown(skill.map(|skill| Some(skill).filter(is_valid)), uri)
}

fn parse(uri: &str) -> Option<LocateSkillFile> {
    let place = percent_decode_str(uri.strip_prefix(SCHEME)?).decode_utf8_lossy();
    let (tier, rest) = place.split_once('/')?;
    let (name, file) = rest.split_once('/')?;
    Some(LocateSkillFile {
        tier: serde_json::from_value(Value::from(tier)).ok()?,
        name: name.to_owned(),
        file: file.to_owned(),
    })
}

fn or_unknown<T>(found: Result<Option<T>>, uri: &str) -> Result<T> {
    match found {
        Ok(Some(found)) => Ok(found),
        Err(error) if matches!(error.kind(), Kind::Unavailable | Kind::Corrupt) => Err(error),
        _ => Err(unknown(uri)),
    }
}

fn unknown(uri: &str) -> Error {
    Error::invalid("this URI does not refer to a file of a valid skill; see skills/list")
        .with("uri", uri.escape_debug())
}

fn is_valid(skill: &Value) -> bool {
    each(skill, "problems").next().is_none()
}

fn uri(skill: &Value, file: &str) -> String {
    let place = format!("{}/{}/{file}", text(skill, "tier"), text(skill, "name"));
    format!("{SCHEME}{}", utf8_percent_encode(&place, NOT_PLAIN))
}

/// Converts a skill to an MCP entry. Returns `None` if the MCP library would reject the entry,
/// which would fail the whole list.
fn entry(skill: &Value) -> Option<Skill> {
    let file = |file: &Value| json!({"uri": uri(skill, text(file, "path")), "digest": format!("sha256:{}", text(file, "sha256")), "size": file["size"]});
    // The extension requires both fields, and a name that matches the URI.
    let mut front = skill["front_matter"].as_object()?.clone();
    front.extend(["name", "description"].map(|field| (field.to_owned(), skill[field].clone())));
    let entry = json!({"uri": uri(skill, MAIN), "frontmatter": front, "resources": each(skill, "files").map(file).collect::<Vec<_>>()});
    serde_json::from_value(entry)
        .ok()
        .filter(|entry: &Skill| entry.validate().is_ok())
}
