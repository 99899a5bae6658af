//! Nodes that serve HTTP themselves, and connections on which a test decides about every byte.

use std::fs;
use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::sync::Arc;

use cluster::address::free_ports;
use cluster::http::Answer;
use cluster::keyring::token_in;
use cluster::nodes::READY_TIMEOUT;
pub use cluster::wait::until;
use cluster::{Cluster, NodeProcess, Setup};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned, SupportedProtocolVersion};
use tempfile::TempDir;

use crate::setup::{HELIO, Ran, TIMEOUT, helio, shaped};

pub type Tls = StreamOwned<ClientConnection, TcpStream>;

/// A cluster with keys, the receiver `gallery`, and the client `camera`, whose key is `camera.pem`.
pub struct Fixture {
    pub cluster: Cluster,
    pub endpoints: Vec<SocketAddr>,
    keys: TempDir,
}

impl Fixture {
    /// `prepare` may change the keys, and returns further arguments for the nodes.
    pub fn start(nodes: u64, prepare: impl FnOnce(&Fixture) -> Vec<String>) -> Fixture {
        let keys = tempfile::tempdir().unwrap();
        let cluster = Cluster::prepare(Setup { nodes, keys: Some(keys.path().to_owned()), ..shaped() }).unwrap();
        let mut fixture = Fixture { cluster, endpoints: Vec::new(), keys };
        for _ in 0..nodes {
            fixture.endpoints.push(fixture.free_address());
        }
        fixture.keys(&["init", "--nodes", &nodes.to_string()]).ok();
        let more = prepare(&fixture);
        for number in 1..=nodes {
            fixture.start_node(number, &more);
        }
        fixture.cluster.wait_ready(READY_TIMEOUT).unwrap();
        fixture.helio(&["register", "gallery"]).ok();
        fixture
            .helio(&[
                "keys",
                "client",
                "camera",
                "--send-as",
                "*",
                "--receive",
                "*",
                "--out",
                &fixture.file("camera.pem"),
            ])
            .ok();
        fixture
    }

    pub fn start_node(&mut self, number: u64, more: &[String]) {
        let endpoint = self.endpoints[number as usize - 1].to_string();
        let arguments: Vec<&str> = ["--http", &endpoint].into_iter().chain(more.iter().map(String::as_str)).collect();
        self.cluster.start_node_with(number, &arguments).unwrap();
    }

    /// Runs `helio gateway` with the key of `camera`, and waits until it listens.
    pub fn gateway(&self, more: &[&str]) -> (NodeProcess, SocketAddr) {
        let address = self.free_address();
        let nodes = self.cluster.client_addresses().join(",");
        let mut command = cluster::command(HELIO);
        command.args(["gateway", "--nodes", &nodes, "--key", &self.file("camera.pem"), "--http", &address.to_string()]);
        let process = NodeProcess::start(command.args(more), &self.cluster.folder().join("gateway.log")).unwrap();
        until("the gateway listens", || TcpStream::connect(address).is_ok());
        (process, address)
    }

    /// A file in the folder of the keys.
    pub fn file(&self, name: &str) -> String {
        self.keys.path().join(name).to_str().unwrap().to_owned()
    }

    /// Runs `helio keys` in that folder.
    pub fn keys(&self, arguments: &[&str]) -> Ran {
        helio("", &[&["keys"], arguments, &["--dir", &self.file("")]].concat())
    }

    /// Runs `helio` as administrator.
    pub fn helio(&self, arguments: &[&str]) -> Ran {
        helio(&self.cluster.client_addresses().join(","), &[arguments, &["--key", &self.file("admin.pem")]].concat())
    }

    /// The line of a request that carries the token of `camera`.
    pub fn bearer(&self) -> String {
        format!("Authorization: Bearer {}\r\n", token_in(self.file("camera.pem")).unwrap())
    }

    /// The head of a request that sends `length` bytes to `gallery`.
    pub fn post(&self, host: &str, length: usize, more: &str) -> String {
        let line = "POST /v1/images?from=camera&to=gallery HTTP/1.1";
        format!("{line}\r\nHost: {host}\r\n{}{more}Content-Length: {length}\r\n\r\n", self.bearer())
    }

