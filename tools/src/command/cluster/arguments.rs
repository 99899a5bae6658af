//! The command line of `helio cluster`.

use admin::access::connect::Nodes;
use admin::inboxes::rules;
use admin::settings::SettingFlags;
use clap::{ArgGroup, Args, Subcommand};

use super::elections::ElectionsArguments;

#[derive(Subcommand, Debug)]
pub enum ClusterCommand {
    /// List the nodes: who votes, and which share of the receivers each serves
    #[command(after_help = "\
Examples:
  helio cluster list
  helio cluster list --json")]
    List {
        #[command(flatten)]
        nodes: Nodes,
        /// Print JSON.
        #[arg(long)]
        json: bool,
    },
    /// List the last elections: when the leader changed, and why
    Elections(ElectionsArguments),
    /// Show the cluster's settings, or change some
    Set(ClusterSetArguments),
    /// Show what would move if a node left, joined, or got another weight
    #[command(after_help = "\
This changes nothing.

Examples:
  helio cluster plan 3               if node 3 is drained or removed
  helio cluster plan 3 --weight 2    if it gets this weight
  helio cluster plan 9 --weight 1    if a node 9 joins")]
    Plan {
        /// Id of the node; it may be new.
        #[arg(value_name = "NODE", value_parser = crate::arguments::node_id)]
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
    /// Measure the nodes' drives, network and cores, and show the rate to expect
    SelfTest(SelfTestArguments),
    /// Check whether a node can be stopped safely
    #[command(after_help = "\
The exit code is 0 if the other nodes have a majority, a readable copy of each of the node's images, and space for \
new images (if the cluster has any). Otherwise the command says why not and exits with 3, or with 4 if no majority \
answers. It reserves nothing, so stop one node at a time.

Examples:
  helio cluster can-stop 3
  helio cluster can-stop 3 --wait 1h")]
    CanStop {
        /// Id of the node.
        #[arg(value_name = "NODE", env = "HELIO_ID", value_parser = crate::arguments::node_id)]
        node: u64,
        /// Keep asking for this long while the answer is no. Nodes that wait together take turns: each needs a yes for
        /// 5 seconds in a row for every node with a lower id. The wait ends early if no majority answers for --timeout.
        #[arg(long, value_name = "SECONDS", value_parser = proto::units::whole::<u64>(proto::units::SECONDS, 0..=u64::MAX))]
        wait: Option<u64>,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Move the receivers and images of a node to others, so that it can be stopped
    #[command(after_help = "\
This sets the node's weight to 0, and ends when enough other nodes store each of its images. Draining continues if \
you interrupt the command.

Examples:
  helio cluster drain 3
  helio cluster set --node 3 --weight 1    use the node again

Manual: docs/operate/cluster.md")]
    Drain {
        /// Id of the node.
        #[arg(value_name = "NODE", value_parser = crate::arguments::node_id)]
        node: u64,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Remove a node for good
    #[command(after_help = "\
Other nodes take over its images and its vote, and then its process ends. The removal continues if you interrupt \
the command; to cancel it, run `helio cluster set --node 3 --weight 1`. A node that is down can be removed too, \
unless it has the only copy of an image.

To replace one of three nodes, add the new one first: by default, two nodes store each new image only once. So the \
cluster refuses to shrink to two until you have chosen a number with `helio cluster set --copies`.

Examples:
  helio cluster remove 3
  helio cluster remove 3 --lose    the machine is destroyed, with the last copies of some images

Manual: docs/operate/cluster.md, docs/operate/recovery.md")]
    Remove {
        /// Id of the node.
        #[arg(value_name = "NODE", value_parser = crate::arguments::node_id)]
        node: u64,
        /// If the node is down, give up images that no other node stores. Their receivers and senders are told.
        #[arg(long)]
        lose: bool,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Declare a node lost, so that its images get new copies at once
    #[command(after_help = "\
Otherwise the cluster waits for the time in `helio cluster set --gone-seconds`. If the node does come back, it is \
a full member again.

Examples:
  helio cluster gone 3
  helio cluster gone 3 --nodes 10.0.0.1:7400

Manual: docs/operate/recovery.md")]
    Gone {
        /// Id of a node that is down.
        #[arg(value_name = "NODE", value_parser = crate::arguments::node_id)]
        node: u64,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Give up the images that a node cannot read, even their last copies
    #[command(after_help = "\
A node keeps counting on a failed drive, since the drive may come back. Use this only if it never will: images \
without another copy are lost for good, and their receivers and senders are told. The command counts them and asks \
first.

The node must be running. The command covers only what the node has already failed to read, so a large drive may \
need it twice.

If only an image's name and labels are unreadable, it loses those and keeps its bytes. Names are given up only while \
every other node is up or gone.

Examples:
  helio cluster give-up 3
  helio cluster give-up 3 --yes

Manual: docs/operate/recovery.md")]
    GiveUp {
        /// Id of the node.
        #[arg(value_name = "NODE", value_parser = crate::arguments::node_id)]
        node: u64,
        /// Do not ask. Required without a terminal.
        #[arg(long)]
        yes: bool,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Recover missing images from a former data directory
    #[cfg(feature = "engine")]
    #[command(after_help = "\
Use this when a volume turns up after its node has rejoined or was removed. Waiting and retained images get their \
missing bytes back, and erased images stay erased. The directories are only read. The exit code is 16 if images \
may still be missing.

Examples:
  helio cluster take-back /mnt/old/heliograph
  helio cluster take-back d3/before-rejoin-1 /mnt/old/drive

Manual: docs/operate/recovery.md")]
    TakeBack {
        /// Former data directories, drives, or subdirectories before-rejoin-N.
        #[arg(value_name = "DIR", required = true)]
        directories: Vec<std::path::PathBuf>,
        #[command(flatten)]
        nodes: Nodes,
    },
    /// Check that an upgrade is finished, or name the nodes that lack it
    #[command(after_help = "\
This succeeds once the cluster has enabled this program's version, which it does by itself a few seconds after the \
last node is upgraded. From then on, no node can go back to an older version.

Examples:
  helio cluster upgraded
  helio cluster upgraded --nodes 10.0.0.1:7400

Manual: docs/operate/upgrading.md")]
    Upgraded {
        #[command(flatten)]
        nodes: Nodes,
    },
}

#[derive(Args, Debug)]
#[command(after_help = "\
The nodes measure the durable writes of each drive, the bandwidth and round trip of each pair, and the cipher and \
checksums of each core. With more than nine nodes, each is paired with eight others. Three nodes take about 15 s.

The test reads and changes no image. It borrows 64 MiB on each drive, and needs an administrator's key. If the cluster \
has a registered name, the command asks first. The exit code is 1 if a part could not be measured.

Examples:
  helio cluster self-test
  helio cluster self-test --seconds 10 --yes --json

Manual: docs/operate/benchmarking.md")]
pub struct SelfTestArguments {
    /// How long the drives, and each direction of a pair, are measured: 0.1 to 10 seconds.
    #[arg(long, value_name = "SECONDS", default_value = "2", value_parser = proto::units::seconds)]
    pub seconds: f64,
    /// Do not ask, even if the cluster is in use.
    #[arg(long)]
    pub yes: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print JSON.
    #[arg(long)]
    pub json: bool,
}

#[derive(Args, Debug)]
#[command(after_help = "\
A change applies to the whole cluster at once, and also to the images that already wait. If a lower limit would \
delete waiting images, the command asks first; in a script it postpones the limit by ten minutes. A shorter \
--retain-for that would delete images needs --yes in a script.

Examples:
  helio cluster set                                     show the settings
  helio cluster set --copies 3
  helio cluster set --node 3 --weight 2 --zone cellar

Manual: docs/operate/cluster.md, docs/reference/configuration.md")]
#[command(group(ArgGroup::new("seat").args(["weight", "zone"]).multiple(true).requires("node")))]
pub struct ClusterSetArguments {
    #[command(flatten)]
    pub settings: SettingFlags,
    /// How long inboxes without a retention of their own retain received images, or `off`. This history is evicted when
    /// new images need the space.
    #[arg(long, value_name = "DURATION", value_parser = rules::parse_duration)]
    pub retain_for: Option<u64>,
    /// The least that each node fetches per second for new copies and repairs, even if that slows senders; or `off`.
    #[arg(long, value_name = "SIZE", value_parser = admin::status::repair::parse_rate)]
    pub repair_rate_min: Option<u64>,
    /// The node to which --weight and --zone apply.
    #[arg(long, value_name = "ID", value_parser = crate::arguments::node_id, requires = "seat")]
    #[arg(help_heading = "One node")]
    pub node: Option<u64>,
    /// Its share of the receivers and images, relative to other nodes. With 0, it gets new images only if no other can
    /// store them.
    #[arg(long, value_name = "0-16", value_parser = clap::value_parser!(u8).range(0..=16), help_heading = "One node")]
    pub weight: Option<u8>,
    /// Its zone: nodes that may fail together, such as a rack. The copies of an image go to different zones. An empty
    /// name removes it.
    #[arg(long, value_name = "NAME", help_heading = "One node")]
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
