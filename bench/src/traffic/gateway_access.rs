//! Sends and receives the images of a stream through HTTP or S3.

use std::io::{self, ErrorKind};
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use clap::ValueEnum;
use heliograph::connecting::credentials::Credentials;
use rustls::ClientConfig;

use super::gateway_connection::GatewayConnection;
use super::http_inbox;
use super::s3_requests::{S3Request, S3Signer};
use crate::failure::{BenchError, failed};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Protocol {
    /// That of the Rust client and the command line
    Native,
    /// One request for each image, on a connection for each image in flight
    Http,
    /// The same with PutObject. Receivers list, get and delete the objects of a pool
    S3,
}

#[derive(Clone, Copy, Debug)]
pub struct Endpoint {
    pub address: SocketAddr,
    pub has_tls: bool,
}

/// The gateways of a cluster, and how to authenticate there.
pub struct GatewayAccess {
    endpoints: Vec<Endpoint>,
    /// Set if the cluster has keys.
    tls: Option<Arc<ClientConfig>>,
    api: GatewayApi,
}

enum GatewayApi {
    Http { token: Option<String> },
    S3(S3Signer),
}

impl Endpoint {
    /// Parses `https://HOST:PORT` or `http://HOST:PORT`, and looks the host up.
    pub fn from_url(url: &str) -> Result<Endpoint, BenchError> {
        let wrong = |why: String| format!("--endpoints {url}: {why}; write it as https://10.0.0.1:7480");
        let (has_tls, host) = match url.trim_end_matches('/').split_once("://") {
            Some(("https", host)) => (true, host),
            Some(("http", host)) => (false, host),
            _ => return Err(wrong("it is no URL".to_owned()).into()),
        };
        let mut addresses = host.to_socket_addrs().map_err(|error| wrong(error.to_string()))?;
        Ok(Endpoint { address: addresses.next().ok_or_else(|| wrong("it has no address".to_owned()))?, has_tls })
    }
}

impl GatewayAccess {
    /// `key` is a client's key file, if the cluster has keys. `None` for the native protocol.
    pub fn new(
        protocol: Protocol,
        endpoints: Vec<Endpoint>,
        key: Option<&Path>,
    ) -> Result<Option<GatewayAccess>, BenchError> {
        if protocol == Protocol::Native {
            return Ok(None);
        }
        let credentials = key.map(Credentials::load).transpose().map_err(failed("HELIO_KEY"))?;
        for Endpoint { address, has_tls } in &endpoints {
            if *has_tls && key.is_none() {
                return Err("https needs the cluster's authority: name a client's key in HELIO_KEY".into());
            }
            if !has_tls && key.is_some() && !address.ip().is_loopback() {
                return Err(format!("http://{address} would expose the key: use https").into());
            }
        }
        if credentials.as_ref().is_some_and(|key| key.token().is_empty()) {
            return Err("HTTP and S3 need a client's key in HELIO_KEY. Make one with: helio keys client bench \
                --send-as 'bench*' --receive 'bench-*' --s3"
                .into());
        }
        let api = match (protocol, key) {
            (Protocol::S3, Some(key)) => GatewayApi::S3(S3Signer::from_file(&key.with_extension("s3"))?),
            (Protocol::S3, None) => GatewayApi::S3(S3Signer::from_name("bench")),
            _ => GatewayApi::Http { token: credentials.as_ref().map(|key| hex::encode(key.token())) },
        };
        let tls = credentials.map(|key| key.client_config()).transpose().map_err(failed("HELIO_KEY"))?;
        Ok(Some(GatewayAccess { endpoints, tls, api }))
    }

