//! The ways in which a backlog enters a cluster.

#[path = "../../../compat/script/signature.rs"]
#[allow(clippy::unwrap_used, reason = "its own program has cargo's harness, where that is allowed")]
mod signature;

use std::fs;
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::TcpStream;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread;

use cluster::keyring::token_in;
use cluster::ledger::bytes_of;
use cluster::network::run;
use cluster::process::allow_files;
use cluster::timeout::{LONG_TIMEOUT, TIMEOUT};
use cluster::{NodeProcess, Problem, ensure, problem};
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, ClientConnection, RootCertStore, StreamOwned};

use super::backlog::IMAGE_BYTES;
use super::{HTTP_PORT, S3_PORT, Scene, pass};
use crate::nodes::{Nodes, Running, User};

pub const CAMERAS: usize = 12;
/// The inbox whose history is replayed.
pub const STOCK: &str = "stock";
const PYTHON_MODULE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../net/python");
const SPOOLER: &str = "
import glob, sys, heliograph
url, key, spool, card, sender, to = sys.argv[1:]
with heliograph.Heliograph(url, key_file=key, patience=600).sending(spool=spool) as stream:
    for file in glob.glob(card + '/*'):
        stream.send(file, sender=sender, to=to)
";

/// Numbers the uploads.
static UPLOADS: AtomicU64 = AtomicU64::new(0);
/// Counts those that got 503. Each situation has its own process.
pub static REFUSED: AtomicU64 = AtomicU64::new(0);

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Entrance {
    /// `helio send`.
    Send,
    /// `helio send --watch`.
    Watch,
    /// A connection for each image in flight.
    Http,
    /// The same, at the S3 endpoint.
    S3,
    /// The spool of the Python module.
    Spool,
    /// `helio replay`.
    Replay,
    /// Each camera is a cluster of one node.
    Link,
}

impl Entrance {
    /// The entrance of the modest load. Some choose themselves how many images are in flight.
    pub fn control(self) -> Entrance {
        if matches!(self, Entrance::Spool | Entrance::Replay | Entrance::Link) { Entrance::Send } else { self }
    }
}

/// The node to which a camera sends.
pub fn node_of(camera: usize) -> u64 {
    camera as u64 % 3 + 1
}

/// Cameras that send until this is dropped.
#[derive(Default)]
pub struct Crowd<'a> {
    pub commands: Vec<Running>,
    spoolers: Vec<NodeProcess>,
    plants: Vec<Nodes<'a>>,
    stop: Arc<AtomicBool>,
}

impl<'a> Crowd<'a> {
    /// Starts a camera for each of the receivers. Returns when each HTTP connection has made an upload: until then,
    /// the ports also carry the images that fill the gateways' queues.
    pub fn start(
        scene: &Scene<'a>,
        entrance: Entrance,
        card: &str,
        receivers: &[String],
        in_flight: usize,
    ) -> Result<Crowd<'a>, Problem> {
        let mut crowd = Crowd::default();
        let (connecting, all_connected) = mpsc::channel();
        for (camera, to) in receivers.iter().enumerate() {
            let node = node_of(camera);
            let user = scene.user_at(node);
            let name = format!("camera-{in_flight}-{camera}");
            let own = scene.nodes.path(&name);
            let common = ["--to", to, "--from", &name, "--timeout=never"];
            let start = |user: &User<'_>, words: &[&str]| user.start(&[words, &common].concat());
            let window = format!("--in-flight={in_flight}");
            match entrance {
                Entrance::Send => crowd.commands.push(start(&user, &["send", card, &window])?),
                Entrance::Watch => {
                    run("cp", &["-al", card, &own])?;
                    crowd.commands.push(start(&user, &["send", &own, "--watch", &window])?);
                }
                Entrance::Replay => {
                    let administrator = User { nodes: user.nodes, ..scene.nodes.administrator() };
                    crowd.commands.push(start(&administrator, &["replay", STOCK])?);
                }
                Entrance::Http | Entrance::S3 => {
                    let uploader = Arc::new(Uploader::new(scene, node, entrance == Entrance::S3, &name, to)?);
                    for _ in 0..in_flight {
                        let host = user.host.clone();
                        let uploader = uploader.clone();
                        let stop = crowd.stop.clone();
                        let connecting = Some(connecting.clone());
                        thread::spawn(move || host.enter().map(|()| uploader.run(&stop, connecting)));
                    }
                }
                Entrance::Spool => {
                    let url = format!("https://{}", scene.nodes.address(node, HTTP_PORT));
                    let mut command = user.host.command("python3");
                    command.args(["-B", "-c", SPOOLER, &url]).arg(&user.key).args([&own, card, &name, to]);
                    let log = format!("{own}.log");
                    let spooler = NodeProcess::start(command.env("PYTHONPATH", PYTHON_MODULE), log.as_ref());
                    crowd.spoolers.push(spooler.map_err(problem("cannot run python3"))?);
                }
                Entrance::Link => {
                    let hosts = vec![scene.site.host()?];
                    let mut plant = Nodes::prepare(user.context, &scene.site, name.clone().leak(), hosts)?;
                    plant.keep_data_in_memory()?;
                    plant.start_all()?;
                    plant.link_through(&scene.nodes, node)?;
                    let remote = format!("{to}@east");
                    plant.administrator().run(&["register", &remote])?;
                    crowd.commands.push(plant.administrator().start(&["send", card, "--to", &remote])?);
                    crowd.plants.push(plant);
                }
            }
        }
        drop(connecting);
        let is_connected = all_connected.recv_timeout(LONG_TIMEOUT) == Err(RecvTimeoutError::Disconnected);
        ensure(is_connected, || "some connections never get their turn".to_owned()).map(|()| crowd)
    }
}

