//! Turns paginated operations into streams that fetch pages on demand.

use futures::stream::{self, BoxStream, StreamExt, TryStreamExt};
use nexus_api::Operation;
use nexus_api::page::Page;
use nexus_kernel::{Error, Result};
use nexus_proto::Wire;

use crate::connection::Client;

/// Streams the field `$items` of every page of a request, starting at its `cursor`.
macro_rules! all_pages {
    ($client:ident, $request:expr, $items:ident) => {
        $client.all_pages(
            $request,
            |ask| &mut ask.cursor,
            |page| nexus_api::page::Page {
                items: page.$items,
                next: page.next,
            },
        )
    };
}

pub(crate) use all_pages;

impl Client {
    /// Streams the items of all pages, and requests each page once the previous one has been
    /// consumed.
    pub(crate) fn all_pages<O, T>(
        &self,
        first: O,
        cursor: fn(&mut O) -> &mut Option<String>,
        split: fn(O::Answer) -> Page<T>,
    ) -> BoxStream<'static, Result<T>>
    where
        O: Operation + Wire + Clone,
        O::Answer: Wire,
        T: Send + 'static,
    {
        let pages = stream::try_unfold(Some((self.clone(), first)), move |state| async move {
            let Some((client, mut ask)) = state else {
                return Ok::<_, Error>(None);
            };
            let Page { items, next } = split(client.call(ask.clone()).await?);
            let more = next.is_some();
            *cursor(&mut ask) = next;
            let items = stream::iter(items.into_iter().map(Ok));
            Ok(Some((items, more.then_some((client, ask)))))
        });
        pages.try_flatten().boxed()
    }
}

/// Converts a limit in which 0 selects the node's default.
pub(crate) fn page_size(limit: u32) -> Option<usize> {
    Some(limit as usize).filter(|limit| *limit > 0)
}
