//! Reads the charts, SmartArt and comments that Word, PowerPoint and Excel files keep in separate
//! parts. anydoc reads none of them in workbooks, and omits axis titles and scatter charts elsewhere.

use nexus_kernel::Result;

use super::package::{Link, Package, linked};
use super::xml::{Node, all, attribute, child, name, plain_text};
use crate::markdown::{one_line, table};
use crate::omitted;

/// Returns the text of the charts and SmartArt that an element refers to, if there are any.
pub(super) fn text(
    package: &mut Package<'_>,
    links: &[Link],
    node: Node<'_>,
) -> Result<Option<String>> {
    let mut texts = Vec::new();
    for node in node.descendants() {
        let (what, id, read): (_, _, fn(Node<'_>) -> String) = match name(node) {
            "chart" => ("chart", "id", chart),
            "relIds" => ("SmartArt", "dm", plain_text),
            _ => continue,
        };
        let text = package.query(linked(links, node, id).unwrap_or_default(), read)?;
        texts.push(if text.is_empty() { omitted(what) } else { text });
    }
    texts.dedup();
    Ok((!texts.is_empty()).then(|| texts.join("\n\n")))
}

/// Returns a chart's titles, and its data with a column for each series.
fn chart(root: Node<'_>) -> String {
    let mut columns: Vec<(String, Vec<(usize, String)>)> = Vec::new();
    let mut last_labels = Vec::new();
    for data in root.descendants() {
        let is_label = matches!(name(data), "cat" | "xVal" | "strDim");
        if !is_label && !matches!(name(data), "val" | "yVal" | "bubbleSize" | "numDim") {
            continue;
        }
        let mut levels = Vec::from_iter(all(data, "lvl").map(points));
        if levels.is_empty() {
            levels.push(points(data));
        }
        if is_label && std::mem::replace(&mut last_labels, levels.clone()) == levels {
            continue;
        }
        let series = data.parent().and_then(|series| child(series, "tx"));
        let title = series
            .filter(|_| !is_label)
            .map(plain_text)
            .unwrap_or_default();
        columns.extend(levels.into_iter().rev().map(|level| (title.clone(), level)));
    }
    let mut cells = Vec::new();
    for (column, (title, points)) in columns.into_iter().enumerate() {
        cells.push((0, column, title));
        cells.extend(points.into_iter().map(|(row, value)| (row, column, value)));
    }
    let titles = root
        .descendants()
        .filter(|it| matches!(name(*it), "title" | "dLbl" | "series"));
    let titles = titles.map(plain_text).filter(|title| !title.is_empty());
    format!("{}\n\n{}", Vec::from_iter(titles).join("\n"), table(cells))
        .trim()
        .into()
}

/// Returns the row and the displayed value of each data point.
fn points(data: Node<'_>) -> Vec<(usize, String)> {
    let code = all(data, "formatCode").next().and_then(|code| code.text());
    let format = code.map(super::sheets::number_format);
    let point = |(position, point): (usize, Node<'_>)| {
        let index = attribute(point, "idx").and_then(|index| index.parse().ok());
        let value = child(point, "v").unwrap_or(point).text()?;
        let shown = match (&format, value.parse()) {
            (Some(format), Ok(number)) => super::sheets::number(number, format.as_ref(), false),
            _ => value.into(),
        };
        Some((index.unwrap_or(position).saturating_add(1), shown))
    };
    all(data, "pt").enumerate().filter_map(point).collect()
}

/// Returns a paragraph for each comment in a part.
pub(super) fn comments(root: Node<'_>) -> String {
    let comments = root
        .descendants()
        .filter(|it| matches!(name(*it), "comment" | "cm"));
    let comments = comments.map(|comment| {
        let cell = attribute(comment, "ref").map(|cell| format!(" on {cell}"));
        let author = attribute(comment, "author").filter(|author| !author.is_empty());
        let author = author.map(|author| format!(" by {author}"));
        let origin = cell.or(author).unwrap_or_default();
        let text = one_line(&plain_text(comment));
        // Excel begins a threaded comment with a notice for old versions, which ends in this link.
        let thread = text.split_once("?linkid=870924 ").map(|(_, thread)| thread);
        let text = thread.map_or(&*text, |thread| thread.trim_start_matches("Comment: "));
        format!("Comment{origin}: {text}")
    });
    Vec::from_iter(comments).join("\n\n")
}
