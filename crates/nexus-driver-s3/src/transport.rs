//! The HTTP client that the AWS SDK is given, both for the bucket and for credentials.

use aws_smithy_http_client::proxy::ProxyConfig;
use aws_smithy_http_client::tls::{Provider, rustls_provider::CryptoMode};
use aws_smithy_http_client::{Builder, Connector};
use aws_smithy_runtime_api::client::http::{
    HttpClient, HttpConnector, HttpConnectorFuture, SharedHttpClient, SharedHttpConnector,
    http_client_fn,
};
use aws_smithy_runtime_api::client::orchestrator::HttpRequest;
use nexus_outbound::Policy;

use crate::config::S3Config;

/// Creates the HTTP client. Certificates are loaded only if TLS may be needed, either for the
/// endpoint or for discovering credentials.
pub(crate) fn http_client(config: &S3Config) -> SharedHttpClient {
    let endpoint = config.endpoint.as_ref();
    let is_plain = config.keys.is_some() && endpoint.is_some_and(|url| url.0.starts_with("http:"));
    let [direct, proxied] = [ProxyConfig::disabled(), ProxyConfig::from_env()].map(|proxy| {
        Builder::new().build_with_connector_fn(move |settings, _| {
            let mut connector = Connector::builder().proxy_config(proxy.clone());
            connector.set_connector_settings(settings.cloned());
            let tls = Provider::Rustls(CryptoMode::Ring);
            match is_plain {
                true => connector.build_http(),
                false => connector.tls_provider(tls).build(),
            }
        })
    });
    http_client_fn(move |settings, components| {
        SharedHttpConnector::new(ByPolicy {
            direct: direct.http_connector(settings, components),
            proxied: proxied.http_connector(settings, components),
        })
    })
}

/// Chooses a connector for each request. The SDK would also proxy loopback and metadata addresses.
#[derive(Debug)]
struct ByPolicy {
    direct: SharedHttpConnector,
    proxied: SharedHttpConnector,
}

impl HttpConnector for ByPolicy {
    fn call(&self, request: HttpRequest) -> HttpConnectorFuture {
        match request.uri().parse().map(|url| Policy::for_service(&url)) {
            Ok(Policy::Direct) => self.direct.call(request),
            _ => self.proxied.call(request),
        }
    }
}
