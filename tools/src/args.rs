//! The command line of `helio`.

use std::path::PathBuf;

use clap::builder::{OsStringValueParser, PossibleValuesParser, TypedValueParser};
use clap::{ArgGroup, Args, Parser, Subcommand, ValueEnum};
use proto::ids::ImageId;

use crate::authority::parse_host;
use crate::command::log::{IndexRange, Kind};
use crate::exit::EXIT_CODES;
use crate::moment;

const EXAMPLES: &str = "\
Try it:
  helio demo

Examples (run the node in one terminal, and the rest in another):
  helio node --id 1 --data d1
  helio register gallery
  helio send cat.png --to gallery
  helio inbox gallery --out pictures
`helio node --help` has an example for three nodes.
";

/// Heliograph sends images: give one to any node, and the named receiver gets it, even if any single machine fails.
#[derive(Parser, Debug)]
#[command(name = "helio", version, max_term_width = 110, after_help = format!("{EXAMPLES}\n{EXIT_CODES}"))]
pub struct Arguments {
    /// What to log, e.g. `info`, `debug`, `node=debug,raft=info`. Logs go to standard error.
    #[arg(long, global = true, env = "RUST_LOG", value_name = "FILTER", hide_env_values = true)]
    pub log: Option<String>,
    /// What to do.
    #[command(subcommand)]
    pub command: Command,
}

/// The subcommands.
#[derive(Subcommand, Debug)]
pub enum Command {
    /// Run a node until SIGTERM or SIGINT
    Node(Box<NodeArguments>),
    /// Serve programs that speak HTTP, on a machine without a node
    Gateway(GatewayArguments),
    /// Register names, so that they can receive images
    Register(RegisterArguments),
    /// List the registered names, and how many images wait for each
    List(ListArguments),
    /// Make keys, so that only those who have one can use a cluster
    #[command(subcommand)]
    Keys(KeysCommand),
    /// Send images to other clusters
    #[command(subcommand)]
    Link(LinkCommand),
    /// Change settings while the cluster runs, or give up a node
    #[command(subcommand)]
    Cluster(ClusterCommand),
    /// Remove names and their inboxes
    Unregister(UnregisterArguments),
    /// Send images
    Send(SendArguments),
    /// Receive images
    Inbox(InboxArguments),
    /// Look at images that wait for a receiver, without taking them
    Peek(PeekArguments),
    /// Delete images that nobody will receive
    Drop(DropArguments),
    /// Show the state of the cluster and its nodes
    Status(StatusArguments),
    /// Inspect the log files of a node, running or not, or repair them
    #[command(subcommand)]
    Log(LogCommand),
    /// Inspect the snapshots of a node
    #[command(subcommand)]
    Snapshot(SnapshotCommand),
    /// Show the history of an image from the data directories of nodes, running or not
    Trace(TraceArguments),
    /// Move names and waiting images from a stopped cluster of format 1 to a running one
    Migrate(MigrateArguments),
    /// Check whether this machine can run a node, and say what to change if not
    Doctor(DoctorArguments),
    /// Run a demo: start three nodes on this machine, kill one of them, and compare every byte
    Demo(DemoArguments),
    /// Print a script that completes commands and flags in a shell
    Completions(CompletionsArguments),
    /// Write the manual pages
    Manual(ManualArguments),
}

/// How to reach a cluster.
#[derive(Args, Debug, Clone)]
pub struct Nodes {
    /// Client addresses of nodes. One is enough; more of them help if that one is down.
    #[arg(long, env = "HELIO_NODES", value_delimiter = ',', default_value = node::config::CLIENT_ADDRESS_DEFAULT, value_name = "HOST:PORT,...")]
    pub nodes: Vec<String>,
    /// Your key file, if the cluster asks for one [default: ~/.config/heliograph/key.pem, if it exists]
    #[arg(long, env = "HELIO_KEY", value_name = "FILE", value_parser = OsStringValueParser::new().map(PathBuf::from))]
    pub key: Option<PathBuf>,
    /// Connect only to the cluster with this id (32 hex digits, from `helio status`).
    #[arg(long, value_name = "ID")]
    pub cluster: Option<String>,
    /// Give up after this long without progress.
    #[arg(long, default_value_t = 30, value_name = "SECONDS")]
    pub timeout: u64,
}

/// How the log becomes durable.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum Flush {
    /// The method that measured faster.
    Auto,
    /// Writes through a memory map, then fdatasync.
    Mmap,
    /// Writes with O_DIRECT and O_DSYNC.
    Direct,
}

const NODE_KEYS: &str = "\
Examples:
  helio node --id 1 --data d1
  helio node --config /etc/heliograph.toml
  helio node --id 1 --data d1 --member 1=127.0.0.1:7401,127.0.0.1:7501 \\
    --member 2=127.0.0.1:7402,127.0.0.1:7502 --member 3=127.0.0.1:7403,127.0.0.1:7503
  helio node --id 4 --data d4 --join 127.0.0.1:7401
The third example starts node 1 of 3. Start nodes 2 and 3 in the same way, each with the whole list. The last one adds a node to them.

Configuration file (--config), in TOML. Each flag is also a key, with _ instead of -, except that --id is `node`, and each \
--member is one [[members]] with `node`, `client` and `peer`. Flags override the file. Sizes in the file are in bytes; flags \
also accept K, M and G. An unknown key is an error.

  key                   default           unit     what
  node                  required                   this node's id, at least 1; can never change
  data                  required                   the data directory
  client                \"127.0.0.1:7400\"           where to listen for clients
  peer                  \"127.0.0.1:7500\"           where to listen for other nodes
  advertise_client      \"\"                         where clients reach it; see below
  advertise_peer        \"\"                         where other nodes reach it; see below
  members               []                         the initial nodes, the same list on each node
  join                  \"\"                         any node of the cluster that a new node joins
  cores                 0                          0: half of the CPUs, at most 4; can never change
  copies                0                          0: one more than nodes that may fail; see below
  image_bytes_max       67108864          bytes    largest image, at most 1 GiB; see below
  segment_bytes         67108864          bytes    of a log file
  cache_bytes           67108864          bytes    of recent images in memory, for each core
  reserve_bytes         268435456         bytes    of the filesystem, never taken by images
  flush                 \"auto\"                     how the log is synced: auto, direct, mmap
  upload_idle_seconds   3600              seconds  until an upload without progress is dropped
  session_idle_seconds  604800            seconds  until an unused session of a sender ends
  scrub_seconds         86400             seconds  between two checks of all stored data; 0: never
  connections_max       4096                       client connections at a time
  client_percent        25                         of the connections and uploads for one client
  key                   \"\"                         this node's key file, from `helio keys`
  http                  \"\"                         where to serve HTTP and HTTPS, or \"off\"
  http_names            []                         host names under which browsers may use it
  https_cert            \"\"                         certificate for HTTPS, if not the one in `key`
  https_key             \"\"                         its private key, if not in the same file
  https_only            false                      refuse plain HTTP from this machine, too
  insecure              false                      let other machines connect without keys

