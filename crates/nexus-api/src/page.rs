//! Paged answers.

use crate::{Fork, ForkPage, Workspace, WorkspacePage};

/// A part of a longer answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// What is in it.
    pub items: Vec<T>,
    /// The cursor of the next part; none after the last.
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
