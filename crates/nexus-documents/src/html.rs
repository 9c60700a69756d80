//! Extracts the text of HTML pages. It reads tokens and builds no tree, so any depth of nesting is
//! safe.

use html5gum::{DefaultEmitter, Token, Tokenizer};

use crate::end_paragraph;

/// Elements whose content is not displayed.
const UNSEEN: [&[u8]; 5] = [b"script", b"style", b"template", b"noscript", b"iframe"];
const BLOCKS: &str = "article aside blockquote div dl figure footer form header hr main nav ol p pre section table title ul";

pub(crate) fn text(html: &str) -> String {
    let mut emitter = DefaultEmitter::default();
    emitter.naively_switch_states(true);
    let mut page = Page::default();
    for Ok(token) in Tokenizer::new_with_emitter(html, emitter) {
        match token {
            Token::StartTag(tag) => page.tag(&tag.name, true),
            Token::EndTag(tag) => page.tag(&tag.name, false),
            Token::String(words) if page.unseen == 0 => {
                page.words(&String::from_utf8_lossy(&words));
            }
            _ => {}
        }
    }
    end_paragraph(&mut page.text);
    page.text
}

#[derive(Default)]
struct Page {
    text: String,
    unseen: usize,
    is_verbatim: bool,
}

impl Page {
    fn tag(&mut self, name: &[u8], opens: bool) {
        let text = &mut self.text;
        match name {
            _ if UNSEEN.contains(&name) => {
                self.unseen = self
                    .unseen
                    .saturating_add_signed(if opens { 1 } else { -1 });
            }
            [b'h', level @ b'1'..=b'6'] => {
                end_paragraph(text);
                if opens {
                    *text += &"#".repeat(usize::from(level - b'0'));
                    text.push(' ');
                }
            }
            b"pre" => {
                end_paragraph(text);
                text.push_str("```\n");
                self.is_verbatim = opens;
            }
            b"li" if opens => text.push_str("\n- "),
            b"br" | b"tr" | b"dt" | b"dd" if opens => text.push('\n'),
            b"td" | b"th" if !opens => text.push('\t'),
            _ if BLOCKS.split(' ').any(|block| block.as_bytes() == name) => end_paragraph(text),
            _ => {}
        }
    }

    fn words(&mut self, words: &str) {
        if self.is_verbatim {
            return self.text.push_str(words);
        }
        for character in words.chars() {
            if !character.is_whitespace() {
                self.text.push(character);
            } else if self.text.ends_with(|last: char| !last.is_whitespace()) {
                self.text.push(' ');
            }
        }
    }
}
