//! Tests TLS on the loopback interface: the node's certificate, and how clients decide to trust it.
#![expect(clippy::unwrap_used, reason = "what fails here fails the test")]

use std::fs;
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Output};

use nexus_client::{Client, Kind, Options, Trust};
use nexus_tests::{Cli, Home, WAIT_MAX, python_with_client, run, sh};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, date_time_ymd,
};
use sha2::{Digest, Sha256};

const SELF_MADE: [(&str, &str); 1] = [("NEXUS_TLS_SELF_MADE", "true")];
const KNOWN: &str = ".config/nexus/known_nodes";
const HELLO: &[u8] = br#"{"jsonrpc":"2.0","id":1,"method":"initialize","params":{"protocolVersion":"2025-11-25","capabilities":{},"clientInfo":{"name":"t","version":"1"}}}"#;

fn errors(output: &Output) -> String {
    String::from_utf8_lossy(&output.stderr).into_owned()
}

/// Every protocol is served over TLS, and unencrypted requests are rejected.
#[tokio::test(flavor = "multi_thread", worker_threads = 1)]
async fn all_doors_speak_tls_and_nothing_else() {
    let home = Home::new();
    let node = home.start_with(&SELF_MADE);
    let cli = node.cli();
    cli.ok(["write", "/a.txt", "secret"]);
    assert!(cli.ok_with_input(["mcp"], HELLO).contains("serverInfo"));
    let http = "import sys, httpx, nexus_client as n; _, url, key = sys.argv\n\
        print(n.RemoteNexusFS(url, api_key=key).read('/a.txt').decode(), \
        httpx.get(url + '/api/v2/files/a.txt', headers={'Authorization': 'Bearer ' + key}).text)";
    let mut python = Command::new(python_with_client());
    python.env("SSL_CERT_FILE", home.data().join("tls/certificate.pem"));
    let said = run(python.args(["-c", http, node.url(), node.key()]));
    assert_eq!(said.trim(), "secret secret");
    let described = sh(&home.data(), "openssl x509 -text -in tls/certificate.pem");
    assert!(described.contains("NIST CURVE: P-256"), "{described}");

    let plain = Cli::new(&format!("http://{}", node.address()), node.key());
    assert!(plain.fails(["cat", "/a.txt"]).contains("use https://"));

    // The library cannot prompt a user, so it rejects an unknown certificate.
    let refused = Client::connect(node.url(), node.key()).await.unwrap_err();
    assert_eq!(refused.kind(), Kind::Unauthenticated);
    assert_eq!(refused.fact("fingerprint"), Some(&*node.fingerprint()));
    let pinned = Trust::Pinned(node.fingerprint().parse().unwrap());
    let client = Client::connect_trusting(node.url(), Options::default(), pinned);
    client.await.unwrap();

    // A connection that has not begun its handshake keeps neither others nor the end waiting.
    let _silent = std::net::TcpStream::connect(node.address()).unwrap();
    cli.ok(["health"]);
    let fingerprint = node.fingerprint();
    node.process().ask_to_end();
    let is_last = |said: &[String]| said.concat().find("stopped");
    node.process().wait_for_log("its end", WAIT_MAX, is_last);
    assert!(!node.process().log().contains("aborting"));
    assert!(node.wait_for_end().success());
    assert_eq!(home.start_with(&SELF_MADE).fingerprint(), fingerprint);
}

/// A node is known by the certificate it first showed, until another is named.
#[test]
fn a_changed_certificate_is_refused_until_it_is_named() {
    let home = Home::new();
    let node = home.start_with(&SELF_MADE);
    let (cli, own) = (node.cli(), node.fingerprint());
    let other = format!("sha256:{}", "ab".repeat(32));
    let said = cli.fails(["ls", "--fingerprint", &other]);
    assert!(
        said.contains("does not match the pinned fingerprint"),
        "{said}"
    );
    assert!(!cli.folder().join(KNOWN).exists());

    assert!(errors(&cli.run(["ls"])).contains(&own));
    assert_eq!(errors(&cli.run(["ls"])), "");
    let known = fs::read_to_string(cli.folder().join(KNOWN)).unwrap();
    assert_eq!(known, format!("{} {own}\n", node.address()));

    // As if it had had another one then, or one of an authority.
    for before in [&*other, "system"] {
        fs::write(cli.folder().join(KNOWN), known.replace(&own, before)).unwrap();
        for command in ["ls", "mcp"] {
            let said = cli.fails([command]);
            assert!(
                said.contains(&own) && said.contains("--fingerprint"),
                "{said}"
            );
        }
        cli.ok(["ls", "--fingerprint", &own]);
        assert!(cli.ok(["status"]).contains(&own));
    }
}

