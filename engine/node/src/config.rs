//! The configuration of a node: a TOML file, command-line flags, or both.
//!
//! A setting is one field of `NodeConfig`: it is the key in the file and the flag, and its comment is the flag's help.
//! An empty text or path means that it is not set, and so does 0 for `cores`, `copies` and the sizes that follow the
//! machine.
//!
//! Every field has a default except the node's id and its data directory. An unknown key is an error that names the key
//! and its line, since silently ignoring a misspelt limit is worse than not starting. After `NodeConfig::check` the
//! rest of the node relies on these values.

pub(crate) mod advertise;
mod sizes;

use std::collections::HashSet;
use std::io::ErrorKind;
use std::net::{SocketAddr, ToSocketAddrs};
use std::path::{Path, PathBuf};

use clap::{ArgMatches, Args, Command, FromArgMatches, ValueEnum};
use disk::drives::DriveOptions;
use heliograph::files::{text_file, tilde};
use proto::units::SECONDS;
use serde::{Deserialize, Serialize};

use proto::ids::{ClusterId, NodeId};
use proto::limits::{CORES_MAX, DRIVES_MAX, HOLDERS_MAX, IMAGE_BYTES_MAX, IMAGE_BYTES_MAX_DEFAULT, NODES_MAX};
use proto::name::is_address;

pub use self::sizes::NodeSizes;
use crate::cpus;

/// Default address for clients. Without keys, only programs on this machine may connect.
pub const CLIENT_ADDRESS_DEFAULT: &str = "127.0.0.1:7400";
/// Default address for peers.
pub const PEER_ADDRESS_DEFAULT: &str = "127.0.0.1:7500";
/// Smallest segment of the log: smaller ones would roll over in the middle of one large batch.
pub const SEGMENT_BYTES_MIN: u32 = 1 << 20;
/// Largest segment of the log: offsets in it are 32 bits wide, and it is mapped whole.
pub const SEGMENT_BYTES_MAX: u32 = 1 << 30;
/// Default size of a log segment.
pub const SEGMENT_BYTES_DEFAULT: u32 = 64 << 20;
/// Largest cache of one core. More would endanger the system's memory and not speed up the node.
pub const CACHE_BYTES_MAX: u64 = 64 << 30;
/// Longest idle time that can be set: ten years, so that no sum of times overflows.
pub const IDLE_SECONDS_MAX: u64 = 10 * 366 * 24 * 3600;
/// Upper limit of `NodeConfig::connections_max`, given by the ports and descriptors of one process.
pub const CONNECTIONS_MAX_BOUND: u32 = 1 << 20;
/// Smallest cap on copying. A smaller number most likely lacks its unit.
const COPY_BYTES_PER_SECOND_MIN: u64 = 64 << 10;
const MEMORY_BYTES_MIN: u64 = 64 << 10;

const _: () = assert!(SEGMENT_BYTES_DEFAULT >= SEGMENT_BYTES_MIN);

