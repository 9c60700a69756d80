//! Formats text, code and tables as Markdown.

/// Escapes plain text so that Markdown shows it unchanged. Text between backticks stays code.
pub(super) fn escaped(text: &str) -> String {
    let mut out = String::new();
    let (mut is_code, mut previous) = (false, ' ');
    for letter in text.chars() {
        is_code ^= letter == '`';
        // An underscore that follows a letter or digit cannot begin emphasis.
        let is_markup =
            "\\*<[~$".contains(letter) || (letter == '_' && !previous.is_alphanumeric());
        if is_markup && !is_code {
            out.push('\\');
        }
        out.push(letter);
        previous = letter;
    }
    out
}

/// Escapes a help text, and ends it with a full stop unless it is empty or already has one.
pub(super) fn sentence(text: &str) -> String {
    let mut text = escaped(text.trim());
    if !text.is_empty() && !text.ends_with(['.', '?']) {
        text.push('.');
    }
    text
}

/// Formats text as inline code. Empty text stays empty.
pub(super) fn code(text: &str) -> String {
    if text.is_empty() {
        return String::new();
    }
    format!("`{text}`")
}

/// Formats text as a code block.
pub(super) fn fenced(text: &str) -> String {
    format!("```text\n{}\n```", text.trim_end())
}

/// Formats a table whose cells are already Markdown. It escapes `|` and joins the lines of a cell.
pub(super) fn table<const N: usize>(header: [&str; N], rows: &[[String; N]]) -> String {
    let mut lines = vec![header.join(" | "), ["---"; N].join(" | ")];
    for row in rows {
        let cells = row
            .each_ref()
            .map(|cell| one_line(cell).replace('|', "\\|"));
        lines.push(cells.join(" | "));
    }
    format!("| {} |", lines.join(" |\n| "))
}

/// Replaces each sequence of white space with one space.
pub(super) fn one_line(text: &str) -> String {
    text.split_whitespace().collect::<Vec<_>>().join(" ")
}

#[test]
fn markup_in_a_cell_is_escaped() {
    let cell = sentence("*.rs or\n__x__ in <A_B>|`*|_`");
    assert_eq!(
        table(["a"], &[[cell]]),
        "| a |\n| --- |\n| \\*.rs or \\_\\_x_\\_ in \\<A_B>\\|`*\\|_`. |"
    );
}
