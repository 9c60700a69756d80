//! Applies the rules of `.gitignore` and `.ignore` files in the way that git and ripgrep do.

use ignore::Match;
use ignore::gitignore::{Gitignore, GitignoreBuilder};
use nexus_kernel::{Error, Result};

use super::select::may_read;
use crate::mounts::outages::of_file;
use crate::path;
use crate::records::kind_of;
use crate::session::Session;
use crate::types::{FileKind, Ino};
use crate::view::View;

/// The maximum size of an ignore file.
const RULES_BYTES_MAX: u64 = 1 << 20;

/// The ignore rules that apply at a walk's current directory.
pub(super) struct Ignores {
    /// The rules of each directory, from the root downwards.
    levels: Vec<Level>,
}

struct Level {
    dir: String,
    /// The rules of `.ignore`, which take precedence.
    plain: Option<Gitignore>,
    /// The rules of `.gitignore`.
    git: Option<Gitignore>,
    /// Whether this directory is a repository's root, below which outer `.gitignore` files do not
    /// apply.
    repository: bool,
}

impl Ignores {
    /// Loads the rules of the directory `dir` and its ancestors, whose inode numbers are `chain`.
    pub(super) async fn above(
        session: &Session,
        view: &View<'_>,
        dir: &str,
        chain: &[u64],
    ) -> Result<Self> {
        let mut ignores = Self { levels: Vec::new() };
        let mut here = String::from("/");
        ignores.push(session, view, &here, &chain[..1]).await?;
        for (depth, name) in path::names(dir).enumerate() {
            here = path::join(&here, name);
            ignores
                .push(session, view, &here, &chain[..depth + 2])
                .await?;
        }
        Ok(ignores)
    }

    /// Makes `dir`, whose inode number ends `chain`, the current directory. It must be a directory
    /// that was entered before, or a child of one.
    pub(super) async fn enter(
        &mut self,
        session: &Session,
        view: &View<'_>,
        dir: &str,
        chain: &[u64],
    ) -> Result<()> {
        while self
            .levels
            .last()
            .is_some_and(|level| !path::is_within(dir, &level.dir))
        {
            self.levels.pop();
        }
        if self.levels.last().is_some_and(|level| level.dir == dir) {
            return Ok(());
        }
        self.push(session, view, dir, chain).await
    }

    async fn push(
        &mut self,
        session: &Session,
        view: &View<'_>,
        dir: &str,
        chain: &[u64],
    ) -> Result<()> {
        let source = Source {
            session,
            view,
            dir,
            chain,
        };
        let level = Level {
            dir: dir.to_owned(),
            plain: source.rules(".ignore").await?,
            git: source.rules(".gitignore").await?,
            repository: source.has(".git").await?,
        };
        self.levels.push(level);
        Ok(())
    }

    /// Returns whether an entry of the current directory is ignored.
    pub(super) fn ignored(&self, path: &str, is_dir: bool) -> bool {
        match self.verdict(path, is_dir) {
            Match::Ignore(()) => true,
            Match::Whitelist(()) => false,
            Match::None => path
                .rsplit('/')
                .next()
                .is_some_and(|name| name.starts_with('.')),
        }
    }

    fn verdict(&self, path: &str, is_dir: bool) -> Match<()> {
        let matched = |rules: &Gitignore| rules.matched(path, is_dir).map(drop);
        let plain = self
            .levels
            .iter()
            .rev()
            .filter_map(|level| level.plain.as_ref());
        let outside = self
            .levels
            .iter()
            .rposition(|level| level.repository)
            .unwrap_or(0);
        let git = self.levels[outside..]
            .iter()
            .rev()
            .filter_map(|level| level.git.as_ref());
        plain
            .chain(git)
            .map(matched)
            .find(|verdict| !verdict.is_none())
            .unwrap_or(Match::None)
    }
}

/// A directory to read rules from.
struct Source<'a> {
    session: &'a Session,
    view: &'a View<'a>,
    dir: &'a str,
    chain: &'a [u64],
}

impl Source<'_> {
    fn ino(&self) -> u64 {
        *self.chain.last().expect("a chain begins at the root")
    }

    async fn has(&self, name: &str) -> Result<bool> {
        Ok(self.view.dentry(self.ino(), name).await?.is_some())
    }

    async fn rules(&self, name: &str) -> Result<Option<Gitignore>> {
        let Some((dentry, _)) = self.view.dentry(self.ino(), name).await? else {
            return Ok(None);
        };
        let path = path::join(self.dir, name);
        let readable = kind_of(dentry.kind)? == FileKind::File
            && may_read(self.session, &path, self.chain, Ino(dentry.ino)).await?;
        if !readable {
            return Ok(None);
        }
        let Some(inode) = self.view.inode(dentry.ino).await? else {
            return Ok(None);
        };
        let size = inode.record.size;
        if size > RULES_BYTES_MAX {
            return Err(Error::limit(
                "an ignore file is too large; shorten it, or search without ignore rules",
            )
            .with("path", path)
            .with("bytes", size)
            .with("bytes_max", RULES_BYTES_MAX));
        }
        let bytes = self
            .session
            .zone
            .tree
            .content
            .bytes(&inode.record, 0..size)
            .await
            .map_err(|error| of_file(error, &path))?;
        compiled(self.dir, &bytes)
            .map(Some)
            .map_err(|error| error.with("path", path))
    }
}

fn compiled(dir: &str, rules: &[u8]) -> Result<Gitignore> {
    let mut builder = GitignoreBuilder::new(dir);
    let rules = String::from_utf8_lossy(rules);
    for line in rules.trim_start_matches('\u{feff}').lines() {
        // Skip an invalid rule, as git does.
        if let Err(why) = builder.add_line(None, line) {
            tracing::debug!(dir, line, %why, "skipped an ignore rule");
        }
    }
    builder.build().map_err(|why| {
        Error::invalid("an ignore file is too complex; shorten it, or search without ignore rules")
            .because(why)
    })
}
