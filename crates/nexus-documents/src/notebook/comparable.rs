//! Writes out everything in a notebook, cell by cell, with fingerprints in place of base64.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use nexus_kernel::Result;
use regex::{Captures, Regex};
use serde_json::Value;

use super::joined;
use crate::{broken, fingerprint};

/// The base64 of a data URL or of a Plotly array. In HTML, Plotly escapes each slash.
const DATA: &str = r#"(;base64,|"bdata": ?")((?:[A-Za-z0-9+/=]|\\u002f){64,})"#;

pub(crate) fn text(json: &str) -> Result<String> {
    let notebook: Value = serde_json::from_str(json).map_err(|why| broken("notebook", why))?;
    let cells = notebook["cells"].as_array();
    let cells = cells.filter(|cells| cells.iter().all(Value::is_object));
    let cells = cells.ok_or_else(|| broken("notebook", "it has no cells"))?;
    let mut writer = Writer {
        text: String::new(),
        data: Regex::new(DATA).expect("valid"),
    };
    for cell in cells {
        // Cells have no numbers, so that a new cell does not change all later ones.
        let kind = cell["cell_type"].as_str().unwrap_or("unknown");
        writer.text += &format!("## {} cell\n", kind.escape_debug());
        let source = joined(&cell["source"]);
        match kind {
            "markdown" => writer.lines(&writer.without_data(&source)),
            _ => writer.lines(&source),
        }
        // What is not a valid source is not in those lines.
        let is_text = |it: &Value| {
            it.as_array()
                .map_or(it.is_string(), |it| it.iter().all(Value::is_string))
        };
        let shown = ["cell_type", "source"]
            .into_iter()
            .filter(|key| is_text(&cell[*key]));
        writer.fields("", cell, &Vec::from_iter(shown));
        writer.text.push('\n');
    }
    writer.text += "## notebook\n";
    writer.fields("", &notebook, &["cells"]);
    Ok(writer.text)
}

struct Writer {
    text: String,
    data: Regex,
}

impl Writer {
    /// Indents the lines, so that none can be mistaken for a heading or a field.
    fn lines(&mut self, text: &str) {
        for line in text.split_terminator('\n') {
            self.text.extend(["    ", line, "\n"]);
        }
    }

    fn without_data(&self, text: &str) -> String {
        let replace = |found: &Captures<'_>| {
            let start = found[1].trim_end_matches("base64,");
            match STANDARD.decode(found[2].replace(r"\u002f", "/")) {
                Ok(bytes) => format!("{start}{}", fingerprint(&bytes)),
                Err(_) => found[0].to_owned(),
            }
        };
        self.data.replace_all(text, replace).into_owned()
    }

    fn fields(&mut self, path: &str, object: &Value, skipped: &[&str]) {
        for (key, value) in object.as_object().into_iter().flatten() {
            if !skipped.contains(&key.as_str()) {
                self.field(&format!("{path}{}", key.escape_debug()), key, value);
            }
        }
    }

    fn field(&mut self, path: &str, key: &str, value: &Value) {
        match value {
            Value::Null => {}
            Value::Object(_) => self.fields(&format!("{path}."), value, &[]),
            Value::Array(items) if items.iter().all(Value::is_object) => {
                for item in items {
                    self.field(path, key, item);
                }
            }
            Value::Array(items) if is_content(key) && items.iter().all(Value::is_string) => {
                self.content(path, key, &joined(value));
            }
            Value::String(text) if is_content(key) => self.content(path, key, text),
            _ => {
                let value = self.without_data(&value.to_string());
                self.text += &format!("{path}: {value}\n");
            }
        }
    }

    fn content(&mut self, path: &str, key: &str, text: &str) {
        let may_be_binary = !key.starts_with("text") && !key.ends_with("json");
        let bytes = may_be_binary.then(|| STANDARD.decode(text.replace('\n', "")).ok());
        if let Some(bytes) = bytes.flatten() {
            self.text += &format!("{path}: {}\n", fingerprint(&bytes));
        } else {
            self.text += &format!("{path}:\n");
            self.lines(&self.without_data(text));
        }
    }
}

/// Returns whether a field holds the text of a stream, the data of a media type, or a Plotly array.
fn is_content(key: &str) -> bool {
    key == "text" || key == "bdata" || key.contains('/')
}
