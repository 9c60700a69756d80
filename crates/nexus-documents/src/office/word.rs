//! Rewrites the content of a `.docx` file that anydoc would drop or misread.

use std::collections::HashMap;

use nexus_kernel::Result;

use super::graphics;
use super::package::{Package, resolve};
use super::render::verbatim;
use super::xml::{Edits, Node, all, attribute, child, name, parent_name, plain_text};
use crate::markdown::Script;
use crate::omitted;

const WORD: &str = "http://schemas.openxmlformats.org/wordprocessingml/2006/main";
/// The characters of the font Symbol from the code 0x20, and from the code 0xA1.
const SYMBOLS: [&str; 2] = [
    " !∀#∃%&∋()∗+,−./0123456789:;<=>?≅ΑΒΧΔΕΦΓΗΙϑΚΛΜΝΟΠΘΡΣΤΥςΩΞΨΖ[∴]⊥_‾αβχδεφγηιϕκλμνοπθρστυϖωξψζ{|}∼",
    "ϒ′≤⁄∞ƒ♣♦♥♠↔←↑→↓°±″≥×∝∂•÷≠≡≈…",
];

pub(super) fn text(mut package: Package<'_>) -> Result<String> {
    let main = package.main_part("word/document.xml")?;
    let sibling = |name: &str| resolve(&main, &format!("../{name}"));
    let definitions = Definitions {
        scripts: package.query(&sibling("styles.xml"), |root| {
            let style = |it| Some((attribute(it, "styleId")?.into(), script(it)?));
            all(root, "style").filter_map(style).collect()
        })?,
        lists: package.query(&sibling("numbering.xml"), continued_lists)?,
    };
    definitions.rewrite(&mut package, &main)?;
    if !definitions.lists.is_empty() {
        definitions.rewrite(&mut package, &sibling("styles.xml"))?;
    }
    for part in package.names() {
        let is = |prefix: &str| part.starts_with(&sibling(prefix));
        if ["footnotes", "endnotes", "comments.", "header", "footer"]
            .into_iter()
            .any(is)
        {
            definitions.rewrite(&mut package, &part)?;
        }
        if is("comments.") {
            let text = package.query(&part, graphics::comments)?;
            package.append("Comments", text);
        } else if is("header") || is("footer") {
            let text = package.query(&part, plain_text)?;
            package.append("Headers and footers", text);
        }
    }
    package.convert(anydoc::Format::Docx)
}

struct Definitions {
    /// The character styles that raise or lower text, by id.
    scripts: HashMap<String, Script>,
    lists: HashMap<u32, u32>,
}

impl Definitions {
    fn rewrite(&self, package: &mut Package<'_>, part: &str) -> Result<()> {
        let links = package.links(part)?;
        package.edit(part, |package, root, edits| {
            for node in root.descendants() {
                if parent_name(node) == "r"
                    && all(node, "txbxContent").next().is_none()
                    && let Some(text) = graphics::text(package, &links, node)?
                {
                    edits.replace(node, text_element(&format!("\n\n{text}\n\n")));
                } else if let Some(replacement) = self.replacement(node) {
                    edits.replace(node, replacement);
                } else {
                    unwrap_rows(node, edits);
                }
            }
            Ok(())
        })?;
        Ok(())
    }

    fn replacement(&self, node: Node<'_>) -> Option<String> {
        let has = |path| child(node, path).is_some();
        Some(match name(node) {
            "noBreakHyphen" => {
                text_element(&self.script(node).map_or("-".into(), |it| it.apply("-")))
            }
            "t" if node.tag_name().namespace()?.contains("wordprocessingml") => {
                let symbols = symbol_text(node);
                text_element(&match self.script(node) {
                    Some(script) => script.apply(symbols.as_deref().or(node.text())?),
                    None => symbols?,
                })
            }
            "fldChar" => {
                text_element(form_value(child(node, "ffData")?)?)
                    + &node.document().input_text()[node.range()]
            }
            "sym" => text_element(&symbol(node).map_or_else(|| omitted("symbol"), String::from)),
            "ruby" => text_element(&plain_text(child(node, "rubyBase")?)),
            "pict" if plain_text(node).is_empty() => {
                let word_art = all(node, "textpath").find_map(|it| attribute(it, "string"))?;
                text_element(&format!(" {word_art} "))
            }
            "altChunk" => {
                let mark = text_element(&omitted("embedded document"));
                format!("<p xmlns='{WORD}'><r>{mark}</r></p>")
            }
            "numId" => {
                let list = self.lists.get(&attribute(node, "val")?.parse().ok()?)?;
                format!("<w:numId xmlns:w='{WORD}' w:val='{list}'/>")
            }
            "del" | "moveFrom" => String::new(),
            "tr" if has("trPr/del") => String::new(),
            // A deleted clause must not use up a number.
            "p" if (has("pPr/rPr/del") || has("pPr/rPr/moveFrom"))
                && all(node, "r").all(|run| matches!(parent_name(run), "del" | "moveFrom")) =>
            {
                String::new()
            }
            _ => return None,
        })
    }

