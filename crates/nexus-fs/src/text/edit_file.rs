//! Edits a text file in place: reads it, applies the search and replace of the `edit` module, and
//! writes the result if the file is unchanged.

use futures::TryFutureExt;
use nexus_kernel::{Durability, Error, Kind, Result, Revision};
use nexus_macros::compile_once;
use nexus_resources::cpu::offload;
use nexus_resources::memory::Reservation;

use crate::compute::compute;
use crate::etag::Etag;
use crate::files::read::was_replaced;
use crate::files::writes::{Extra, REWRITES_MAX, busy};
use crate::history::lineage::{Origin, Source, SourceKind};
use crate::resources::{LARGE_TEXT_BYTES, load_to_compare};
use crate::session::Session;
use crate::text::edit::{self, Edit, EditMatch};
use crate::text::encoding::{decode, encode_text, is_plain_utf8};
use crate::types::{At, FileBytes, Precondition, Stat, WriteOptions};

/// Options for editing a file.
#[derive(Clone, Copy, Debug)]
pub struct EditOptions {
    /// The etag that the file must have. The edit fails with `Conflict` if it has another.
    pub if_match: Option<Etag>,
    /// The minimum similarity, from 0 to 1, at which a passage matches the old text. A value of 1
    /// tolerates only differences in white space. A different number, name or symbol is never
    /// tolerated, whatever the threshold.
    pub fuzzy_threshold: f64,
    /// Reports what would happen without changing anything.
    pub preview: bool,
    /// How durable the change must be before it is acknowledged.
    pub durability: Durability,
}

impl Default for EditOptions {
    fn default() -> Self {
        Self {
            if_match: None,
            fuzzy_threshold: 0.85,
            preview: false,
            durability: Durability::Sync,
        }
    }
}

/// The result of an edit, or of its preview.
#[derive(Clone, Debug)]
pub struct Edited {
    /// Whether every edit matched. If not, the file is unchanged. A preview never changes the file.
    pub applied: bool,
    /// What each edit matched, up to and including the first that failed.
    pub matches: Vec<EditMatch>,
    /// Why the edits were not applied, and what to do about it.
    pub problem: Option<String>,
    /// The change as a unified diff, which is empty if nothing changed.
    pub diff: String,
    /// The file's attributes, after the change if there was one.
    pub stat: Stat,
    /// The revision of the commit, if there was one.
    pub revision: Option<Revision>,
}

impl Edited {
    /// Returns warnings about new characters that are written in a guessed code page.
    #[must_use]
    pub fn warnings(&self) -> Vec<String> {
        self.matches
            .iter()
            .filter_map(|it| it.warning.clone())
            .collect()
    }
}

#[compile_once]
impl Session {
    /// Searches and replaces in a text file. The edits apply in order, and either all apply or none
    /// does. If another writer changes the file in the meantime, the edits are applied again to the
    /// new content, unless `if_match` is set.
    ///
    /// # Errors
    ///
    /// An edit without a match is not an error: the result has `applied` set to `false`. Returns
    /// `Conflict` if the file's etag differs from `if_match`. Returns `InvalidArgument` for a
    /// malformed edit, for a file that is not text in one encoding, or for a character that its
    /// encoding lacks. Returns `LimitExceeded` if there are too many edits or the text is too large.
    /// Otherwise fails as [`write`](Self::write) does.
    pub async fn edit(&self, path: &str, edits: &[Edit], options: EditOptions) -> Result<Edited> {
        let mut alone = None;
        for _ in 0..REWRITES_MAX {
            match self.try_edit(path, edits, &options).await {
                Err(error) if was_replaced(&error) => {}
                // Edits that have collided take turns, instead of all repeating their work each time.
                Err(error) if options.if_match.is_none() && error.kind() == Kind::Conflict => {
                    match alone {
                        None => alone = Some(self.zone.rewriting.take(path).await),
                        Some(_) => tokio::task::yield_now().await,
                    }
                }
                result => return result,
            }
        }
        Err(busy(path))
    }

