//! What a client's responses have to do with zone mounts: the mounts that they leave out, and what is
//! rewritten when a node passes them on through one.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use futures::{StreamExt, stream};
use http::{HeaderMap, HeaderValue};
use nexus_api::LEFT_OUT_HEADER;
use nexus_api::crossing::{Outward, Rewriter};
use nexus_kernel::Result;
use percent_encoding::{AsciiSet, CONTROLS, percent_decode_str, utf8_percent_encode};

use crate::{Content, FileBytes};

/// Proxies allow a few kilobytes for all headers together.
const HEADER_BYTES_MAX: usize = 2 << 10;
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b',').add(b'%');

/// Collects the mount points whose zones the responses to some requests have left out. Clones share
/// one set. See [`Client::noting_left_out`](crate::Client::noting_left_out).
#[derive(Clone, Debug, Default)]
pub struct LeftOut(Arc<Mutex<BTreeSet<String>>>);

impl LeftOut {
    /// Stands for further mount points, for which a response had no room.
    pub const MORE: &str = "more";

    fn paths(&self) -> MutexGuard<'_, BTreeSet<String>> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the paths in order, and forgets them.
    #[must_use]
    pub fn take(&self) -> Vec<String> {
        Vec::from_iter(std::mem::take(&mut *self.paths()))
    }

    /// Adds paths.
    pub fn extend(&self, paths: impl IntoIterator<Item = String>) {
        self.paths().extend(paths);
    }

    /// Moves the paths into the headers of a response.
    #[doc(hidden)]
    pub fn write_to(&self, headers: &mut HeaderMap) {
        let (mut named, mut bytes) = (Vec::new(), 0);
        for path in self.take() {
            let path = utf8_percent_encode(&path, ESCAPED).to_string();
            bytes += path.len() + 1;
            if bytes > HEADER_BYTES_MAX {
                named.push(Self::MORE.to_owned());
                break;
            }
            named.push(path);
        }
        if !named.is_empty() {
            let value = HeaderValue::try_from(named.join(","));
            headers.insert(LEFT_OUT_HEADER, value.expect("the paths are escaped"));
        }
    }

    pub(crate) fn read_from(&self, headers: &HeaderMap) {
        if let Some(Ok(header)) = headers.get(LEFT_OUT_HEADER).map(HeaderValue::to_str) {
            let paths = header.split(',').map(percent_decode_str);
            self.extend(paths.map(|path| path.decode_utf8_lossy().into_owned()));
        }
    }
}

nexus_api::outward! { FileBytes { part stat } }

impl Outward for Content {
    fn outward(&mut self, mapping: &Arc<dyn Rewriter>) -> Result<()> {
        let body = std::mem::replace(&mut self.body, Box::pin(stream::empty()));
        let kept = Arc::clone(mapping);
        self.body = Box::pin(body.map(move |piece| piece.map_err(|error| kept.error(error))));
        self.stat.outward(mapping)
    }
}
