//! Errors for plugins that cannot be loaded or that fail during a call.

use nexus_kernel::Error;

const WORDS_CHARS_MAX: usize = 1000;

/// Truncates a string whose length the plugin controls.
pub(crate) fn short(text: &str) -> String {
    text.chars().take(WORDS_CHARS_MAX).collect()
}

fn caused(error: Error, cause: &wasmtime::Error) -> Error {
    error.with("cause", short(&format!("{cause:#}")))
}

pub(crate) fn no_engine(cause: &wasmtime::Error) -> Error {
    let why = "cannot start the plugin engine; it needs a thread and 4 GiB of virtual memory, so \
         check the process's resource limits";
    caused(Error::unavailable(why), cause)
}

pub(crate) fn no_plugin(cause: &wasmtime::Error) -> Error {
    let why = "invalid plugin; expected a WebAssembly component that implements the world in \
         plugin.wit, with one memory of at most 64 MiB";
    caused(Error::invalid(why), cause)
}

pub(crate) fn trapped(cause: &wasmtime::Error) -> Error {
    let why = "the plugin crashed, or exceeded its limit of 64 MiB of memory or 16 MiB of output; \
         fix or disable the plugin";
    caused(Error::unavailable(why), cause)
}