`copies` (nodes that must store an image before it is accepted) and `image_bytes_max` are read only when the cluster forms. \
`helio cluster set` changes them later.

Without `advertise_client` and `advertise_peer`, a node is reached as its entry in `members` says, or else where it listens.

By default a node listens on loopback only. To listen elsewhere, it needs a key: see `helio keys init --help`.";

/// `helio node`.
#[derive(Args, Debug)]
#[command(after_help = NODE_KEYS)]
pub struct NodeArguments {
    /// Configuration file, in TOML.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// This node's id, at least 1.
    #[arg(long, value_name = "N", required_unless_present = "config")]
    pub id: Option<u64>,
    /// The data directory.
    #[arg(long, value_name = "DIR", required_unless_present = "config")]
    pub data: Option<PathBuf>,
    /// Where to listen for clients [default: from this node's --member, else 127.0.0.1:7400]
    #[arg(long, value_name = "HOST:PORT")]
    pub client: Option<String>,
    /// Where to listen for other nodes [default: from this node's --member, else 127.0.0.1:7500]
    #[arg(long, value_name = "HOST:PORT")]
    pub peer: Option<String>,
    /// Where clients reach this node [default: from this node's --member, else where it listens]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise_client: Option<String>,
    /// Where other nodes reach this node [default: from this node's --member, else where it listens]
    #[arg(long, value_name = "HOST:PORT")]
    pub advertise_peer: Option<String>,
    /// An initial member of the cluster. Repeat this for each member, this node included, with the same list on every
    /// node. Without it, node 1 forms a cluster alone.
    #[arg(long = "member", value_name = "ID=CLIENT,PEER", value_parser = parse_member)]
    pub members: Vec<node::MemberConfig>,
    /// Add this node to a cluster that runs: where clients reach any of its nodes. Then it needs no --member. It may stay
    /// in the command for later starts.
    #[arg(long, value_name = "HOST:PORT")]
    pub join: Option<String>,
    /// Cores to use [default: half of the CPUs, at most 4]
    #[arg(long, value_name = "N")]
    pub cores: Option<u16>,
    /// Nodes that must store an image before it is accepted [default: one more than the nodes that may fail]
    #[arg(long, value_name = "N")]
    pub copies: Option<u8>,
    /// Largest image, in bytes or with K, M, G [default: 64M]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub image_bytes_max: Option<u64>,
    /// Size of a log segment [default: 64M]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub segment_bytes: Option<u64>,
    /// Recent image bytes each core keeps in memory [default: 64M]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub cache_bytes: Option<u64>,
    /// Disk space that images never take [default: 256M]
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub reserve_bytes: Option<u64>,
    /// How the log becomes durable [default: auto]
    #[arg(long)]
    pub flush: Option<Flush>,
    /// Drop incomplete uploads after this long without progress [default: 3600]
    #[arg(long, value_name = "SECONDS")]
    pub upload_idle_seconds: Option<u64>,
    /// End a sender's session after this long without use [default: 604800]
    #[arg(long, value_name = "SECONDS")]
    pub session_idle_seconds: Option<u64>,
    /// Shortest time between two checks of all stored data; 0 for never [default: 86400]
    #[arg(long, value_name = "SECONDS")]
    pub scrub_seconds: Option<u64>,
    /// Maximum client connections at a time [default: 4096]
    #[arg(long, value_name = "N")]
    pub connections_max: Option<u32>,
    /// How much of the connections and of the memory for uploads one client may take; only with keys [default: 25]
    #[arg(long, value_name = "PERCENT")]
    pub client_percent: Option<u8>,
    /// This node's key file, from `helio keys`. With it, only those who have a key of the same cluster can connect.
    #[arg(long, value_name = "FILE")]
    pub key: Option<PathBuf>,
    /// Where to serve HTTP and HTTPS, or `off`. Other machines must use HTTPS [default: the first free port of 127.0.0.1 from 7480 to 7499]
    #[arg(long, value_name = "HOST:PORT")]
    pub http: Option<String>,
    /// Host names under which browsers may use it, beside addresses
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub http_names: Vec<String>,
    /// HTTPS.
    #[command(flatten)]
    pub https: HttpsArguments,
    /// Let other machines use plain HTTP, and connect although this node has no key. Without one, whoever reaches it can read and delete all images.
    #[arg(long)]
    pub insecure: bool,
    /// Rejoin the cluster with a new data directory, because the old one is lost for good. Remains of the old one are
    /// moved into a folder before-rejoin-N inside it. They must never be used again.
    #[arg(long)]
    pub rejoin: bool,
    /// Start a new node in an empty data directory. Without this flag, an empty directory counts as a volume that is
    /// not mounted. A directory that does not exist yet is created and needs no flag.
    #[arg(long, conflicts_with = "rejoin")]
    pub new: bool,
    /// End when standard input closes: the program that started the node has gone.
    #[arg(long, hide = true)]
    pub exit_with_parent: bool,
}

/// What `helio node` and `helio gateway` need for HTTPS.
#[derive(Args, Debug)]
pub struct HttpsArguments {
    /// PEM file with the certificate for HTTPS and its chain. It is read again every second [default: the certificate in a node's key file]
    #[arg(long, value_name = "FILE")]
    pub https_cert: Option<PathBuf>,
    /// PEM file with its private key [default: the file of --https-cert]
    #[arg(long, value_name = "FILE")]
    pub https_key: Option<PathBuf>,
    /// Refuse plain HTTP from this machine, too. Probes are still answered.
    #[arg(long)]
    pub https_only: bool,
}

/// `helio migrate`.
#[derive(Args, Debug)]
#[command(after_help = "\
Stop all nodes of the old cluster, and bring their data directories to one machine. A lost node may be left out. The command \
registers every name in the new cluster, and sends every waiting image once, in order, with its sender and file name. It only reads \
the directories. If it is interrupted, run it again. If the new cluster has keys, use an administrator's.

Examples:
  helio migrate old/d1 old/d2 old/d3 --dry-run
  helio migrate old/d1 old/d2 old/d3 --nodes 10.0.0.1:7400")]
