//! Opens a gateway's ports, and loads its certificates. It refuses what would expose images to other machines.

use std::io;
use std::net::{IpAddr, TcpListener, ToSocketAddrs};
use std::path::Path;
use std::time::Duration;

use gateway::{Certificates, GatewaySettings, PlainHttp, S3Endpoint, S3Secret, ThumbnailDecoder};
use heliograph::Options;
use node::NodeConfig;

use crate::server::sizes::GatewaySizing;
use crate::terminal::exit::{Cause, Failure};

/// Ports that are tried if the user names none.
pub(crate) const PORTS: std::ops::RangeInclusive<u16> = 7480..=7499;
/// Given in place of an address, it turns a listener off.
pub(crate) const OFF: &str = "off";

/// The user's options for a gateway's ports.
#[derive(Default)]
pub struct ListenOptions<'a> {
    /// The address for HTTP; empty for one of `PORTS`.
    pub address: &'a str,
    pub certificate: Option<&'a Path>,
    pub private_key: Option<&'a Path>,
    /// The address for S3; empty for none.
    pub s3: &'a str,
    pub s3_secret: Option<&'a Path>,
    pub s3_domains: &'a [String],
    pub upload_idle: Duration,
    pub is_https_only: bool,
    pub is_insecure: bool,
    pub has_node: bool,
}

impl<'a> ListenOptions<'a> {
    pub(crate) fn from_config(config: &'a NodeConfig) -> ListenOptions<'a> {
        let named = |path: &'a Path| Some(path).filter(|path| !path.as_os_str().is_empty());
        ListenOptions {
            address: &config.http,
            certificate: named(&config.https_cert),
            private_key: named(&config.https_key),
            s3: &config.s3,
            s3_secret: named(&config.s3_secret),
            s3_domains: &config.s3_domains,
            upload_idle: Duration::from_secs(config.upload_idle_seconds),
            is_https_only: config.https_only,
            is_insecure: config.insecure,
            has_node: true,
        }
    }

    /// Reads the certificates and listens. There is no listener for HTTP if that is off, or all the usual ports are
    /// taken.
    pub(crate) fn open(
        &self,
        options: &Options,
        sizing: &GatewaySizing,
    ) -> Result<(Option<TcpListener>, GatewaySettings), Failure> {
        let mut settings = sizing.settings(options);
        settings.decoder = Some(decoder());
        settings.certificates = self.certificates(settings.certificates)?;
        settings.plain = match (self.is_https_only, self.is_insecure) {
            (true, _) => PlainHttp::Nobody,
            (false, true) => PlainHttp::Anybody,
            (false, false) => PlainHttp::Loopback,
        };
        let has_keys = options.key.is_some();
        // If a node's key file has no usable certificate, the node says why in a moment.
        let is_left_to_node = self.has_node && has_keys;
        let has_tls = !settings.certificates.is_empty() || is_left_to_node;
        if self.is_https_only && !has_tls {
            return Err(usage("--https-only needs a certificate: name one with --https-cert"));
        }
        let is_word = |word: &str| {
            !word.is_empty() && word.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte))
        };
        if let Some(domain) = self.s3_domains.iter().find(|domain| !domain.split('.').all(is_word)) {
            return Err(usage(format!("--s3-domains {domain:?}: give only a host name, such as s3.example.com")));
        }
        settings.s3_domains = self.s3_domains.to_vec();
        if !self.s3.is_empty() {
            let secret = if has_keys { Some(self.secret()?) } else { None };
            settings.s3 = Some(S3Endpoint {
                listener: self.listen(self.s3, "S3", has_keys, has_tls)?,
                secret,
                upload_idle: self.upload_idle,
            });
        }
        let listener = match self.address {
            OFF => None,
            "" => PORTS.clone().find_map(|port| TcpListener::bind(("127.0.0.1", port)).ok()),
            address => Some(self.listen(address, "HTTP", has_keys, has_tls)?),
        };
        Ok((listener, settings))
    }

    fn secret(&self) -> Result<S3Secret, Failure> {
        let missing = "in a cluster with keys, --s3 needs --s3-secret: the file s3.secret that `helio keys client NAME --s3` makes";
        let path = self.s3_secret.ok_or_else(|| usage(missing))?;
        S3Secret::load(path).map_err(|error| usage(format!("--s3-secret {}: {error}", path.display())))
    }

    fn listen(&self, address: &str, what: &str, has_keys: bool, has_tls: bool) -> Result<TcpListener, Failure> {
        let failed = |error| Failure::new(Cause::Port, format!("cannot listen at {address} for {what}: {error}"));
        let found: Vec<IpAddr> = address.to_socket_addrs().map_err(failed)?.map(|socket| socket.ip()).collect();
        let is_guarded = !self.is_insecure && !found.iter().all(IpAddr::is_loopback);
        if is_guarded && !has_keys {
            return Err(usage(format!(
                "without keys, whoever reaches {address} can read and delete all images, so {what} is served only on this machine. \
                 Use a key from `helio keys`, or add --insecure"
            )));
        }
        if is_guarded && !has_tls {
            return Err(usage(format!(
                "HTTP is not encrypted, and HTTPS at {address} needs a certificate: name your own or one from `helio keys gateway` \
                 with --https-cert, or add --insecure"
            )));
        }
        if self.has_node { listen_beside_node(address) } else { TcpListener::bind(address) }.map_err(failed)
    }

    fn certificates(&self, from_key: Certificates) -> Result<Certificates, Failure> {
        match (self.certificate, self.private_key) {
            (None, None) => Ok(from_key),
            (None, Some(_)) => {
                Err(usage("--https-key needs the certificate that it belongs to: name it with --https-cert"))
            }
            (Some(chain), private_key) => from_key.with_files(chain, private_key.unwrap_or(chain)).map_err(usage),
        }
    }
}

fn usage(text: impl std::fmt::Display) -> Failure {
    Failure::new(Cause::Usage, text)
}

/// How a gateway runs `helio thumbnail`.
fn decoder() -> ThumbnailDecoder {
    ThumbnailDecoder {
        // It is this program, even after an upgrade has replaced its file.
        program: "/proc/self/exe".into(),
        arguments: vec!["thumbnail".to_owned()],
        // What the allocator reserves in advance would escape the limit.
        environment: vec![("MIMALLOC_ARENA_RESERVE".to_owned(), "0".to_owned())],
    }
}

/// Listens at the first of the name's addresses that allows it, with the windows that the node's limit needs.
fn listen_beside_node(address: &str) -> io::Result<TcpListener> {
    let mut listener = Err(io::Error::other("the name has no address"));
    for socket in address.to_socket_addrs()? {
        listener = listener.or_else(|_| node::listen_for_senders(socket));
    }
    listener
}
