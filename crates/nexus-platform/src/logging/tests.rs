//! Tests the filtering of log messages by level.

use std::sync::Arc;

use tracing::{Level, Metadata};
use tracing_subscriber::filter::filter_fn;
use tracing_subscriber::layer::Identity;

use super::*;

#[test]
fn no_line_is_lost_after_somebody_has_asked_for_a_level_that_is_off() {
    let config = LogConfig {
        levels: "info,other=debug".parse().unwrap(),
        format: LogFormat::Json,
    };
    let traced = filter_fn(|what: &Metadata<'_>| *what.level() <= Level::INFO);
    for spans in [None, Some(Identity::new().with_filter(traced).boxed())] {
        let log = tempfile::NamedTempFile::new().unwrap();
        let output = Arc::new(log.reopen().unwrap());
        tracing::subscriber::with_default(subscriber(&config, spans, output), || {
            for _ in 0..3 {
                let _ = tracing::enabled!(Level::DEBUG);
                tracing::error!("wanted");
                tracing::debug!("left out");
            }
        });
        let said = std::fs::read_to_string(log.path()).unwrap();
        assert_eq!(said.matches("wanted").count(), 3, "{said}");
        assert_eq!(said.lines().count(), 3, "{said}");
    }
}

#[test]
fn a_level_for_a_released_crate_applies_to_its_moved_code() {
    let levels = "warn,nexus_server::zones=debug,nexus_node=info,nexus_platform=error";
    let levels = with_moved_code(&levels.parse().unwrap());
    assert!(levels.would_enable("nexus_app::zones", &Level::DEBUG));
    assert!(levels.would_enable("nexus_app::jobs", &Level::WARN));
    assert!(!levels.would_enable("nexus_app::jobs", &Level::INFO));
    assert!(levels.would_enable("nexus_host::cluster", &Level::INFO));
    assert!(!levels.would_enable("nexus_platform::process", &Level::WARN));
    let levels = with_moved_code(&"nexus_fs::undo=debug".parse().unwrap());
    assert!(levels.would_enable("nexus_fs::history::undo", &Level::DEBUG));
    assert!(!levels.would_enable("nexus_fs::history::log", &Level::DEBUG));
}

#[test]
fn the_fields_of_spans_are_logged_as_the_library_logs_them() {
    let work = || {
        let text = "a \"b\" \\ \n \u{1} é";
        let _outer = tracing::info_span!("empty").entered();
        let _inner = tracing::info_span!(
            "request",
            a = text,
            b = %text,
            c = ?text,
            d = -1,
            e = 2_u64,
            f = 0.5,
            g = f64::NAN,
            h = true,
            i = tracing::field::Empty,
        )
        .entered();
        tracing::Span::current()
            .record("h", false)
            .record("i", "late");
        tracing::info!("said");
    };
    let logs = [(); 2].map(|()| tempfile::NamedTempFile::new().unwrap());
    let [ours, theirs] = logs.each_ref().map(|log| {
        let output = Arc::new(log.reopen().unwrap());
        tracing_subscriber::fmt()
            .with_writer(output)
            .without_time()
            .json()
    });
    tracing::subscriber::with_default(ours.fmt_fields(SpanFields).finish(), work);
    tracing::subscriber::with_default(theirs.finish(), work);
    let [ours, theirs] = logs.map(|log| std::fs::read_to_string(log.path()).unwrap());
    assert!(ours.contains(r#""h":false,"i":"late""#), "{ours}");
    assert_eq!(ours, theirs);
}
