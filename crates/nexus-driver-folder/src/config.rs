//! The configuration of the folder driver.

use std::path::PathBuf;

/// The settings for serving a local folder. Settings that are not given have default values.
///
/// ```
/// use nexus_driver_folder::FolderConfig;
///
/// let config = FolderConfig::new("/home/ann/reports").names_at_once(10_000);
/// ```
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct FolderConfig {
    pub(crate) path: PathBuf,
    pub(crate) names_at_once: usize,
}

impl FolderConfig {
    /// Creates a configuration for the folder at `path`, which must exist. Symbolic links in `path`
    /// itself are followed.
    #[must_use]
    pub fn new(path: impl Into<PathBuf>) -> Self {
        Self {
            path: path.into(),
            names_at_once: 1 << 16,
        }
    }

    /// Sets how many names of one directory a listing holds in memory. The default is 65,536 and
    /// the minimum is one. A larger directory is read again for each batch of this size.
    #[must_use]
    pub fn names_at_once(mut self, names: usize) -> Self {
        self.names_at_once = names.max(1);
        self
    }
}