/// A certificate from files is believed for its authority and its name, and not pinned.
#[test]
fn an_authority_of_the_system_vouches_for_a_name() {
    let home = Home::new();
    let file = |name: &str| home.folder().join(name).display().to_string();
    issue(home.folder(), "localhost");
    let (certificate, key) = (file("node.pem"), file("node.key"));
    let node = home.start_with(&[
        ("NEXUS_TLS_CERTIFICATE", &certificate),
        ("NEXUS_TLS_KEY", &key),
    ]);
    let status = |host| {
        let cli = Cli::new(&node.url().replace("127.0.0.1", host), node.key());
        let mut command = cli.command(["status"]);
        command
            .env("SSL_CERT_FILE", file("authority.pem"))
            .output()
            .unwrap()
    };
    let named = status("localhost");
    assert_eq!(errors(&named), "");
    assert!(String::from_utf8_lossy(&named.stdout).contains("tls   system"));
    assert!(errors(&status("127.0.0.1")).contains("certificate is not valid"));

    fs::write(&key, KeyPair::generate().unwrap().serialize_pem()).unwrap();
    let other = Home::new();
    let wrong = other.launch(&[
        ("NEXUS_TLS_CERTIFICATE", &certificate),
        ("NEXUS_TLS_KEY", &key),
    ]);
    assert!(
        wrong
            .wait_for_last_words(WAIT_MAX)
            .contains("check that they match")
    );
    assert!(!other.data().exists());
}

/// The files are replaced as Kubernetes replaces those of a Secret.
#[test]
fn a_renewed_certificate_is_served_and_a_bad_one_is_reported() {
    let home = Home::new();
    let at = |name: &str| home.folder().join(name);
    let publish = |version: &str, last_year: i32, is_matching: bool| {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
        params.not_after = date_time_ymd(last_year, 1, 1);
        let (own, other) = (KeyPair::generate().unwrap(), KeyPair::generate().unwrap());
        let certificate = params.self_signed(&own).unwrap();
        let key = if is_matching { own } else { other };
        fs::create_dir(at(version)).unwrap();
        fs::write(at(version).join("crt"), certificate.pem()).unwrap();
        fs::write(at(version).join("key"), key.serialize_pem()).unwrap();
        symlink(version, at("next")).unwrap();
        fs::rename(at("next"), at("current")).unwrap();
        hex::encode(Sha256::digest(certificate.der()))
    };
    let expired = publish("expired", 2020, true);
    let node = home.start_with(&[
        ("NEXUS_TLS_CERTIFICATE", at("current/crt").to_str().unwrap()),
        ("NEXUS_TLS_KEY", at("current/key").to_str().unwrap()),
    ]);
    let logs = |text: &str| {
        let found = |said: &[String]| said.concat().find(text);
        node.process().wait_for_log(text, WAIT_MAX, found);
    };
    let doctor = |fingerprint: &str| {
        let said = node.cli().run(["doctor", "--fingerprint", fingerprint]);
        String::from_utf8(said.stdout).unwrap()
    };
    let metrics = || {
        let url = format!("{}/metrics", node.url());
        run(Command::new("curl").args(["-sSk", "--noproxy", "*", &url]))
    };
    logs("The TLS certificate has expired");
    assert!(doctor(&expired).contains("The TLS certificate has expired"));
    assert!(metrics().contains("\nnexus_tls_certificate_expiring 1"));
    assert!(metrics().contains("_expiry_timestamp_seconds 1577836800"));

    publish("mismatched", 3000, false);
    logs("keeps its previous TLS certificate");
    assert!(doctor(&expired).contains("check that they match"));

    let renewed = publish("renewed", 3000, true);
    logs(&renewed);
    let said = doctor(&renewed);
    assert!(
        said.contains(" found") && !said.contains("TLS certificate"),
        "{said}"
    );
    assert!(metrics().contains("\nnexus_tls_certificate_expiring 0"));

    publish("outdated", 2021, true);
    logs("is not valid yet");
    node.cli().ok(["ls", "--fingerprint", &renewed]);
}

pub(crate) fn issue(folder: &Path, name: &str) {
    let mut authority = CertificateParams::default();
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority
        .distinguished_name
        .push(DnType::CommonName, "authority of a test");
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
    let (own, key) = (
        CertificateParams::new([name.to_owned()]),
        KeyPair::generate().unwrap(),
    );
    let own = own.unwrap().signed_by(&key, &authority).unwrap();
    fs::write(folder.join("authority.pem"), authority.pem()).unwrap();
    fs::write(folder.join("node.pem"), own.pem()).unwrap();
    fs::write(folder.join("node.key"), key.serialize_pem()).unwrap();
}

/// Who expects TLS never goes on without it.
#[test]
fn a_node_without_tls_is_not_taken_for_one_with() {
    let home = Home::new();
    let node = home.start();
    let said = Cli::new(&format!("https://{}", node.address()), node.key()).fails(["ls"]);
    assert!(said.contains("start the node with --tls"), "{said}");
    let said = node.cli().fails(["ls", "--fingerprint", &"ab".repeat(32)]);
    assert!(said.contains("does not use TLS"), "{said}");
}

/// With TLS a public address takes no further decision.
#[test]
fn a_public_address_needs_tls_or_leave() {
    let public = ("listen", "0.0.0.0:2026");
    let refused = nexus_node::Config::with([public]).unwrap_err();
    assert!(refused.message().contains("--tls"));
    nexus_node::Config::with([public, ("tls.self_made", "true")]).unwrap();
    nexus_node::Config::with([public, ("tls.certificate", "alone.pem")]).unwrap_err();
}
