//! Rewrites the content of an OpenDocument file that anydoc would drop or misread.

use std::collections::HashMap;

use nexus_kernel::Result;

use super::package::{Package, resolve};
use super::render::{SLIDE_START, verbatim};
use super::xml::{Edits, Node, all, attribute, child, name, parent_name, plain_text};
use crate::markdown::{Script, one_line, table};
use crate::omitted;

pub(super) const TEXT: &str = "urn:oasis:names:tc:opendocument:xmlns:text:1.0";
const DRAW: &str = "urn:oasis:names:tc:opendocument:xmlns:drawing:1.0";
const OFFICE: &str = "urn:oasis:names:tc:opendocument:xmlns:office:1.0";

pub(super) fn text(mut package: Package<'_>) -> Result<String> {
    let (mut scripts, margins) = package.query("styles.xml", |root| {
        let margins = all(root, "master-page").flat_map(|page| page.children());
        let margins = margins.filter(|it| {
            ["header", "footer"]
                .iter()
                .any(|kind| name(*it).starts_with(kind))
                && attribute(*it, "display") != Some("false")
        });
        (script_styles(root), Vec::from_iter(margins.map(plain_text)))
    })?;
    let mut title = String::new();
    package.edit("content.xml", |package, root, edits| {
        if let Some(sheets) = child(root, "body/spreadsheet") {
            // anydoc names the sheets only if there are several.
            if let [sheet] = Vec::from_iter(sheets.children().filter(|it| name(*it) == "table"))[..]
            {
                title = format!("## {}\n\n", attribute(sheet, "name").unwrap_or("Sheet"));
            }
        } else {
            let declared = all(root, "footer-decl").filter_map(|it| it.text().map(Into::into));
            for text in margins.into_iter().chain(declared) {
                package.append("Headers and footers", text);
            }
        }
        scripts.extend(script_styles(root));
        let mut skipped = 0;
        for node in root.descendants() {
            if name(node) == "tracked-changes" {
                skipped = skipped.max(node.range().end);
            } else if node.range().start >= skipped {
                shift(node, &scripts, edits);
                rewrite(package, node, edits)?;
            }
        }
        Ok(())
    })?;
    // anydoc has one parser for all kinds of OpenDocument.
    Ok(title + &package.convert(anydoc::Format::Odt)?)
}

/// Returns the styles that set the position of text, by name.
fn script_styles(root: Node<'_>) -> HashMap<String, Option<Script>> {
    let style = |style| {
        let position = attribute(child(style, "text-properties")?, "text-position")?;
        Some((attribute(style, "name")?.into(), Script::parse(position)))
    };
    all(root, "style").filter_map(style).collect()
}

/// Rewrites a text node that is a superscript or a subscript.
fn shift(node: Node<'_>, scripts: &HashMap<String, Option<Script>>, edits: &mut Edits) {
    let mut spans = node
        .ancestors()
        .skip(1)
        .take_while(|it| matches!(name(*it), "span" | "a"));
    if node.is_text()
        && let Some(Some(script)) = spans.find_map(|it| scripts.get(attribute(it, "style-name")?))
    {
        edits.shift(node, *script);
    }
}

fn rewrite(package: &mut Package<'_>, node: Node<'_>, edits: &mut Edits) -> Result<()> {
    let is_drawing = |node: Node<'_>| node.tag_name().namespace() == Some(DRAW);
    let frame = |text: &str| format!("<d:frame xmlns:d='{DRAW}'>{}</d:frame>", text_box(text));
    match (name(node), parent_name(node)) {
        ("annotation", parent) => {
            let author = child(node, "creator").and_then(|it| it.text());
            let author = author
                .map(|author| format!(" by {author}"))
                .unwrap_or_default();
            let comment = format!("Comment{author}: {}", one_line(&plain_text(node)));
            if parent == "page" {
                edits.replace(node, frame(&comment));
            } else {
                package.append("Comments", comment);
                edits.replace(node, "");
            }
        }
        ("page", _) if is_drawing(node) => {
            let page = format!("<d:page xmlns:d='{DRAW}'>{}</d:page>", frame(SLIDE_START));
            edits.insert(node.range().start, page);
        }
        ("drawing", "body") => {
            edits.retag(
                node,
                &format!("<o:presentation xmlns:o='{OFFICE}'>"),
                "</o:presentation>",
            );
        }
        ("numbered-paragraph" | "table-index" | "object-index" | "user-index", _)
        | ("a", "page") => {
            edits.retag(node, "", "");
        }
        ("ruby-text", _) => edits.replace(node, ""),
        // Drawings that are not anchored in a paragraph.
        (kind, "text" | "section" | "shapes" | "table-cell")
            if is_drawing(node) && kind != "control" =>
        {
            let mut text = object(package, node)?.unwrap_or_else(|| plain_text(node));
            if text.is_empty() && all(node, "image").next().is_some() {
                text = omitted("picture");
            }
            package.append("Drawings", text);
        }
        ("frame", _) => {
            if let Some(text) = object(package, node)? {
                edits.replace(node, frame(&text));
            } else if child(node, "table").is_some()
                && let Some(preview) = child(node, "image")
            {
                edits.replace(preview, "");
            }
        }
        // anydoc joins the paragraphs of a shape to the surrounding text without a space.
        ("p" | "h", _) if node.parent().is_some_and(is_drawing) => {
            edits.insert(node.range().start, " ");
            edits.insert(node.range().end, " ");
        }
        _ => {}
    }
    Ok(())
}

/// Returns the text of the object in a frame. Returns `None` for a formula, which anydoc reads.
fn object(package: &mut Package<'_>, frame: Node<'_>) -> Result<Option<String>> {
    let object = child(frame, "object").or_else(|| child(frame, "object-ole"));
    let Some(folder) = object.and_then(|object| attribute(object, "href")) else {
        return Ok(None);
    };
    let text = package.query(&resolve(folder, "content.xml"), |root| {
        if name(root) == "math" {
            return Some(None);
        }
        let chart = child(root, "body/chart")?;
        let mut cells = Vec::new();
        for (row, node) in all(chart, "table-row").enumerate() {
            let texts = all(node, "table-cell").map(plain_text).enumerate();
            cells.extend(texts.map(|(column, text)| (row, column, text)));
        }
        let titles = Vec::from_iter(
            all(chart, "title")
                .chain(all(chart, "subtitle"))
                .map(plain_text),
        );
        Some(Some(
            format!("{}\n\n{}", titles.join("\n"), table(cells))
                .trim()
                .into(),
        ))
    })?;
    Ok(text.unwrap_or_else(|| Some(omitted("embedded object"))))
}

fn text_box(text: &str) -> String {
    format!(
        "<d:text-box><p xmlns='{TEXT}'>{}</p></d:text-box>",
        verbatim(text)
    )
}
