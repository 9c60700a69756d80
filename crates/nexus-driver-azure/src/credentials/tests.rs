use super::*;

fn found(variables: &[(&str, &str)]) -> String {
    let config = AzureConfig::new("account", "container");
    let variable = |name: &str| {
        let found = variables.iter().find(|(known, _)| *known == name);
        found.map(|(_, value)| (*value).to_owned())
    };
    match AuthMethod::find(&config, variable).unwrap() {
        AuthMethod::Token(token) => format!("{token:?}"),
        _ => panic!("the usual credentials give a token"),
    }
}

/// The default credentials are a service principal or the Azure CLI login, never a managed
/// identity.
#[test]
fn the_usual_credentials_ask_no_metadata_server() {
    assert!(found(&[]).contains("AzureCliCredential"));
    let principal = found(&[
        ("AZURE_TENANT_ID", "a-tenant"),
        ("AZURE_CLIENT_ID", "a-client"),
        ("AZURE_CLIENT_SECRET", "s3cret"),
    ]);
    assert!(principal.contains("ClientSecretCredential"), "{principal}");
    assert!(!principal.contains("s3cret"), "{principal}");
}
