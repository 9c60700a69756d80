//! Tests the parsing of bucket URLs.

use nexus_kernel::{Kind, Result};

use super::Address;

/// Parses a bucket URL as a driver would whose only option is `path_style`.
fn read(address: &str) -> Result<(String, String, Option<bool>)> {
    let uri = address.parse().unwrap();
    let mut address = Address::new(&uri)?;
    let known = address.option("path_style")?;
    let read = (address.bucket.clone(), address.prefix.clone(), known);
    address.end()?;
    Ok(read)
}

#[test]
fn an_address_names_a_bucket_a_folder_and_options() {
    let read = read("s3://bucket/a%20folder/below/?path_style=true").unwrap();
    assert_eq!(read, ("bucket".into(), "a folder/below".into(), Some(true)));
}

#[test]
fn a_slip_in_an_address_is_named_and_a_password_is_not() {
    for (address, problem) in [
        ("s3:bucket", "s3://bucket/folder"),
        ("s3:///folder", "s3://bucket/folder"),
        ("s3://bucket?paht_style=true", "paht_style"),
        ("s3://bucket?path_style=perhaps", "path_style"),
        ("s3://bucket?path_style=true&path_style=false", "twice"),
        ("s3://id:hunter2@bucket", "environment"),
    ] {
        let refused = read(address).unwrap_err();
        assert_eq!(refused.kind(), Kind::InvalidArgument, "{address}");
        let told = refused.to_string();
        assert!(
            told.contains(problem) && !told.contains("hunter2"),
            "{told}"
        );
    }
}
