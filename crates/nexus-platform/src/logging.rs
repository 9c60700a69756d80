//! Sets up the node's log, which is written to standard error as text or JSON.

use std::io::{IsTerminal, stderr};

use tracing::Subscriber;
use tracing_subscriber::filter::{FilterExt, LevelFilter, Targets, dynamic_filter_fn};
use tracing_subscriber::fmt::{self, MakeWriter};
use tracing_subscriber::layer::SubscriberExt;
use tracing_subscriber::util::SubscriberInitExt;
use tracing_subscriber::{Layer, Registry};

use self::span_fields::SpanFields;

mod span_fields;

/// The log level and format.
#[derive(Clone, Debug)]
pub struct LogConfig {
    /// The filter that selects the events to log.
    pub levels: Targets,
    /// The output format.
    pub format: LogFormat,
}

/// The format of log lines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogFormat {
    /// Text on a terminal, JSON otherwise.
    Auto,
    /// Human-readable text.
    Text,
    /// One JSON object per line.
    Json,
}

/// A `tracing` layer that exports spans, to be added to the process's subscriber.
pub type SpanLayer = Box<dyn Layer<Registry> + Send + Sync>;

/// Starts logging, and installs the `spans` layer if there is one. Standard output is left for the
/// node's own output.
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
        lines
            .json()
            .flatten_event(true)
            .fmt_fields(SpanFields)
            .boxed()
    };
    // Force the filters to be evaluated for every event. Otherwise, a filter's rejection that no
    // event followed stays cached on the thread and suppresses the next line:
    // <https://github.com/tokio-rs/tracing/issues/2519>.
    // The S3 library is always silent, because it logs whole requests and their correct signatures.
    let afresh = dynamic_filter_fn(|what, _| !what.target().starts_with("s3s"))
        .with_max_level_hint(LevelFilter::TRACE);
    // The Kafka client logs every connection attempt, and exporters report its errors themselves.
    let levels = with_moved_code(&config.levels)
        .with_target("rskafka", LevelFilter::OFF)
        .with_targets(&config.levels);
    tracing_subscriber::registry()
        .with(spans)
        .with(lines.with_filter(levels.and(afresh)))
}

/// A level for a released crate also applies to the internal crates and modules that its code has moved
/// to, unless they have a level of their own.
fn with_moved_code(levels: &Targets) -> Targets {
    let mut all = levels.clone();
    for (old, new) in [
        ("nexus_server", "nexus_app"),
        ("nexus_node", "nexus_host"),
        ("nexus_node", "nexus_backends"),
        ("nexus_node::drivers", "nexus_backends"),
        ("nexus_node", "nexus_platform"),
        ("nexus_node", "nexus_driver_otlp"),
        ("nexus_fuse", "nexus_fuse_engine"),
        ("nexus_mcp", "nexus_mcp_engine"),
        ("nexus_fs::", "nexus_fs::cleanup::"),
        ("nexus_fs::", "nexus_fs::coordination::"),
        ("nexus_fs::", "nexus_fs::files::"),
        ("nexus_fs::", "nexus_fs::history::"),
        ("nexus_fs::", "nexus_fs::mounts::"),
        ("nexus_fs::", "nexus_fs::services::"),
        ("nexus_fs::", "nexus_fs::text::"),
        ("nexus_fs::objects", "nexus_fs::files::s3"),
        ("nexus_federation::", "nexus_federation::mounts::"),
        ("nexus_federation::", "nexus_federation::sites::"),
        ("nexus_federation::", "nexus_federation::transport::"),
        (
            "nexus_federation::two_phase",
            "nexus_federation::transactions",
        ),
    ] {
        for (target, level) in levels {
            if let Some(module) = target.strip_prefix(old) {
                all = all.with_target(format!("{new}{module}"), level);
            }
        }
    }
    all.with_targets(levels)
}

#[cfg(test)]
mod tests;
