//! `nexus write`: writes or appends to a file on the node.

use bytes::{Bytes, BytesMut};
use clap::Args;
use futures::TryStreamExt;
use nexus_client::{ByteStream, Client, Precondition, Result, WriteOptions};

use crate::app::App;
use crate::commands::metadata::pair;
use crate::io::{STANDARD, size_of_standard_input, standard_input};
use crate::location::RemotePath;
use crate::report::{note, wrote};
use crate::shared_args::{self, DurabilityArgument};

#[derive(Args, Debug)]
#[command(after_help = "\
A write is atomic: readers see all of it or none of it. With --append, each chunk of the input is a
separate write.

Examples:
  nexus write /a.txt 'some text'               Write exactly these bytes, with no newline added
  tar c . | nexus write /backups/today.tar -p  Write standard input, of any length
  nexus write /lock '' --create                Write only if the file does not exist
  nexus write /a.txt new --if-match b3-...     Write only if the file still has this etag
  nexus write /a.txt --based-on b3-... < a     Merge with the changes that others made since
  tail -f app.log | nexus write --append /logs/app.log")]
pub struct Write {
    /// The file to write
    path: RemotePath,
    /// The content; if it is - or omitted, the content is read from standard input
    content: Option<String>,
    /// Create missing parent directories
    #[arg(short, long)]
    parents: bool,
    /// Fail if the file exists
    #[arg(long, conflicts_with_all = ["if_match", "append"])]
    create: bool,
    /// Fail unless the file has this etag
    #[arg(long, value_name = "ETAG", conflicts_with = "append")]
    if_match: Option<String>,
    /// The etag of the version that you edited; later changes by others are merged in, and the
    /// write fails if they conflict
    #[arg(long, value_name = "ETAG", conflicts_with_all = ["create", "if_match", "append"])]
    based_on: Option<String>,
    /// Append to the file
    #[arg(short, long)]
    append: bool,
    /// The permission bits of a new file, in octal
    #[arg(long, value_parser = shared_args::mode)]
    mode: Option<u32>,
    /// Custom metadata to set in the same write
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    meta: Vec<(String, String)>,
    #[command(flatten)]
    durability: DurabilityArgument,
}

impl Write {
    pub(crate) async fn run(self, app: &mut App) -> Result<()> {
        let client = app.client().await?;
        let (path, options) = (self.path.as_str(), self.options());
        let content = self.content.filter(|content| content != STANDARD);
        let size = size_of_standard_input().filter(|_| content.is_none());
        let body: ByteStream = match content {
            Some(content) => Box::pin(futures::stream::once(async { Ok(Bytes::from(content)) })),
            None => standard_input(),
        };
        if let Some(base) = &self.based_on {
            let content = body.try_collect::<BytesMut>().await?.freeze();
            let written = client.write_based_on(path, content, base, options).await?;
            if written.merged {
                note("merged with the changes that others made since the file was read");
            }
            return wrote(app, path, &written.changed);
        }
        let changed = match self.append {
            true => append(&client, path, body, &options).await?,
            false => client.write_announced(path, body, size, options).await?,
        };
        wrote(app, path, &changed)
    }

    fn options(&self) -> WriteOptions {
        let precondition = match (&self.if_match, self.create) {
            (Some(etag), _) => Precondition::Etag(etag.clone()),
            (None, true) => Precondition::Absent,
            (None, false) => Precondition::None,
        };
        let meta = self.meta.iter().cloned();
        WriteOptions {
            precondition,
            durability: self.durability.into(),
            parents: self.parents,
            mode: self.mode,
            metadata: meta.map(|(key, value)| (key, value.into())).collect(),
            source: None,
        }
    }
}

async fn append(
    client: &Client,
    path: &str,
    mut body: ByteStream,
    options: &WriteOptions,
) -> Result<nexus_client::Changed> {
    // Empty input still creates the file.
    let mut piece = body.try_next().await?.unwrap_or_default();
    loop {
        let changed = client.append(path, piece, options.clone()).await?;
        match body.try_next().await? {
            Some(next) => piece = next,
            None => return Ok(changed),
        }
    }
}
