//! Tests public links, which allow reading without an API key.

use nexus_tests::Home;

use super::{key, ok, refused};

/// A link shows only the current content of the files that its creator owns below its path.
#[test]
fn a_link_shows_one_place_for_as_long_as_its_maker_may() {
    let home = Home::new();
    let node = home.start();
    let (admin, stranger) = (node.cli(), node.http().without_key());
    let [ann, bob] = ["ann", "bob"].map(|name| node.cli_with(&key(&node, name)));
    for line in [
        "write -p /clients/out/<b>.txt draft",
        "write /clients/out/<b>.txt final",
        "write /clients/secret s",
        "ln -s /clients/secret /clients/out/way",
    ] {
        ok(&ann, line);
    }
    ok(&admin, "write -p /clients/out/closed/f s");
    ok(&admin, "restrict /clients/out/closed");
    refused(
        &bob,
        "links create /clients/out",
        "only owners and administrators",
    );
    let link = ok(&ann, "links create /clients/out").replace(node.url(), "");
    let get = |rest: &str| stranger.get(&format!("{link}{rest}"));
    assert_eq!(get("").status, 303);
    let page = get("/").ok().text();
    assert!(
        page.contains(r#"href="%3Cb%3E.txt">&lt;b>.txt<"#) && !page.contains("closed"),
        "{page}"
    );
    assert_eq!(get("/%3Cb%3E.txt?version=1").ok().text(), "final");
    for rest in [
        "/way",
        "/../secret",
        "/%2E%2E%2Fsecret",
        "/closed/f",
        "/none",
        "0/",
    ] {
        let answer = get(rest);
        assert!(
            answer.status == 404 && !answer.text().contains("clients"),
            "{rest}: {}",
            answer.text()
        );
    }
    assert_eq!(
        stranger
            .request("PUT", &format!("{link}/new"))
            .send()
            .status,
        405
    );
    let moved = ann.run(["mv", "/clients/secret", "/clients/out/"]);
    assert!(String::from_utf8_lossy(&moved.stderr).contains("can now be read by link:"));

    refused(&bob, &format!("links revoke {link}"), "no such link");
    for (line, status) in [
        ("restrict /clients", 404),
        ("share /clients --with ann --as owner", 200),
        ("users add ann", 200),
        ("users disable ann", 404),
        ("users enable ann", 200),
        (&format!("links revoke {link}"), 404),
    ] {
        ok(&admin, line);
        assert_eq!(get("/").status, status, "{line}");
    }
}

#[test]
fn a_link_has_a_password_and_an_end() {
    let home = Home::new();
    let node = home.start();
    let acme = node.cli_with(&ok(&node.cli(), "zone create acme"));
    ok(&acme, "write /f text");
    let link = acme.ok_with_input(["links", "create", "/f", "--password"], b"open sesame");
    let [link, brief] =
        [link, ok(&acme, "links create /f --for 3s")].map(|url| url.trim().replace(node.url(), ""));
    node.kill();

    let node = home.start();
    let stranger = node.http().without_key();
    assert!(
        stranger
            .get(&link)
            .header("www-authenticate")
            .starts_with("Basic")
    );
    let right = "Basic QWxhZGRpbjpvcGVuIHNlc2FtZQ==";
    for (login, status) in [(right, 200), ("Basic YTpi", 401), (right, 200)] {
        assert_eq!(
            stranger
                .request("GET", &link)
                .header("authorization", login)
                .send()
                .status,
            status
        );
    }
    nexus_tests::Polling::by_request()
        .until("the link ends", || stranger.get(&brief).status == 404);
}

/// A link outlives a save by its maker's agent, and does not show what somebody else puts at its path.
#[test]
fn a_link_keeps_to_the_files_of_their_maker() {
    let home = Home::new();
    let node = home.start();
    let [ann, bob] = ["ann", "bob"].map(|name| node.cli_with(&key(&node, name)));
    ok(&ann, "write /f hers");
    let links =
        [&ann, &node.cli()].map(|maker| ok(maker, "links create /f").replace(node.url(), ""));
    for (saver, status) in [
        (node.cli_with(&ok(&ann, "delegate fixer write /")), 200),
        (bob, 404),
    ] {
        ok(&saver, "write /f.tmp anew");
        ok(&saver, "mv /f.tmp /f");
        assert_eq!(
            links
                .each_ref()
                .map(|link| node.http().without_key().get(link).status),
            [status; 2]
        );
    }
}