    fn free_address(&self) -> SocketAddr {
        let parse = |address: &String| address.parse::<SocketAddr>().unwrap();
        let of_nodes = self.cluster.numbers().into_iter().map(|number| self.cluster.address(number));
        let mut taken: Vec<SocketAddr> = of_nodes.flat_map(|both| [parse(&both.client), parse(&both.peer)]).collect();
        taken.extend(&self.endpoints);
        let ip = taken[0].ip();
        let free = free_ports(ip, taken.len() + 1).unwrap().into_iter().map(|port| SocketAddr::new(ip, port));
        free.into_iter().find(|address| !taken.contains(address)).unwrap()
    }
}

pub fn connect(address: SocketAddr) -> TcpStream {
    let stream = TcpStream::connect(address).unwrap();
    stream.set_read_timeout(Some(TIMEOUT)).unwrap();
    stream.set_write_timeout(Some(TIMEOUT)).unwrap();
    stream
}

/// Connects as a client does that dials `host`, and trusts the certificates in the file `trusted`.
pub fn connect_tls(address: SocketAddr, host: &str, trusted: &str) -> std::io::Result<Tls> {
    connect_version(address, host, trusted, &rustls::version::TLS13)
}

#[allow(deprecated, reason = "the provider that the product uses")]
pub fn connect_version(
    address: SocketAddr,
    host: &str,
    trusted: &str,
    version: &'static SupportedProtocolVersion,
) -> std::io::Result<Tls> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(CertificateDer::pem_file_iter(Path::new(trusted)).unwrap().flatten());
    let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
    let config =
        builder.with_protocol_versions(&[version]).unwrap().with_root_certificates(roots).with_no_client_auth();
    let mut client = ClientConnection::new(Arc::new(config), ServerName::try_from(host.to_owned()).unwrap()).unwrap();
    let mut stream = connect(address);
    while client.is_handshaking() {
        client.complete_io(&mut stream)?;
    }
    Ok(StreamOwned::new(client, stream))
}

/// Writes a request as it is, and reads the answer.
pub fn exchange(stream: &mut (impl Read + Write), request: impl AsRef<[u8]>) -> Answer {
    stream.write_all(request.as_ref()).unwrap();
    answer(stream)
}

/// Reads an answer, with its body if it announces a length.
pub fn answer(stream: &mut impl Read) -> Answer {
    let mut answer = head(stream);
    let length = answer.head.lines().find_map(|line| line.strip_prefix("content-length: "));
    answer.body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
    stream.read_exact(&mut answer.body).unwrap();
    answer
}

/// Reads an answer up to its body.
pub fn head(stream: &mut impl Read) -> Answer {
    let mut head = String::new();
    let mut byte = [0];
    while !head.ends_with("\r\n\r\n") {
        stream.read_exact(&mut byte).unwrap_or_else(|error| panic!("{error} after {head:?}"));
        head.push(char::from(byte[0]));
    }
    Answer { status: head[9..12].parse().unwrap(), head, body: Vec::new() }
}

/// Waits until the other end has closed. Returns how many bytes came before that.
pub fn bytes_until_closed(stream: &mut impl Read) -> usize {
    let mut bytes = Vec::new();
    let outcome = stream.read_to_end(&mut bytes).map_err(|error| error.kind());
    assert_ne!(outcome, Err(std::io::ErrorKind::WouldBlock), "the connection is still open");
    bytes.len()
}

/// Whether the server still has its end of this connection.
pub fn is_held(stream: &TcpStream) -> bool {
    let ports = [stream.peer_addr(), stream.local_addr()].map(|address| address.map(|address| address.port()));
    let [Ok(server), Ok(client)] = ports else { return false };
    // Each line has a number, two addresses, six more fields, and the inode, which is 0 once the socket is closed.
    fs::read_to_string("/proc/net/tcp").unwrap().lines().any(|line| {
        let fields: Vec<&str> = line.split_whitespace().collect();
        fields[1].ends_with(&format!(":{server:04X}"))
            && fields[2].ends_with(&format!(":{client:04X}"))
            && fields[9] != "0"
    })
}