/// How the log's tail becomes durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Default, Serialize, Deserialize, ValueEnum)]
#[serde(rename_all = "lowercase")]
pub enum FlushChoice {
    /// The same as direct.
    #[default]
    Auto,
    /// Writes through a memory map, then fdatasync.
    Mmap,
    /// Writes with O_DIRECT and O_DSYNC.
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
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Args)]
#[serde(default, deny_unknown_fields)]
pub struct NodeConfig {
    /// This node's id, at least 1. It can never change.
    #[arg(long = "id", value_name = "N", required_unless_present = "config")]
    pub node: u64,
    /// The data directory.
    #[arg(long, value_name = "DIR", required_unless_present = "config")]
    pub data: PathBuf,
    /// A further directory for images, on another disk; may be repeated.
    #[arg(long = "drive", value_name = "DIR", help_heading = "Disks")]
    pub drives: Vec<PathBuf>,
    /// Store images only on the drives, and move those in the data directory to them.
    #[arg(long, help_heading = "Disks")]
    pub drives_only: bool,
    /// Start on tmpfs or overlayfs, where data may vanish, even with a key or peers. HELIO_VOLATILE_DATA=1 does the
    /// same.
    #[arg(long, help_heading = "Disks")]
    pub volatile_data: bool,
    /// Where to listen for clients [default: from this node's --member, else 127.0.0.1:7400]
    #[arg(long, value_name = "HOST:PORT")]
    pub client: String,
    /// Where to listen for other nodes [default: from this node's --member, else 127.0.0.1:7500]
    #[arg(long, value_name = "HOST:PORT")]
    pub peer: String,
    /// Where clients reach this node [default: from this node's --member, else where it listens]
    #[arg(long, value_name = "HOST:PORT", help_heading = "Network")]
    pub advertise_client: String,
    /// Where other nodes reach this node [default: from this node's --member, else where it listens]
    #[arg(long, value_name = "HOST:PORT", help_heading = "Network")]
    pub advertise_peer: String,
    /// An initial member of the cluster. Repeat this for each member, this node included, with the same list on every
    /// node. Without it, node 1 forms a cluster alone.
    #[arg(long = "member", value_name = "ID=CLIENT,PEER", value_parser = parse_member)]
    pub members: Vec<MemberConfig>,
    /// Join a running cluster through this client address of one of its nodes, instead of --member. Later starts may
    /// keep the flag.
    #[arg(long, value_name = "HOST:PORT")]
    pub join: String,
    /// Cores to use. A data directory keeps its number; raising it cannot be undone [default: for a new node those of
    /// --cpus, else half of the CPUs, as memory and limits allow]
    #[arg(long, value_name = "N", help_heading = "CPUs and memory")]
    pub cores: u16,
    /// Pin the event loops to these CPUs, one for each core, such as 2-5,8. The node's other threads avoid them.
    #[arg(long, value_name = "LIST", help_heading = "CPUs and memory")]
    pub cpus: String,
    /// Poll instead of sleeping: lower latency, but the CPUs of --cpus are always fully busy.
    #[arg(long, help_heading = "CPUs and memory")]
    pub poll: bool,
    /// Choose all sizes as on a machine with this many CPUs; 0 for those that the process may use [default: 0]
    #[arg(long, value_name = "N", help_heading = "CPUs and memory")]
    pub machine_cpus: u16,
    /// Choose all sizes as on a machine with this much memory; 0 for that of the machine or cgroup [default: 0]
    #[arg(long, value_name = "SIZE", value_parser = proto::units::size::<u64>, help_heading = "CPUs and memory")]
    #[serde(deserialize_with = "proto::units::size_key")]
    pub machine_memory_bytes: u64,
    /// Nodes that must store an image before it is accepted [default: one more than the voters that may fail]
    #[arg(long, value_name = "N", help_heading = "Images and senders")]
    pub copies: u8,
    /// Largest image, at most 1G [default: 64M]
    #[arg(long, value_name = "SIZE", value_parser = proto::units::size::<u64>, help_heading = "Images and senders")]
    #[serde(deserialize_with = "proto::units::size_key")]
    pub image_bytes_max: u64,
    /// Size of a log segment: a multiple of 1M, at most 1G [default: 64M]
    #[arg(long, value_name = "SIZE", value_parser = proto::units::size::<u32>, help_heading = "Disks")]
    #[serde(deserialize_with = "proto::units::size_key")]
    pub segment_bytes: u32,
    /// Recent image bytes each core keeps in memory [default: 64M]
    #[arg(long, value_name = "SIZE", value_parser = proto::units::size::<u64>, help_heading = "CPUs and memory")]
    #[serde(deserialize_with = "proto::units::size_key")]
    pub cache_bytes: u64,
    /// Memory for waiting images and idempotency keys; 0 for half of the machine's or cgroup's memory that remains
    /// after the cores and the gateway [default: 0]
    #[arg(long, value_name = "SIZE", value_parser = proto::units::size::<u64>, help_heading = "CPUs and memory")]
    #[serde(deserialize_with = "proto::units::size_key")]
    pub memory_bytes: u64,
    /// Disk space that images never take [default: 256M]
    #[arg(long, value_name = "SIZE", value_parser = proto::units::size::<u64>, help_heading = "Disks")]
    #[serde(deserialize_with = "proto::units::size_key")]
    pub reserve_bytes: u64,
    /// How the log is made durable: `direct` (O_DIRECT and O_DSYNC), `mmap` (a memory map, then fdatasync), or `auto`,
    /// which means direct [default: auto]
    #[arg(long, hide_possible_values = true, help_heading = "Disks")]
    pub flush: FlushChoice,
    /// Drop incomplete uploads after this long without progress [default: 1h]
    #[arg(long, value_name = "SECONDS", value_parser = proto::units::whole::<u64>(SECONDS, 0..=u64::MAX))]
    #[arg(help_heading = "Images and senders")]
    #[serde(deserialize_with = "proto::units::seconds_key")]
    pub upload_idle_seconds: u64,
    /// End a sender's session after this long without use [default: 7d]
    #[arg(long, value_name = "SECONDS", value_parser = proto::units::whole::<u64>(SECONDS, 0..=u64::MAX))]
    #[arg(help_heading = "Images and senders")]
    #[serde(deserialize_with = "proto::units::seconds_key")]
    pub session_idle_seconds: u64,
    /// How often all stored data is read and checked; 0 for never [default: 1d, and longer for drives with over 1.7 TB]
    #[arg(long, value_name = "SECONDS", value_parser = proto::units::whole::<u64>(SECONDS, 0..=u64::MAX))]
    #[arg(help_heading = "Disks")]
    #[serde(deserialize_with = "some_seconds", skip_serializing_if = "Option::is_none")]
    pub scrub_seconds: Option<u64>,
    /// Most image bytes that this node fetches per second for new copies and repairs; 0 for whatever bandwidth senders
    /// do not use [default: 0]
    #[arg(long, value_name = "SIZE", value_parser = proto::units::size::<u64>, help_heading = "Disks")]
    #[serde(deserialize_with = "proto::units::size_key")]
    pub copy_bytes_per_second: u64,
    /// Maximum client connections at a time; 0 for 512 for each core, within an eighth of the limit of open files, and
    /// at least 4096 [default: 0]
    #[arg(long, value_name = "N", help_heading = "Network")]
    pub connections_max: u32,
    /// The share of the connections and of the upload memory that one client may take, in a cluster with keys [default:
    /// 25]
    #[arg(long, value_name = "PERCENT", help_heading = "Network")]
    pub client_percent: u8,
    /// This node's key file, from `helio keys`. Only clients and nodes with a key of the same cluster can then connect.
    #[arg(long, value_name = "FILE")]
    pub key: PathBuf,
    /// Where to serve HTTP and HTTPS, or `off`. Other machines must use HTTPS [default: the first free port of 127.0.0.1 from 7480 to 7499]
    #[arg(long, value_name = "HOST:PORT")]
    pub http: String,
    /// Host names under which browsers may reach this node, besides its addresses
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', help_heading = "HTTP, S3 and metrics")]
    pub http_names: Vec<String>,
    /// Threads that serve HTTP and S3; 0 for half of the CPUs, from 2 to 64 [default: 0]
    #[arg(long, value_name = "N", help_heading = "HTTP, S3 and metrics")]
    pub http_threads: u16,
    /// Memory for images on their way through HTTP and S3; 0 for 16M for each thread, as memory allows [default: 0]
    #[arg(long, value_name = "SIZE", value_parser = proto::units::size::<u64>, help_heading = "HTTP, S3 and metrics")]
    #[serde(deserialize_with = "proto::units::size_key")]
    pub http_memory_bytes: u64,
    /// Maximum HTTP and S3 connections at a time; 0 for 2048 to 8192, by the size of the machine [default: 0]
    #[arg(long, value_name = "N", help_heading = "HTTP, S3 and metrics")]
    pub http_connections_max: u32,
    /// PEM file with the certificate for HTTPS and its chain. It is read again every second [default: the certificate in a node's key file]
    #[arg(long, value_name = "FILE", help_heading = "HTTP, S3 and metrics")]
    pub https_cert: PathBuf,
    /// PEM file with its private key [default: the file of --https-cert]
    #[arg(long, value_name = "FILE", help_heading = "HTTP, S3 and metrics")]
    pub https_key: PathBuf,
    /// Refuse plain HTTP from this machine, too. Probes are still answered.
    #[arg(long, help_heading = "HTTP, S3 and metrics")]
    pub https_only: bool,
    /// Where to serve the S3 API, with the same certificate as HTTPS [default: not served]
    #[arg(long, value_name = "HOST:PORT", help_heading = "HTTP, S3 and metrics")]
    pub s3: String,
    /// The file s3.secret of `helio keys`, which the S3 endpoint of a cluster with keys needs
    #[arg(long, value_name = "FILE", help_heading = "HTTP, S3 and metrics")]
    pub s3_secret: PathBuf,
    /// Host names, besides localhost, under which S3 clients may address a bucket as BUCKET.NAME
    #[arg(long, value_name = "NAME,...", value_delimiter = ',', help_heading = "HTTP, S3 and metrics")]
    pub s3_domains: Vec<String>,
    /// How many inboxes get metrics of their own; ten times as many rules and senders of routes do. Any key can then
    /// read their names. 0 means 100, or none with --key
    #[arg(long, value_name = "COUNT", help_heading = "HTTP, S3 and metrics")]
    pub metrics_inboxes: u16,
    /// Let other machines use plain HTTP, and connect although this node has no key. Without a key, anyone who reaches
    /// the node can read and delete all images.
    #[arg(long, help_heading = "Network")]
    pub insecure: bool,
    /// Rejoin the cluster with a new data directory, because the old one is lost or was restored from a snapshot. Old
    /// contents move to the subdirectory before-rejoin-N. Never start a node on that, but keep it for `helio cluster
    /// take-back`.
    #[arg(long, group = "rejoins", help_heading = "First start and recovery")]
    #[serde(skip)]
    pub rejoin: bool,
    /// On a new data directory, ask the other members whether to form, join or rejoin the cluster, as containers need.
    /// It never rejoins if the lost directory had the last copy of an image.
    #[arg(long, group = "rejoins", help_heading = "First start and recovery")]
    pub auto_join: bool,
    /// With --rejoin or --auto-join: go on although the directory may have the last copies of images.
    #[arg(long, requires = "rejoins", help_heading = "First start and recovery")]
    #[serde(skip)]
    pub lose: bool,
    /// Start a new node in an empty data directory. Without this flag, an empty directory counts as a volume that is
    /// not mounted. A directory that does not exist yet is created and needs no flag.
    #[arg(long, conflicts_with = "rejoin", help_heading = "First start and recovery")]
    #[serde(skip)]
    pub new: bool,
    /// Start without this lost or removed drive, whose id the failed start prints. Its images are fetched from other
    /// nodes; those without another copy wait for `helio cluster give-up`.
    #[arg(long, value_name = "ID", help_heading = "First start and recovery")]
    #[serde(skip)]
    pub forget_drive: Vec<String>,
    /// Start although this drive and the data directory come from different times. The failed start prints the id.
    #[arg(long, value_name = "ID", help_heading = "First start and recovery")]
    #[serde(skip)]
    pub accept_outdated: Vec<String>,
    /// The cluster that `join` leads to, once it is known.
    #[arg(skip)]
    #[serde(skip)]
    pub cluster: ClusterId,
}

