//! What the parts share: a cluster with keys, clients' keys, and commands.

use std::fs;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::path::{Path, PathBuf};
use std::process::Command;
use std::sync::Arc;
use std::time::SystemTime;

pub use cluster::ensure;
use cluster::keyring::token_in;
pub use cluster::wait::{TIMEOUT, eventually};
use cluster::{Cluster, NodeProcess, Problem, Setup, problem, run};
use gateway::GatewayConfig;
use heliograph::{Client, ClientError, Credentials, KeySource, Options, Routing, status_of};
use jiff::{SignedDuration, Timestamp};
use proto::ids::ClusterId;
use proto::refusal::Refusal;
use proto::tls::{HandshakeState, TlsConnection};
use rcgen::{CertificateParams, Issuer, KeyPair};
use serde_json::json;
use tempfile::TempDir;

/// The executable under test.
pub const HELIO: &str = env!("CARGO_BIN_EXE_helio");

/// A cluster whose nodes have keys.
pub struct Fixture {
    pub cluster: Cluster,
    keys: TempDir,
}

impl Fixture {
    /// Three nodes, ready.
    pub fn make(settings: &[&str]) -> Result<Fixture, Problem> {
        let mut setup = Setup::shaped(HELIO);
        setup.settings.extend(settings.iter().map(|line| (*line).to_owned()));
        Fixture::with_cluster(setup, Cluster::start)
    }

    /// Three nodes that do not run yet.
    pub fn prepare(setup: Setup) -> Result<Fixture, Problem> {
        Fixture::with_cluster(setup, Cluster::prepare)
    }

    fn with_cluster(setup: Setup, make: fn(Setup) -> Result<Cluster, Problem>) -> Result<Fixture, Problem> {
        let keys = folder()?;
        helio(&["keys", "init", "--nodes", "3", "--dir", text(keys.path())])?;
        let cluster = make(Setup { nodes: 3, keys: Some(keys.path().to_owned()), ..setup })?;
        Ok(Fixture { cluster, keys })
    }

    /// A file in the folder of the keys.
    pub fn file(&self, name: &str) -> PathBuf {
        self.keys.path().join(name)
    }

    /// An administrator's client.
    pub fn administrator(&self) -> Result<Client, Problem> {
        Client::new(self.cluster.options(Routing::Any, TIMEOUT)).map_err(problem("administrator"))
    }

    /// Runs `helio` as administrator. Returns what it says.
    pub fn helio(&self, arguments: &[&str]) -> Result<String, Problem> {
        self.helio_with(&self.file("admin.pem"), arguments)
    }

    /// Runs `helio` with this key.
    pub fn helio_with(&self, key: &Path, arguments: &[&str]) -> Result<String, Problem> {
        run(self.command(HELIO, key).args(arguments)).result()
    }

    /// A program that has this key, and the folder of the keys as its own.
    pub fn command(&self, program: &str, key: &Path) -> Command {
        let mut command = cluster::command(program);
        command.env("HELIO_KEY", key).env("HELIO_NODES", self.cluster.client_addresses().join(","));
        command.current_dir(self.keys.path()).env("XDG_STATE_HOME", self.file("state"));
        command
    }

    /// Runs `helio` with the key file of `holder`.
    pub fn run(&self, holder: &str, words: &str) -> Result<String, Problem> {
        self.helio_with(&self.file(&format!("{holder}.pem")), &words.split(' ').collect::<Vec<_>>())
    }

    /// The same in the background. It prints into the file `log`.
    pub fn start(&self, holder: &str, words: &str, log: &str) -> Result<NodeProcess, Problem> {
        let mut command = self.command(HELIO, &self.file(&format!("{holder}.pem")));
        NodeProcess::start(command.args(words.split(' ')), &self.file(log)).map_err(problem(words))
    }

    /// Waits until a file has `part`, and returns its text.
    pub fn await_text(&self, log: &str, part: &str) -> Result<String, Problem> {
        eventually(|| {
            let text = fs::read_to_string(self.file(log)).map_err(problem(log))?;
            ensure(text.contains(part), || format!("{log} lacks {part:?}: {text}")).map(|()| text)
        })
    }

    /// Makes a client's key.
    pub fn client(&self, name: &str, rights: &[&str]) -> Result<Options, Problem> {
        let file = self.file(&format!("{name}.pem"));
        let arguments = [&["keys", "client", name, "--out", text(&file)], rights].concat();
        self.helio(&arguments)?;
        Ok(self.options(&file))
    }

    /// How one node answers the holder of a key file: `None` if it admits them.
    pub fn refusal(&self, number: u64, key: &Path) -> Result<Option<Refusal>, Problem> {
        let key = KeySource::File(key.to_owned());
        match status_of(&self.cluster.address(number).client, Some(&key), ClusterId::UNKNOWN, TIMEOUT) {
            Ok(_) => Ok(None),
            Err(ClientError::Refused { refusal, .. }) => Ok(Some(refusal)),
            Err(error) => Err(Problem(format!("node {number}: {error}"))),
        }
    }

    /// A gateway to the nodes of `options`. Its report tells of a link that fails because of the receiver `secret`.
    pub fn gateway(&self, options: Options) -> Result<gateway::RunningGateway, Problem> {
        let listener = TcpListener::bind("127.0.0.1:0").map_err(problem("listen"))?;
        let report = Arc::new(|| json!({ "leader": 1, "links": { "east": "too much waits for secret" } }));
        let gateway =
            GatewayConfig { options, spool: self.file(""), names: Vec::new(), report, node: None, metrics: None };
        gateway::serve(listener, gateway).map_err(problem("HTTP"))
    }