    async fn read_to_edit(&self, path: &str, at: At) -> Result<(FileBytes, Reservation)> {
        let (stat, inode) = self.file(path, at, self.reads_as).await?;
        edit::check_size(stat.size as usize).map_err(|error| error.with("path", path))?;
        // The edited text is assumed to be like the present one.
        let load = || {
            self.zone
                .content
                .bytes(&inode.record, 0..stat.size)
                .map_ok(|text| [text.clone(), text])
        };
        let ([bytes, _], reserved) = load_to_compare(2 * stat.size, load).await?;
        Ok((FileBytes { stat, bytes }, reserved))
    }

    async fn try_edit(&self, path: &str, edits: &[Edit], options: &EditOptions) -> Result<Edited> {
        let (file, _reserved) = self.read_base(|at| self.read_to_edit(path, at)).await??;
        check_unchanged(path, &file.stat, options)?;
        let is_ascii = edits.iter().all(|edit| edit.new.is_ascii());
        let setting = match is_ascii && is_plain_utf8(&file.bytes).await? {
            true => None,
            false => self.current_encoding_setting(path).await?,
        };
        let (named, edits, threshold) = (path.to_owned(), edits.to_vec(), options.fuzzy_threshold);
        let (attempt, problem, diff, new) = compute(move || {
            let in_file = |error: Error| error.with("path", &named);
            let old = decode(&file.bytes, setting.as_deref()).map_err(in_file)?;
            drop(file.bytes);
            let mut attempt = edit::apply(&old.text, &edits, threshold)?;
            let (problem, new) = (attempt.problem(), attempt.text.take());
            let diff = new
                .as_deref()
                .map(|new| edit::unified_diff(&old.text, new, &named, &named));
            if let (Some(new), Some(last)) = (&new, attempt.matches.last_mut()) {
                last.warning = old.detected.warning(&old.text, new);
            }
            let new = new.map(|new| encode_text(old.detected.encoding_for(&new), new));
            let new = new.transpose().map_err(in_file)?;
            Ok((attempt, problem, diff.unwrap_or_default(), new))
        })
        .await??;
        let mut edited = Edited {
            applied: new.is_some(),
            matches: attempt.matches,
            problem,
            diff,
            stat: file.stat,
            revision: None,
        };
        let Some(new) = new else {
            return Ok(edited);
        };
        if options.preview || edited.diff.is_empty() {
            return Ok(edited);
        }
        let precondition = edited
            .stat
            .etag
            .map_or(Precondition::Exists, Precondition::Etag);
        let write = WriteOptions {
            precondition,
            durability: options.durability,
            ..WriteOptions::default()
        };
        let source = Source {
            kind: SourceKind::Edit,
            origin: Origin::Inode {
                ino: edited.stat.ino.0,
                version: edited.stat.version,
                since: Some(edited.stat.revision),
                path: path.to_owned(),
            },
        };
        let extra = Extra::derived_from(source);
        let (files, path) = (self.clone(), path.to_owned());
        let written = Box::pin(async move { files.write_with(&path, new, write, extra).await });
        let changed = match edited.stat.size > LARGE_TEXT_BYTES {
            true => offload(written).await?,
            false => written.await?,
        };
        edited.revision = Some(changed.revision);
        edited.stat = changed.into_stat();
        Ok(edited)
    }
}

fn check_unchanged(path: &str, stat: &Stat, options: &EditOptions) -> Result<()> {
    if let (Some(expected), Some(current)) = (options.if_match, stat.etag)
        && expected != current
    {
        return Err(Error::conflict(
            "the file changed since it was read; read it again and redo the edit",
        )
        .with("path", path)
        .with("expected_etag", expected)
        .with("current_etag", current));
    }
    Ok(())
}