pub struct MigrateArguments {
    /// The data directories of the old nodes.
    #[arg(required = true, value_name = "DIR")]
    pub directories: Vec<PathBuf>,
    /// Read and check every image, and send nothing. It needs no new cluster.
    #[arg(long)]
    pub dry_run: bool,
    /// The folder that records what was migrated [default: ~/.local/state/heliograph/migrations]
    #[arg(long, value_name = "DIR")]
    pub progress: Option<PathBuf>,
    /// Also migrate into inboxes that have got other images already. The old images come after those.
    #[arg(long)]
    pub append: bool,
    /// Migrate what can be found, although the directories are too few or too damaged to know every accepted image.
    #[arg(long)]
    pub incomplete: bool,
    /// What to do with an image that may have arrived, if the command stops and asks for this.
    #[arg(long, value_name = "WHAT")]
    pub in_doubt: Option<InDoubt>,
    /// The new cluster.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each image.
    #[arg(long)]
    pub json: bool,
}

/// `helio migrate --in-doubt`.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum InDoubt {
    /// The receiver does not have it.
    Send,
    /// The receiver has it.
    Skip,
}

/// `helio gateway`.
#[derive(Args, Debug)]
#[command(after_help = "\
Every node does the same by itself. GUIDE.md, section HTTP, lists the requests.

Other machines must use HTTPS. For that the gateway needs a client's key, and a certificate: your own, or one from `helio keys gateway`.

Examples:
  helio gateway --nodes 10.0.0.1:7400,10.0.0.2:7400 --http 127.0.0.1:8080
  helio gateway --key door.pem --http 10.0.0.9:7480 --https-cert gateway-10.0.0.9.pem")]
