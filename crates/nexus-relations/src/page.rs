//! Long answers in parts. A cursor is the name of the last item, so it holds after changes and on any other engine.

use std::cmp::Reverse;
use std::collections::BinaryHeap;

use nexus_kernel::{Error, Result};

/// Which part of a list is wanted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Paging<'a> {
    /// The [`Page::next`] of the page before.
    pub after: Option<&'a str>,
    /// How many items at most.
    pub limit: usize,
}

/// A part of a list.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Page<T> {
    /// As many as were asked for, unless the list ends here.
    pub items: Vec<T>,
    /// Where to go on. There is one exactly if there are more items.
    pub next: Option<String>,
}

impl Paging<'_> {
    /// The whole list.
    pub const ALL: Self = Self {
        after: None,
        limit: usize::MAX,
    };

    /// Fills a page from candidates by name. They are sorted and turned into items only as far as the page needs.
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
        Err(
            Error::invalid("a page without items leads nowhere; ask for one at least")
                .with("limit", 0),
        )
    }
}