    /// The header `Authorization` of a client.
    pub fn bearer(&self, name: &str) -> Result<String, Problem> {
        Ok(format!("Bearer {}", token_in(self.file(&format!("{name}.pem")))?))
    }

    /// Client options with that key.
    pub fn options(&self, key: &Path) -> Options {
        let key = Some(KeySource::File(key.to_owned()));
        Options { key, ..self.cluster.options(Routing::Any, TIMEOUT) }
    }
}

/// A folder that is removed at the end.
pub fn folder() -> Result<TempDir, Problem> {
    tempfile::Builder::new().prefix("heliograph-keys-").tempdir().map_err(problem("a folder for keys"))
}

/// A path for a command line.
pub fn text(path: &Path) -> &str {
    path.to_str().expect("temporary folders have plain names")
}

/// Runs `helio` without a cluster.
pub fn helio(arguments: &[&str]) -> Result<String, Problem> {
    run(cluster::command(HELIO).args(arguments)).result()
}

/// A key file like those of `helio keys`, whose certificate is valid for eight days, until `end` days from now.
pub fn dated_key(authorities: &Path, name: &str, end: i64) -> Result<String, Problem> {
    let text = fs::read_to_string(authorities).map_err(problem("read the authority"))?;
    let at = text.find("-----BEGIN PRIVATE").ok_or_else(|| Problem("no private key".into()))?;
    let certificate = &text[text.find("-----BEGIN").unwrap_or(0)..at];
    let private = &text[at..];
    let signs = KeyPair::from_pem(private).map_err(problem("private key"))?;
    let issuer = Issuer::from_ca_cert_pem(certificate, signs).map_err(problem("authority"))?;
    let names = vec![name.to_owned(), "node.heliograph".to_owned()];
    let names = if name.starts_with("node") { names } else { names[..1].to_vec() };
    let mut params = CertificateParams::new(names).map_err(problem("names"))?;
    let in_days = |days: i64| SystemTime::try_from(Timestamp::now() + SignedDuration::from_hours(24 * days));
    params.not_before = in_days(end - 8).map_err(problem("start"))?.into();
    params.not_after = in_days(end).map_err(problem("end"))?.into();
    let own = KeyPair::generate().map_err(problem("key pair"))?;
    let signed = params.signed_by(&own, &issuer).map_err(problem("sign"))?;
    Ok(format!("{}{}{certificate}", signed.pem(), own.serialize_pem()))
}

/// Waits for the end of a process, which must succeed.
pub fn await_success(process: &mut NodeProcess) -> Result<(), Problem> {
    let status = process.wait(TIMEOUT).map_err(problem("wait"))?;
    ensure(status.is_some_and(|status| status.success()), || format!("a command ended with {status:?}"))
}

/// Checks that something fails with these words.
pub fn ensure_refused<T: std::fmt::Debug>(
    outcome: Result<T, impl std::fmt::Display>,
    part: &str,
) -> Result<(), Problem> {
    let outcome = outcome.map_err(|error| error.to_string());
    ensure(outcome.as_ref().is_err_and(|text| text.contains(part)), || format!("expected {part:?}, found {outcome:?}"))
}

/// An encrypted connection on which anything can be said.
pub struct Wire {
    tcp: TcpStream,
    tunnel: TlsConnection,
}

impl Wire {
    /// Connects to whoever has a certificate with this name.
    pub fn open(address: &str, credentials: &Credentials, name: &str) -> io::Result<Wire> {
        let other = |error: &dyn std::fmt::Display| io::Error::other(error.to_string());
        let name = name.to_owned().try_into().map_err(|_| other(&"not a name"))?;
        let tunnel = TlsConnection::client(credentials.client_config().map_err(|error| other(&error))?, name)?;
        let tcp = TcpStream::connect(address)?;
        tcp.set_read_timeout(Some(TIMEOUT))?;
        let mut wire = Wire { tcp, tunnel };
        loop {
            let awaits = wire.tunnel.handshake()?;
            wire.flush()?;
            match awaits {
                HandshakeState::Done => return Ok(wire),
                HandshakeState::Sending => {}
                HandshakeState::Receiving => wire.fill()?,
            }
        }
    }

    /// Sends these bytes.
    pub fn write(&mut self, bytes: &[u8]) -> io::Result<()> {
        self.tunnel.write(bytes)?;
        self.flush()
    }

    /// Some bytes of the other end.
    pub fn read(&mut self) -> io::Result<Vec<u8>> {
        let mut bytes = vec![0; 16 << 10];
        loop {
            let count = self.tunnel.read(&mut bytes)?;
            if count > 0 {
                bytes.truncate(count);
                return Ok(bytes);
            }
            self.fill()?;
        }
    }

    fn flush(&mut self) -> io::Result<()> {
        let sent = self.tcp.write_all(self.tunnel.pending_output());
        let count = self.tunnel.pending_output().len();
        self.tunnel.on_sent(count);
        sent
    }

    fn fill(&mut self) -> io::Result<()> {
        match self.tcp.read(self.tunnel.receive_buffer())? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            count => {
                self.tunnel.on_received(count);
                Ok(())
            }
        }
    }
}
