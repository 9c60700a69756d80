//! Progress bars and spinners for long-running commands.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use indicatif::{ProgressBar, ProgressStyle};

use crate::format;
use crate::report::is_watched;

/// A progress line on standard error. It is hidden unless standard error is a terminal.
#[derive(Clone)]
pub(crate) struct Progress {
    bar: ProgressBar,
    files: Arc<AtomicU64>,
}

impl Progress {
    /// Creates a spinner, for work of unknown size.
    pub(crate) fn spinner(wanted: bool) -> Self {
        Self::new(
            wanted,
            ProgressBar::new_spinner(),
            "{spinner} {msg} {elapsed}",
        )
    }

    /// Creates a progress bar for a total of `bytes`.
    pub(crate) fn bar(wanted: bool, bytes: u64) -> Self {
        let template = "{bar:30} {percent:>3}% {decimal_bytes_per_sec:>12} {msg}, {eta} left";
        Self::new(wanted, ProgressBar::new(bytes), template)
    }

    /// Creates a progress bar for work that is counted elsewhere; see [`Self::set`].
    pub(crate) fn counter(wanted: bool) -> Self {
        Self::new(
            wanted,
            ProgressBar::new(1),
            "{bar:30} {percent:>3}% {msg} {elapsed}",
        )
    }

    fn new(wanted: bool, bar: ProgressBar, template: &str) -> Self {
        let bar = if wanted && is_watched() {
            bar
        } else {
            ProgressBar::hidden()
        };
        let style =
            ProgressStyle::with_template(template).expect("the templates are valid constants");
        bar.set_style(style);
        if !bar.is_hidden() {
            bar.enable_steady_tick(Duration::from_millis(200));
        }
        Self {
            bar,
            files: Arc::default(),
        }
    }

    /// Returns whether the progress line is visible.
    pub(crate) fn is_shown(&self) -> bool {
        !self.bar.is_hidden()
    }

    pub(crate) fn say(&self, text: &str) {
        if self.is_shown() {
            self.bar.set_message(text.to_owned());
        }
    }

    /// Adds to the number of completed bytes.
    pub(crate) fn advance(&self, bytes: u64) {
        self.bar.inc(bytes);
    }

    /// Sets the number of completed bytes, without counting the change towards the rate.
    pub(crate) fn skip_to(&self, bytes: u64) {
        self.bar.set_position(bytes);
        self.bar.reset_eta();
    }

    /// Sets how much of the work is done. A total of 0 means that it is not known yet.
    pub(crate) fn set(&self, done: u64, total: u64) {
        self.bar.set_length(total.max(1));
        self.bar.set_position(done);
    }

    /// Counts one more file.
    pub(crate) fn file(&self) {
        let files = self.files.fetch_add(1, Ordering::Relaxed) + 1;
        if self.is_shown() {
            self.bar.set_message(format::count(files, "file"));
        }
    }

    /// Hides the progress line while `write` prints to standard error.
    pub(crate) fn aside(&self, write: impl FnOnce()) {
        self.bar.suspend(write);
    }

    /// Removes the progress line.
    pub(crate) fn end(&self) {
        self.bar.finish_and_clear();
    }
}