/// The keys that a file must have.
#[derive(Deserialize)]
#[expect(dead_code, reason = "only their presence is checked")]
struct RequiredKeys {
    node: u64,
    data: PathBuf,
}

/// What is wrong with a configuration, in one line, with the remedy.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum ConfigError {
    /// The file could not be read.
    #[error("cannot read the configuration {path}: {error}")]
    Unreadable {
        /// The file's path.
        path: PathBuf,
        /// Why, and the remedy.
        error: String,
    },
    /// The file is not TOML of this shape: a syntax error, a wrong type, or an unknown key.
    #[error("{origin} line {line}: {message}")]
    Syntax {
        /// The file's name, as given to `NodeConfig::parse`.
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
        /// The node's id.
        node: u64,
    },
    /// An invalid value.
    #[error("{key} = {found}: {rule}")]
    Value {
        /// The setting's name.
        key: &'static str,
        /// Its value.
        found: String,
        /// Which values are valid.
        rule: String,
    },
}

impl Default for NodeConfig {
    fn default() -> NodeConfig {
        NodeConfig {
            node: 0,
            data: PathBuf::new(),
            drives: Vec::new(),
            drives_only: false,
            volatile_data: false,
            forget_drive: Vec::new(),
            accept_outdated: Vec::new(),
            lose: false,
            client: CLIENT_ADDRESS_DEFAULT.to_owned(),
            peer: PEER_ADDRESS_DEFAULT.to_owned(),
            advertise_client: String::new(),
            advertise_peer: String::new(),
            members: Vec::new(),
            cores: 0,
            cpus: String::new(),
            poll: false,
            machine_cpus: 0,
            machine_memory_bytes: 0,
            copies: 0,
            image_bytes_max: IMAGE_BYTES_MAX_DEFAULT,
            segment_bytes: SEGMENT_BYTES_DEFAULT,
            cache_bytes: 64 << 20,
            memory_bytes: 0,
            reserve_bytes: 4 * u64::from(SEGMENT_BYTES_DEFAULT),
            flush: FlushChoice::default(),
            upload_idle_seconds: 3600,
            session_idle_seconds: 7 * 24 * 3600,
            scrub_seconds: None,
            copy_bytes_per_second: 0,
            connections_max: 0,
            client_percent: 25,
            key: PathBuf::new(),
            http: String::new(),
            http_names: Vec::new(),
            http_threads: 0,
            http_memory_bytes: 0,
            http_connections_max: 0,
            https_cert: PathBuf::new(),
            https_key: PathBuf::new(),
            s3: String::new(),
            s3_secret: PathBuf::new(),
            s3_domains: Vec::new(),
            https_only: false,
            metrics_inboxes: 0,
            insecure: false,
            rejoin: false,
            auto_join: false,
            join: String::new(),
            cluster: ClusterId::UNKNOWN,
            new: false,
        }
    }
}

