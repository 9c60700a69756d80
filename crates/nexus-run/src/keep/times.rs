//! Gives the current time to the files that a keep, an undo or a restoration has written. With its own time, such
//! a file could look older than what a build tool has made from the version before it.

use std::path::PathBuf;

use nexus_kernel::Result;

use crate::failure::Context;
use crate::file_state::{self, FileState};
use crate::files::real;
use crate::git::ignored::Ignored;
use crate::run::Run;
use crate::stage::Change;
use crate::{clock, git};

impl Run {
    /// Returns the project's files to which the steps give a content from `since` or later, each with the time of that
    /// content, oldest first. What git ignores is left out, because the output of a build must not seem newer than the
    /// sources that were edited after it.
    pub(super) fn written_sources<'s>(
        &self,
        steps: impl Iterator<Item = &'s Change>,
        since: i64,
    ) -> Result<Vec<(i64, PathBuf)>> {
        let (mut ignored, mut sources) = (Ignored::new(self), Vec::new());
        for Change { path, to, .. } in steps {
            if let Some(content) = to.as_ref().and_then(FileState::content)
                && path.starts_with(&self.state.project)
                && git::directory_of(path).is_none()
                && ignored.outermost(path, false).is_none()
            {
                let found = self
                    .contents
                    .metadata(content)
                    .could_not("inspect a file", path)?;
                let written = file_state::modified(&found);
                sources.extend((written >= since).then(|| (written, path.clone())));
            }
        }
        sources.sort();
        Ok(sources)
    }
}

/// Gives real files the current time, plus a nanosecond for each step up in their former times, so that a file which
/// was out of date stays so. A failure loses no content, and is ignored.
pub(super) fn renew(files: &[(i64, PathBuf)]) {
    let equally_old = files.chunk_by(|one, other| one.0 == other.0);
    for (time, files) in (clock::now()..).zip(equally_old) {
        for (_, path) in files {
            let _ = real::open(path).and_then(|file| file.set_modified(clock::time(time)));
        }
    }
}
