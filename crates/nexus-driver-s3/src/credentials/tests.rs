use std::sync::Arc;

use aws_runtime::env_config::file::{EnvConfigFileKind, EnvConfigFiles};
use aws_sdk_s3::error::DisplayErrorContext;
use aws_smithy_runtime_api::client::http::{
    HttpConnector, HttpConnectorFuture, SharedHttpConnector, http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use aws_smithy_runtime_api::client::result::ConnectorError;
use parking_lot::Mutex;

use super::*;

/// An HTTP connector that records each requested URL and never opens a connection.
#[derive(Clone, Debug, Default)]
struct NoNetwork(Arc<Mutex<Vec<String>>>);

impl HttpConnector for NoNetwork {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        self.0.lock().push(request.uri().to_owned());
        let refused = ConnectorError::user("there is no network".into());
        HttpConnectorFuture::ready(Err(refused))
    }
}

/// The driver requests credentials from a metadata service only if its configuration allows that,
/// even when a profile specifies one.
#[tokio::test]
async fn a_profile_does_not_reach_a_metadata_service() {
    for source in ["Ec2InstanceMetadata", "EcsContainer"] {
        let network = NoNetwork::default();
        let connector = SharedHttpConnector::new(network.clone());
        let http = http_client_fn(move |_, _| connector.clone());
        let from = ProviderConfig::without_region().with_http_client(http);
        let file =
            format!("[default]\nrole_arn = arn:aws:iam::1:role/r\ncredential_source = {source}\n");
        let files = EnvConfigFiles::builder().with_contents(EnvConfigFileKind::Config, file);
        let profile = profile(&from, false)
            .profile_files(files.build())
            .profile_name("default")
            .build();
        let refused = profile.provide_credentials().await.unwrap_err();
        let refused = DisplayErrorContext(&refused).to_string();
        assert!(refused.contains("enable `metadata_service`"), "{refused}");
        assert_eq!(*network.0.lock(), [] as [String; 0]);
    }
}
