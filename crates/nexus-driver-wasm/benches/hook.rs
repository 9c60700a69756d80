//! Benchmarks one call of a hook that allows the operation, including the creation of its instance.
//!
//! Run `cargo bench -p nexus-driver-wasm --features engine`.

use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use divan::Bencher;
use nexus_driver_wasm::Engine;
use nexus_kernel::{Error, Result};
use nexus_service_api::{HookCall, PluginEngine, PluginFiles, Verdict};
use tokio::runtime::Runtime;

fn main() {
    divan::main();
}

struct NoFiles;

#[async_trait]
impl PluginFiles for NoFiles {
    async fn read(&self, _: &str) -> Result<Bytes> {
        Err(Error::not_found("there are no files"))
    }
}

/// The argument is the length of the content.
#[divan::bench(args = [1 << 10, 64 << 10], sample_count = 10_000)]
fn allows(bencher: Bencher<'_, '_>, size: usize) {
    let runtime = Runtime::new().expect("tokio starts");
    let engine = Engine::new().expect("the engine starts");
    let plugin = runtime.block_on(engine.load(include_str!("../samples/guard.wat").into()));
    let plugin = plugin.expect("the sample is a plugin");
    let files: Arc<dyn PluginFiles> = Arc::new(NoFiles);
    let call = HookCall {
        before: true,
        action: "write",
        path: "/notes/today.md".into(),
        old_path: None,
        actor: "agent:writer".into(),
        size: size as u64,
        content: Some(vec![b'a'; size].into()),
    };
    bencher.bench_local(|| {
        let verdict = runtime.block_on(plugin.hook(&call, files.clone()));
        assert_eq!(verdict.expect("the hook answers"), Verdict::Allow);
    });
}
