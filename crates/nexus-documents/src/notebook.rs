//! Extracts the text of Jupyter notebooks (format version 4): the source and the output of each
//! cell.

use nexus_kernel::Result;
use serde_json::Value;

use crate::{broken, end_paragraph};

pub(crate) mod comparable;

pub(crate) fn text(json: &str) -> Result<String> {
    let notebook: Value = serde_json::from_str(json).map_err(|why| broken("notebook", why))?;
    let cells = notebook["cells"]
        .as_array()
        .ok_or_else(|| broken("notebook", "it has no cells"))?;
    let mut text = String::new();
    for cell in cells {
        let source = joined(&cell["source"]);
        if cell["cell_type"] == "markdown" {
            text += &source;
        } else {
            let outputs = cell["outputs"].as_array().into_iter().flatten();
            let printed: String = outputs
                .map(|output| {
                    if let Some(error) = output["ename"].as_str() {
                        return format!("{error}: {}\n", joined(&output["evalue"]));
                    }
                    joined(&output["text"]) + &joined(&output["data"]["text/plain"]) + "\n"
                })
                .collect();
            text += &format!("```\n{source}\n{printed}```");
        }
        end_paragraph(&mut text);
    }
    Ok(text)
}

/// Returns the value of a text field, which a notebook stores as either one string or a list of
/// lines.
fn joined(lines: &Value) -> String {
    match lines {
        Value::Array(lines) => lines.iter().filter_map(Value::as_str).collect(),
        text => text.as_str().unwrap_or_default().to_owned(),
    }
}
