//! `grep`.

use clap::Args;
use futures::TryStreamExt;
use nexus_api::convert;
use nexus_client::{Client, GlobQuery, GrepMatch, GrepQuery, Result};

use crate::app::App;
use crate::exit::Exit;
use crate::location::PastPath;
use crate::patterns::pattern;
use crate::report::note;
use crate::shared_args::AtArgument;

mod lines;

use lines::Lines;

#[derive(Args, Debug)]
#[command(
    args_override_self = true,
    after_help = "\
Examples:
  nexus grep 'fn main' /project --include '*.rs'
  nexus grep -iF 'to do' -C 2                     Plain text, two lines around each match
  nexus grep -l secret / --at '1 day ago'         Which files had it yesterday

A text is UTF-8, or what its byte order mark says, and its lines end with \\n or \\r\\n. Of a file with a
zero byte the lines before it are shown, and then whether there are more; -a shows them. Ends with 1 if
nothing matched, and with another status if a file could not be searched; the others are."
)]
pub struct Grep {
    /// A regular expression
    pattern: String,
    /// A directory or file
    #[arg(default_value = "/")]
    path: PastPath,
    /// Upper and lower case are the same
    #[arg(short, long)]
    ignore_case: bool,
    /// The pattern is plain text
    #[arg(short = 'F', long)]
    fixed_strings: bool,
    /// The pattern may span lines
    #[arg(short = 'U', long)]
    multiline: bool,
    /// Lines to show before each match
    #[arg(short = 'B', long, value_name = "LINES")]
    before_context: Option<u32>,
    /// Lines to show after each match
    #[arg(short = 'A', long, value_name = "LINES")]
    after_context: Option<u32>,
    /// Lines to show around each match
    #[arg(short = 'C', long, value_name = "LINES", default_value_t = 0)]
    context: u32,
    /// Only files that match this glob, or are in the directory that it names
    #[arg(short = 'g', long, value_name = "GLOB")]
    include: Option<String>,
    /// Take zero bytes for characters, and no file for binary
    #[arg(short = 'a', long)]
    text: bool,
    /// Just the names of files that match
    #[arg(short = 'l', long)]
    files_with_matches: bool,
    /// At most so many matches of one file
    #[arg(short, long, value_name = "COUNT")]
    max_count: Option<u64>,
    /// Stop after so many matches
    #[arg(long, value_name = "COUNT")]
    max_results: Option<u64>,
    /// Leave out hidden names and what .gitignore files say
    #[arg(long)]
    ignore: bool,
    /// Print nothing; the status says whether there is a match
    #[arg(short, long)]
    quiet: bool,
    /// Changes nothing, nor do -R, -n, -H and -E: all below is searched, with names and numbers of
    /// lines, by extended expressions
    #[arg(short = 'r', short_aliases = ['R', 'n', 'H', 'E'])]
    _habit: bool,
    #[command(flatten)]
    at: AtArgument,
}

impl Grep {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (names_only, quiet) = (self.files_with_matches, self.quiet);
        let mut lines = Lines::new(app.out.style(), app.out.is_live(), self.has_context());
        let (text, query) = (self.text, self.query(app).await?);
        let mut matches = match text {
            true => client.grep_text(query.clone()).await?,
            false => client.grep(query.clone()).await?,
        };
        app.exit = Exit::Failure;
        while let Some(found) = matches.try_next().await? {
            app.exit = Exit::Ok;
            if quiet {
                return Ok(());
            } else if names_only {
                show_name(&found, app)?;
            } else if app.out.is_json() {
                app.out.show_value(&found, |_| String::new())?;
            } else {
                write(&lines.add(found), app)?;
            }
        }
        write(&lines.finish(), app)?;
        if app.exit == Exit::Failure
            && let Some(include) = query.file_pattern.clone()
            && !any_file(&client, query).await?
        {
            note(&format!("no file matches {include}"));
        }
        Ok(())
    }

    fn has_context(&self) -> bool {
        self.before() + self.after() > 0
    }

    fn before(&self) -> u32 {
        self.before_context.unwrap_or(self.context)
    }

    fn after(&self) -> u32 {
        self.after_context.unwrap_or(self.context)
    }

    async fn query(mut self, app: &mut App) -> Result<GrepQuery> {
        Ok(convert!(GrepQuery {
            at: self.at.of(&mut self.path, app).await?,
            path: self.path.to_string(),
            file_pattern: self.include.as_deref().map(pattern),
            literal: self.fixed_strings,
            multi_line: self.multiline,
            before: self.before(),
            after: self.after(),
            max_per_file: if self.files_with_matches {
                Some(1)
            } else {
                self.max_count
            },
            file_bytes_max: None,
            ..self.{ignore_case, ignore, max_results, pattern}
        }))
    }
}

/// Whether there is anything that the search was to look at.
async fn any_file(client: &Client, query: GrepQuery) -> Result<bool> {
    let include = query.file_pattern.unwrap_or_default();
    let names = convert!(GlobQuery {
        pattern: match include.contains('/') {
            true => include,
            false => format!("**/{include}"),
        },
        ..query.{path, at, ignore}
    });
    let mut found = client.glob(names).await?;
    Ok(found.try_next().await?.is_some())
}

fn show_name(found: &GrepMatch, app: &mut App) -> Result<()> {
    let path = &found.path;
    app.out.show(
        || serde_json::json!({"path": path}),
        |_| crate::format::printable(path),
    )
}

fn write(lines: &[String], app: &mut App) -> Result<()> {
    lines.iter().try_for_each(|line| app.out.line(line))
}
