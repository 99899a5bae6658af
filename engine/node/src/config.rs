//! The configuration of a node: a TOML file, command-line flags, or both.
//!
//! Every field has a default except the node's id and its data directory. An unknown key is an error that names the key
//! and its line, since silently ignoring a misspelt limit is worse than not starting. After `NodeConfig::check` the
//! rest of the node relies on these values.
//!
//! ```toml
//! node = 1
//! data = "/var/lib/heliograph"
//! client = "127.0.0.1:7400"
//! peer = "127.0.0.1:7500"
//! [[members]] # the same list on every node
//! node = 1
//! client = "127.0.0.1:7400"
//! peer = "127.0.0.1:7500"
//! ```

pub(crate) mod advertise;

use std::collections::HashSet;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

use disk::DataDirView;
use serde::{Deserialize, Serialize};

use proto::ids::{ClusterId, NodeId};
use proto::limits::{CHUNK_BYTES_MAX, CORES_MAX, HOLDERS_MAX, IMAGE_BYTES_MAX, IMAGE_BYTES_MAX_DEFAULT, NODES_MAX};
use proto::name::is_address;

/// Default address for clients. Without keys, only programs on this machine may connect.
pub const CLIENT_ADDRESS_DEFAULT: &str = "127.0.0.1:7400";
/// Default address for peers.
pub const PEER_ADDRESS_DEFAULT: &str = "127.0.0.1:7500";
/// Largest default number of cores. Only core 0 runs the consensus group, and four cores outrun any
/// one disk measured so far; each core costs memory for its buffers and one more connection to every shard.
pub const CORES_DEFAULT_MAX: u16 = 4;
/// Smallest segment of the log: smaller ones would roll over in the middle of one large batch.
pub const SEGMENT_BYTES_MIN: u32 = 1 << 20;
/// Largest segment of the log: offsets in it are 32 bits wide, and it is mapped whole.
pub const SEGMENT_BYTES_MAX: u32 = 1 << 30;
/// Default size of a log segment.
pub const SEGMENT_BYTES_DEFAULT: u32 = 64 << 20;
/// Default memory of one core for recent chunks. Connected receivers are served from it.
pub const CACHE_BYTES_DEFAULT: u64 = 64 << 20;
/// Largest cache of one core. More would endanger the system's memory and not speed up the node.
pub const CACHE_BYTES_MAX: u64 = 64 << 30;
/// Default of `NodeConfig::reserve_bytes`: four segments of the log.
pub const RESERVE_BYTES_DEFAULT: u64 = 4 * SEGMENT_BYTES_DEFAULT as u64;
/// Default time after which incomplete uploads without progress are dropped.
pub const UPLOAD_IDLE_SECONDS_DEFAULT: u64 = 3600;
/// Default time after which unused sessions end: seven days.
pub const SESSION_IDLE_SECONDS_DEFAULT: u64 = 7 * 24 * 3600;
/// Default of `NodeConfig::scrub_seconds`.
pub const SCRUB_SECONDS_DEFAULT: u64 = 24 * 3600;
/// Longest idle time that can be set: ten years, so that no sum of times overflows.
pub const IDLE_SECONDS_MAX: u64 = 10 * 366 * 24 * 3600;
/// Default of `NodeConfig::connections_max`.
pub const CONNECTIONS_MAX_DEFAULT: u32 = 4096;
/// Default of `NodeConfig::client_percent`.
pub const CLIENT_PERCENT_DEFAULT: u8 = 25;
/// Upper limit of `NodeConfig::connections_max`, given by the ports and descriptors of one process.
pub const CONNECTIONS_MAX_BOUND: u32 = 1 << 20;

const _: () = assert!(CACHE_BYTES_DEFAULT >= CHUNK_BYTES_MAX as u64 && SEGMENT_BYTES_DEFAULT >= SEGMENT_BYTES_MIN);

