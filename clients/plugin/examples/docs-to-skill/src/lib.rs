//! A workflow step that turns a folder of documentation into a skill. The pages become the skill's
//! references, and `SKILL.md` is their index, so that an agent reads only the pages that it needs.

use nexus_plugin::{Plugin, Result, Value, join, json, read, read_dir, remove, walk, write};

const PAGE_ENDINGS: [&str; 4] = [".md", ".mdx", ".rst", ".txt"];

struct DocsToSkill;

impl Plugin for DocsToSkill {
    fn step(_: &str, input: Value) -> Result<Value> {
        let text = |name: &str| {
            input[name]
                .as_str()
                .ok_or(format!("give `{name}` under `with`"))
        };
        let (from, to) = (text("from")?, text("to")?.trim_end_matches('/'));
        let name = to.rsplit('/').next().unwrap_or(to);
        let (pages, skipped): (Vec<_>, Vec<_>) =
            walk(from)?.into_iter().partition(|it| is_page(it));
        if pages.is_empty() {
            return Err(format!("{from} contains no Markdown or text files").into());
        }

        // A JSON string is also a YAML string, whatever it contains.
        let mut index = format!(
            "---\nname: {}\ndescription: {}\n---\nRead the pages that concern your task.\n\n",
            json!(name),
            json!(text("description")?),
        );
        let references = join(to, "references");
        for page in &pages {
            let content = read(&join(from, page))?;
            let title = title(&String::from_utf8_lossy(&content));
            let title = title.as_deref().unwrap_or(page);
            index += &format!(
                "- [{}](<references/{page}>)\n",
                title.replace(['[', ']'], "")
            );
            write(&join(&references, page), content)?;
        }
        write(&join(to, "SKILL.md"), index)?;
        remove_stale(&references, &pages)?;
        Ok(json!({ "skill": to, "pages": pages.len(), "skipped": skipped }))
    }
}

nexus_plugin::export!(DocsToSkill);

fn is_page(path: &str) -> bool {
    let path = path.to_lowercase();
    PAGE_ENDINGS.iter().any(|ending| path.ends_with(ending))
}

/// Returns the first Markdown heading.
fn title(page: &str) -> Option<String> {
    let mut lines = page.trim_start_matches('\u{feff}').lines();
    lines.find_map(|line| Some(line.strip_prefix("# ")?.trim().to_owned()))
}

/// Removes the pages of an earlier build that are no longer in the documentation.
fn remove_stale(references: &str, pages: &[String]) -> Result<()> {
    // The directory does not exist before the first build.
    if read_dir(references).is_err() {
        return Ok(());
    }
    let earlier = walk(references)?;
    let mut stale = earlier
        .iter()
        .filter(|it| is_page(it) && !pages.contains(it));
    stale.try_for_each(|page| remove(&join(references, page)))
}
