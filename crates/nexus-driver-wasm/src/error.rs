//! Errors for plugins that cannot be loaded or that fail during a call.

use nexus_kernel::Error;

const WORDS_CHARS_MAX: usize = 1000;

/// The reason with which a plugin has ended its call.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub(crate) struct Failed(pub(crate) String);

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

pub(crate) fn no_component() -> Error {
    Error::invalid(
        "invalid plugin: the file is a WebAssembly module, not a component; in Rust, set \
         `linker = \"wasm-component-ld\"` under [target.wasm32-unknown-unknown] in .cargo/config.toml",
    )
}

pub(crate) fn refused(words: String) -> Error {
    Error::invalid(short(&words))
}

pub(crate) fn trapped(cause: &wasmtime::Error) -> Error {
    if let Some(reason) = cause.downcast_ref::<Failed>() {
        return Error::unavailable(format!("the plugin failed: {reason}"));
    }
    let why = "the plugin crashed, or exceeded its limit of 64 MiB of memory or 16 MiB of output; \
         fix or disable the plugin";
    caused(Error::unavailable(why), cause)
}
