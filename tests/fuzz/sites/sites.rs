//! Fuzzes what the sites of an eventual zone send to each other. The body is a test of nexus-sync. It needs
//! that crate's private modules, so they are compiled as part of this program.
#![no_main]
#![allow(dead_code, reason = "the target uses only a part of the crate")]

#[path = "../../../crates/nexus-sync/src"]
mod sync {
    pub mod appends;
    pub mod engine;
    pub mod messages;
    pub mod records;
    pub mod rules;
    pub mod service;
    pub mod store;
    pub mod units;
    pub mod vector;
    pub mod zone;
    pub mod tests {
        pub mod mutations;
        mod sites;
    }
}

use sync::*;

libfuzzer_sys::fuzz_target!(|input: &[u8]| {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    let runtime = builder.enable_time().build().expect("a runtime starts");
    runtime.block_on(tests::mutations::check(input));
});
