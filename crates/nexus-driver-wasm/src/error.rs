//! Why a plugin was not loaded, or gave no answer.

use nexus_kernel::Error;

const WORDS_CHARS_MAX: usize = 1000;

/// The beginning of a text whose length a plugin decides.
pub(crate) fn short(text: &str) -> String {
    text.chars().take(WORDS_CHARS_MAX).collect()
}

fn caused(error: Error, cause: &wasmtime::Error) -> Error {
    error.with("cause", short(&format!("{cause:#}")))
}

pub(crate) fn no_engine(cause: &wasmtime::Error) -> Error {
    let why = "the engine for plugins cannot start; it needs a thread and 4 GiB of virtual memory, \
               so check the limits of the process";
    caused(Error::unavailable(why), cause)
}

pub(crate) fn no_plugin(cause: &wasmtime::Error) -> Error {
    let why = "this is no plugin; build a WebAssembly component of the world in plugin.wit, with one \
               memory of at most 64 MiB";
    caused(Error::invalid(why), cause)
}

pub(crate) fn trapped(cause: &wasmtime::Error) -> Error {
    let why = "the plugin failed, or went past its 64 MiB of memory or 16 MiB of answer; mend it, \
               or remove it";
    caused(Error::unavailable(why), cause)
}
