//! Log lines, on standard error.

use std::io::{IsTerminal, stderr};

use nexus_node::{LogConfig, LogFormat, SpanLayer};
use tracing::Subscriber;
use tracing_subscriber::Layer;
use tracing_subscriber::filter::{FilterExt, LevelFilter, dynamic_filter_fn};
use tracing_subscriber::fmt::{self, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;

/// Begins to log. Standard output is for what the node says to whoever started it.
pub(crate) fn start(config: &LogConfig) {
    start_with(config, None);
}

/// The same, with spans that go to a collector too.
pub(crate) fn start_with(config: &LogConfig, spans: Option<SpanLayer>) {
    subscriber(config, spans, stderr).init();
}

fn subscriber(
    config: &LogConfig,
    spans: Option<SpanLayer>,
    output: impl for<'a> MakeWriter<'a> + Send + Sync + 'static,
) -> impl Subscriber + Send + Sync {
    let terminal = stderr().is_terminal();
    let text = match config.format {
        LogFormat::Auto => terminal,
        LogFormat::Text => true,
        LogFormat::Json => false,
    };
    let lines = fmt::layer().with_writer(output);
    let lines = if text {
        // See <https://no-color.org>.
        let uncolored = std::env::var_os("NO_COLOR").is_some_and(|value| !value.is_empty());
        lines.with_ansi(terminal && !uncolored).boxed()
    } else {
        lines.json().flatten_event(true).boxed()
    };
    // Has the filters asked at every event. Otherwise their last "no" on a thread, to a question that no event
    // followed, swallows the next line: <https://github.com/tokio-rs/tracing/issues/2519>.
    let afresh = dynamic_filter_fn(|_, _| true).with_max_level_hint(LevelFilter::TRACE);
    tracing_subscriber::registry()
        .with(spans)
        .with(lines.with_filter(config.levels.clone().and(afresh)))
}

#[cfg(test)]
mod tests;
