//! Tests the rules that decide which hosts are allowed. These tests resolve no names and open no
//! connections.

use nexus_kernel::Kind;
use url::Url;

use super::*;

const GLOBAL: &str = "1.1.1.1 100.128.0.1 172.32.0.1 223.255.255.255 2606:4700::1 \
    ::ffff:1.1.1.1 64:ff9b::1.1.1.1 2002:101:101::";
const INTERNAL: &str = "0.0.0.0 0.1.2.3 10.1.2.3 100.64.0.1 127.0.0.2 169.254.1.1 172.31.255.255 \
    192.0.0.192 192.0.2.1 192.168.1.1 198.19.0.1 198.51.100.1 203.0.113.1 224.0.0.1 255.255.255.255 \
    :: ::1 ::10.0.0.1 ::ffff:127.0.0.1 ::ffff:0:10.0.0.1 64:ff9b::10.0.0.1 64:ff9b:1::1 2002:7f00:1:: \
    2001::1 2001:db8::1 3fff::1 fc00::1 fe80::1 fec0::1 ff02::1";
const METADATA: &str = "169.254.169.254 169.254.170.2 100.100.100.200 168.63.129.16 fd00:ec2::254 \
    ::ffff:169.254.169.254 64:ff9b::168.63.129.16 2002:a9fe:a9fe::";

fn addresses(list: &str) -> Vec<IpAddr> {
    let each = list.split_whitespace();
    each.map(|one| one.parse().unwrap()).collect()
}

fn may_allow(list: &str, url: &str) -> bool {
    let (hosts, url): (AllowedHosts, _) = (list.parse().unwrap(), Url::parse(url).unwrap());
    let allowed = hosts.at_port(url.port_or_known_default().unwrap());
    allowed.may_allow(&url.host().unwrap())
}

fn reached(list: &str, name: &str, at: &[IpAddr]) -> Vec<IpAddr> {
    let hosts: AllowedHosts = list.parse().unwrap();
    hosts.at_port(80).among(Some(name), at)
}

#[test]
fn addresses_have_their_class_in_every_form() {
    for (list, expected) in [
        (GLOBAL, Class::Global),
        (INTERNAL, Class::Internal),
        (METADATA, Class::Metadata),
    ] {
        for address in addresses(list) {
            assert_eq!(class(address), expected, "{address}");
        }
    }
}

#[test]
fn public_and_wildcards_reach_a_name_only_if_all_its_addresses_are_global() {
    let global = addresses(GLOBAL);
    for list in ["public", "*.example.com"] {
        assert_eq!(reached(list, "a.example.com", &global), global);
        for other in addresses(&format!("{INTERNAL} {METADATA}")) {
            let reached = reached(list, "a.example.com", &[global[0], other]);
            assert!(reached.is_empty(), "{list} {other}");
        }
    }
}

#[test]
fn what_is_listed_exactly_may_be_internal() {
    let internal = addresses(INTERNAL);
    assert_eq!(reached("db", "db", &internal), internal);
    assert!(reached("db", "other", &internal).is_empty());
    let in_net = reached("10.0.0.0/8", "db", &internal);
    assert_eq!(in_net, addresses("10.1.2.3"));
}

#[test]
fn metadata_is_reached_only_by_its_very_address() {
    let wide = "public, db, 0.0.0.0/0, ::/0, 169.254.0.0/16";
    assert!(reached(wide, "db", &addresses(METADATA)).is_empty());
    for address in addresses(METADATA) {
        assert_eq!(reached(&address.to_string(), "db", &[address]), [address]);
    }
}

#[test]
fn an_address_is_the_same_in_every_spelling() {
    let spellings = "127.0.0.1 127.1 2130706433 0x7f000001 0177.0.0.1 127.0.0.1. %31%32%37.0.0.1 \
        １２７。０。０。１ [::ffff:127.0.0.1] [::ffff:7f00:1]";
    for host in spellings.split_whitespace() {
        let url = format!("http://{host}/");
        assert!(!may_allow("public", &url), "{host}");
        assert!(may_allow("127.0.0.1", &url), "{host}");
    }
}

#[test]
fn names_and_ports_are_matched_whole() {
    for (list, url, expected) in [
        ("", "http://example.com", false),
        (" none ", "http://example.com", false),
        ("Example.com", "https://EXAMPLE.com.:8443", true),
        ("example.com", "http://a.example.com", false),
        ("*.example.com", "http://a.b.example.com", true),
        ("*.example.com", "http://example.com", false),
        ("*.example.com", "http://anexample.com", false),
        ("*.example.com:443", "https://a.example.com", true),
        ("*.example.com:443", "http://a.example.com", false),
        ("bücher.example", "http://xn--bcher-kva.example", true),
        ("a, localhost:9000,", "http://localhost:9000", true),
        ("localhost:9000", "http://localhost:9001", false),
        ("[::1]:80", "http://[::1]", true),
        ("[::1]:80", "https://[::1]", false),
        ("[::1]", "https://[::1]", true),
    ] {
        assert_eq!(may_allow(list, url), expected, "{list} {url}");
    }
}

#[test]
fn a_wrong_entry_is_refused_and_named() {
    let wrong = "* *. a.*.com .example.com *.10.0.0.1 10.0.0.0/33 a:b a:65536 a: a/b http://a [::1 \
        none public:443";
    for entry in wrong.split_whitespace() {
        let list = format!("public,{entry}");
        let error = list.parse::<AllowedHosts>().expect_err(entry);
        assert_eq!(error.kind(), Kind::InvalidArgument);
        assert_eq!(error.fact("entry"), Some(entry));
    }
}