/// How the log's tail becomes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum FlushChoice {
    /// The faster method in our measurements: `direct` (engine/notes).
    #[default]
    Auto,
    /// Threads of the log write into a map and call fdatasync.
    Mmap,
    /// The executor writes with O_DIRECT and O_DSYNC.
    Direct,
}

/// One initial member of the cluster. The list must be the same on every node.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MemberConfig {
    /// Its id, at least 1.
    pub node: u64,
    /// Where clients reach it, "host:port".
    pub client: String,
    /// Where the other nodes reach it, "host:port".
    pub peer: String,
}

/// What a node needs to know to run.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodeConfig {
    /// This node's id, at least 1, unique in the cluster and the same for the life of the data directory.
    pub node: u64,
    /// The data directory.
    pub data: PathBuf,
    /// Where to listen for clients.
    #[serde(default = "client_address_default")]
    pub client: String,
    /// Where to listen for other nodes.
    #[serde(default = "peer_address_default")]
    pub peer: String,
    /// Where clients reach this node, "host:port". Empty: as in its entry of `members`, or else where it listens.
    #[serde(default)]
    pub advertise_client: String,
    /// Where other nodes reach this node, "host:port". Empty: as in its entry of `members`, or else where it listens.
    #[serde(default)]
    pub advertise_peer: String,
    /// The initial members, this node among them. Later it only says where to look for nodes that have moved. Empty: a cluster of this node alone.
    #[serde(default)]
    pub members: Vec<MemberConfig>,
    /// Cores to use; 0: see `cores_or_default`.
    #[serde(default)]
    pub cores: u16,
    /// Copies that an image needs to be accepted; 0: one more than the voters that may fail. Used only at bootstrap.
    #[serde(default)]
    pub copies: u8,
    /// Largest image. Used only at bootstrap.
    #[serde(default = "image_bytes_max_default")]
    pub image_bytes_max: u64,
    /// Bytes of one log segment.
    #[serde(default = "segment_bytes_default")]
    pub segment_bytes: u32,
    /// Bytes of recent chunks that each core keeps in memory.
    #[serde(default = "cache_bytes_default")]
    pub cache_bytes: u64,
    /// Bytes of the filesystem that images never take.
    #[serde(default = "reserve_bytes_default")]
    pub reserve_bytes: u64,
    /// How the log becomes durable.
    #[serde(default)]
    pub flush: FlushChoice,
    /// Incomplete uploads without progress for this long may be dropped.
    #[serde(default = "upload_idle_default")]
    pub upload_idle_seconds: u64,
    /// Sessions unused for this long end.
    #[serde(default = "session_idle_default")]
    pub session_idle_seconds: u64,
    /// Shortest time between two scrubs of all stored images, the log and the snapshots; 0 for no scrubs.
    #[serde(default = "scrub_default")]
    pub scrub_seconds: u64,
    /// Maximum client connections at a time; further ones are closed at once.
    #[serde(default = "connections_max_default")]
    pub connections_max: u32,
    /// How much of the connections and of the memory for uploads one client may take, all its connections together. Only with keys.
    #[serde(default = "client_percent_default")]
    pub client_percent: u8,
    /// The key file of this node; empty for none. With it, connections are encrypted, and only those get in who have a key of the
    /// same cluster.
    #[serde(default)]
    pub key: PathBuf,
    /// Where programs that speak HTTP are served, by whoever runs the node: "host:port", "off", or empty for the first free one of the
    /// usual ports.
    #[serde(default)]
    pub http: String,
    /// Host names under which browsers may use it, beside addresses.
    #[serde(default)]
    pub http_names: Vec<String>,
    /// A PEM file with the certificate for HTTPS and its chain; empty for the certificate in `key`.
    #[serde(default)]
    pub https_cert: PathBuf,
    /// A PEM file with its private key; empty if `https_cert` has that, too.
    #[serde(default)]
    pub https_key: PathBuf,
    /// Programs on this machine must use HTTPS, too.
    #[serde(default)]
    pub https_only: bool,
    /// Other machines may connect although the node has no key.
    #[serde(default)]
    pub insecure: bool,
    /// The node lost its data directory for good, and asks to rejoin with a new one. Set by a flag, never in a file.
    #[serde(skip)]
    pub rejoin: bool,
    /// Where clients reach any node of the cluster that this node joins if it is new. Then it needs no list of members. Empty for none.
    #[serde(default)]
    pub join: String,
    /// The cluster that `join` leads to, once it is known.
    #[serde(skip)]
    pub cluster: ClusterId,
    /// The node is new: an empty directory does not mean that a volume is not mounted. Set by a flag, never in a file.
    #[serde(skip)]
    pub new: bool,
}

