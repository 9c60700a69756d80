//! Downloads one file of known size and hash, and resumes where an earlier attempt stopped.

use std::fs::File;
use std::io::{self, Read, Write};
use std::path::Path;
use std::time::Duration;

use nexus_client::{Error, Result};
use nexus_outbound::{Policy, Trust};
use reqwest::header::RANGE;
use reqwest::{Client, StatusCode, Url};
use sha2::{Digest, Sha256};

use super::catalog::Pinned;
use crate::io::io_error;
use crate::transfer::Progress;

/// How long the server may send nothing.
const SILENCE_MAX: Duration = Duration::from_secs(60);
/// The maximum number of requests for a file. Only a request that made progress is followed by
/// another.
const REQUESTS_MAX: usize = 20;

/// Completes the file in `folder`, and verifies it.
pub(super) async fn download(url: &str, pinned: &Pinned, folder: &Path) -> Result<()> {
    let url = Url::parse(url).ok();
    let url = url.filter(|url| ["http", "https"].contains(&url.scheme()));
    let url = url.ok_or_else(|| {
        Error::invalid("invalid HF_ENDPOINT; expected a URL such as https://huggingface.co")
    })?;
    // The origin omits any password in the URL.
    let shown = format!("{}{}", url.origin().ascii_serialization(), url.path());
    let file = File::options()
        .create(true)
        .append(true)
        .open(folder.join(pinned.name));
    let transfer = Transfer {
        http: client()?,
        url,
        pinned,
        folder,
        file: file.map_err(local_error(folder))?,
        progress: Progress::bar(true, pinned.bytes),
    };
    transfer.progress.say(pinned.name);
    let done = transfer.run().await;
    transfer.progress.end();
    done.map_err(|error| error.with("url", shown))
}

struct Transfer<'a> {
    http: Client,
    url: Url,
    pinned: &'a Pinned,
    folder: &'a Path,
    file: File,
    progress: Progress,
}

impl Transfer<'_> {
    async fn run(&self) -> Result<()> {
        let failed = local_error(self.folder);
        // Bytes from an earlier command may be damaged, so a wrong hash earns one fresh start.
        let starts = if self.length()? > 0 { 2 } else { 1 };
        for _ in 0..starts {
            self.fill().await?;
            if is_intact(self.pinned, self.folder)? {
                return self.file.sync_all().map_err(failed);
            }
            self.empty()?;
        }
        Err(Error::unavailable(
            "the download does not match its pinned SHA-256 hash and was discarded; check \
             HF_ENDPOINT and your proxy, and try again",
        ))
    }

    async fn fill(&self) -> Result<()> {
        let mut outcome = Ok(());
        for _ in 0..REQUESTS_MAX {
            let before = self.length()?;
            if before >= self.pinned.bytes {
                return Ok(());
            }
            outcome = self.request(before).await;
            if outcome.is_ok() || self.length()? <= before {
                break;
            }
        }
        outcome
    }

    /// Requests the bytes from `offset` on, and appends them. Stops once the file is too long.
    async fn request(&self, mut offset: u64) -> Result<()> {
        let failed = local_error(self.folder);
        let mut request = self.http.get(self.url.clone());
        if offset > 0 {
            request = request.header(RANGE, format!("bytes={offset}-"));
        }
        let mut response = request.send().await.map_err(network_error)?;
        match response.status() {
            StatusCode::PARTIAL_CONTENT => {}
            StatusCode::OK => {
                self.empty()?;
                offset = 0;
            }
            // The server has a shorter file, which the check of the hash reports.
            StatusCode::RANGE_NOT_SATISFIABLE => return Ok(()),
            status => {
                return Err(Error::unavailable(
                    "the server refused the download; check HF_ENDPOINT and your proxy, or try \
                     again later",
                )
                .with("status", status));
            }
        }
        self.progress.skip_to(offset);
        while offset <= self.pinned.bytes
            && let Some(piece) = response.chunk().await.map_err(network_error)?
        {
            (&self.file).write_all(&piece).map_err(failed)?;
            offset += piece.len() as u64;
            self.progress.advance(piece.len() as u64);
        }
        Ok(())
    }

    /// Windows cannot truncate a file through a handle that appends.
    fn empty(&self) -> Result<()> {
        let emptied = File::create(self.folder.join(self.pinned.name));
        emptied.map(drop).map_err(local_error(self.folder))
    }

    fn length(&self) -> Result<u64> {
        let found = self.file.metadata().map_err(local_error(self.folder))?;
        Ok(found.len())
    }
}

/// Creates a client that follows redirects, and uses the proxies that the environment names.
fn client() -> Result<Client> {
    nexus_outbound::http_client(Policy::Proxied, Trust::System, |http| {
        http.user_agent(concat!("nexus/", env!("CARGO_PKG_VERSION")))
            .redirect(reqwest::redirect::Policy::default())
            .connect_timeout(SILENCE_MAX)
            .read_timeout(SILENCE_MAX)
    })
}

/// Returns whether the file exists in `folder` and has its pinned hash.
pub(super) fn is_intact(pinned: &Pinned, folder: &Path) -> Result<bool> {
    let mut file = match File::open(folder.join(pinned.name)) {
        Err(why) if why.kind() == io::ErrorKind::NotFound => return Ok(false),
        file => file.map_err(local_error(folder))?,
    };
    let (mut hash, mut buffer) = (Sha256::new(), vec![0; 1 << 18]);
    loop {
        match file.read(&mut buffer).map_err(local_error(folder))? {
            0 => return Ok(hex::encode(hash.finalize()) == pinned.sha256),
            count => hash.update(&buffer[..count]),
        }
    }
}

pub(super) fn local_error(folder: &Path) -> impl Fn(io::Error) -> Error + Copy {
    move |why| {
        let what = "could not store the model; check the folder, or choose another with --folder";
        io_error(what, &why).with("folder", folder.display())
    }
}

fn network_error(error: reqwest::Error) -> Error {
    let error = error.without_url();
    let mut cause: &dyn std::error::Error = &error;
    while let Some(deeper) = cause.source() {
        cause = deeper;
    }
    Error::unavailable(
        "the download failed; check the network, HTTPS_PROXY and HF_ENDPOINT, and run the command \
         again to resume",
    )
    .with("cause", cause)
}
