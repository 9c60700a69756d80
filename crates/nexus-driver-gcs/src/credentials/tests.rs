use nexus_kernel::Kind;
use serde_json::json;
use tempfile::TempDir;

use super::*;

fn no_variable(_: &str) -> Option<OsString> {
    None
}

fn file(folder: &TempDir, content: &str) -> GcsCredentials {
    let path = folder.path().join("credentials.json");
    std::fs::write(&path, content).unwrap();
    GcsCredentials::File(path)
}

fn refusal(credentials: &GcsCredentials) -> Error {
    find(credentials, no_variable).expect_err("they are refused")
}

/// Without a credentials file, the driver requests no credentials from anywhere, including the
/// metadata server.
#[test]
fn without_a_file_there_are_no_credentials() {
    let empty = TempDir::new().unwrap();
    let home = |name: &str| (name == "HOME").then(|| empty.path().into());
    for error in [
        find(&GcsCredentials::Usual, no_variable).unwrap_err(),
        find(&GcsCredentials::Usual, home).unwrap_err(),
    ] {
        assert_eq!(error.kind(), Kind::Unauthenticated);
        assert!(
            error.message().contains("GOOGLE_APPLICATION_CREDENTIALS"),
            "{error}"
        );
    }
}

/// The default credentials are found where Google's own tools look. The environment variable takes
/// precedence.
#[test]
fn the_usual_file_is_where_google_has_it() {
    let home = TempDir::new().unwrap();
    let folder = home.path().join(".config/gcloud");
    std::fs::create_dir_all(&folder).unwrap();
    let by_gcloud = folder.join("application_default_credentials.json");
    std::fs::write(&by_gcloud, "{}").unwrap();
    let only_home = |name: &str| (name == "HOME").then(|| home.path().into());
    assert_eq!(usual_file(only_home).unwrap(), by_gcloud);
    let both = |name: &str| match name {
        "GOOGLE_APPLICATION_CREDENTIALS" => Some("/elsewhere".into()),
        name => only_home(name),
    };
    assert_eq!(usual_file(both).unwrap(), Path::new("/elsewhere"));
}

/// A file that sends its reader to a server of the machine for a token is refused.
#[test]
fn a_file_that_leads_to_a_metadata_server_is_refused() {
    let folder = TempDir::new().unwrap();
    let sources = [
        json!({ "url": "http://127.0.0.1:1/token" }),
        json!({ "environment_id": "aws1", "file": "/token" }),
    ];
    for source in sources {
        let workload = json!({ "type": "external_account", "credential_source": source });
        let error = refusal(&file(&folder, &workload.to_string()));
        assert!(error.message().contains("fetches its token"), "{error}");
        let behind =
            json!({ "type": "impersonated_service_account", "source_credentials": workload });
        let error = refusal(&file(&folder, &behind.to_string()));
        assert!(error.message().contains("fetches its token"), "{error}");
    }
}

/// A file that can't be used is named, and nothing of it is quoted.
#[test]
fn an_unusable_file_is_named_and_not_quoted() {
    let folder = TempDir::new().unwrap();
    let contents = [
        "s3cret",
        r#"{"type": "s3cret"}"#,
        r#"{"type": "service_account", "private_key": "s3cret"}"#,
        r#"{"type": "authorized_user", "refresh_token": "s3cret"}"#,
    ];
    for content in contents {
        let error = refusal(&file(&folder, content));
        assert_eq!(error.kind(), Kind::Unauthenticated);
        assert!(error.fact("file").is_some());
        assert!(!format!("{error:?}").contains("s3cret"), "{error:?}");
    }
    let error = refusal(&GcsCredentials::File("/nowhere".into()));
    assert_eq!(error.fact("file"), Some("/nowhere"));
}
