//! A generic page of results, for operations that use cursor pagination.

use crate::{Fork, ForkPage, Workspace, WorkspacePage};

/// One page of a longer result.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// The items on this page.
    pub items: Vec<T>,
    /// The cursor for the next page, or `None` on the last page.
    pub next: Option<String>,
}

impl<T: Into<Workspace>> From<Page<T>> for WorkspacePage {
    fn from(Page { items, next }: Page<T>) -> Self {
        let workspaces = items.into_iter().map(Into::into).collect();
        Self { workspaces, next }
    }
}

impl<T: Into<Fork>> From<Page<T>> for ForkPage {
    fn from(Page { items, next }: Page<T>) -> Self {
        let forks = items.into_iter().map(Into::into).collect();
        Self { forks, next }
    }
}