fn client_address_default() -> String {
    CLIENT_ADDRESS_DEFAULT.to_owned()
}

fn peer_address_default() -> String {
    PEER_ADDRESS_DEFAULT.to_owned()
}

fn image_bytes_max_default() -> u64 {
    IMAGE_BYTES_MAX_DEFAULT
}

fn segment_bytes_default() -> u32 {
    SEGMENT_BYTES_DEFAULT
}

fn cache_bytes_default() -> u64 {
    CACHE_BYTES_DEFAULT
}

fn reserve_bytes_default() -> u64 {
    RESERVE_BYTES_DEFAULT
}

fn upload_idle_default() -> u64 {
    UPLOAD_IDLE_SECONDS_DEFAULT
}

fn session_idle_default() -> u64 {
    SESSION_IDLE_SECONDS_DEFAULT
}

fn scrub_default() -> u64 {
    SCRUB_SECONDS_DEFAULT
}

fn client_percent_default() -> u8 {
    CLIENT_PERCENT_DEFAULT
}

fn connections_max_default() -> u32 {
    CONNECTIONS_MAX_DEFAULT
}

/// What is wrong with a configuration, in one line, with the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The file could not be read.
    #[error("cannot read the configuration {path}: {error}; check the path and its permissions")]
    Unreadable {
        /// Which file.
        path: PathBuf,
        /// The system's message.
        error: String,
    },
    /// The file is not TOML of this shape: a syntax error, a wrong type, or an unknown key.
    #[error("{origin} line {line}: {message}")]
    Syntax {
        /// Which file.
        origin: String,
        /// Counted from 1.
        line: usize,
        /// The parser's message, in one line.
        message: String,
    },
    /// A new node has no list of members, and is not node 1, which may form a cluster alone.
    #[error(
        "node {node} has no cluster: add it to one that runs with --join HOST:PORT, or name all members of a new one with --member, the same on every node. (Only node 1 can form a cluster alone)"
    )]
    MembersMissing {
        /// Its id.
        node: u64,
    },
    /// An invalid value.
    #[error("{key} = {found}: {rule}")]
    Value {
        /// Which key.
        key: &'static str,
        /// Its value.
        found: String,
        /// Which values are valid.
        rule: String,
    },
}

impl NodeConfig {
    /// The defaults, for a cluster of one node. Without a file, command-line flags change these.
    pub fn new(node: u64, data: impl Into<PathBuf>) -> NodeConfig {
        NodeConfig {
            node,
            data: data.into(),
            client: client_address_default(),
            peer: peer_address_default(),
            advertise_client: String::new(),
            advertise_peer: String::new(),
            members: Vec::new(),
            cores: 0,
            copies: 0,
            image_bytes_max: IMAGE_BYTES_MAX_DEFAULT,
            segment_bytes: SEGMENT_BYTES_DEFAULT,
            cache_bytes: CACHE_BYTES_DEFAULT,
            reserve_bytes: RESERVE_BYTES_DEFAULT,
            flush: FlushChoice::default(),
            upload_idle_seconds: UPLOAD_IDLE_SECONDS_DEFAULT,
            session_idle_seconds: SESSION_IDLE_SECONDS_DEFAULT,
            scrub_seconds: SCRUB_SECONDS_DEFAULT,
            connections_max: CONNECTIONS_MAX_DEFAULT,
            client_percent: CLIENT_PERCENT_DEFAULT,
            key: PathBuf::new(),
            http: String::new(),
            http_names: Vec::new(),
            https_cert: PathBuf::new(),
            https_key: PathBuf::new(),
            https_only: false,
            insecure: false,
            rejoin: false,
            join: String::new(),
            cluster: ClusterId::UNKNOWN,
            new: false,
        }
    }

