//! Paginated tree comparison, for front ends that cannot stream a result.

use nexus_kernel::{Error, Result, Revision};
use nexus_macros::compile_once;

use super::{DiffTreeOptions, TreeChange, TreeDiff};
use crate::path;
use crate::session::Session;
use crate::types::At;

/// The maximum number of changes in one page of a comparison.
pub const DIFF_TREE_LIMIT_MAX: usize = 10_000;
const LIMIT: usize = 1_000;
const CURSOR: char = 't';

/// A request for one page of a tree comparison.
#[derive(Clone, Debug, Default)]
pub struct TreeDiffQuery {
    /// The directory or file to compare.
    pub path: String,
    /// The point in history of the old tree.
    pub from: At,
    /// The point in history of the new tree.
    pub to: At,
    /// The path of the new tree, if it differs from `path`.
    pub to_path: Option<String>,
    /// The options of the comparison.
    pub options: DiffTreeOptions,
    /// The maximum number of changes in the page. 0 selects the default of 1,000.
    pub limit: usize,
    /// Continues after the page that returned this cursor, using the same two revisions as that
    /// page.
    pub cursor: Option<String>,
}

/// One page of a comparison.
#[derive(Clone, Debug, PartialEq)]
pub struct TreeDiffPage {
    /// The changes in this page, and the revisions that were compared.
    pub diff: TreeDiff,
    /// The total number of changes in all pages.
    pub total: usize,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<String>,
}

/// The offset of a page, and the two revisions being compared.
struct Cursor {
    from: Revision,
    to: Revision,
    skip: usize,
}

#[compile_once]
impl Session {
    /// Returns one page of the result of [`diff_trees`](Self::diff_trees). Each page repeats the
    /// comparison, at the revisions that were resolved for the first page.
    ///
    /// # Errors
    ///
    /// Returns `InvalidArgument` for an unknown cursor and `LimitExceeded` if the page is too
    /// large. Otherwise fails as [`diff_trees`](Self::diff_trees) does.
    pub async fn diff_tree_page(&self, query: TreeDiffQuery) -> Result<TreeDiffPage> {
        let limit = if query.limit == 0 { LIMIT } else { query.limit };
        if limit > DIFF_TREE_LIMIT_MAX {
            return Err(Error::limit(
                "a page of a comparison can hold at most 10000 changes; lower the limit",
            )
            .with("limit", limit));
        }
        let (from, to, skip) = match query.cursor.as_deref().map(Cursor::parse).transpose()? {
            Some(Cursor { from, to, skip }) => (At::Revision(from), At::Revision(to), skip),
            None => (query.from, query.to, 0),
        };
        let to_path = query.to_path.as_deref().unwrap_or(&query.path);
        let (old, new) = ((&*query.path, from), (to_path, to));
        let mut diff = self.diff_trees(old, new, query.options).await?;
        let total = diff.changes.len();
        let end = skip.saturating_add(limit);
        let next = (end < total).then(|| {
            let (from, to) = (diff.from, diff.to);
            Cursor {
                from,
                to,
                skip: end,
            }
            .text()
        });
        let changes = std::mem::take(&mut diff.changes).into_iter();
        diff.changes = changes.skip(skip).take(limit).collect::<Vec<TreeChange>>();
        Ok(TreeDiffPage { diff, total, next })
    }
}

impl Cursor {
    fn text(&self) -> String {
        format!("{CURSOR}{}.{}.{}", self.from, self.to, self.skip)
    }

    fn parse(text: &str) -> Result<Self> {
        let parsed = text.strip_prefix(CURSOR).and_then(|numbers| {
            let mut numbers = numbers.split('.').map(str::parse::<u64>);
            let mut next = || numbers.next()?.ok();
            let cursor = Self {
                from: Revision(next()?),
                to: Revision(next()?),
                skip: usize::try_from(next()?).ok()?,
            };
            numbers.next().is_none().then_some(cursor)
        });
        parsed.ok_or_else(|| {
            Error::invalid("unknown cursor; use one returned by a previous page of this comparison")
                .with("cursor", path::shown(text))
        })
    }
}
