//! Pagination of lists. A cursor is the name of the last item, so it stays valid after changes and
//! on any other engine.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use nexus_kernel::{Error, Result};

/// Selects one page of a list.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Paging<'a> {
    /// The [`Page::next`] cursor of the previous page.
    pub after: Option<&'a str>,
    /// The maximum number of items.
    pub limit: usize,
}

/// One page of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// The items. Only the last page has fewer than the limit.
    pub items: Vec<T>,
    /// The cursor for the next page. It is present if and only if there are more items.
    pub next: Option<String>,
}

impl Paging<'_> {
    /// The whole list.
    pub const ALL: Self = Self {
        after: None,
        limit: usize::MAX,
    };

    /// Fills a page from named candidates. Only as many candidates as the page needs are sorted and
    /// converted to items.
    pub(crate) fn select<N: AsRef<str> + Ord, C: Ord, T>(
        self,
        candidates: impl IntoIterator<Item = (N, C)>,
        mut item: impl FnMut(&str, C) -> Result<Option<T>>,
    ) -> Result<Page<T>> {
        self.check()?;
        let ahead = candidates
            .into_iter()
            .filter(|(name, _)| Some(name.as_ref()) > self.after);
        let mut ahead: BinaryHeap<_> = ahead.map(Reverse).collect();
        let (mut items, mut last) = (Vec::new(), None::<N>);
        while let Some(Reverse((name, candidate))) = ahead.pop() {
            let Some(item) = item(name.as_ref(), candidate)? else {
                continue;
            };
            if items.len() == self.limit {
                let next = last.map(|name| name.as_ref().to_owned());
                return Ok(Page { items, next });
            }
            items.push(item);
            last = Some(name);
        }
        Ok(Page { items, next: None })
    }

    pub(crate) fn check(self) -> Result<()> {
        if self.limit > 0 {
            return Ok(());
        }
        Err(Error::invalid("the page limit must be at least 1").with("limit", 0))
    }
}