    /// Reads a TOML file. Does not check the values yet, since flags may change them.
    pub fn load(path: &Path) -> Result<NodeConfig, ConfigError> {
        let text = std::fs::read_to_string(path)
            .map_err(|error| ConfigError::Unreadable { path: path.to_owned(), error: error.to_string() })?;
        NodeConfig::parse(&text, &path.display().to_string())
    }

    /// Reads TOML; `origin` names it in errors.
    pub fn parse(text: &str, origin: &str) -> Result<NodeConfig, ConfigError> {
        toml::from_str(text).map_err(|error| ConfigError::Syntax {
            origin: origin.to_owned(),
            line: error.span().map_or(1, |span| line_of(text, span.start)),
            message: error.message().split_whitespace().collect::<Vec<_>>().join(" "),
        })
    }

    /// Checks all values, and returns the first error.
    pub fn check(&self) -> Result<(), ConfigError> {
        check_node("node", self.node)?;
        if self.data.as_os_str().is_empty() {
            return Err(value("data", "", "name the directory that holds this node's data"));
        }
        check_address("client", &self.client)?;
        check_address("peer", &self.peer)?;
        if self.client == self.peer && !self.client.ends_with(":0") {
            return Err(value("peer", &self.peer, "is the client address too; give each its own port"));
        }
        check_advertised("advertise_client", &self.advertise_client)?;
        check_advertised("advertise_peer", &self.advertise_peer)?;
        if !self.advertise_peer.is_empty() && self.advertise_peer == self.advertise_client {
            return Err(value(
                "advertise_peer",
                &self.advertise_peer,
                "is advertise_client too; give each its own port",
            ));
        }
        if !self.join.is_empty() {
            check_address("join", &self.join)?;
        }
        if !["", "off"].contains(&self.http.as_str()) {
            check_address("http", &self.http)?;
        }
        self.check_members()?;
        within("cores", u64::from(self.cores), 0, CORES_MAX as u64)?;
        within("copies", u64::from(self.copies), 0, HOLDERS_MAX as u64)?;
        within("image_bytes_max", self.image_bytes_max, 1, IMAGE_BYTES_MAX)?;
        within("segment_bytes", self.segment_bytes.into(), SEGMENT_BYTES_MIN.into(), SEGMENT_BYTES_MAX.into())?;
        if !self.segment_bytes.is_multiple_of(SEGMENT_BYTES_MIN) {
            return Err(value("segment_bytes", self.segment_bytes, "must be a multiple of 1048576 (1 MiB)"));
        }
        within("cache_bytes", self.cache_bytes, 0, CACHE_BYTES_MAX)?;
        within("upload_idle_seconds", self.upload_idle_seconds, 1, IDLE_SECONDS_MAX)?;
        within("session_idle_seconds", self.session_idle_seconds, 1, IDLE_SECONDS_MAX)?;
        within("scrub_seconds", self.scrub_seconds, 0, IDLE_SECONDS_MAX)?;
        within("client_percent", self.client_percent.into(), 1, 100)?;
        within("connections_max", self.connections_max.into(), 1, CONNECTIONS_MAX_BOUND.into())
    }