impl Drop for Crowd<'_> {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Release);
    }
}

/// A camera that uploads over HTTPS. Like an SDK, it keeps its connections open, and waits a second after a failure.
struct Uploader {
    address: String,
    tls: Arc<ClientConfig>,
    /// The method, the path and the headers of the upload with this number.
    head: Box<dyn Fn(u64) -> (String, Vec<String>) + Send + Sync>,
}

impl Uploader {
    #[allow(deprecated, reason = "the provider that the product uses")]
    fn new(scene: &Scene<'_>, node: u64, is_s3: bool, name: &str, to: &str) -> Result<Uploader, Problem> {
        allow_files(8192).map_err(|limit| Problem(format!("only {limit} files may be open")))?;
        let key = &scene.user.key;
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(CertificateDer::pem_file_iter(key).map_err(problem("the key"))?.flatten());
        let builder = ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()));
        let builder = builder.with_safe_default_protocol_versions().map_err(problem("TLS"))?;
        let tls = Arc::new(builder.with_root_certificates(roots).with_no_client_auth());
        let address = scene.nodes.address(node, if is_s3 { S3_PORT } else { HTTP_PORT });
        let host = address.clone();
        if is_s3 {
            let credentials = fs::read_to_string(key.with_extension("s3")).map_err(problem("S3's credentials"))?;
            let prefix = format!("/{to}/{name}");
            let head = move |number| {
                let path = format!("{prefix}/{number}");
                (format!("PUT {path}"), signature::sign(&credentials, "PUT", &format!("{host}{path}"), &[]))
            };
            return Ok(Uploader { address, tls, head: Box::new(head) });
        }
        let line = format!("POST /v1/images?from={name}&to={to}");
        let fixed = format!("Host: {host}\r\nAuthorization: Bearer {}", token_in(key)?);
        let head = move |number| (line.clone(), vec![fixed.clone(), format!("Idempotency-Key: upload-{number}")]);
        Ok(Uploader { address, tls, head: Box::new(head) })
    }

    /// Drops `connecting` after its first upload.
    fn run(&self, stop: &AtomicBool, mut connecting: Option<Sender<()>>) {
        while !stop.load(Ordering::Acquire) && self.use_connection(stop, &mut connecting).is_err() {
            pass(1);
        }
    }

    fn use_connection(&self, stop: &AtomicBool, connecting: &mut Option<Sender<()>>) -> io::Result<()> {
        let socket = TcpStream::connect(&self.address)?;
        socket.set_nodelay(true)?;
        socket.set_read_timeout(Some(TIMEOUT))?;
        let server = ServerName::try_from("node.heliograph").expect("a valid name");
        let session = ClientConnection::new(self.tls.clone(), server).map_err(io::Error::other)?;
        let mut stream = BufReader::new(StreamOwned::new(session, socket));
        while !stop.load(Ordering::Acquire) {
            let number = UPLOADS.fetch_add(1, Ordering::Relaxed);
            let (line, headers) = (self.head)(number);
            let head = format!("{line} HTTP/1.1\r\n{}\r\nContent-Length: {IMAGE_BYTES}\r\n\r\n", headers.join("\r\n"));
            stream.get_mut().write_all(&[head.as_bytes(), &bytes_of(number, IMAGE_BYTES)].concat())?;
            *connecting = None;
            skip_answer(&mut stream)?;
        }
        Ok(())
    }
}

/// The cluster's own count shows what it has accepted.
fn skip_answer(stream: &mut impl BufRead) -> io::Result<()> {
    let mut length = 0;
    for line in stream.lines() {
        let line = line?;
        if line.is_empty() {
            return io::copy(&mut stream.take(length), &mut io::sink()).map(drop);
        }
        if line.starts_with("HTTP/1.1 503") {
            REFUSED.fetch_add(1, Ordering::Relaxed);
        }
        if let Some(value) = line.strip_prefix("content-length: ") {
            length = value.parse().map_err(io::Error::other)?;
        }
    }
    Err(io::ErrorKind::UnexpectedEof.into())
}
