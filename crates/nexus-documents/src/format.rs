//! What a file is: by its first bytes where they tell, else by its name.

use memchr::memmem::find;

/// So much of a file's beginning tells its format.
pub const HEAD_BYTES: usize = 8 << 10;
/// The container of Office until 2003, and of its encrypted files since.
pub(crate) const COMPOUND_FILE: &[u8] = b"\xd0\xcf\x11\xe0\xa1\xb1\x1a\xe1";
/// Names of entries, one of which an archive of Office begins with.
const OFFICE_ENTRIES: [&str; 4] = [
    "[Content_Types].xml",
    "_rels/",
    "docProps/",
    "vnd.oasis.opendocument",
];

const CODE: &str = "bash c cc cjs clj cpp cs css cxx dart ex exs go h hpp hs java jl js jsx kt lua m mjs ml nix php pl \
                    proto ps1 py r rb rs scala scss sh sql svelte swift tf toml ts tsx vue yaml yml zig zsh";

/// How a file holds its text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Format {
    /// Text of no known kind.
    Plain,
    /// With headings, and maybe front matter.
    Markdown,
    /// Source code.
    Code,
    /// CSV, with whichever separator.
    Table,
    /// JSON, or lines of it.
    Json,
    /// A page.
    Html,
    /// Of Jupyter.
    Notebook,
    /// A message of e-mail.
    Mail,
    /// PDF.
    Pdf,
    /// Word, Excel, PowerPoint or OpenDocument.
    Office,
}

/// How a text is cut into passages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Layout {
    /// Into paragraphs.
    Prose,
    /// Into paragraphs below headings.
    Markdown,
    /// Into definitions.
    Code,
    /// Into some rows, below the first.
    Table,
}

impl Format {
    const ALL: [Self; 10] = [
        Self::Plain,
        Self::Markdown,
        Self::Code,
        Self::Table,
        Self::Json,
        Self::Html,
        Self::Notebook,
        Self::Mail,
        Self::Pdf,
        Self::Office,
    ];

    /// What the name of a file suggests.
    #[must_use]
    pub fn by_name(name: &str) -> Self {
        let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
        match extension.to_ascii_lowercase().as_str() {
            "md" | "markdown" | "mdx" => Self::Markdown,
            "csv" | "tsv" => Self::Table,
            "json" | "jsonl" | "ndjson" => Self::Json,
            "html" | "htm" | "xhtml" => Self::Html,
            "ipynb" => Self::Notebook,
            "eml" => Self::Mail,
            "pdf" => Self::Pdf,
            "doc" | "docx" | "docm" | "xls" | "xlsx" | "xlsm" | "xlsb" | "ppt" | "pptx" | "odt"
            | "ods" | "odp" => Self::Office,
            other if CODE.split(' ').any(|code| code == other) => Self::Code,
            _ => Self::Plain,
        }
    }

    /// What a file is that is named like `named` and begins so; none if it has no text.
    #[must_use]
    pub fn of(named: Self, head: &[u8]) -> Option<Self> {
        let head = &head[..head.len().min(HEAD_BYTES)];
        let has = |word: &str| find(head, word.as_bytes()).is_some();
        let is_archive = head.starts_with(b"PK\x03\x04");
        if head.starts_with(b"%PDF-") || named == Self::Pdf && has("%PDF-") {
            return Some(Self::Pdf);
        }
        if is_archive && OFFICE_ENTRIES.into_iter().any(has) {
            return Some(Self::Office);
        }
        if !crate::decode::is_text(head) {
            // Its parser says what is wrong with it.
            return matches!(named, Self::Pdf | Self::Office).then_some(named);
        }
        let start = head.trim_ascii_start();
        let begins = |tag: &str| {
            start
                .get(..tag.len())
                .is_some_and(|start| start.eq_ignore_ascii_case(tag.as_bytes()))
        };
        Some(match named {
            Self::Plain | Self::Pdf | Self::Office
                if begins("<!doctype html") || begins("<html") =>
            {
                Self::Html
            }
            Self::Pdf | Self::Office => Self::Plain,
            named => named,
        })
    }

    /// Whether its text takes more than decoding.
    #[must_use]
    pub const fn needs_parser(self) -> bool {
        matches!(
            self,
            Self::Html | Self::Notebook | Self::Mail | Self::Pdf | Self::Office
        )
    }

    /// How its text is cut.
    #[must_use]
    pub const fn layout(self) -> Layout {
        match self {
            Self::Plain | Self::Json | Self::Pdf => Layout::Prose,
            Self::Markdown | Self::Html | Self::Notebook | Self::Mail | Self::Office => {
                Layout::Markdown
            }
            Self::Code => Layout::Code,
            Self::Table => Layout::Table,
        }
    }

    /// Its name in answers.
    #[must_use]
    pub const fn as_str(self) -> &'static str {
        match self {
            Self::Plain => "plain",
            Self::Markdown => "markdown",
            Self::Code => "code",
            Self::Table => "table",
            Self::Json => "json",
            Self::Html => "html",
            Self::Notebook => "notebook",
            Self::Mail => "mail",
            Self::Pdf => "pdf",
            Self::Office => "office",
        }
    }

    /// The one that [is called](Self::as_str) so.
    #[must_use]
    pub fn called(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|format| format.as_str() == name)
    }
}
