//! Log lines, on standard error.

use std::io::{IsTerminal, stderr};

use tracing::Subscriber;
use tracing_subscriber::filter::{FilterExt, LevelFilter, Targets, dynamic_filter_fn};
use tracing_subscriber::fmt::{self, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry};

/// What is logged, and how.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// Which events.
    pub levels: Targets,
    /// In which form.
    pub format: LogFormat,
}

/// The form of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Text on a terminal, JSON otherwise.
    Auto,
    /// For people.
    Text,
    /// One JSON object per line.
    Json,
}

/// What the subscriber of the process needs for its spans to be sent.
pub type SpanLayer = Box<dyn Layer<Registry> + Send + Sync>;

/// Begins to log, and to send `spans` to a collector. Standard output stays free for what the node prints.
pub fn start(config: &LogConfig, spans: Option<SpanLayer>) {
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