pub struct GatewayArguments {
    /// Where to listen [default: the first free port of 127.0.0.1 from 7480 to 7499]
    #[arg(long, value_name = "HOST:PORT")]
    pub http: Option<String>,
    /// Host names under which browsers may use it, beside addresses
    #[arg(long, value_name = "NAME,...", value_delimiter = ',')]
    pub http_names: Vec<String>,
    /// HTTPS.
    #[command(flatten)]
    pub https: HttpsArguments,
    /// Let other machines use plain HTTP, and connect although the cluster has no keys.
    #[arg(long)]
    pub insecure: bool,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `helio register`.
#[derive(Args, Debug)]
#[command(after_help = "\
A name that is registered already keeps its inbox.

With --seal, senders encrypt images for this receiver, and no server can see them. The command makes a private key on this machine and \
prints the public one: tell it to senders, so that they can compare. Make a copy of the private key. Without it nobody can open the \
images. It is a key of the program `age`. If the file exists, its last key is used.

Examples:
  helio register gallery archive
  helio register gallery --seal
  helio register gallery@east")]
pub struct RegisterArguments {
    /// Names: letters, digits, '.', '_' and '-', at most 128 of them. `gallery@east` is a client of a linked cluster.
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
    /// Accept only images that are encrypted for this receiver.
    #[arg(long)]
    pub seal: bool,
    /// File with the private key [default: ~/.config/heliograph/NAME.seal-key]
    #[arg(long, requires = "seal", value_name = "FILE")]
    pub seal_key: Option<PathBuf>,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// `helio list`.
#[derive(Args, Debug)]
#[command(after_help = "\
One line for each name:
  waiting  images that were accepted and not yet received; an image for several receivers counts for each
  places   places of the first and the last of them in the inbox, as in the file names of `helio inbox`
  oldest   how long ago the first of them was accepted

Any node answers. If it cannot reach a leader, the list may be out of date. Then a line on standard error says so, and the \
exit code is 4.

Examples:
  helio list
  helio list 'camera-*'
  helio list --json | jq -r 'select(.images > 1000) | .name'")]
pub struct ListArguments {
    /// Only names that match this pattern; * stands for any characters.
    #[arg(value_name = "PATTERN", default_value = "*")]
    pub pattern: String,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each name.
    #[arg(long)]
    pub json: bool,
}

/// `helio peek`.
#[derive(Args, Debug)]
#[command(after_help = "\
The receiver does not notice: it still gets every image, in order.

Examples:
  helio peek gallery
  helio peek gallery 17 --out photo.jpg
  helio peek gallery 17 --out - | display")]
pub struct PeekArguments {
    /// The receiver.
    pub name: String,
    /// Copy the image at this place of the inbox. Without it, all are listed.
    #[arg(value_name = "PLACE")]
    pub place: Option<u64>,
    /// The file for the copy; it must not exist yet. - means standard output.
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each image.
    #[arg(long)]
    pub json: bool,
}

/// `helio unregister`.
#[derive(Args, Debug)]
#[command(after_help = "\
If images wait for a name, the command fails without --yes. With --yes it deletes them; other receivers of the same images \
still get them. A connected receiver is told that its name is gone.

An image with a receiver that is not registered is refused for all of its receivers. A name may be registered again. It then \
has a new, empty inbox, where nothing arrives that was accepted before.

Examples:
  helio unregister gallery
  helio unregister old-camera-1 old-camera-2 --yes")]
pub struct UnregisterArguments {
    /// Names to remove.
    #[arg(required = true, value_name = "NAME")]
    pub names: Vec<String>,
    /// Delete the images that wait for them.
    #[arg(long)]
    pub yes: bool,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each name.
    #[arg(long)]
    pub json: bool,
}

/// `helio cluster`.
#[derive(Subcommand, Debug)]
pub enum ClusterCommand {
    /// List the nodes: who votes, and which share of the clients each serves
    List(ClusterListArguments),
    /// Show the cluster's settings, or change some
    Set(ClusterSetArguments),
    /// Show what would move if a node left, joined, or got another weight
    Plan(ClusterPlanArguments),
    /// Move the receivers and images of a node to others, so that it can be stopped
    Drain(ClusterDrainArguments),
    /// Remove a node for good
    Remove(ClusterRemoveArguments),
    /// Say that a node never comes back, so that its images get new copies at once
    Gone(ClusterGoneArguments),
    /// Check that an upgrade is finished, or name the nodes that lack it
    Upgraded(ClusterUpgradedArguments),
}

/// `helio cluster list`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  helio cluster list")]
pub struct ClusterListArguments {
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// `helio cluster set`.
#[derive(Args, Debug)]
#[command(after_help = "\
The change counts for the whole cluster, at once. With more copies, the images that already wait get more, too.

A node with weight 2 serves twice as many clients as one with weight 1, and stores twice as many images. Nodes that may fail together, \
since they share a rack or a building, belong to one zone: the copies of an image go to different zones.

Examples:
  helio cluster set                        show the settings
  helio cluster set --copies 3
  helio cluster set --gone-seconds 3600    a node may be away for an hour before its images are copied
  helio cluster set --node 3 --weight 2 --zone cellar")]
#[command(group(ArgGroup::new("seat").args(["weight", "zone"]).multiple(true).requires("node")))]
pub struct ClusterSetArguments {
    /// How many nodes must store an image before it is accepted.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u8).range(1..=7))]
    pub copies: Option<u8>,
    /// How many nodes vote, if there are as many. With 3, the cluster goes on when one of them is lost; with 5, two.
    #[arg(long, value_name = "N", value_parser = PossibleValuesParser::new(["3", "5", "7"]).map(|text| text.as_bytes()[0] - b'0'))]
    pub voters: Option<u8>,
    /// Largest image that is accepted.
    #[arg(long, value_name = "BYTES", value_parser = clap::value_parser!(u64).range(1..))]
    pub image_bytes_max: Option<u64>,
    /// After how long a node that is down counts as gone: other nodes then copy its images.
    #[arg(long, value_name = "SECONDS", value_parser = clap::value_parser!(u32).range(1..))]
    pub gone_seconds: Option<u32>,
    /// Images that may wait for one receiver; more are refused.
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    pub inbox_images_max: Option<u64>,
    /// The same in bytes.
    #[arg(long, value_name = "SIZE", value_parser = parse_size)]
    pub inbox_bytes_max: Option<u64>,
    /// The node to which --weight and --zone apply.
    #[arg(long, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..), requires = "seat")]
    pub node: Option<u64>,
    /// Its share of the clients, compared with the other nodes'. With 0, it gets new images only if no other node can
    /// store them.
    #[arg(long, value_name = "0-16", value_parser = clap::value_parser!(u8).range(0..=16))]
    pub weight: Option<u8>,
    /// Its zone, such as a rack; an empty one for none.
    #[arg(long, value_name = "NAME")]
    pub zone: Option<String>,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// `helio cluster plan`.
#[derive(Args, Debug)]
#[command(after_help = "\
Changes nothing.

Examples:
  helio cluster plan 3               what moves if node 3 is drained or removed
  helio cluster plan 3 --weight 2    what moves if it gets this weight
  helio cluster plan 9 --weight 1    what moves if a node 9 joins")]
pub struct ClusterPlanArguments {
    /// Id of the node; it may be new.
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
    pub node: u64,
    /// The weight that it would have.
    #[arg(long, value_name = "0-16", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=16))]
    pub weight: u8,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// `helio cluster remove`.
#[derive(Args, Debug)]
#[command(after_help = "\
Other nodes get copies of its images, and its vote if it has one. Then it is no member any more, and its process ends. The command may be \
interrupted and repeated; the node goes on leaving. To keep it after all: `helio cluster set --node 3 --weight 1`.

A node that is down is removed, too, unless it has the only copy of an image: then those images are listed.

Examples:
  helio cluster remove 3
  helio cluster remove 3 --lose    it burnt, and its last images with it")]
pub struct ClusterRemoveArguments {
    /// Id of the node.
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
    pub node: u64,
    /// If the node is down, give up images that no other node stores. Their receivers and senders are told.
    #[arg(long)]
    pub lose: bool,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `helio cluster drain`.
#[derive(Args, Debug)]
#[command(after_help = "\
Sets the node's weight to 0, and ends when enough other nodes store each of its images. It may be interrupted and repeated; the node goes \
on being drained. To take the node back: `helio cluster set --node 3 --weight 1`.

Example:
  helio cluster drain 3")]
pub struct ClusterDrainArguments {
    /// Id of the node.
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
    pub node: u64,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `helio cluster upgraded`.
#[derive(Args, Debug)]
#[command(after_help = "\
Succeeds if the cluster has enabled the version of this program. It does that by itself, a few seconds after the last node is \
upgraded. From then on no node can go back to an older version.

Example:
  helio cluster upgraded")]
pub struct ClusterUpgradedArguments {
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `helio cluster gone`.
#[derive(Args, Debug)]
#[command(after_help = "\
Without this command, a node counts as gone when it was down for as long as `helio cluster set` shows. If it comes back after all, \
it is a full member again.

Example:
  helio cluster gone 3")]
pub struct ClusterGoneArguments {
    /// Id of a node that is down.
    #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
    pub node: u64,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `helio keys`.
#[derive(Subcommand, Debug)]
pub enum KeysCommand {
    /// Make the first keys of a cluster: for its nodes, and for an administrator
    Init(KeysInitArguments),
    /// Make keys for further nodes
    Node(KeysNodeArguments),
    /// Make a certificate with which `helio gateway` serves HTTPS
    Gateway(KeysGatewayArguments),
    /// Make a key for a client, and tell the cluster what it allows
    Client(KeysClientArguments),
    /// List the clients' keys
    List(KeysListArguments),
    /// Make keys worthless, at once
    Revoke(KeysRevokeArguments),
    /// Make all keys in a folder anew, before they expire
    Renew(KeysRenewArguments),
}

/// `helio keys init`.
#[derive(Args, Debug)]
#[command(after_help = "\
Nodes with keys encrypt all connections, and admit only those who have a key of the same cluster. Start all nodes of a cluster with \
keys, or none.

Examples, for three nodes:
  helio keys init --nodes 3
  helio keys init --nodes 3 --hosts 10.0.0.1,10.0.0.2,10.0.0.3,pictures.example")]
pub struct KeysInitArguments {
    /// How many nodes the cluster has. `helio keys node` makes keys for more.
    #[arg(long, default_value_t = 1, value_name = "N", value_parser = clap::value_parser!(u64).range(1..=1000))]
    pub nodes: u64,
    /// Names and addresses at which clients of HTTPS reach the nodes. Each node's certificate gets all of them.
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', value_parser = parse_host)]
    pub hosts: Vec<String>,
    /// The folder for the keys.
    #[arg(long, default_value = "heliograph-keys", value_name = "DIR")]
    pub dir: PathBuf,
    /// How long the keys are valid.
    #[arg(long, default_value_t = 730, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub days: u32,
}

/// `helio keys node`.
#[derive(Args, Debug)]
#[command(after_help = "\
A key that the folder has already is replaced. Copy the new file over the node's old one; it needs no restart.

Examples:
  helio keys node 4 5
  helio keys node 1 --hosts 10.0.0.1,n1.example")]
pub struct KeysNodeArguments {
    /// The ids of the nodes.
    #[arg(required = true, value_name = "ID", value_parser = clap::value_parser!(u64).range(1..))]
    pub nodes: Vec<u64>,
    /// Names and addresses at which clients of HTTPS reach them [default: those of the node's former key]
    #[arg(long, value_name = "HOST,...", value_delimiter = ',', value_parser = parse_host)]
    pub hosts: Option<Vec<String>>,
    /// The folder that `helio keys init` made.
    #[arg(long, default_value = "heliograph-keys", value_name = "DIR")]
    pub dir: PathBuf,
    /// How long the keys are valid.
    #[arg(long, default_value_t = 730, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub days: u32,
}

/// `helio keys gateway`.
#[derive(Args, Debug)]
#[command(after_help = "\
Clients that have a key of the cluster trust this certificate. It opens nothing in the cluster, and cannot pose as a node.

Example:
  helio keys gateway pictures.example 10.0.0.9")]
pub struct KeysGatewayArguments {
    /// Names and addresses at which clients reach the gateway. The first one names the file.
    #[arg(required = true, value_name = "HOST", value_delimiter = ',', value_parser = parse_host)]
    pub hosts: Vec<String>,
    /// The folder that `helio keys init` made.
    #[arg(long, default_value = "heliograph-keys", value_name = "DIR")]
    pub dir: PathBuf,
    /// How long the certificate is valid.
    #[arg(long, default_value_t = 730, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub days: u32,
}

/// `helio keys client`.
#[derive(Args, Debug)]
#[command(after_help = "\
Without options, a client may send to everybody under its own name, and receive for that name. In patterns, * stands for any \
characters. A client may have several keys: make a new one, give it to the client, then revoke the former one.

Examples:
  helio keys client camera-1 --send-to gallery
  helio keys client gallery --receive gallery
  helio keys client backup --receive '*' --days 90
  helio keys client west --link              for another cluster, which uses it with `helio link add --access`")]
pub struct KeysClientArguments {
    /// Whose key it is.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// It may send to these names.
    #[arg(long, value_name = "PATTERN")]
    pub send_to: Vec<String>,
    /// It may send under these names [default: its own]
    #[arg(long, value_name = "PATTERN")]
    pub send_as: Vec<String>,
    /// It may receive for these names.
    #[arg(long, value_name = "PATTERN")]
    pub receive: Vec<String>,
    /// It is another cluster, which sends images of its clients.
    #[arg(long, conflicts_with = "send_as")]
    pub link: bool,
    /// It may do everything.
    #[arg(long)]
    pub admin: bool,
    /// How long the key is valid [default: until it is revoked]
    #[arg(long, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=36500))]
    pub days: Option<u32>,
    /// The file for the key [default: NAME.pem]
    #[arg(long, value_name = "FILE")]
    pub out: Option<PathBuf>,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `helio keys list`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  helio keys list --json | jq 'select(.name == \"camera-1\")'")]
pub struct KeysListArguments {
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each key.
    #[arg(long)]
    pub json: bool,
}

/// `helio keys revoke`.
#[derive(Args, Debug)]
#[command(after_help = "\
Connections that use such a key are closed within a second.

Examples:
  helio keys revoke camera-1                 all keys of that client
  helio keys revoke 5f1c09ab                 one key, by the beginning of its id in `helio keys list`
  helio keys revoke --file node-3.pem        a node's or administrator's key, or a client's")]
pub struct KeysRevokeArguments {
    /// Names of clients, or ids of keys.
    #[arg(value_name = "NAME|ID", required_unless_present = "file")]
    pub keys: Vec<String>,
    /// The key in this file.
    #[arg(long, value_name = "FILE")]
    pub file: Vec<PathBuf>,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `helio keys renew`.
#[derive(Args, Debug)]
#[command(after_help = "\
Copy the new files over the former ones: nodes and clients use them at once, without a restart.

Example, in the folder where `helio keys init` was run:
  helio keys renew

To replace the authority, too, because somebody else may have its file, take three steps. Copy all files after each:
  helio keys renew --authority add      everybody trusts the new authority
  helio keys renew --authority use      it signs the keys
  helio keys renew --authority drop     nobody trusts the former one")]
pub struct KeysRenewArguments {
    /// A step towards a new authority.
    #[arg(long, value_name = "STEP")]
    pub authority: Option<AuthorityStep>,
    /// The folder that `helio keys init` made.
    #[arg(long, default_value = "heliograph-keys", value_name = "DIR")]
    pub dir: PathBuf,
    /// How long the keys are valid.
    #[arg(long, default_value_t = 730, value_name = "DAYS", value_parser = clap::value_parser!(u32).range(1..=3650))]
    pub days: u32,
}

/// See `helio keys renew`.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum AuthorityStep {
    /// Trust a new authority.
    Add,
    /// Let it sign.
    Use,
    /// Trust only that one.
    Drop,
}

impl AuthorityStep {
    /// As on the command line.
    pub fn name(self) -> &'static str {
        match self {
            AuthorityStep::Add => "add",
            AuthorityStep::Use => "use",
            AuthorityStep::Drop => "drop",
        }
    }
}

/// `helio link`.
#[derive(Subcommand, Debug)]
pub enum LinkCommand {
    /// Link a cluster, or note that its addresses changed
    Add(LinkAddArguments),
    /// List the links, what waits for each, and what the other cluster answers
    List(LinkListArguments),
    /// Delete images that the other cluster will never accept
    Drop(DropArguments),
    /// Accept no new images for a cluster; those that wait are still sent
    Remove(LinkNameArguments),
    /// Link a cluster again after one of the two was formed anew or restored from an old copy
    Reset(LinkAddArguments),
    /// Forget a cluster that sent images to this one and is gone
    Forget(LinkNameArguments),
}

/// `helio link add` and `helio link reset`.
#[derive(Args, Debug)]
#[command(after_help = "\
Images for `gallery@east` wait in this cluster until `east` has accepted them, for days if need be. `east` delivers them to its \
own clients only, and never sends them on.

`add` for a link that exists notes new addresses. `reset` is needed if `helio link list` says so. After it, images that `east` had \
accepted without this cluster knowing arrive twice.

Example, for a cluster that has a node at 10.1.0.1:
  helio link add east 10.1.0.1:7400
  helio register gallery@east
  helio send cat.png --to gallery@east")]
pub struct LinkAddArguments {
    /// What this cluster calls the other one; at most 32 characters.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Where clients reach any node of the other cluster. The nodes of this one must reach it, too.
    #[arg(value_name = "HOST:PORT")]
    pub address: String,
    /// The key file that the other cluster made for this one with `helio keys client NAME --link`, if it has keys.
    #[arg(long, value_name = "FILE")]
    pub access: Option<PathBuf>,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// `helio link list`.
#[derive(Args, Debug)]
#[command(after_help = "\
Images for another cluster wait in 16 outboxes; the sender's name decides in which. The columns:
  places  places of the first and the last image that waits, for `helio link drop`
  sent    images that the other cluster accepted since the node that sends them started
  answer  what the other cluster says, or why it cannot be reached

Example:
  helio link list")]
pub struct LinkListArguments {
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each link.
    #[arg(long)]
    pub json: bool,
}

/// `helio link remove` and `helio link forget`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  helio link remove east")]
pub struct LinkNameArguments {
    /// The link. `forget` also takes the id of a cluster, 32 hex digits.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
}

/// `helio drop`.
#[derive(Args, Debug)]
#[command(after_help = "\
Deletes the images that wait for NAME at places up to and including PLACE, as if NAME had received them. `helio list` shows \
the places. Other receivers still get these images; their bytes are freed when nobody waits for them any more. Later images \
stay, and so does the name. Without --yes nothing is deleted: the command says how many images it would delete, and ends with \
exit code 3.

Example:
  helio drop gallery 1216 --yes
  helio link drop @east/3 17 --yes")]
pub struct DropArguments {
    /// The receiver.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// The last place to delete.
    #[arg(value_name = "PLACE", value_parser = clap::value_parser!(u64).range(1..))]
    pub place: u64,
    /// Delete them.
    #[arg(long)]
    pub yes: bool,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// What `helio send` waits for.
#[derive(ValueEnum, Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitFor {
    /// The images are stored safely.
    Accepted,
    /// All receivers have acknowledged them.
    Received,
}

/// `helio send`.
#[derive(Args, Debug)]
#[command(after_help = "\
An image is accepted when at least `copies` nodes have its bytes and a majority of the nodes has its record, all synced to \
disk. The exit code is 0 only if every image was accepted. You may repeat an interrupted `send`, but then it sends new images, \
so that some may arrive twice.

With --wait received the command waits until every receiver has acknowledged the images. If that takes longer than --timeout \
after they were accepted, the exit code is 17: they are accepted, and not yet received by all. An image counts as received, \
too, when an operator deletes it or unregisters its receiver.

Examples:
  helio send cat.png dog.png --to gallery,archive
  helio send pictures --from camera --to gallery
  convert cat.png webp:- | helio send - --name cat.webp --to gallery")]
pub struct SendArguments {
    /// What to send, in this order. A directory stands for its files, sorted by name, without hidden ones; - is standard input.
    #[arg(required = true, value_name = "FILE|DIR|-")]
    pub files: Vec<PathBuf>,
    /// Receivers.
    #[arg(long, required = true, value_delimiter = ',', value_name = "NAME,...")]
    pub to: Vec<String>,
    /// Name of the sender, as receivers see it [default: that of your key, else `helio`]
    #[arg(long, value_name = "NAME")]
    pub from: Option<String>,
    /// File name that receivers see, for a single image [default: that of the file; for standard input `image`]
    #[arg(long, value_name = "FILE_NAME")]
    pub name: Option<String>,
    /// Also send the files in subdirectories.
    #[arg(long, short)]
    pub recursive: bool,
    /// Images to send at the same time. They arrive in the order in which they are named.
    #[arg(long, default_value_t = 32, value_name = "N")]
    pub in_flight: usize,
    /// Makes it safe to repeat this command, for days and with any node: an image that was accepted under this key is not sent
    /// again. The images are then sent one after the other. Use a new key for other images.
    #[arg(long, value_name = "KEY")]
    pub idempotency_key: Option<String>,
    /// Send only to receivers with this public key (age1...), and remember it. Otherwise the first key of a receiver that this machine
    /// saw counts.
    #[arg(long, value_delimiter = ',', value_name = "KEY,...")]
    pub receiver_key: Vec<String>,
    /// When to end: as soon as the images are accepted, or when all receivers have received them.
    #[arg(long, value_enum, default_value_t = WaitFor::Accepted, value_name = "FOR")]
    pub wait: WaitFor,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each image.
    #[arg(long)]
    pub json: bool,
}

/// `helio inbox`.
#[derive(Args, Debug)]
#[command(after_help = "\
Each image becomes a file, named after its place in the inbox and a safe form of its own name (000000000001-cat.png). It is \
acknowledged once the file is synced; then the cluster frees its copies. Without --follow the command ends when the inbox is \
empty. It fails (exit code 4) after --timeout without progress, unless the cluster confirms that the inbox is empty.

A name has one receiver at a time: a new one ends the one before.

The file .heliograph-inbox in DIR records what was received, and from which cluster. With it, a later run stores no image \
twice and refuses to mix two receivers. Keep it as long as you receive images there. Other files in DIR are ignored and \
never replaced. The image that is arriving is in .heliograph-partial.

Example:
  helio inbox gallery --out pictures --follow")]
pub struct InboxArguments {
    /// The receiver.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Keep receiving until interrupted.
    #[arg(long)]
    pub follow: bool,
    /// Directory for the files; created if missing.
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub out: PathBuf,
    /// Without --follow: end when the inbox has been empty for this long.
    #[arg(long, default_value_t = 0.25, value_name = "SECONDS")]
    pub wait: f64,
    /// File with the private keys for sealed images [default: ~/.config/heliograph/NAME.seal-key, if it exists]
    #[arg(long, value_name = "FILE")]
    pub seal_key: Option<PathBuf>,
    /// Store sealed images that cannot be opened as they are. Otherwise the command ends with code 18, and they stay in the inbox.
    #[arg(long)]
    pub keep_sealed: bool,
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each image.
    #[arg(long)]
    pub json: bool,
}

/// `helio status`.
#[derive(Args, Debug)]
#[command(after_help = "\
  state      whether the others count on the node; if `down`, they serve its receivers
  applied    the last log entry that the node has carried out
  share      part of the receivers that it serves
  room       bytes that images can still take on its disk

Exit code 0 if a majority of the voting nodes answered.

Examples:
  helio status
  helio status --nodes 10.0.0.1:7400 --json")]
pub struct StatusArguments {
    /// The cluster to use.
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// `helio snapshot`.
#[derive(Subcommand, Debug)]
pub enum SnapshotCommand {
    /// Show index, term, clients, sessions and undelivered images, and whether the snapshot is intact
    Inspect(SnapshotArguments),
}

/// `helio snapshot inspect`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  helio snapshot inspect d1")]
pub struct SnapshotArguments {
    /// A snapshot, or a data directory for all of its snapshots. The node may run meanwhile. Nothing is changed.
    #[arg(value_name = "FILE-or-DIR")]
    pub path: PathBuf,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// `helio log`.
#[derive(Subcommand, Debug)]
pub enum LogCommand {
    /// Print all entries, or those that match the filters: segment, offset, term, index, kind, decoded record
    Dump(Box<DumpArguments>),
    /// Show entries and bytes by kind, bytes per Ready record, range of indexes, flush rounds
    Stat(LogArguments),
    /// Show what is damaged, why, and what the node will do at its next start
    Verify(VerifyArguments),
    /// Repair the files of a stopped node as the node itself would at its next start
    Repair(RepairArguments),
}

/// `helio log repair`.
#[derive(Args, Debug)]
#[command(after_help = "\
Makes the repairs that a node makes at its start, without starting it. It removes unfinished files, restores the length of \
files that were cut off, and removes an unfinished last write and damaged entries from the log. The node gets lost entries \
from the others when it runs. Damaged snapshots stay until the node has made new ones.

Without --yes nothing is changed, and the exit code is that of `log verify`; with --yes it is 0. The command refuses a \
directory that the node would refuse (14), and that of a running node (5).

Examples:
  helio log repair d1
  helio log repair d1 --yes")]
pub struct RepairArguments {
    /// The data directory of a stopped node.
    #[arg(value_name = "DIR")]
    pub path: PathBuf,
    /// Make the repairs. Without this flag they are only listed.
    #[arg(long)]
    pub yes: bool,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// `helio log verify`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  helio log verify d1")]
pub struct VerifyArguments {
    /// The data directory of a stopped node, or a copy of it. Nothing is changed. While a node runs, its last write may
    /// look unfinished. Checks everything that a start reads: marker, identity, vote, log, snapshots, headers and slot
    /// tables of chunk files, but not the bytes of images.
    #[arg(value_name = "DIR")]
    pub path: PathBuf,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// `helio log stat`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  helio log stat d1")]
pub struct LogArguments {
    /// A segment, the folder with the segments, or a data directory. While the node runs, the last entries may be missing.
    #[arg(value_name = "FILE-or-DIR")]
    pub path: PathBuf,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// `helio log dump`.
#[derive(Args, Debug)]
#[command(after_help = "\
An entry is shown if it matches every given filter. Damaged places are always shown, and so are entries of a newer version \
that this program cannot decode. Nothing is changed.

Entries are shown in the order in which they were written. After a change of leader, an entry may be replaced by a later one \
with the same index: only the later one counts. An entry is committed if a later `commit` is at least its index.

--follow needs the data directory (or its folder `log`) and continues with new segments until Ctrl-C. An entry is shown once \
it is complete. If the node removes entries from its log to recover from damage, a line on standard error says where.

Examples:
  helio log dump d1 --kind ready,acked --since 2026-11-22T18:00:00Z
  helio log dump d1 --image s4.1
  helio log dump d1 --client gallery --follow --json")]
pub struct DumpArguments {
    /// A segment, the folder with the segments, or a data directory. While the node runs, the last entry may look
    /// damaged, because it is just being written.
    #[arg(value_name = "FILE-or-DIR")]
    pub path: PathBuf,
    /// What to show.
    #[command(flatten)]
    pub filter: FilterArguments,
    /// Keep showing what a running node writes, until interrupted or until nobody reads the output.
    #[arg(long)]
    pub follow: bool,
    /// Print JSON, one object for each entry.
    #[arg(long)]
    pub json: bool,
}

/// Which entries of a log are shown.
#[derive(Args, Debug)]
pub struct FilterArguments {
    /// Only these indexes: 7, 7..12 (both included), 7.. or ..12
    #[arg(long, value_name = "FROM..TO")]
    pub index: Option<IndexRange>,
    /// Only entries of this term.
    #[arg(long, value_name = "T")]
    pub term: Option<u64>,
    /// Only these kinds, as they are printed: register, session, ready, refused, acked, dropped, ring, genesis, expire, probe,
    /// lost, term (the first entry of a term), seal (the last of a segment).
    #[arg(long, value_name = "KIND,...", value_delimiter = ',', hide_possible_values = true)]
    pub kind: Vec<Kind>,
    /// Only the ready and refused records of this image: its id as `helio send` prints it, e.g. s4.1. `helio trace`
    /// shows its whole history.
    #[arg(long, value_name = "SESSION.SEQUENCE")]
    pub image: Option<ImageId>,
    /// Only records of this client, as sender or receiver. Records contain ids, whose names come from the entries
    /// `register` and `session` of the same log. If these are missing, a line on standard error says so.
    #[arg(long, value_name = "NAME")]
    pub client: Option<String>,
    /// Only records from this time on, by the clock of the leader that wrote them: 2026-11-22T18:00:00Z, or seconds or
    /// milliseconds since 1970. Entries without a record (term, seal) have no time and are not shown.
    #[arg(long, value_name = "TIME", value_parser = moment::parse)]
    pub since: Option<u64>,
    /// Only records up to this time, included.
    #[arg(long, value_name = "TIME", value_parser = moment::parse)]
    pub until: Option<u64>,
}

/// `helio trace`.
#[derive(Args, Debug)]
#[command(after_help = "\
Prints a line for each event: the leader's clock, index and term of its record, and which of the given nodes have it.
  session   who began to send
  ready     the image is accepted: its receivers, its places in their inboxes, and the nodes that store it
  acked     a receiver has it; the record may acknowledge later images as well
  dropped   deleted for a receiver who did not receive it
  freed     every receiver of a ready record has it: the nodes that store it may free the bytes
  refused   a receiver was not registered, or a ready record had no effect, e.g. other bytes under a known id
The time of delivery is not recorded on disk, and neither are images that are not accepted yet. A record that may not be \
committed yet is marked with \"?\".

Then for each directory: which entries it has and lacks, and which chunks of the image its slot tables list now. A slot may \
stay for a while after its bytes were freed. The chunks themselves are not read.

Places in inboxes are counted from entry 1 on. If all logs lack an entry and no snapshot covers it, later places are unknown, \
and a line says so. You may mix data directories of running nodes, of stopped ones, and copies. Nothing is changed.

Exit code 0 if a record or a chunk of the image was found anywhere, 15 if not.

Examples:
  helio trace s4.1 --data d1 d2 d3
  helio trace s4.1 --data /srv/heliograph --json")]
pub struct TraceArguments {
    /// The image: its id as `helio send` and `helio inbox` print it, e.g. s4.1.
    #[arg(value_name = "IMAGE_ID")]
    pub image: ImageId,
    /// Data directories of nodes of one cluster. More directories give a more complete history.
    #[arg(long, required = true, num_args = 1.., value_name = "DIR")]
    pub data: Vec<PathBuf>,
    /// Print one JSON object.
    #[arg(long)]
    pub json: bool,
}

/// `helio doctor`.
#[derive(Args, Debug)]
#[command(after_help = "\
Exit code 0 if a node can run, 7 if not.

Example:
  helio doctor --data /var/lib/heliograph
  helio doctor --config /etc/heliograph/node.toml")]
pub struct DoctorArguments {
    /// The node's configuration file: its data directory, key file, addresses and cores are checked [default:
    /// /etc/heliograph/node.toml, if it exists and --data is not given]
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// The data directory that a node would use. Without it, only the machine is checked, and the disk of this folder.
    #[arg(long, value_name = "DIR")]
    pub data: Option<PathBuf>,
    /// Cores that a node would use [default: half of the CPUs, at most 4]
    #[arg(long, value_name = "N")]
    pub cores: Option<u16>,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

/// `helio manual`.
#[derive(Args, Debug)]
#[command(after_help = "\
Example:
  helio manual --out ~/.local/share/man/man1")]
pub struct ManualArguments {
    /// Folder for the pages; created if missing.
    #[arg(long, default_value = "man", value_name = "DIR")]
    pub out: PathBuf,
}

/// `helio completions`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples (then start a new shell):
  helio completions bash > ~/.local/share/bash-completion/completions/helio
  helio completions fish > ~/.config/fish/completions/helio.fish
  helio completions zsh > \"${fpath[1]}/_helio\"")]
pub struct CompletionsArguments {
    /// Which shell.
    pub shell: clap_complete::Shell,
}

/// `helio demo`.
#[derive(Args, Debug)]
#[command(after_help = "\
Examples:
  helio demo
  helio demo --stay
  helio demo --images ~/Pictures
  helio demo --clusters 2")]
pub struct DemoArguments {
    /// Send the files of this folder instead of the built-in photographs.
    #[arg(long, value_name = "DIR")]
    pub images: Option<PathBuf>,
    /// At most this many images.
    #[arg(long, value_name = "N", default_value_t = 500)]
    pub images_count: usize,
    /// With 2: two clusters of three nodes, and photographs from one to the other.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=2))]
    pub clusters: u8,
    /// Directory for the nodes' data [default: the system's folder for temporary files]
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// Then keep the nodes running until Ctrl-C, with the photographs in an inbox, and print an address for browsers.
    #[arg(long, conflicts_with = "clusters")]
    pub stay: bool,
    /// Keep the nodes' data and logs, and say where they are.
    #[arg(long)]
    pub keep: bool,
    /// Print one JSON object instead of the table.
    #[arg(long)]
    pub json: bool,
}

fn parse_member(text: &str) -> Result<node::MemberConfig, String> {
    let shape = "expected ID=CLIENT,PEER, for example 1=127.0.0.1:7401,127.0.0.1:7501";
    let (node, addresses) = text.split_once('=').ok_or(shape)?;
    let (client, peer) = addresses.split_once(',').ok_or(shape)?;
    let node = node.trim().parse().map_err(|_| shape)?;
    Ok(node::MemberConfig { node, client: client.trim().to_owned(), peer: peer.trim().to_owned() })
}

/// Bytes, as a number with or without K, M or G (powers of 1024).
fn parse_size(text: &str) -> Result<u64, String> {
    let (digits, shift) = match text.trim_end_matches(['i', 'B']) {
        plain if plain.ends_with(['k', 'K']) => (&plain[..plain.len() - 1], 10),
        plain if plain.ends_with(['m', 'M']) => (&plain[..plain.len() - 1], 20),
        plain if plain.ends_with(['g', 'G']) => (&plain[..plain.len() - 1], 30),
        plain => (plain, 0),
    };
    let number: u64 = digits.parse().map_err(|_| format!("{text:?} is not a size: use 1048576, 512K, 64M or 1G"))?;
    number.checked_mul(1 << shift).ok_or_else(|| format!("{text} is too large"))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeMap;

    use clap::CommandFactory;
    use serde_json::{Value, json};

    use super::{Arguments, NODE_KEYS, parse_member, parse_size};

    /// Every key of the configuration file with its default.
    fn keys() -> BTreeMap<String, Value> {
        let config = serde_json::to_value(node::NodeConfig::new(1, "/srv/heliograph")).unwrap();
        config.as_object().unwrap().clone().into_iter().collect()
    }

    #[test]
    fn every_key_is_a_flag_and_is_in_the_help_with_its_default() {
        let mut told = BTreeMap::new();
        let table = NODE_KEYS.lines().skip_while(|line| !line.starts_with("  key ")).skip(1);
        for line in table.take_while(|line| line.starts_with("  ")).filter(|line| !line.starts_with("    ")) {
            let words: Vec<&str> = line.split_whitespace().collect();
            let default = if words[1] == "required" { Value::Null } else { serde_json::from_str(words[1]).unwrap() };
            let unit = [("_bytes", "bytes"), ("_seconds", "seconds")].iter().find(|(part, _)| words[0].contains(part));
            assert!(unit.is_none_or(|(_, unit)| words[2] == *unit), "no unit: {line}");
            told.insert(words[0].to_owned(), default);
        }
        let mut expected = keys();
        for required in ["node", "data"] {
            expected.insert(required.to_owned(), Value::Null);
        }
        assert_eq!(told, expected);
        let mut command = Arguments::command();
        command.build();
        let node = command.find_subcommand("node").unwrap();
        let flags: Vec<&str> = node.get_arguments().filter_map(|argument| argument.get_long()).collect();
        for key in keys().keys() {
            let flag = match key.as_str() {
                "node" => "id".to_owned(),
                "members" => "member".to_owned(),
                other => other.replace('_', "-"),
            };
            assert!(flags.contains(&flag.as_str()), "--{flag} is not among {flags:?}");
        }
    }

    #[test]
    fn table_of_keys_is_not_wrapped_where_the_width_is_unknown() {
        for line in NODE_KEYS.lines().filter(|line| line.starts_with("  ")) {
            assert!(line.len() <= 100, "{} characters: {line}", line.len());
        }
    }

    #[test]
    fn configuration_of_the_guide_has_every_key_with_its_default() {
        let guide = include_str!("../../GUIDE.md");
        let block = guide.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
        let mut told: BTreeMap<String, Value> = toml::from_str(block).unwrap();
        let members = told.insert("members".to_owned(), json!([])).unwrap();
        assert_eq!(members.as_array().unwrap().len(), 1);
        assert_eq!(told, keys());
    }

    #[test]
    fn program_of_the_readme_is_the_example_that_is_compiled() {
        let readme = include_str!("../../README.md");
        let shown = readme.split("```rust\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
        assert!(include_str!("../../net/client/examples/first_picture.rs").ends_with(shown));
    }

    #[test]
    fn the_command_line_is_consistent_and_every_command_has_an_example() {
        let mut command = Arguments::command();
        command.clone().debug_assert();
        command.build();
        let mut left = vec![command];
        while let Some(mut command) = left.pop() {
            let commands = command.get_subcommands().filter(|command| command.get_name() != "help").cloned();
            left.extend(commands);
            let help = command.render_long_help().to_string();
            let is_group = command.has_subcommands() && command.get_name() != "helio";
            assert!(is_group || help.contains("Example"), "{}: no example:\n{help}", command.get_name());
        }
    }

    #[test]
    fn sizes_and_members_are_read_or_refused() {
        assert_eq!(parse_size("4096"), Ok(4096));
        assert_eq!(parse_size("64M"), Ok(64 << 20));
        assert_eq!(parse_size("2KiB"), Ok(2048));
        assert!(parse_size("many").is_err());
        assert!(parse_size("99999999999G").is_err());
        let member = parse_member("2=a:1,b:2").unwrap();
        assert_eq!((member.node, member.client.as_str(), member.peer.as_str()), (2, "a:1", "b:2"));
        assert!(parse_member("a:1,b:2").is_err());
        assert!(parse_member("1=a:1").is_err());
    }
}
