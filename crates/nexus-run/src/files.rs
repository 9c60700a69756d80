//! Reads and compares file contents, whether they are in the real filesystem or in the run's
//! content store.

use std::fs::File;
use std::io::{self, Read};
use std::path::Path;

use nexus_text::{LineCodec, TEXT_BYTES_MAX, as_text, may_be_text};

use crate::file_state::{Body, Content, FileState, Stamp};
use crate::git;
use crate::stage::{Change, Entry};

pub(crate) mod access_lists;
pub(crate) mod contents;
pub(crate) mod real;

use contents::Contents;

/// The maximum size of a file of git's that is read into memory. A larger index is compared byte by byte.
pub(crate) const READ_BYTES_MAX: u64 = 256 << 20;

impl Contents {
    /// Opens the content of a file that is or was at `path`. Returns `None` if the content was only
    /// in the real file and that file has changed or, in a run in place, is unreadable.
    pub(crate) fn bytes_of(&self, path: &Path, file: &FileState) -> io::Result<Option<File>> {
        if let Some(content) = file.content() {
            return self.open(content).map(Some);
        }
        let opened = match real::open(path) {
            Err(error) if self.is_in_place && error.kind() == io::ErrorKind::PermissionDenied => {
                None
            }
            opened => real::present(opened)?,
        };
        let Some(real) = opened else {
            return Ok(None);
        };
        Ok((Some(Stamp::of(&real.metadata()?)) == file.stamp()).then_some(real))
    }

    /// Returns the content of a file if it is UTF-8 text that can be compared line by line.
    pub(crate) fn text_of(&self, path: &Path, file: &FileState) -> io::Result<Option<String>> {
        Ok(self.mergeable(path, file)?.and_then(|it| as_text(&it)))
    }

    /// Returns the content of a file, unless it is too large to merge or starts as a binary file does.
    pub(crate) fn mergeable(&self, path: &Path, file: &FileState) -> io::Result<Option<Vec<u8>>> {
        if !file.is_file() || self.size_of(file)? > TEXT_BYTES_MAX {
            return Ok(None);
        }
        self.bytes_of(path, file)?.map_or(Ok(None), read_text)
    }

    pub(crate) fn size_of(&self, thing: &FileState) -> io::Result<u64> {
        Ok(match thing.body {
            Body::Staged(content) => self.metadata(content)?.len(),
            Body::Real { stamp, .. } => stamp.size,
            _ => 0,
        })
    }

    /// Returns whether two entries are equal apart from their timestamps.
    pub(crate) fn are_same(
        &self,
        path: &Path,
        a: Option<&FileState>,
        b: Option<&FileState>,
    ) -> io::Result<bool> {
        let (Some(a), Some(b)) = (a, b) else {
            return Ok(a.is_none() && b.is_none());
        };
        Ok(a.has_owners_of(b) && a.has_permissions_of(b) && self.have_same_body(path, a, b)?)
    }

    pub(crate) fn have_same_body(
        &self,
        path: &Path,
        a: &FileState,
        b: &FileState,
    ) -> io::Result<bool> {
        if !a.is_file() || !b.is_file() {
            return Ok(a.body == b.body);
        }
        if a.stamp().is_some() && a.stamp() == b.stamp()
            || a.content().is_some() && a.content() == b.content()
        {
            return Ok(true);
        }
        if git::is_index(path)
            && let (Some(a), Some(b)) = (self.staged_by(path, a)?, self.staged_by(path, b)?)
        {
            return Ok(a == b);
        }
        if self.size_of(a)? != self.size_of(b)? {
            return Ok(false);
        }
        match (self.bytes_of(path, a)?, self.bytes_of(path, b)?) {
            (Some(a), Some(b)) => have_same_bytes(a, b),
            _ => Ok(false),
        }
    }

    fn staged_by(&self, path: &Path, index: &FileState) -> io::Result<Option<Vec<u8>>> {
        let bytes = self.read(path, Some(index))?;
        Ok(bytes.and_then(|bytes| git::staged(&bytes)))
    }

    /// Returns the content of a file of git's, unless the state is no file, is too large, or has no content.
    pub(crate) fn read(
        &self,
        path: &Path,
        state: Option<&FileState>,
    ) -> io::Result<Option<Vec<u8>>> {
        let file = match state.filter(|it| it.is_file()) {
            Some(state) if self.size_of(state)? <= READ_BYTES_MAX => self.bytes_of(path, state)?,
            _ => None,
        };
        let Some(mut file) = file else {
            return Ok(None);
        };
        let mut bytes = Vec::new();
        file.read_to_end(&mut bytes)?;
        Ok(Some(bytes))
    }

    pub(crate) fn read_real(&self, path: &Path) -> io::Result<Option<Vec<u8>>> {
        self.read(path, real::thing(path)?.as_ref())
    }

    /// Saves a copy of a real file if `keep` could use it as a merge base, that is, if the file is
    /// text or a git index.
    pub(crate) fn save(&self, path: &Path, file: &FileState) -> io::Result<Option<Content>> {
        // An unreadable file is identified by its stamp alone.
        if git::is_index(path) {
            return self
                .bytes_of(path, file)
                .unwrap_or(None)
                .map(|index| self.copy(&index))
                .transpose();
        }
        self.mergeable(path, file)
            .unwrap_or(None)
            .filter(|bytes| LineCodec::default().decode(bytes).is_some())
            .map(|bytes| self.create_with(bytes))
            .transpose()
    }

    /// Returns whether a state is known to have no bytes.
    pub(crate) fn is_empty(&self, state: &FileState) -> bool {
        matches!(self.size_of(state), Ok(0))
    }

    /// Returns an entry that holds on to the present state of a real path, unless the file has just gone.
    pub(crate) fn hold(&self, path: &Path, state: &FileState) -> io::Result<Option<Entry>> {
        let Some(stamp) = state.stamp() else {
            return Ok(Some(Entry::new(Some(state.clone()), Some(state.clone()))));
        };
        let Some(file) = real::present(real::open(path))? else {
            return Ok(None);
        };
        let copy = self.copy(&file)?;
        let before = state.holding(Body::Real {
            stamp,
            copy: Some(copy),
        });
        Ok(Some(Entry::new(
            Some(before),
            Some(state.holding(Body::Staged(copy))),
        )))
    }

    /// Returns whether a change has any net effect. Sockets are ignored, because they are useless
    /// without their process.
    pub(crate) fn matters(&self, Change { path, from, to }: &Change) -> io::Result<bool> {
        let is_socket = |thing: &FileState| thing.body == Body::Socket;
        if from.iter().chain(to).all(is_socket) {
            return Ok(false);
        }
        Ok(!self.are_same(path, from.as_ref(), to.as_ref())?)
    }
}

fn read_text(file: File) -> io::Result<Option<Vec<u8>>> {
    let mut bytes = Vec::new();
    (&file).take(4096).read_to_end(&mut bytes)?;
    if !may_be_text(&bytes) {
        return Ok(None);
    }
    file.take(TEXT_BYTES_MAX).read_to_end(&mut bytes)?;
    Ok(Some(bytes))
}

pub(crate) fn have_same_bytes<R: Read>(mut a: R, mut b: R) -> io::Result<bool> {
    let mut pieces = [Vec::new(), Vec::new()];
    loop {
        for (file, piece) in [&mut a, &mut b].into_iter().zip(&mut pieces) {
            piece.clear();
            piece.reserve(64 << 10);
            file.take(64 << 10).read_to_end(piece)?;
        }
        if pieces[0] != pieces[1] || pieces[0].is_empty() {
            return Ok(pieces[0] == pieces[1]);
        }
    }
}
