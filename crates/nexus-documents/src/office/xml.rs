//! Reads and edits XML. Elements and attributes are matched by their local names, which are the same
//! in the strict and the transitional variant of Office Open XML.

use std::ops::Range;

use crate::markdown::Script;

pub(super) type Node<'x> = roxmltree::Node<'x, 'x>;

pub(super) fn name(node: Node<'_>) -> &str {
    node.tag_name().name()
}

pub(super) fn parent_name(node: Node<'_>) -> &str {
    node.parent().map_or("", name)
}

pub(super) fn attribute<'x>(node: Node<'x>, name: &str) -> Option<&'x str> {
    Some(node.attributes().find(|it| it.name() == name)?.value())
}

/// Follows a path of child elements, such as `pPr/rPr`.
pub(super) fn child<'x>(node: Node<'x>, path: &str) -> Option<Node<'x>> {
    path.split('/').try_fold(node, |node, step| {
        node.children().find(|it| name(*it) == step)
    })
}

/// Returns the elements with the given name among a node and its descendants.
pub(super) fn all<'x>(node: Node<'x>, tag: &'static str) -> impl Iterator<Item = Node<'x>> {
    node.descendants().filter(move |it| name(*it) == tag)
}

/// Returns the text of an Office or OpenDocument element, with a line for each paragraph.
pub(super) fn plain_text(node: Node<'_>) -> String {
    let (mut text, mut skipped) = (String::new(), 0);
    for node in node.descendants() {
        match name(node) {
            _ if node.range().start < skipped => {}
            "Fallback" | "rPh" | "creator" | "creator-initials" | "page-number" => {
                skipped = node.range().end;
            }
            "p" | "h" => text.push('\n'),
            "tab" | "ptab" | "br" | "cr" | "s" | "line-break" => text.push(' '),
            _ if node.is_text() && node.parent().is_some_and(holds_text) => {
                text += node.text().unwrap_or_default();
            }
            _ => {}
        }
    }
    let lines = text.lines().map(str::trim).filter(|line| !line.is_empty());
    lines.collect::<Vec<_>>().join("\n")
}

fn holds_text(element: Node<'_>) -> bool {
    matches!(name(element), "t" | "v" | "text")
        || element.tag_name().namespace() == Some(super::open_document::TEXT)
}

pub(super) fn escape(text: &str) -> String {
    text.replace('&', "&amp;")
        .replace('<', "&lt;")
        .replace('>', "&gt;")
}

/// Changes to the source of an XML document. A change inside a replaced node is ignored.
#[derive(Default)]
pub(super) struct Edits(Vec<(Range<usize>, String)>);

impl Edits {
    pub(super) fn replace(&mut self, node: Node<'_>, xml: impl Into<String>) {
        self.0.push((node.range(), xml.into()));
    }

    pub(super) fn insert(&mut self, offset: usize, xml: impl Into<String>) {
        self.0.push((offset..offset, xml.into()));
    }

    /// Replaces the start tag and the end tag of an element, and keeps its children.
    pub(super) fn retag(&mut self, node: Node<'_>, start: &str, end: &str) {
        let Some(first) = node.first_child() else {
            return self.replace(node, format!("{start}{end}"));
        };
        let range = node.range();
        let end_tag = node.document().input_text()[..range.end].rfind('<');
        self.0
            .push((range.start..first.range().start, start.into()));
        self.0
            .extend(end_tag.map(|offset| (offset..range.end, end.into())));
    }

    /// Rewrites a text node as a superscript or a subscript.
    pub(super) fn shift(&mut self, node: Node<'_>, script: Script) {
        self.replace(node, escape(&script.apply(node.text().unwrap_or_default())));
    }

    /// Rewrites the text of a run that has the given offset from the baseline.
    pub(super) fn shift_run(&mut self, run: Node<'_>, offset: Option<&str>) {
        if let Some(script) = offset.and_then(Script::parse)
            && let Some(text) = child(run, "t").and_then(|it| it.first_child())
        {
            self.shift(text, script);
        }
    }

    pub(super) fn apply(mut self, source: &str) -> Option<String> {
        if self.0.is_empty() {
            return None;
        }
        self.0.sort_by_key(|(range, _)| (range.start, range.end));
        let (mut xml, mut copied) = (String::new(), 0);
        for (range, replacement) in self.0 {
            if let Some(unchanged) = source.get(copied..range.start) {
                xml.extend([unchanged, &replacement]);
                copied = range.end;
            }
        }
        Some(xml + &source[copied..])
    }
}