    fn check_members(&self) -> Result<(), ConfigError> {
        if self.members.is_empty() {
            return Ok(());
        }
        within("members", self.members.len() as u64, 1, NODES_MAX as u64)?;
        let mut seen: HashSet<&str> = HashSet::new();
        let mut nodes: HashSet<u64> = HashSet::new();
        for member in &self.members {
            check_node("members.node", member.node)?;
            if !nodes.insert(member.node) {
                return Err(value("members.node", member.node, "appears twice; each node has its own id"));
            }
            for (key, address) in [("members.client", &member.client), ("members.peer", &member.peer)] {
                check_address(key, address)?;
                if !seen.insert(address) {
                    return Err(value(key, address, "appears twice; each listener has its own address"));
                }
            }
        }
        if !nodes.contains(&self.node) && self.join.is_empty() {
            return Err(value("node", self.node, "is not among the members; add it there, the same on every node"));
        }
        Ok(())
    }

    /// The node's id.
    pub fn node_id(&self) -> NodeId {
        NodeId(self.node)
    }

    /// How many cores the node uses: as configured, or as many as its data directory was made for. A new one is made for half of
    /// the CPUs: the kernel's part of the work, network and disk, takes about as much time as ours.
    pub fn cores_or_default(&self) -> u16 {
        if self.cores > 0 {
            return self.cores;
        }
        if let Ok(dir) = DataDirView::open(&self.data) {
            return dir.cores();
        }
        let available = std::thread::available_parallelism().map_or(1, |count| count.get());
        u16::try_from(available.div_ceil(2)).unwrap_or(u16::MAX).min(CORES_DEFAULT_MAX)
    }

    /// The key file, if there is one.
    pub fn key_file(&self) -> Option<&Path> {
        Some(self.key.as_path()).filter(|path| !path.as_os_str().is_empty())
    }

    /// The listening addresses that other machines can reach. Without a key, whoever reaches them can do everything.
    pub fn open_addresses(&self) -> Vec<&str> {
        let is_open =
            |address: &&str| resolve(address).is_ok_and(|found| found.iter().any(|socket| !socket.ip().is_loopback()));
        [self.client.as_str(), self.peer.as_str()].into_iter().filter(is_open).collect()
    }
}

/// The socket addresses of "host:port".
pub(crate) fn resolve(address: &str) -> std::io::Result<Vec<SocketAddr>> {
    address.to_socket_addrs().map(Iterator::collect)
}

fn line_of(text: &str, position: usize) -> usize {
    1 + text.as_bytes().iter().take(position).filter(|&&byte| byte == b'\n').count()
}

fn value(key: &'static str, found: impl ToString, rule: &str) -> ConfigError {
    ConfigError::Value { key, found: found.to_string(), rule: rule.to_owned() }
}

fn within(key: &'static str, found: u64, min: u64, max: u64) -> Result<(), ConfigError> {
    if found < min || found > max {
        return Err(value(key, found, &format!("must be {min} to {max}")));
    }
    Ok(())
}

fn check_node(key: &'static str, node: u64) -> Result<(), ConfigError> {
    if node == 0 {
        return Err(value(key, node, "must be at least 1"));
    }
    Ok(())
}

fn check_address(key: &'static str, address: &str) -> Result<(), ConfigError> {
    if !is_address(address) {
        return Err(value(key, address, "must be \"host:port\", for example \"127.0.0.1:7400\""));
    }
    Ok(())
}

/// The parts of "host:port" if the host is `0.0.0.0` or `[::]`.
pub(crate) fn wildcard(address: &str) -> Option<SocketAddr> {
    address.parse::<SocketAddr>().ok().filter(|socket| socket.ip().to_canonical().is_unspecified())
}

fn check_advertised(key: &'static str, address: &str) -> Result<(), ConfigError> {
    if address.is_empty() {
        return Ok(());
    }
    check_address(key, address)?;
    if wildcard(address).is_some() || address.ends_with(":0") {
        return Err(value(
            key,
            address,
            "nobody can connect there; name the host and the port at which others reach this node",
        ));
    }
    Ok(())
}

#[cfg(test)]
#[path = "config_test.rs"]
mod tests;