impl NodeConfig {
    /// The defaults, for a cluster of one node.
    pub fn new(node: u64, data: impl Into<PathBuf>) -> NodeConfig {
        NodeConfig { node, data: data.into(), ..NodeConfig::default() }
    }

    /// Replaces the values for which the command line has a flag.
    pub fn apply(&mut self, Flags(flags): &Flags) {
        let file = self.clone();
        self.update_from_arg_matches(flags).expect("clap has checked the flags");
        // A switch that is missing on the command line reads as false, and names add up.
        self.auto_join |= file.auto_join;
        self.drives_only |= file.drives_only;
        self.https_only |= file.https_only;
        self.insecure |= file.insecure;
        self.poll |= file.poll;
        self.volatile_data |= file.volatile_data;
        if flags.contains_id("http_names") {
            self.http_names.splice(..0, file.http_names);
        }
        if flags.contains_id("members")
            && let Some(own) = self.members.iter().find(|member| member.node == self.node)
        {
            self.client = flags.get_one("client").unwrap_or(&own.client).clone();
            self.peer = flags.get_one("peer").unwrap_or(&own.peer).clone();
        }
    }

    /// Reads a TOML file. Does not check the values yet, since flags may change them.
    pub fn load(path: &Path) -> Result<NodeConfig, ConfigError> {
        let text = text_file::read(path).map_err(|error| {
            let remedy =
                if error.kind() == ErrorKind::InvalidData { "" } else { "; check the path and its permissions" };
            ConfigError::Unreadable { path: path.to_owned(), error: format!("{error}{remedy}") }
        })?;
        NodeConfig::parse(&text, &path.display().to_string())
    }

