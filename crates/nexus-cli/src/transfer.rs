//! Copies directory trees between the node, the local disk and archives.
//!
//! [`tree_writer`] writes a tree to the node from an ordered source: the local disk ([`upload`]) or
//! an archive ([`import`]). [`download`] and [`export`] copy in the other direction. Files that
//! already have the same content at the destination are not sent again, so repeating an interrupted
//! transfer resumes it.

mod common;
mod disk;
mod download;
mod exclusions;
mod export;
mod import;
mod origin;
mod prepare;
mod progress;
mod tasks;
mod tree_writer;
mod upload;

pub(crate) use common::{SMALL_BYTES_MAX, Summary, no_attributes};
pub(crate) use download::{Download, download};
pub(crate) use exclusions::{Exclusions, is_data_folder};
pub(crate) use export::{Export, export};
pub(crate) use import::import;
pub(crate) use progress::Progress;
pub(crate) use tasks::{blocking, resume_panic};
pub(crate) use upload::upload;
