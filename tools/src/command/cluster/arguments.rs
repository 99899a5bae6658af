//! The command line of `helio cluster`.

use admin::access::connect::Nodes;
use admin::inboxes::rules;
use admin::settings::SettingFlags;
use clap::{ArgGroup, Args, Subcommand};

#[derive(Subcommand, Debug)]
pub enum ClusterCommand {
    /// List the nodes: who votes, and which share of the clients each serves
    #[command(after_help = "\
Example:
  helio cluster list")]
    List {
        #[command(flatten)]
        nodes: Nodes,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Show the cluster's settings, or change some
    Set(ClusterSetArguments),
    /// Show what would move if a node left, joined, or got another weight
    #[command(after_help = "\
Changes nothing.

Examples:
  helio cluster plan 3               what moves if node 3 is drained or removed
  helio cluster plan 3 --weight 2    what moves if it gets this weight
  helio cluster plan 9 --weight 1    what moves if a node 9 joins")]
    Plan {
        /// Id of the node; it may be new.
        #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
        node: u64,
        /// The weight that it would have.
        #[arg(long, value_name = "0-16", default_value_t = 0, value_parser = clap::value_parser!(u8).range(0..=16))]
        weight: u8,
        #[command(flatten)]
        nodes: Nodes,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// Say by the exit code whether a node can be stopped now
    #[command(after_help = "\
Exit code 0 if the other nodes are sure to have a majority, a readable copy of each of its images, and free space \
for new images, if the cluster has any now. Otherwise it says why not, and ends with 3, or with 4 if no majority \
answers. It changes and reserves nothing, so stop one node at a time.

Examples:
  helio cluster can-stop 3
  helio cluster can-stop 3 --wait 1h")]
    CanStop {
        /// Id of the node.
        #[arg(value_name = "NODE", env = "HELIO_ID", value_parser = clap::value_parser!(u64).range(1..))]
        node: u64,
        /// Ask again for this long while the answer is no. Nodes that wait together take turns: of nodes 1 to 3, node 2
        /// needs a yes for 5 seconds in a row, and node 3 for 10, unless the wait ends first. It ends sooner if no
        /// majority answers for --timeout
        #[arg(long, value_name = "SECONDS", value_parser = proto::units::whole::<u64>(proto::units::SECONDS, 0..=u64::MAX))]
        wait: Option<u64>,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Move the receivers and images of a node to others, so that it can be stopped
    #[command(after_help = "\
Sets the node's weight to 0, and ends when enough other nodes store each of its images. It may be interrupted and repeated; the node goes \
on being drained. To take the node back: `helio cluster set --node 3 --weight 1`.

Example:
  helio cluster drain 3")]
    Drain {
        /// Id of the node.
        #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
        node: u64,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Remove a node for good
    #[command(after_help = "\
Other nodes get copies of its images, and its vote if it has one. Then it is no member any more, and its process ends. The command may be \
interrupted and repeated; the node goes on leaving. To keep it after all: `helio cluster set --node 3 --weight 1`.

A node that is down is removed, too, unless it has the only copy of an image: then those images are listed.

Examples:
  helio cluster remove 3
  helio cluster remove 3 --lose    it burnt, and its last images with it")]
    Remove {
        /// Id of the node.
        #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
        node: u64,
        /// If the node is down, give up images that no other node stores. Their receivers and senders are told.
        #[arg(long)]
        lose: bool,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Say that a node never comes back, so that its images get new copies at once
    #[command(after_help = "\
Without this command, a node counts as gone when it was down for as long as `helio cluster set` shows. If it comes back after all, \
it is a full member again.

Example:
  helio cluster gone 3")]
    Gone {
        /// Id of a node that is down.
        #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
        node: u64,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Give up the images that a node cannot read, even their last copies
    #[command(after_help = "\
A node keeps the images on a drive that fails, since the drive may come back. Use this only if it never will: images without another copy \
are lost for good, and their receivers and senders are told. The command says how many those are, and asks first.

Example:
  helio cluster give-up 3")]
    GiveUp {
        /// Id of the node.
        #[arg(value_name = "NODE", value_parser = clap::value_parser!(u64).range(1..))]
        node: u64,
        /// Do not ask. Required without a terminal.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Take back damaged and stranded images from a former data directory
    #[cfg(feature = "engine")]
    #[command(after_help = "\
Use this when a volume turns up after its node has rejoined or was removed. The cluster takes the images that \
still wait or are retained and whose bytes it misses, in their old places. Erased images stay erased. The directories \
are only read, and the command may be repeated. It ends with code 16 if images are still missing, or may be.

Example:
  helio cluster take-back /mnt/old/heliograph")]
    TakeBack {
        /// Former data directories, drives, or folders before-rejoin-N.
        #[arg(value_name = "DIR", required = true)]
        directories: Vec<std::path::PathBuf>,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Check that an upgrade is finished, or name the nodes that lack it
    #[command(after_help = "\
Succeeds if the cluster has enabled the version of this program. It does that by itself, a few seconds after the last node is \
upgraded. From then on no node can go back to an older version.

Example:
  helio cluster upgraded")]
    Upgraded {
        #[command(flatten)]
        nodes: Nodes,
    },
}

#[derive(Args, Debug)]
#[command(after_help = "\
The change counts for the whole cluster, at once. With more copies, the images that already wait get more, too. If a lower limit for inboxes \
would delete waiting images, the command asks first, or postpones it by ten minutes, as `helio register` does. If a shorter \
--retain-for would delete retained images, it asks, and a script needs --yes.

A node with weight 2 serves twice as many clients as one with weight 1, and stores twice as many images. Nodes that may fail together, \
since they share a rack or a building, belong to one zone: the copies of an image go to different zones, also those of waiting images. \
Surviving the loss of a zone takes three zones.

Examples:
  helio cluster set                        show the settings
  helio cluster set --copies 3
  helio cluster set --retain-for off       delete images as soon as they are received
  helio cluster set --gone-seconds 3600    a node may be away for an hour before its images are copied
  helio cluster set --node 3 --weight 2 --zone cellar")]
#[command(group(ArgGroup::new("seat").args(["weight", "zone"]).multiple(true).requires("node")))]
pub struct ClusterSetArguments {
    #[command(flatten)]
    pub settings: SettingFlags,
    /// How long inboxes without a retention of their own retain received images, or `off`. This history is evicted when
    /// new images need the space.
    #[arg(long, value_name = "DURATION", value_parser = rules::parse_duration)]
    pub retain_for: Option<u64>,
    /// Bytes a second that each node fetches at least for new copies and repairs, even if senders slow down; or `off`.
    #[arg(long, value_name = "SIZE", value_parser = admin::status::repair::parse_rate)]
    pub repair_rate_min: Option<u64>,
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
    /// Apply a limit at once and without asking, even if it deletes waiting or retained images.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}
