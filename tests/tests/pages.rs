//! Tests access from web pages on other origins: CORS, and tickets for the change feed.

use nexus_tests::Home;
use serde_json::json;

const PAGE: &str = "https://app.example";

#[test]
fn only_the_origins_of_the_setting_are_let_read() {
    let home = Home::new();
    let node = home.start_with(&[(
        "NEXUS_CORS_ORIGINS",
        "http://localhost:5173, https://App.example/",
    )]);
    let before = |origin| {
        let request = node
            .http()
            .without_key()
            .request("OPTIONS", "/api/v2/files/a")
            .header("origin", origin);
        request
            .header("access-control-request-method", "PUT")
            .header("access-control-request-headers", "authorization")
            .send()
    };
    let allowed = before(PAGE);
    assert_eq!(allowed.status, 204);
    for (name, value) in [
        ("origin", PAGE),
        ("methods", "PUT"),
        ("headers", "authorization"),
    ] {
        assert_eq!(
            allowed.header(&format!("access-control-allow-{name}")),
            value
        );
    }
    let stranger = format!("{:?}", before("https://app.example.org"));
    assert!(!stranger.contains("access-control"), "{stranger}");
    // The page can also read error responses.
    let refused = node
        .http()
        .without_key()
        .request("GET", "/api/v2/whoami")
        .header("origin", PAGE)
        .send();
    assert_eq!(
        (
            refused.status,
            refused.header("access-control-allow-origin")
        ),
        (401, PAGE)
    );
    assert!(!format!("{:?}", [allowed, refused]).contains("allow-credentials"));
}

#[test]
fn a_ticket_opens_the_feed_of_its_key_and_nothing_else() {
    let home = Home::new();
    let node = home.start();
    let cli = node.cli();
    let key = cli.ok([
        "keys",
        "create",
        "page",
        "--rights",
        "read-only",
        "--prefix",
        "/open",
    ]);
    let ticket = node
        .http()
        .with_key(key.trim())
        .post("/api/v2/events/ticket", &json!({}))
        .ok()
        .json();
    let (events, browser) = (
        ticket["events"].as_str().unwrap(),
        node.http().without_key(),
    );
    cli.ok(["write", "-p", "/open/a", "a"]);
    cli.ok(["write", "/closed", "b"]);
    let told = browser.get(&format!("{events}&after=0")).ok().text();
    assert!(
        told.contains("/open/a") && !told.contains("/closed"),
        "{told}"
    );
    let (_, query) = events.split_once('?').unwrap();
    for other in [
        format!("/api/v2/files/open/a?{query}"),
        events.replace("ticket=", "ticket=AAAA"),
    ] {
        assert_eq!(browser.get(&other).status, 401, "{other}");
    }
    assert_eq!(
        browser
            .post(&format!("/api/v2/events/ticket?{query}"), &json!({}))
            .status,
        401
    );
    cli.ok(["keys", "revoke", key.trim()]);
    assert_eq!(browser.get(events).status, 401);
    assert!(!node.process().log().contains(query));
}
