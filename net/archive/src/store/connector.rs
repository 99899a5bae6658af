//! The HTTP client of a bucket. The library's own follows redirects, which turn an upload into a read of some page. It
//! also lets the kernel end an upload after 30 s in which a slow proxy's window stays closed.

use std::time::Duration;

use object_store::aws::{AmazonS3Builder, AmazonS3ConfigKey};
use object_store::client::{HttpClient, HttpConnector};
use object_store::{ClientConfigKey as Key, ClientOptions};
use reqwest::redirect::Policy;
use reqwest::{Certificate, ClientBuilder, NoProxy, Proxy};

use super::response_validator::ResponseValidator;
use super::settings::is_on;

const USER_AGENT: &str = concat!("heliograph/", env!("CARGO_PKG_VERSION"));
/// The most that Linux takes. The probes keep a firewall's state alive, but `UploadLimiter` decides when to give up.
const KEEPALIVE_PROBES: u32 = 127;

/// Clones share their connections.
#[derive(Clone, Debug)]
pub struct BucketConnector(HttpClient);

impl BucketConnector {
    /// Uses only the TLS and proxy options of `settings`. Without `read_timeout`, nothing ends a request once it is
    /// connected.
    pub fn new(
        settings: &AmazonS3Builder,
        connect_timeout: Duration,
        read_timeout: Option<Duration>,
    ) -> reqwest::Result<BucketConnector> {
        let value = |key| settings.get_config_value(&AmazonS3ConfigKey::Client(key));
        let is_on = |key| is_on(settings, AmazonS3ConfigKey::Client(key));
        let mut builder = ClientBuilder::new()
            .redirect(Policy::none())
            .connect_timeout(connect_timeout)
            .tcp_user_timeout(None)
            .tcp_keepalive_retries(KEEPALIVE_PROBES)
            .http1_only()
            .https_only(!is_on(Key::AllowHttp))
            .danger_accept_invalid_certs(is_on(Key::AllowInvalidCertificates))
            .user_agent(value(Key::UserAgent).as_deref().unwrap_or(USER_AGENT));
        if let Some(url) = value(Key::ProxyUrl) {
            let excluded = value(Key::ProxyExcludes).and_then(|hosts| NoProxy::from_string(&hosts));
            builder = builder.proxy(Proxy::all(url)?.no_proxy(excluded));
            if let Some(authority) = value(Key::ProxyCaCertificate) {
                builder = builder.tls_certs_merge([Certificate::from_pem(authority.as_bytes())?]);
            }
        }
        if is_on(Key::NoSystemCertificates) {
            builder = builder.tls_certs_only([]);
        }
        if let Some(read_timeout) = read_timeout {
            builder = builder.read_timeout(read_timeout);
        }
        Ok(BucketConnector(HttpClient::new(ResponseValidator(HttpClient::new(builder.build()?)))))
    }
}

impl HttpConnector for BucketConnector {
    fn connect(&self, _: &ClientOptions) -> object_store::Result<HttpClient> {
        Ok(self.0.clone())
    }
}
