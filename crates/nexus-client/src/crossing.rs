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
const WARNING_HEADER: &str = "x-nexus-warning";
const ESCAPED: &AsciiSet = &CONTROLS.add(b' ').add(b',').add(b'%');

/// Collects the mount points whose zones the responses to some requests have left out. Clones share
/// one set. See [`Client::noting_left_out`](crate::Client::noting_left_out).
///
/// It also collects the warnings that name the other sites at which a change has not taken effect.
#[derive(Clone, Debug, Default)]
pub struct LeftOut(Arc<Mutex<Collected>>);

#[derive(Debug, Default)]
struct Collected {
    paths: BTreeSet<String>,
    warnings: BTreeSet<String>,
}

impl LeftOut {
    /// Stands for further mount points, for which a response had no room.
    pub const MORE: &str = "more";

    fn lock(&self) -> MutexGuard<'_, Collected> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the paths in order, and forgets them.
    #[must_use]
    pub fn take(&self) -> Vec<String> {
        Vec::from_iter(std::mem::take(&mut self.lock().paths))
    }

    /// Adds paths.
    pub fn extend(&self, paths: impl IntoIterator<Item = String>) {
        self.lock().paths.extend(paths);
    }

    /// Returns the warnings, and forgets them.
    #[must_use]
    pub fn take_warnings(&self) -> Vec<String> {
        Vec::from_iter(std::mem::take(&mut self.lock().warnings))
    }

    /// Adds warnings.
    pub fn warn(&self, warnings: impl IntoIterator<Item = String>) {
        self.lock().warnings.extend(warnings);
    }

    /// Moves the paths and the warnings into the headers of a response.
    #[doc(hidden)]
    pub fn write_to(&self, headers: &mut HeaderMap) {
        write_list(headers, LEFT_OUT_HEADER, self.take());
        write_list(headers, WARNING_HEADER, self.take_warnings());
    }

    pub(crate) fn read_from(&self, headers: &HeaderMap) {
        self.extend(read_list(headers, LEFT_OUT_HEADER));
        // A warning may come from a peer, and is shown in terminals.
        let warnings = read_list(headers, WARNING_HEADER).into_iter();
        self.warn(warnings.map(|text| text.replace(char::is_control, " ")));
    }
}

fn write_list(headers: &mut HeaderMap, name: &'static str, items: Vec<String>) {
    let (mut named, mut bytes) = (Vec::new(), 0);
    for item in items {
        let item = utf8_percent_encode(&item, ESCAPED).to_string();
        bytes += item.len() + 1;
        if bytes > HEADER_BYTES_MAX {
            named.push(LeftOut::MORE.to_owned());
            break;
        }
        named.push(item);
    }
    if !named.is_empty() {
        let value = HeaderValue::try_from(named.join(","));
        headers.insert(name, value.expect("the items are escaped"));
    }
}

fn read_list(headers: &HeaderMap, name: &str) -> Vec<String> {
    let Some(Ok(header)) = headers.get(name).map(HeaderValue::to_str) else {
        return Vec::new();
    };
    let items = header.split(',').map(percent_decode_str);
    items
        .map(|item| item.decode_utf8_lossy().into_owned())
        .collect()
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
