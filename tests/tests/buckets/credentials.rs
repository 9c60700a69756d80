//! Tests for the bucket credentials that a zone stores, and for the use of buckets by zones other
//! than the root zone.

use nexus_test_s3::{ACCESS_KEY, SECRET};
use nexus_tests::{Cli, Home, sh};

use super::{CREDENTIALS, Files, S3};
use crate::sharing::{ok, refused};

fn set(cli: &Cli, secret: &str) {
    let text = format!(
        "\u{feff}[default]\r\naws_access_key_id = {ACCESS_KEY}\r\nexport AWS_SECRET_ACCESS_KEY=\"{secret}\"\r\n"
    );
    cli.ok_with_input(["credentials", "set", "ours"], text.as_bytes());
}

/// A credential is never stored on disk in plain text, can be replaced while its store is attached,
/// and survives a rotation of the master key.
#[test]
fn credentials_are_sealed_and_their_key_is_rotated() {
    let (s3, home) = (S3::start(), Home::new());
    s3.store("m/a", "theirs");
    let (old, new) = ("o".repeat(32), "n".repeat(32));
    let node = home.start_with(&[("NEXUS_MASTER_KEY", "env:OLD"), ("OLD", &old)]);
    let (cli, mount) = (
        node.cli(),
        format!("mount-store {}&credentials=ours /m", s3.uri("m")),
    );
    refused(&cli, &mount, "no such credential");
    set(&cli, SECRET);
    ok(&cli, &mount);
    set(&cli, "wrong");
    refused(&cli, "cat /m/a", "credentials");
    set(&cli, SECRET);
    assert_eq!(ok(&cli, "cat /m/a"), "theirs");
    node.stop();
    sh(
        &home.data(),
        &format!("grep -rqa credentials=ours . && ! grep -rqa {SECRET} ."),
    );

    let file = home.folder().join("key");
    std::fs::write(&file, format!("{new}\n")).unwrap();
    let only_new = format!("file:{}", file.display());
    let node = home.start_with(&[("NEXUS_MASTER_KEY", &only_new)]);
    refused(&node.cli(), "cat /m/a", "lacks the master key");
    node.kill();
    home.start_with(&[("NEXUS_MASTER_KEY", &format!("command:echo {new} {old}"))])
        .kill();
    let node = home.start_with(&[("NEXUS_MASTER_KEY", &only_new)]);
    assert_eq!(ok(&node.cli(), "cat /m/a"), "theirs");
}

/// A zone has a folder of its own in the node's bucket, which goes with it. It mounts nothing with the node's
/// credentials.
#[test]
fn a_zone_keeps_to_its_own_in_a_bucket() {
    let (s3, home) = (S3::start(), Home::new());
    let (store, master) = (s3.uri("c"), format!("command:echo {}", "k".repeat(32)));
    let mountable = format!("s3://,file:,http://{}", s3.server.address);
    let own = [
        ("NEXUS_OBJECT_STORE", &*store),
        ("NEXUS_MASTER_KEY", &master),
        ("NEXUS_MOUNTABLE", &mountable),
    ];
    let node = home.start_with(&[&CREDENTIALS[..], &own].concat());
    Files::write_to(&node);
    let before = s3.keys();
    let acme = node.cli_with(&ok(&node.cli(), "zone create acme"));
    acme.ok_with_input(["write", "/large"], &[7; 20_000]);
    assert!(
        s3.keys()
            .iter()
            .any(|key| key.starts_with("c/zones/acme-") && key.contains("/packs/"))
    );
    set(&acme, SECRET);
    let folder = format!("file:{}?credentials=ours", home.folder().display());
    for address in [&store, &folder, &format!("{store}/other&credentials=ours")] {
        refused(
            &acme,
            &format!("mount-store {address} /m"),
            "a zone other than the root zone",
        );
    }
    ok(
        &acme,
        &format!("mount-store {}&credentials=ours /m", s3.uri("m")),
    );
    s3.store("m/a", "more than the quota");
    ok(&node.cli(), "zone set acme --bytes 1");
    ok(&acme, "mount-store sync /m");
    ok(&acme, "rm /m/a");
    ok(&node.cli(), "zone destroy acme --confirm acme");
    assert_eq!(s3.keys(), before);
}
