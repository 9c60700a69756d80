//! Write Nexus plugins in Rust: implement [`Plugin`], and pass the type to [`export!`].
//!
//! Each call runs in a new instance, so nothing in memory outlives it. The standard library's files,
//! sockets, threads and clocks do not work there; use the functions of this crate instead.
#![deny(missing_docs)]

use std::panic;

pub use bindings::{HookCall, Request, Response, Verdict};
pub use serde_json::{self, Value, json};

#[doc(hidden)]
#[expect(
    clippy::too_many_arguments,
    reason = "the ABI passes each field separately"
)]
pub mod bindings {
    wit_bindgen::generate!({
        path: "../../crates/nexus-driver-wasm/plugin.wit",
        world: "extended-plugin",
        pub_export_macro: true,
        export_macro_name: "export_world",
    });
}

/// The standard library has an older version of this allocator, which ignores the initial heap.
#[global_allocator]
static ALLOCATOR: dlmalloc::GlobalDlmalloc = dlmalloc::GlobalDlmalloc;

/// Any error. Its message is shown to whoever made the call.
pub type Error = Box<dyn std::error::Error>;

/// The result of a plugin's method, or of a function of this crate.
pub type Result<T> = std::result::Result<T, Error>;

/// A plugin. Implement the methods for what its `plugin.yaml` declares.
pub trait Plugin {
    /// Decides about an operation. An error or a panic is a failure of the hook.
    fn hook(_call: &HookCall) -> Result<Verdict> {
        Err("the plugin implements no hook".into())
    }

    /// Runs a command, and returns its output.
    fn command(name: &str, _arguments: &[String]) -> Result<String> {
        Err(format!("the plugin does not implement the command {name}").into())
    }

    /// Performs a workflow step. `input` is the step's `with`, and the result becomes its `result`.
    fn step(name: &str, _input: Value) -> Result<Value> {
        Err(format!("the plugin does not implement the step {name}").into())
    }

    /// Precedes all other calls, whenever a node loads the plugin. Check the settings here, because
    /// an error prevents the plugin from being enabled.
    fn start() -> Result<()> {
        Ok(())
    }

    /// Is called when the plugin is disabled or replaced, and when its zone closes.
    fn stop() -> Result<()> {
        Ok(())
    }
}

/// Makes a type that implements [`Plugin`] the plugin of this crate.
#[macro_export]
macro_rules! export {
    ($plugin:ty) => {
        type NexusPluginExports = $crate::Exports<$plugin>;
        $crate::bindings::export_world!(NexusPluginExports with_types_in $crate::bindings);
    };
}

/// Returns the content of a file. It does not yet include the changes of this call.
pub fn read(path: &str) -> Result<Vec<u8>> {
    Ok(bindings::read(path)?)
}

/// Returns the names in a directory. The name of a subdirectory ends in `/`.
pub fn read_dir(path: &str) -> Result<Vec<String>> {
    Ok(bindings::read_dir(path)?)
}

/// Returns the paths of all that is below a directory and is no directory, relative to that directory.
pub fn walk(directory: &str) -> Result<Vec<String>> {
    let (mut files, mut unread) = (Vec::new(), vec![String::new()]);
    while let Some(below) = unread.pop() {
        for name in read_dir(&join(directory, &below))? {
            let list = if name.ends_with('/') {
                &mut unread
            } else {
                &mut files
            };
            list.push(format!("{below}{name}"));
        }
    }
    files.sort();
    Ok(files)
}

/// Appends a relative path to a directory.
#[must_use]
pub fn join(directory: &str, path: &str) -> String {
    match directory {
        "" => path.to_owned(),
        _ => format!("{}/{path}", directory.trim_end_matches('/')),
    }
}

/// Creates or replaces a file, and creates its parents. The changes of a command or step are committed
/// together, and only if it succeeds.
pub fn write(path: &str, content: impl AsRef<[u8]>) -> Result<()> {
    Ok(bindings::write(path, content.as_ref())?)
}

/// Removes a file, in the same commit as the writes.
pub fn remove(path: &str) -> Result<()> {
    Ok(bindings::remove(path)?)
}

/// Sends an HTTP request to a host that the installer granted. Any status is a success.
pub fn fetch(request: &Request) -> Result<Response> {
    Ok(bindings::fetch(request)?)
}

/// Returns the value of a setting that `plugin.yaml` declares.
pub fn setting(name: &str) -> Result<String> {
    Ok(bindings::setting(name)?)
}

/// Implements the exports of the WIT world for a [`Plugin`].
#[doc(hidden)]
pub struct Exports<P>(P);

/// Runs a method. Without the panic hook, the node would see a panic only as a trap.
fn called<T>(method: impl FnOnce() -> Result<T>) -> std::result::Result<T, String> {
    panic::set_hook(Box::new(|panic| {
        bindings::fail(&panic.to_string().replace('\n', " "))
    }));
    method().map_err(|error| error.to_string())
}

impl<P: Plugin> bindings::Guest for Exports<P> {
    fn hook(call: HookCall) -> Verdict {
        called(|| P::hook(&call)).unwrap_or_else(|reason| {
            bindings::fail(&reason);
            unreachable!("`fail` does not return")
        })
    }

    fn command(name: String, arguments: Vec<String>) -> std::result::Result<String, String> {
        called(|| P::command(&name, &arguments))
    }

    fn step(name: String, input: String) -> std::result::Result<String, String> {
        called(|| Ok(P::step(&name, input.parse()?)?.to_string()))
    }

    fn start() -> std::result::Result<(), String> {
        called(P::start)
    }

    fn stop() -> std::result::Result<(), String> {
        called(P::stop)
    }
}
