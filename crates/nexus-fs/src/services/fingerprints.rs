//! Identifies the content of a file or a tree, so that a change commits only while that content is
//! what a person approved.

use std::collections::BTreeMap;
use std::sync::Arc;

use async_trait::async_trait;
use nexus_kernel::{Error, Kind, Result};
use nexus_macros::compile_once;
use nexus_service_api::Action;
use nexus_service_api::helpers::none_if;
use nexus_tree::steps::{CustomStep, Step};
use nexus_tree::tx::Tx;
use serde::{Deserialize, Serialize};

use crate::forks::is_forked;
use crate::records::{DentryRecord, kind_code};
use crate::session::Session;
use crate::types::FileKind;

/// One commit guards every entry of a tree.
const ENTRIES_MAX: usize = 5_000;
const PAGE: usize = 1_000;

/// Fingerprints by path.
pub type Fingerprints = BTreeMap<String, Fingerprint>;

/// An entry's path below the top of a tree, whether it is a symbolic link, and its etag.
type Entry = (String, bool, Option<String>);

/// What is at a path. The default value means that nothing is there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Fingerprint {
    /// The etag of a regular file, or otherwise a hash of all names and contents.
    digest: String,
    is_file: bool,
    /// A hash of the inode and version numbers, which also tells if a change was made and reverted.
    versions: String,
}

impl Fingerprint {
    /// Describes a regular file of which only the etag is known.
    #[must_use]
    pub const fn of_file(etag: String) -> Self {
        Self {
            digest: etag,
            is_file: true,
            versions: String::new(),
        }
    }

    /// Describes a file or a tree from a listing, whose paths are relative to the top. The listing
    /// includes the top itself.
    #[must_use]
    pub fn of_listing(listing: &[(&str, &nexus_api::Stat)]) -> Self {
        let entries = listing.iter().map(|(path, stat)| {
            let is_link = stat.kind == nexus_api::FileKind::Symlink;
            ((*path).to_owned(), is_link, stat.etag.clone())
        });
        Self::of_entries(entries.collect())
    }

    fn of_entries(mut entries: Vec<Entry>) -> Self {
        entries.sort();
        match entries.as_slice() {
            [] => Self::default(),
            [(_, false, Some(etag))] => Self::of_file(etag.clone()),
            all => Self {
                digest: blake3::hash(serde_json::json!(all).to_string().as_bytes()).to_string(),
                ..Self::default()
            },
        }
    }

    /// Returns the value that a rename or a copy accepts as `if_match`.
    #[must_use]
    pub fn digest(&self) -> &str {
        &self.digest
    }

    /// Returns the etag, if this is a regular file.
    #[must_use]
    pub fn etag(&self) -> Option<&str> {
        self.is_file.then_some(self.digest.as_str())
    }

    /// Returns whether anything is at the path.
    #[must_use]
    pub const fn exists(&self) -> bool {
        !self.digest.is_empty()
    }

    /// Checks that the content has the expected [digest](Self::digest).
    ///
    /// # Errors
    ///
    /// [`changed`](Self::changed).
    pub fn check_is(&self, expected: &str, path: &str) -> Result<()> {
        match self.digest == expected {
            true => Ok(()),
            false => Err(Self::changed(path)),
        }
    }

    /// Returns the `Conflict` for a path that no longer has the approved content.
    #[must_use]
    pub fn changed(path: &str) -> Error {
        Error::conflict(
            "a file has changed since it was read or approved; restore its content and retry, or \
             review the new content",
        )
        .with("path", path)
    }
}

#[compile_once]
impl Session {
    /// Returns the fingerprint of a file, of a tree, or of a symbolic link with its target.
    ///
    /// # Errors
    ///
    /// `PermissionDenied` unless the caller may read all of it, and `LimitExceeded` for a tree of
    /// more than 5,000 entries or with a mount point.
    #[doc(hidden)]
    pub async fn fingerprint(&self, path: &str) -> Result<Fingerprint> {
        // The etag of a file in an attached store changes when its content is first read.
        none_if(Kind::NotFound, self.read_into_zone(path).await)?;
        let mut tx = Tx::begin(&self.caller, 0);
        read(&mut tx, path).await
    }

