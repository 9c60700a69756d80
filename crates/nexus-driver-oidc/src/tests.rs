//! Tests the OIDC driver against a real provider, and against a scripted provider for responses
//! that a real one would never send.

mod answers;
mod hosted;
mod real;
mod rotation;
mod scripted;

use std::sync::Arc;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use nexus_kernel::{Kind, Result, Timestamp};
use nexus_service_api::{Clock, SignInAttempt, SystemClock, Vouched};
use nexus_testkit::oidc_server::{CLIENT_ID, CLIENT_SECRET, REDIRECT_URI};
use parking_lot::Mutex;

use crate::discovery::endpoint;
use crate::{OidcConfig, OidcProvider};

const SECOND: i64 = 1_000_000_000;

struct HandClock(Mutex<Timestamp>);

impl HandClock {
    fn at(now: Timestamp) -> Arc<Self> {
        Arc::new(Self(Mutex::new(now)))
    }

    fn pass(&self, time: std::time::Duration) {
        self.0.lock().0 += i64::try_from(time.as_nanos()).unwrap();
    }
}

impl Clock for HandClock {
    fn now(&self) -> Timestamp {
        *self.0.lock()
    }
}

fn config(issuer: &str) -> OidcConfig {
    let mut config = OidcConfig::new(issuer, CLIENT_ID, REDIRECT_URI);
    config.client_secret = Some(CLIENT_SECRET.into());
    config
}

fn driver(config: OidcConfig) -> OidcProvider {
    OidcProvider::new(config, Arc::new(SystemClock)).unwrap()
}

fn attempt() -> SignInAttempt {
    SignInAttempt {
        state: "a".repeat(64),
        nonce: "b".repeat(64),
        verifier: "c".repeat(64),
    }
}

fn encoded(bytes: impl AsRef<[u8]>) -> String {
    BASE64_URL_SAFE_NO_PAD.encode(bytes)
}

/// The error also names the issuer, and has no secret and no JWT in it.
#[track_caller]
fn fails(outcome: Result<Vouched>, kind: Kind, words: &str) {
    let error = outcome.expect_err(words);
    let told = format!("{error:?}");
    assert!(
        error.kind() == kind && told.contains(words),
        "{words}: {told}"
    );
    assert!(error.fact("issuer").is_some(), "{told}");
    assert!(
        !told.contains(CLIENT_SECRET) && !told.contains("eyJ"),
        "{told}"
    );
}

#[track_caller]
fn refused(outcome: Result<Vouched>, check: &str) {
    fails(outcome, Kind::Unauthenticated, &format!("check: {check},"));
}

#[track_caller]
fn unavailable(outcome: Result<Vouched>, words: &str) {
    fails(outcome, Kind::Unavailable, words);
}

#[test]
fn a_wrong_setting_is_named_without_its_value() {
    let issuers = [
        "",
        "id.example",
        "ftp://localhost",
        "http://id.example",
        "http://localhost.example",
        "https://me:sesame@id.example",
        "https://id.example?a",
        "https://id.example#a",
        "https://id.example\n",
        "https://id.example/.well-known/openid-configuration",
    ];
    let good = "https://id.example";
    let others = [
        (OidcConfig::new(good, "", REDIRECT_URI), "client_id"),
        (OidcConfig::new(good, CLIENT_ID, "/back"), "redirect_uri"),
    ];
    let issuers = issuers.map(|issuer| (config(issuer), "issuer"));
    for (config, setting) in issuers.into_iter().chain(others) {
        let error = OidcProvider::new(config, Arc::new(SystemClock)).unwrap_err();
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert_eq!(error.fact("setting"), Some(setting));
        assert!(!format!("{error:?}").contains("sesame"));
    }
    for issuer in [good, "http://localhost:8080/realms/a", "http://[::1]"] {
        assert!(!format!("{:?}", driver(config(issuer))).contains(CLIENT_SECRET));
    }
}

#[test]
fn an_endpoint_is_as_protected_as_its_issuer() {
    assert!(endpoint("https://id.example", "https://keys.example/?p=1").is_ok());
    assert!(endpoint("https://id.example", "http://localhost/keys").is_err());
    assert!(endpoint("http://localhost", "http://id.example/keys").is_err());
}

#[test]
fn only_google_may_leave_out_its_scheme() {
    use crate::claims::is_issuer;
    assert!(is_issuer(
        "accounts.google.com",
        "https://accounts.google.com"
    ));
    assert!(!is_issuer("accounts.google.com", "https://id.example"));
    assert!(!is_issuer("id.example", "https://id.example"));
}