    /// Opens a connection, and finishes its handshake. Clients with consecutive numbers get different endpoints.
    pub fn connect(&self, client: usize) -> Result<GatewayConnection, BenchError> {
        let Endpoint { address, has_tls } = self.endpoints[client % self.endpoints.len()];
        let token = match &self.api {
            GatewayApi::Http { token } => token.as_deref(),
            GatewayApi::S3(_) => None,
        };
        let opened = match &self.tls {
            Some(tls) if has_tls => GatewayConnection::open_tls(address, token, tls.clone()),
            _ => GatewayConnection::open(address, token),
        };
        let ready = opened.and_then(|mut connection| {
            connection.request("GET /livez", b"")?;
            Ok(connection)
        });
        ready.map_err(|error| {
            let why = if is_hang_up(&error) { "it closed the connection".to_owned() } else { error.to_string() };
            let scheme = if has_tls { "https" } else { "http" };
            let port = self.right_port();
            format!("the endpoint {address}: {why}. Check that it serves {scheme}, and is {port}, not the client port")
                .into()
        })
    }

    fn right_port(&self) -> &'static str {
        match self.api {
            GatewayApi::Http { .. } => "the port that the nodes open with --http",
            GatewayApi::S3(_) => "the port that the nodes open with --s3",
        }
    }

    /// Names the likely cause of a refusal in the other API's format. Only S3 answers in XML.
    fn explain(&self, address: SocketAddr, error: BenchError) -> BenchError {
        let BenchError::Http { status_line, body, .. } = &error else { return error };
        let is_refusal = status_line.split(' ').nth(1).is_some_and(|code| code.starts_with('4')) && !body.is_empty();
        let other = match self.api {
            GatewayApi::Http { .. } if is_refusal && body.starts_with("<?xml") => "S3",
            GatewayApi::S3(_) if is_refusal && !body.starts_with('<') => "HTTP",
            _ => return error,
        };
        let port = self.right_port();
        format!("{address} answers {status_line}, and seems to be the port for {other}: give --endpoints {port}").into()
    }

    /// Returns when the image is accepted. With S3, the credentials name the sender instead of `from`.
    pub fn send(
        &self,
        connection: &mut GatewayConnection,
        from: &str,
        to: &str,
        name: &str,
        body: &[u8],
    ) -> Result<(), BenchError> {
        let sent = match &self.api {
            GatewayApi::Http { .. } => {
                connection.request(&format!("POST /v1/images?from={from}&to={to}&name={name}"), body).map(drop)
            }
            GatewayApi::S3(signer) => {
                let path = &format!("/{to}/{name}");
                signer.request(connection, &S3Request { method: "PUT", path, body, ..S3Request::default() })
            }
        };
        sent.map_err(|error| self.explain(connection.address(), error))
    }

    /// Takes one page of an inbox, and returns how many images that had. `on_image` gets each one's name, its bytes,
    /// and how long the download took. An image for which it fails stays in the inbox.
    pub fn take_page(
        &self,
        connections: &mut [GatewayConnection],
        inbox: &str,
        on_image: impl Fn(&str, &[u8], Duration) -> Result<(), BenchError> + Sync,
    ) -> Result<usize, BenchError> {
        let taken = match &self.api {
            GatewayApi::Http { .. } => http_inbox::take_page(connections, inbox, |image, bytes, took| {
                on_image(image["name"].as_str().unwrap_or_default(), bytes, took)
            }),
            GatewayApi::S3(signer) => {
                signer.take_page(connections, inbox, |key, answer, took| on_image(key, answer.body(), took))
            }
        };
        taken.map_err(|error| self.explain(connections[0].address(), error))
    }
}

/// Whether the other end has closed the connection instead of answering, as a port of another protocol does.
fn is_hang_up(error: &BenchError) -> bool {
    match error {
        BenchError::Http { status_line, .. } => !status_line.starts_with("HTTP/"),
        BenchError::Step { cause, .. } => cause.downcast_ref::<io::Error>().is_some_and(|error| {
            matches!(error.kind(), ErrorKind::UnexpectedEof | ErrorKind::ConnectionReset | ErrorKind::BrokenPipe)
        }),
        _ => false,
    }
}
