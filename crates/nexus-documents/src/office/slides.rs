//! Rewrites the content of a `.pptx` file that anydoc would drop or misread.

use std::collections::BTreeSet;

use nexus_kernel::Result;

use super::graphics;
use super::package::{Link, Package, linked};
use super::render::{SLIDE_START, verbatim};
use super::xml::{Edits, Node, all, attribute, child, name, parent_name};
use crate::omitted;

const NAMESPACES: &str = "xmlns:p='http://schemas.openxmlformats.org/presentationml/2006/main' \
                          xmlns:a='http://schemas.openxmlformats.org/drawingml/2006/main'";

pub(super) fn text(mut package: Package<'_>) -> Result<String> {
    let main = package.main_part("ppt/presentation.xml")?;
    let links = package.links(&main)?;
    let slides = package.query(&main, |root| {
        Some(Vec::from_iter(
            all(root, "sldId").map(|it| linked(&links, it, "id")),
        ))
    })?;
    if slides.as_ref().is_some_and(Vec::is_empty) {
        return Ok(String::new());
    }
    let slides: BTreeSet<_> = slides.into_iter().flatten().flatten().collect();
    for part in slides {
        slide(&mut package, part)?;
    }
    package.convert(anydoc::Format::Pptx)
}

fn slide(package: &mut Package<'_>, part: &str) -> Result<()> {
    let links = package.links(part)?;
    let mut comments = String::new();
    for link in &links {
        if link.kind == "comments" {
            comments += &shape(&package.query(&link.part, graphics::comments)?);
        } else if link.kind == "notesSlide" {
            package.edit(&link.part, |package, root, edits| {
                rewrite(package, &[], root, edits)
            })?;
        }
    }
    let start = format!("<p:spTree {NAMESPACES}>{}", shape(SLIDE_START));
    let has_shapes = package.edit(part, |package, root, edits| {
        let shapes = child(root, "cSld/spTree");
        if let Some(shapes) = shapes {
            edits.retag(shapes, &start, &format!("{comments}</p:spTree>"));
        }
        rewrite(package, &links, root, edits).map(|()| shapes.is_some())
    })?;
    if has_shapes != Some(true) {
        // A placeholder keeps the numbers of the following slides right.
        let mark = shape(&omitted("damaged slide"));
        let xml = format!("<p:sld {NAMESPACES}><p:cSld>{start}{mark}</p:spTree></p:cSld></p:sld>");
        package.replace(part, xml);
    }
    Ok(())
}

fn rewrite(
    package: &mut Package<'_>,
    links: &[Link],
    root: Node<'_>,
    edits: &mut Edits,
) -> Result<()> {
    for node in root.descendants() {
        match name(node) {
            "graphicFrame" | "AlternateContent"
                if matches!(parent_name(node), "spTree" | "grpSp") =>
            {
                if let Some(text) = graphics::text(package, links, node)? {
                    edits.replace(node, shape(&text));
                }
            }
            // anydoc skips these placeholders, but reads ordinary shapes.
            "ph" if name(root) == "sld"
                && matches!(attribute(node, "type"), Some("ftr" | "dt")) =>
            {
                edits.replace(node, "");
            }
            "r" => {
                let offset = child(node, "rPr").and_then(|it| attribute(it, "baseline"));
                edits.shift_run(node, offset);
            }
            _ => {}
        }
    }
    Ok(())
}

fn shape(text: &str) -> String {
    format!(
        "<p:sp {NAMESPACES}><p:txBody><a:p><a:pPr><a:buNone/></a:pPr><a:r><a:t>{}</a:t></a:r></a:p>\
         </p:txBody></p:sp>",
        verbatim(text)
    )
}