    /// Returns the position of the run that contains a node.
    fn script(&self, node: Node<'_>) -> Option<Script> {
        let run = node.parent()?;
        if child(run, "rPr/vertAlign").is_some() {
            return script(run);
        }
        self.scripts.get(value(run, "rPr/rStyle")?).copied()
    }
}

/// Removes a content control around table rows, because anydoc skips such rows.
fn unwrap_rows(node: Node<'_>, edits: &mut Edits) {
    let is_wrapper = |node: &Node<'_>| matches!(name(*node), "sdt" | "sdtContent" | "customXml");
    if is_wrapper(&node) && node.ancestors().find(|it| !is_wrapper(it)).map(name) == Some("tbl") {
        edits.retag(node, "", "");
    }
}

/// Maps the id of each list to the list whose numbers it continues. Word keeps one counter for all
/// lists that use a definition without overriding it, whereas anydoc keeps one for each list.
fn continued_lists(numbering: Node<'_>) -> HashMap<u32, u32> {
    let mut first = HashMap::new();
    let lists = all(numbering, "num").filter(|list| child(*list, "lvlOverride").is_none());
    let lists = lists.filter_map(|list| {
        let id = attribute(list, "numId")?.parse().ok()?;
        Some((
            id,
            *first.entry(value(list, "abstractNumId")?).or_insert(id),
        ))
    });
    lists.filter(|(id, first)| id != first).collect()
}

fn symbol(node: Node<'_>) -> Option<char> {
    let code = u32::from_str_radix(attribute(node, "char")?, 16).ok()?;
    character(attribute(node, "font")?, code)
}

/// Decodes text in a font of symbols, in which `m` can stand for `μ`.
fn symbol_text(node: Node<'_>) -> Option<String> {
    let font = attribute(child(node.parent()?, "rPr/rFonts")?, "ascii")?;
    let text = node
        .text()
        .filter(|_| matches!(font, "Symbol" | "Wingdings"))?;
    let decode =
        |it: char| character(font, it.into()).map_or_else(|| omitted("symbol"), String::from);
    Some(text.chars().map(decode).collect())
}

fn character(font: &str, code: u32) -> Option<char> {
    match (font, code as usize & 0xff) {
        _ if !matches!(code, ..0x100 | 0xf000..0xf100) => char::from_u32(code),
        (_, 0x20) => Some(' '),
        ("Wingdings", 0x6f | 0xa8) => Some('☐'),
        ("Wingdings", code @ 0xfb..) => "✗✓☒☑".chars().nth(code - 0xfb),
        ("Symbol", code @ 0xa1..) => SYMBOLS[1].chars().nth(code - 0xa1),
        ("Symbol", code @ 0x20..) => SYMBOLS[0].chars().nth(code - 0x20),
        _ => None,
    }
}

/// Returns the state of a check box, or the chosen entry of a drop-down list.
fn form_value(field: Node<'_>) -> Option<&str> {
    if let Some(check_box) = child(field, "checkBox") {
        let state = child(check_box, "checked").or_else(|| child(check_box, "default"));
        let is_on = |it| !matches!(attribute(it, "val"), Some("0" | "false" | "off"));
        return Some(if state.is_some_and(is_on) {
            "☒"
        } else {
            "☐"
        });
    }
    let list = child(field, "ddList")?;
    let chosen = value(list, "result").or_else(|| value(list, "default"));
    attribute(
        all(list, "listEntry").nth(chosen.unwrap_or("0").parse().ok()?)?,
        "val",
    )
}

fn script(run_or_style: Node<'_>) -> Option<Script> {
    Script::parse(value(run_or_style, "rPr/vertAlign")?)
}

fn value<'x>(node: Node<'x>, path: &str) -> Option<&'x str> {
    attribute(child(node, path)?, "val")
}

fn text_element(text: &str) -> String {
    format!("<t xmlns='{WORD}'>{}</t>", verbatim(text))
}
