//! Tracks an endpoint's rate-limit responses, to determine when the endpoint may be called again.

use std::time::{Duration, UNIX_EPOCH};

use nexus_service_api::helpers::Backoff;
use nexus_service_api::{Clock, SystemClock};
use parking_lot::Mutex;
use reqwest::StatusCode;
use reqwest::header::HeaderMap;
use tokio::time::Instant;

/// The pause after a 429 response without `Retry-After`. It doubles with each further such
/// response.
const BACKOFF: Backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(60));
/// The cap on `Retry-After`, so that a wrong header cannot disable a model until the next restart.
const PAUSE_MAX: Duration = Duration::from_secs(60 * 60);

/// The rate-limit state of one endpoint, which all of its callers share.
#[derive(Default)]
pub(crate) struct RateLimit(Mutex<State>);

#[derive(Default)]
struct State {
    paused_until: Option<Instant>,
    refusals: u32,
}

impl RateLimit {
    /// Returns how long to wait before the next request.
    pub(crate) fn pause(&self) -> Duration {
        let until = self.0.lock().paused_until;
        until.map_or(Duration::ZERO, |until| until.duration_since(Instant::now()))
    }

    /// Records a response, and returns whether the request should be retried later.
    pub(crate) fn record(&self, status: StatusCode, headers: &HeaderMap) -> bool {
        let mut state = self.0.lock();
        let pause = match (status, retry_after(headers)) {
            (StatusCode::TOO_MANY_REQUESTS, None) => {
                state.refusals = state.refusals.saturating_add(1);
                BACKOFF.after(state.refusals)
            }
            (status, Some(pause))
                if status == StatusCode::TOO_MANY_REQUESTS || status.is_server_error() =>
            {
                pause
            }
            _ => {
                state.refusals = 0;
                return false;
            }
        };
        state.paused_until = state.paused_until.max(Some(Instant::now() + pause));
        true
    }
}

/// Reads `retry-after-ms`, which OpenAI's clients prefer, or `Retry-After` as seconds or a date (RFC 9110, 10.2.3).
fn retry_after(headers: &HeaderMap) -> Option<Duration> {
    let header = |name: &str| Some(headers.get(name)?.to_str().ok()?.trim());
    let number = |name: &str, per_second: f64| {
        let number = header(name)?.parse::<f64>().ok();
        let seconds = number.filter(|number| *number >= 0.0)? / per_second;
        Some(Duration::try_from_secs_f64(seconds).unwrap_or(PAUSE_MAX))
    };
    let date = |name: &str| httpdate::parse_http_date(header(name)?).ok();
    let until_date = || {
        // The server's own clock is the better reference, since ours may differ from it.
        let ours = || UNIX_EPOCH + Duration::from_nanos(SystemClock.now().0.unsigned_abs());
        let now = date("date").unwrap_or_else(ours);
        Some(date("retry-after")?.duration_since(now).unwrap_or_default())
    };
    let pause = number("retry-after-ms", 1_000.0)
        .or_else(|| number("retry-after", 1.0))
        .or_else(until_date)?;
    Some(pause.min(PAUSE_MAX))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn headers(pairs: &[(&'static str, &str)]) -> HeaderMap {
        let mut headers = HeaderMap::new();
        for (name, value) in pairs {
            headers.insert(*name, value.parse().unwrap());
        }
        headers
    }

    #[test]
    fn retry_after_is_read_in_each_form() {
        let (now, later) = (
            "Sun, 06 Nov 1994 08:49:37 GMT",
            "Sun, 06 Nov 1994 08:50:07 GMT",
        );
        for (pairs, milliseconds) in [
            (&[("retry-after", "20")][..], Some(20_000)),
            (&[("retry-after", "1.5")], Some(1_500)),
            (
                &[("retry-after", "1"), ("retry-after-ms", "250")],
                Some(250),
            ),
            (&[("retry-after", later), ("date", now)], Some(30_000)),
            (&[("retry-after", later)], Some(0)),
            (&[("retry-after", "1e99")], Some(3_600_000)),
            (&[("retry-after", "-1")], None),
            (&[("retry-after", "NaN")], None),
            (&[("retry-after", "soon")], None),
        ] {
            let pause = retry_after(&headers(pairs));
            assert_eq!(
                pause.map(|pause| pause.as_millis()),
                milliseconds,
                "{pairs:?}"
            );
        }
    }

    #[test]
    fn without_retry_after_the_pause_doubles_until_a_request_succeeds() {
        let limit = RateLimit::default();
        for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
            assert!(limit.record(StatusCode::TOO_MANY_REQUESTS, &HeaderMap::new()));
            assert_eq!(BACKOFF.after(limit.0.lock().refusals).as_secs(), seconds);
        }
        assert!(!limit.record(StatusCode::OK, &HeaderMap::new()));
        assert_eq!(limit.0.lock().refusals, 0);
    }
}