    /// Reads TOML; `origin` names it in errors.
    pub fn parse(text: &str, origin: &str) -> Result<NodeConfig, ConfigError> {
        let config = toml::from_str(text).and_then(|config| toml::from_str(text).map(|_: RequiredKeys| config));
        config.map_err(|error| {
            let line = error.span().map_or(1, |span| line_of(text, span.start));
            let message = text.lines().nth(line - 1).and_then(missing_quotes);
            let message = message.unwrap_or_else(|| error.message().split_whitespace().collect::<Vec<_>>().join(" "));
            ConfigError::Syntax { origin: origin.to_owned(), line, message }
        })
    }

    /// Checks all values, and returns the first error.
    pub fn check(&self) -> Result<(), ConfigError> {
        check_node("node", self.node)?;
        if self.data.as_os_str().is_empty() {
            return Err(invalid_value("data", "", "name the directory that holds this node's data"));
        }
        self.check_tildes()?;
        self.check_drives()?;
        check_address("client", &self.client)?;
        check_address("peer", &self.peer)?;
        if self.client == self.peer && !self.client.ends_with(":0") {
            return Err(invalid_value("peer", &self.peer, "is the client address too; give each its own port"));
        }
        check_advertised("advertise_client", &self.advertise_client)?;
        check_advertised("advertise_peer", &self.advertise_peer)?;
        if !self.advertise_peer.is_empty() && self.advertise_peer == self.advertise_client {
            return Err(invalid_value(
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
        check_range("cores", u64::from(self.cores), 0, CORES_MAX as u64)?;
        self.check_cpus()?;
        check_range("copies", u64::from(self.copies), 0, HOLDERS_MAX as u64)?;
        check_range("image_bytes_max", self.image_bytes_max, 1, IMAGE_BYTES_MAX)?;
        check_range("segment_bytes", self.segment_bytes.into(), SEGMENT_BYTES_MIN.into(), SEGMENT_BYTES_MAX.into())?;
        if !self.segment_bytes.is_multiple_of(SEGMENT_BYTES_MIN) {
            return Err(invalid_value("segment_bytes", self.segment_bytes, "must be a multiple of 1048576 (1 MiB)"));
        }
        check_range("cache_bytes", self.cache_bytes, 0, CACHE_BYTES_MAX)?;
        check_range("upload_idle_seconds", self.upload_idle_seconds, 1, IDLE_SECONDS_MAX)?;
        check_range("session_idle_seconds", self.session_idle_seconds, 1, IDLE_SECONDS_MAX)?;
        check_range("scrub_seconds", self.scrub_seconds.unwrap_or(0), 0, IDLE_SECONDS_MAX)?;
        if (1..COPY_BYTES_PER_SECOND_MIN).contains(&self.copy_bytes_per_second) {
            let rule = "must be at least 64K, or 0 for no cap; a plain number counts bytes";
            return Err(invalid_value("copy_bytes_per_second", self.copy_bytes_per_second, rule));
        }
        if (1..MEMORY_BYTES_MIN).contains(&self.memory_bytes) {
            return Err(invalid_value(
                "memory_bytes",
                self.memory_bytes,
                "must be at least 64K, or 0 to follow the machine; a plain number counts bytes",
            ));
        }
        check_range("client_percent", self.client_percent.into(), 1, 100)?;
        self.check_gateway_sizes()?;
        check_range("connections_max", self.connections_max.into(), 0, CONNECTIONS_MAX_BOUND.into())
    }

    fn check_drives(&self) -> Result<(), ConfigError> {
        if self.drives_only && self.drives.is_empty() {
            return Err(invalid_value(
                "drives_only",
                true,
                "leaves no place for images; name one with `drives` or --drive",
            ));
        }
        if self.drives.len() >= DRIVES_MAX {
            let rule = format!("must be at most {}; join disks with LVM or RAID", DRIVES_MAX - 1);
            return Err(invalid_value("drives", format!("{} directories", self.drives.len()), &rule));
        }
        // The data directory lists them as lines of text.
        let is_text = |path: PathBuf| path.to_str().is_some_and(|text| !text.contains(char::is_control));
        match self.drives.iter().find(|path| !std::path::absolute(path).is_ok_and(is_text)) {
            Some(path) => Err(invalid_value(
                "drives",
                format!("{path:?}"),
                "name a directory, in UTF-8 without control characters",
            )),
            None => Ok(()),
        }
    }

    fn check_tildes(&self) -> Result<(), ConfigError> {
        let single = [
            ("data", &self.data),
            ("key", &self.key),
            ("https_cert", &self.https_cert),
            ("https_key", &self.https_key),
            ("s3_secret", &self.s3_secret),
        ];
        for (key, path) in single.into_iter().chain(self.drives.iter().map(|path| ("drives", path))) {
            if tilde::is_unexpanded(path) {
                return Err(invalid_value(key, path.display(), tilde::UNEXPANDED_TEXT));
            }
        }
        Ok(())
    }

    fn check_cpus(&self) -> Result<(), ConfigError> {
        let named =
            cpus::parse(&self.cpus).map_err(|error| invalid_value("cpus", &self.cpus, &error.to_string()))?.len();
        if named == 0 && self.poll {
            return Err(invalid_value("poll", true, "needs CPUs that nothing else uses; name them with `cpus`"));
        }
        if named > CORES_MAX {
            return Err(invalid_value("cpus", &self.cpus, &format!("must name at most {CORES_MAX} CPUs")));
        }
        if named > 0 && named != usize::from(self.cores_or_default()) {
            let cores = self.cores_or_default();
            let rule = format!(
                "must name one CPU for each core, and this node has {cores}; a data directory keeps its number \
                 unless `cores` raises it"
            );
            return Err(invalid_value("cpus", &self.cpus, &rule));
        }
        Ok(())
    }

    fn check_members(&self) -> Result<(), ConfigError> {
        if self.members.is_empty() {
            return Ok(());
        }
        check_range("members", self.members.len() as u64, 1, NODES_MAX as u64)?;
        let mut seen: HashSet<&str> = HashSet::new();
        let mut nodes: HashSet<u64> = HashSet::new();
        for member in &self.members {
            check_node("members.node", member.node)?;
            if !nodes.insert(member.node) {
                return Err(invalid_value("members.node", member.node, "appears twice; each node has its own id"));
            }
            for (key, address) in [("members.client", &member.client), ("members.peer", &member.peer)] {
                check_address(key, address)?;
                if !seen.insert(address) {
                    return Err(invalid_value(key, address, "appears twice; each listener has its own address"));
                }
            }
        }
        if !nodes.contains(&self.node) && self.join.is_empty() {
            return Err(invalid_value(
                "node",
                self.node,
                "is not among the members; add it there, the same on every node",
            ));
        }
        Ok(())
    }

    /// The node's id.
    pub fn node_id(&self) -> NodeId {
        NodeId(self.node)
    }

    /// The options for the further drives, as `disk` takes them.
    pub(crate) fn drive_options(&self) -> DriveOptions<'_> {
        DriveOptions {
            paths: &self.drives,
            forget: &self.forget_drive,
            accept: &self.accept_outdated,
            rejoins: self.rejoin,
        }
    }

    /// The CPU of each event loop; none if they are not pinned.
    pub(crate) fn pinned_cpus(&self) -> Vec<usize> {
        cpus::parse(&self.cpus).unwrap_or_default()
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

/// The `NodeConfig` flags given on a command line. The command must define an argument `config`, whose presence makes
/// the required flags optional.
#[derive(Debug)]
pub struct Flags(ArgMatches);

impl Args for Flags {
    fn augment_args(command: Command) -> Command {
        NodeConfig::augment_args_for_update(command)
    }

    fn augment_args_for_update(command: Command) -> Command {
        NodeConfig::augment_args_for_update(command)
    }
}

impl FromArgMatches for Flags {
    fn from_arg_matches(matches: &ArgMatches) -> Result<Flags, clap::Error> {
        Ok(Flags(matches.clone()))
    }

    fn update_from_arg_matches(&mut self, matches: &ArgMatches) -> Result<(), clap::Error> {
        self.0.clone_from(matches);
        Ok(())
    }
}

fn some_seconds<'de, D: serde::Deserializer<'de>>(key: D) -> Result<Option<u64>, D::Error> {
    proto::units::seconds_key(key).map(Some)
}

fn parse_member(text: &str) -> Result<MemberConfig, String> {
    let shape = "expected ID=CLIENT,PEER, for example 1=127.0.0.1:7401,127.0.0.1:7501";
    let (node, addresses) = text.split_once('=').ok_or(shape)?;
    let (client, peer) = addresses.split_once(',').ok_or(shape)?;
    let node = node.trim().parse().map_err(|_| shape)?;
    Ok(MemberConfig { node, client: client.trim().to_owned(), peer: peer.trim().to_owned() })
}

/// The socket addresses of "host:port".
pub(crate) fn resolve(address: &str) -> std::io::Result<Vec<SocketAddr>> {
    address.to_socket_addrs().map(Iterator::collect)
}

/// The remedy for a line like `cache_bytes = 64M`, which is not TOML.
fn missing_quotes(line: &str) -> Option<String> {
    let (key, value) = line.split('#').next()?.split_once('=')?;
    let key = key.trim();
    let value = value.trim();
    let has_unit = value.parse::<f64>().is_err()
        && (proto::units::size::<u64>(value).is_ok() || proto::units::seconds(value).is_ok());
    if has_unit { Some(format!("a value with a unit needs quotes: {key} = \"{value}\"")) } else { None }
}

fn line_of(text: &str, position: usize) -> usize {
    1 + text.as_bytes().iter().take(position).filter(|&&byte| byte == b'\n').count()
}

fn invalid_value(key: &'static str, found: impl ToString, rule: &str) -> ConfigError {
    ConfigError::Value { key, found: found.to_string(), rule: rule.to_owned() }
}

fn check_range(key: &'static str, found: u64, min: u64, max: u64) -> Result<(), ConfigError> {
    if found < min || found > max {
        return Err(invalid_value(key, found, &format!("must be {min} to {max}")));
    }
    Ok(())
}

fn check_node(key: &'static str, node: u64) -> Result<(), ConfigError> {
    if node == 0 {
        return Err(invalid_value(key, node, "must be at least 1"));
    }
    Ok(())
}

fn check_address(key: &'static str, address: &str) -> Result<(), ConfigError> {
    if !is_address(address) {
        return Err(invalid_value(key, address, "must be \"host:port\", for example \"127.0.0.1:7400\""));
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
        return Err(invalid_value(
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