    /// Returns a `Session` whose renames, copies, removals and changes of metadata commit only while
    /// these paths have these contents.
    #[doc(hidden)]
    #[must_use]
    pub fn expecting(&self, expected: Fingerprints) -> Self {
        Self {
            expected: (!expected.is_empty()).then(|| Arc::new(expected)),
            ..self.clone()
        }
    }

    /// Works like [`expecting`](Self::expecting), for the [digest](Fingerprint::digest) of one path.
    #[doc(hidden)]
    #[must_use]
    pub fn if_matches(&self, path: &str, digest: Option<String>) -> Self {
        let expected = digest.map(|digest| Fingerprint {
            digest,
            ..Fingerprint::default()
        });
        self.expecting(
            expected
                .map(|it| (path.to_owned(), it))
                .into_iter()
                .collect(),
        )
    }

    /// Makes a step conditional on what this `Session` is [expecting](Self::expecting).
    pub(crate) fn if_as_expected(&self, step: Step) -> Step {
        match self.expected.clone() {
            Some(expected) => Step::Custom(Box::new(Conditional { expected, step })),
            None => step,
        }
    }
}

struct Conditional {
    expected: Arc<Fingerprints>,
    step: Step,
}

#[async_trait]
impl CustomStep for Conditional {
    async fn apply(&self, tx: &mut Tx<'_>) -> Result<Option<u64>> {
        for (path, approved) in &*self.expected {
            read(tx, path).await?.check_is(approved.digest(), path)?;
        }
        self.step.apply(tx).await
    }
}

/// Computes a fingerprint, and guards all that it depends on until the commit.
async fn read(tx: &mut Tx<'_>, path: &str) -> Result<Fingerprint> {
    let mut entries = Vec::new();
    for follow in [false, true] {
        let place = tx.resolve(path, follow).await?;
        tx.permit(Action::Read, &place).await?;
        let Some(dentry) = none_if(Kind::NotFound, place.found())? else {
            break;
        };
        tx.permit_below(Action::Read, &place).await?;
        entries.push((String::new(), dentry));
        if place.kind() != Some(FileKind::Symlink) {
            break;
        }
    }
    let (mut contents, mut versions) = (Vec::<Entry>::new(), blake3::Hasher::new());
    while let Some((name, dentry)) = entries.get(contents.len()).cloned() {
        let record = tx.inode(dentry.ino).await?;
        let record = record.ok_or_else(|| Fingerprint::changed(path))?;
        let etag = record.content_etag()?.map(|it| it.to_string());
        versions.update(format!("{} {} ", dentry.ino, record.version).as_bytes());
        if dentry.is_dir() {
            add_children(tx, dentry.ino, &name, &mut entries)
                .await
                .map_err(|error| error.with("path", path))?;
        }
        contents.push((name, dentry.kind == kind_code(FileKind::Symlink), etag));
    }
    let mut fingerprint = Fingerprint::of_entries(contents);
    if fingerprint.exists() {
        fingerprint.versions = versions.finalize().to_hex()[..32].to_owned();
    }
    Ok(fingerprint)
}

async fn add_children(
    tx: &mut Tx<'_>,
    dir: u64,
    name: &str,
    entries: &mut Vec<(String, DentryRecord)>,
) -> Result<()> {
    if tx.tree().mounts.contains(dir) {
        return Err(Error::limit(
            "an approval cannot cover a directory that contains a mount point; ask about its parts",
        ));
    }
    if is_forked(dir) {
        tx.watch_names(dir).await?;
    } else {
        // This guards only the gaps between the names that the transaction tracks.
        tx.must_be_empty(dir);
    }
    let mut after: Option<String> = None;
    loop {
        let (children, last) = tx.children(dir, after.as_deref(), PAGE).await?;
        for child in children {
            if let Some(dentry) = tx.name(dir, &child.name).await? {
                let path = format!("{name}/{}", child.name);
                entries.push((path.trim_start_matches('/').to_owned(), dentry));
            }
        }
        if entries.len() > ENTRIES_MAX {
            return Err(Error::limit(
                "an approval can cover a directory of at most 5,000 entries; ask about its parts",
            ));
        }
        if last.is_none() {
            return Ok(());
        }
        after = last;
    }
}
