//! The kinds of health issue, each with its name, description and remedy.

use proto::capacity::MemoryUsage;
use proto::condition::FailedDrive;
use proto::ids::NodeId;

use super::wording::{counted, node_list, rough_time};

/// The health of a cluster, ordered from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub enum HealthState {
    /// Every image has its copies, and no fault is known.
    Healthy,
    /// It accepts images, but something needs attention.
    Degraded,
    /// It accepts no images.
    Stopped,
}

impl HealthState {
    /// Its name in JSON and in metrics.
    pub fn word(self) -> &'static str {
        ["healthy", "degraded", "stopped"][self as usize]
    }
}

/// The evidence for `HealthIssue::Slow`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum SlowCause {
    /// Its disks, or pauses of its process.
    Machine,
    /// Its network port carries far less than it did, or than those of the others.
    Port,
    /// Its network link keeps failing.
    Flapping,
    /// Packets between it and most other nodes get lost.
    Loss {
        /// How many of a thousand.
        per_mille: u16,
    },
    /// Its round trips to most other nodes have grown.
    Delay {
        /// By how much.
        ms: u64,
    },
    /// Its round trips to most other nodes vary.
    Jitter {
        /// By how much, typically.
        ms: u64,
    },
}

/// One reason why a cluster is not healthy.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum HealthIssue {
    /// No node answers.
    NoAnswer,
    /// The nodes wait for the other initial members.
    NotFormed,
    /// The nodes belong to different clusters.
    MixedClusters,
    /// Too few voters answer.
    #[non_exhaustive]
    NoMajority {
        /// The number of voters that answer.
        answered: usize,
        /// The number of all voters.
        voters: usize,
    },
    /// A majority answers, but has elected nobody.
    NoLeader,
    /// Too few nodes are up and have free space.
    #[non_exhaustive]
    CannotStore {
        /// The number of nodes that are up and have free space.
        able: usize,
        /// Copies that an image needs.
        copies: usize,
    },
    /// No node has the bytes of some images any more.
    #[non_exhaustive]
    Damaged {
        /// The number of images.
        images: u64,
    },
    /// A node has applied other log entries than others.
    #[non_exhaustive]
    Contradicted {
        /// The node.
        node: NodeId,
        /// The others.
        by: Vec<NodeId>,
    },
    /// A node cannot read images that no other node can supply.
    #[non_exhaustive]
    Stranded {
        /// The node.
        node: NodeId,
        /// The number of images.
        images: u64,
    },
    /// Reads or writes fail on a drive, or a read hangs.
    #[non_exhaustive]
    FailedDrive {
        /// The node.
        node: NodeId,
        /// The drive.
        drive: FailedDrive,
        /// Images that the node still has to move or fetch.
        images: u64,
    },
    /// A node cannot read its log or a snapshot.
    #[non_exhaustive]
    LogUnreadable {
        /// The node.
        node: NodeId,
    },
    /// Files of a running node were deleted, and its next start would miss them.
    #[non_exhaustive]
    FilesDeleted {
        /// The node.
        node: NodeId,
        /// Some of them.
        paths: Vec<String>,
    },
    /// A node misses chunk files or a drive that it had, and lacks images.
    #[non_exhaustive]
    FilesAbsent {
        /// The node.
        node: NodeId,
        /// Where it has looked.
        path: String,
    },
    /// A node's user may not open one of its files.
    #[non_exhaustive]
    FileForbidden {
        /// The node.
        node: NodeId,
        /// The file; there may be more.
        path: String,
    },
    /// A node has run out of inodes or file descriptors.
    #[non_exhaustive]
    Shortage {
        /// The node.
        node: NodeId,
        /// The resource, and where it is short.
        what: String,
    },
    /// A node's log has no space for the records of new images.
    #[non_exhaustive]
    LogFull {
        /// The node.
        node: NodeId,
    },
    /// A node is down and not expected back.
    #[non_exhaustive]
    Gone {
        /// The node.
        node: NodeId,
        /// Whether removing it would leave new images with fewer copies.
        is_needed: bool,
    },
    /// A node is down.
    #[non_exhaustive]
    Down {
        /// The node.
        node: NodeId,
        /// Images that it stores.
        images: u64,
        /// Whether removing it would leave new images with fewer copies.
        is_needed: bool,
    },
    /// A node does not answer the asker, and is not known to be down.
    #[non_exhaustive]
    Silent {
        /// The node.
        node: NodeId,
        /// Images that it stores.
        images: u64,
    },
    /// A node answers the asker, but not the leader.
    #[non_exhaustive]
    CountsAsDown {
        /// The node.
        node: NodeId,
    },
    /// A node does not reach others that run.
    #[non_exhaustive]
    Cut {
        /// The node.
        node: NodeId,
        /// The others.
        unreached: Vec<NodeId>,
    },
    /// Images make no progress at a node, although all nodes that they need are up.
    #[non_exhaustive]
    Stalled {
        /// The node.
        node: NodeId,
        /// Uploads that it does not get accepted.
        uploads: u64,
        /// Deliveries and reads that it does not serve.
        deliveries: u64,
        /// Outboxes that it does not send to other clusters.
        relays: u64,
    },
    /// Waiting images take 80 % or more of the cluster's memory for them.
    #[non_exhaustive]
    ImageMemory {
        /// The budget and its use.
        memory: MemoryUsage,
    },
    /// Sessions and idempotency keys take 80 % or more of the cluster's memory for them.
    #[non_exhaustive]
    KeyMemory {
        /// The budget and its use.
        memory: MemoryUsage,
    },
    /// A node has no space for images.
    #[non_exhaustive]
    Full {
        /// The node.
        node: NodeId,
    },
    /// A node cannot read images that other nodes have.
    #[non_exhaustive]
    Unreadable {
        /// The node.
        node: NodeId,
        /// The number of images.
        images: u64,
    },
    /// A node lacks the bytes of images, and fetches them.
    #[non_exhaustive]
    Repairing {
        /// The node.
        node: NodeId,
        /// The number of images.
        images: u64,
    },
    /// A node recovers lost log entries, and does not vote meanwhile.
    #[non_exhaustive]
    RepairingLog {
        /// The node.
        node: NodeId,
    },
    /// A node has found corruption in its log.
    #[non_exhaustive]
    LogCorrupt {
        /// The node.
        node: NodeId,
    },
    /// A node lacks 20,000 log entries or the latest change of the members, or hears no leader.
    #[non_exhaustive]
    Behind {
        /// The node.
        node: NodeId,
    },
    /// Images have too few copies, and get more.
    #[non_exhaustive]
    FewCopies {
        /// The number of images.
        images: u64,
    },
    /// Images have too few copies, and too few nodes have a weight to make more.
    #[non_exhaustive]
    FewNodes {
        /// Copies that an image should have.
        copies: usize,
    },
    /// Several zones are named, and some nodes may be in any of them.
    #[non_exhaustive]
    NoZone {
        /// Those without a zone.
        nodes: Vec<NodeId>,
    },
    /// Several zones are named, but the settings keep each new image in one.
    #[non_exhaustive]
    OneZoneStores {
        /// Copies that an image gets.
        copies: usize,
    },
    /// All copies of some images are in one zone.
    #[non_exhaustive]
    CopiesInOneZone {
        /// The number of images.
        images: u64,
    },
    /// The voters outside a zone are no majority.
    #[non_exhaustive]
    VotersInOneZone {
        /// The zone.
        zone: String,
        /// Voters in it.
        inside: usize,
        /// All voters.
        voters: usize,
    },
    /// A node is much slower than the others.
    #[non_exhaustive]
    Slow {
        /// The node.
        node: NodeId,
        /// The likely cause.
        cause: SlowCause,
    },
    /// Large packets get lost between a node and others, which use small ones instead.
    #[non_exhaustive]
    SmallPackets {
        /// The node that most such pairs have in common.
        node: NodeId,
        /// The others.
        peers: Vec<NodeId>,
    },
    /// A node takes longer to read all its images than its setting allows.
    #[non_exhaustive]
    LateScrub {
        /// The node.
        node: NodeId,
        /// How long it takes.
        seconds: u64,
    },
    /// Images do not get to another cluster.
    #[non_exhaustive]
    LinkFails {
        /// The link's name in this cluster.
        link: String,
        /// Whether the two clusters disagree about what was sent, which only a reset ends.
        needs_reset: bool,
    },
    /// The clock of a node's machine is a minute or more off. The node uses the time of the majority instead.
    #[non_exhaustive]
    WrongClock {
        /// The node.
        node: NodeId,
        /// How far its clock is ahead; negative if it is behind.
        seconds_ahead: i64,
    },
    /// A node's key expires within 30 days.
    #[non_exhaustive]
    KeyExpires {
        /// The node whose key expires first.
        node: NodeId,
        /// Whole days until then.
        days: u64,
    },
    /// The certificate authority that signs all keys expires within 180 days.
    #[non_exhaustive]
    AuthorityExpires {
        /// Whole days until then; none if it has expired.
        days: Option<u64>,
    },
}

impl HealthIssue {
    /// The state that this issue puts the cluster in.
    pub fn state(&self) -> HealthState {
        match self {
            Self::NoAnswer
            | Self::NotFormed
            | Self::MixedClusters
            | Self::NoMajority { .. }
            | Self::NoLeader
            | Self::CannotStore { .. } => HealthState::Stopped,
            Self::ImageMemory { memory } if memory.image_percent() >= 100 => HealthState::Stopped,
            _ => HealthState::Degraded,
        }
    }

    /// Its name in JSON and in metrics, which never changes.
    pub fn kind(&self) -> &'static str {
        match self {
            Self::NoAnswer => "no_answer",
            Self::NotFormed => "not_formed",
            Self::MixedClusters => "mixed_clusters",
            Self::NoMajority { .. } => "no_majority",
            Self::NoLeader => "no_leader",
            Self::CannotStore { .. } => "cannot_store",
            Self::Damaged { .. } => "damaged",
            Self::Contradicted { .. } => "contradicted",
            Self::Stranded { .. } => "stranded",
            Self::FailedDrive { .. } => "failed_drive",
            Self::LogUnreadable { .. } => "log_unreadable",
            Self::FilesDeleted { .. } => "files_deleted",
            Self::FilesAbsent { .. } => "files_absent",
            Self::FileForbidden { .. } => "file_forbidden",
            Self::Shortage { .. } => "shortage",
            Self::LogFull { .. } => "log_full",
            Self::AuthorityExpires { .. } => "authority_expires",
            Self::Gone { .. } => "gone",
            Self::Down { .. } => "down",
            Self::Silent { .. } => "silent",
            Self::CountsAsDown { .. } => "counts_as_down",
            Self::Cut { .. } => "cut",
            Self::Stalled { .. } => "stalled",
            Self::ImageMemory { .. } => "image_memory",
            Self::KeyMemory { .. } => "key_memory",
            Self::Full { .. } => "full",
            Self::Unreadable { .. } => "unreadable",
            Self::Repairing { .. } => "repairing",
            Self::RepairingLog { .. } => "healing",
            Self::LogCorrupt { .. } => "log_corrupt",
            Self::Behind { .. } => "behind",
            Self::FewCopies { .. } => "few_copies",
            Self::FewNodes { .. } => "few_nodes",
            Self::NoZone { .. } => "no_zone",
            Self::OneZoneStores { .. } => "one_zone_stores",
            Self::CopiesInOneZone { .. } => "copies_in_one_zone",
            Self::VotersInOneZone { .. } => "voters_in_one_zone",
            Self::Slow { .. } => "slow",
            Self::SmallPackets { .. } => "small_packets",
            Self::LateScrub { .. } => "late_scrub",
            Self::LinkFails { .. } => "link_fails",
            Self::WrongClock { .. } => "wrong_clock",
            Self::KeyExpires { .. } => "key_expires",
        }
    }

    /// The node concerned, if the issue is about one node.
    pub fn node(&self) -> Option<NodeId> {
        match self {
            Self::Contradicted { node, .. }
            | Self::Stranded { node, .. }
            | Self::FailedDrive { node, .. }
            | Self::LogUnreadable { node }
            | Self::FilesDeleted { node, .. }
            | Self::FilesAbsent { node, .. }
            | Self::FileForbidden { node, .. }
            | Self::Shortage { node, .. }
            | Self::LogFull { node }
            | Self::Gone { node, .. }
            | Self::Down { node, .. }
            | Self::Silent { node, .. }
            | Self::CountsAsDown { node }
            | Self::Cut { node, .. }
            | Self::Stalled { node, .. }
            | Self::Full { node }
            | Self::Unreadable { node, .. }
            | Self::Repairing { node, .. }
            | Self::RepairingLog { node }
            | Self::LogCorrupt { node }
            | Self::Behind { node }
            | Self::Slow { node, .. }
            | Self::SmallPackets { node, .. }
            | Self::LateScrub { node, .. }
            | Self::WrongClock { node, .. }
            | Self::KeyExpires { node, .. } => Some(*node),
            _ => None,
        }
    }

    /// What is wrong, for people.
    pub fn reason(&self) -> String {
        let some = |images: &u64| counted(*images, "image");
        let held =
            |images: &u64| if *images > 0 { format!(", with copies of {}", some(images)) } else { String::new() };
        match self {
            Self::NoAnswer => "no node answers".into(),
            Self::NotFormed => "the cluster has not formed yet".into(),
            Self::MixedClusters => "the nodes belong to different clusters".into(),
            Self::NoMajority { answered, voters } => format!("only {answered} of {voters} voting nodes can be reached"),
            Self::NoLeader => "the nodes have no leader".into(),
            Self::CannotStore { able: 0, .. } => "no node can store an image".into(),
            Self::CannotStore { able, copies } => {
                format!("an image needs {copies} copies, but only {} can store one", counted(*able as u64, "node"))
            }
            Self::Damaged { images } => format!("no node has the bytes of {} any more", some(images)),
            Self::Contradicted { node, by } => format!("{node} has applied other log entries than {}", node_list(by)),
            Self::Stranded { node, images } => {
                format!("{node} cannot read {} that no other node can supply", some(images))
            }
            Self::FailedDrive { node, drive, .. } => {
                let detail = match &drive.file {
                    file if file.is_empty() => String::new(),
                    file if drive.is_late => format!(": a read of {file} does not end"),
                    file => format!(": it cannot read {file}"),
                };
                format!("{node} has a failed drive, {}{detail}", drive.path)
            }
            Self::FileForbidden { node, path } => format!("{node} may not open {path}"),
            Self::LogUnreadable { node } => format!("{node} cannot read its log or a snapshot"),
            Self::FilesDeleted { node, paths } => {
                format!("{node} needs files that were deleted while it ran: {}", paths.join(", "))
            }
            Self::FilesAbsent { node, path } => format!("{node} misses chunk files or a drive that it had, at {path}"),
            Self::Shortage { node, what } => format!("{node} has run out of {what}"),
            Self::LogFull { node } => format!("the disk with the log of {node} is full"),
            Self::AuthorityExpires { days: None } => "the certificate authority has expired".into(),
            Self::AuthorityExpires { days: Some(days) } => {
                format!("the certificate authority expires in {}", counted(*days, "day"))
            }
            Self::Gone { node, .. } => format!("{node} has been down for long"),
            Self::Down { node, images, .. } => format!("{node} is down{}", held(images)),
            Self::Silent { node, images } => format!("{node} does not answer{}", held(images)),
            Self::CountsAsDown { node } => format!("{node} runs, but counts as down"),
            Self::Cut { node, unreached } => format!("{node} cannot reach {}", node_list(unreached)),
            Self::Stalled { node, uploads, deliveries, relays } => {
                let stages = [(uploads, "uploads"), (deliveries, "deliveries"), (relays, "links")];
                let stalled = stages.iter().filter(|(count, _)| **count > 0).map(|(_, stage)| *stage);
                format!("{} make no progress at {node}", stalled.collect::<Vec<_>>().join(" and "))
            }
            Self::ImageMemory { memory } => {
                format!("waiting images take {} % of the memory for them", memory.image_percent())
            }
            Self::KeyMemory { memory } => {
                format!("idempotency keys take {} % of the memory for them", memory.key_percent())
            }
            Self::Full { node } => format!("{node} has no room for images"),
            Self::Unreadable { node, images } => format!("{node} cannot read {}", some(images)),
            Self::Repairing { node, images } => format!("{node} lacks the bytes of {}", some(images)),
            Self::RepairingLog { node } => format!("{node} is recovering log entries and cannot vote yet"),
            Self::LogCorrupt { node } => format!("{node} has found corruption in its log"),
            Self::Behind { node } => format!("{node} has not caught up with the other nodes"),
            Self::FewCopies { images } => format!("too few nodes store {}", some(images)),
            Self::FewNodes { copies } => format!("images have fewer than {copies} copies, and no other node takes one"),
            Self::NoZone { nodes } => format!("no zone is named for {}", node_list(nodes)),
            Self::OneZoneStores { .. } => "each new image is stored in only one zone".into(),
            Self::CopiesInOneZone { images } => format!("all copies of {} are in one zone", some(images)),
            Self::VotersInOneZone { zone, inside, voters } => {
                format!("losing the zone {zone:?} would stop the cluster: it has {inside} of {voters} votes")
            }
            Self::Slow { node, cause } => {
                let why = match cause {
                    SlowCause::Machine => String::new(),
                    SlowCause::Port => " because its network port carries far less than expected".into(),
                    SlowCause::Flapping => " because its network link keeps failing".into(),
                    SlowCause::Loss { per_mille } => {
                        format!(
                            ": {} % of the packets to or from most of them get lost",
                            (u32::from(*per_mille) + 5) / 10
                        )
                    }
                    SlowCause::Delay { ms } => format!(": its round trips to most of them have grown by {ms} ms"),
                    SlowCause::Jitter { ms } => format!(": its round trips to most of them vary by {ms} ms"),
                };
                format!("{node} is much slower than the others{why}")
            }
            Self::SmallPackets { node, peers } => {
                format!("large packets get lost between {node} and {}, so they use small ones", node_list(peers))
            }
            Self::LateScrub { node, .. } => format!("{node} checks its images too rarely"),
            Self::LinkFails { link, .. } => format!("images do not get to the cluster {link}"),
            Self::WrongClock { node, seconds_ahead } => {
                let direction = if *seconds_ahead > 0 { "ahead of" } else { "behind" };
                format!(
                    "the clock of {node} is {} {direction} the majority's",
                    rough_time(seconds_ahead.unsigned_abs())
                )
            }
            Self::KeyExpires { node, days } => format!("the key of {node} expires in {}", counted(*days, "day")),
        }
    }

    /// What to do about it.
    pub fn remedy(&self) -> String {
        let text = match self {
            Self::NoAnswer => "start the nodes, or check their addresses",
            Self::NotFormed => "start every initial member",
            Self::MixedClusters => "name the nodes of only one; `helio status` says which is which",
            Self::NoMajority { .. } => "start the others. If they are lost for good, `helio salvage` saves the images",
            Self::NoLeader => "if that lasts, check the network between them",
            Self::CannotStore { .. } => "start the nodes that are down, or make room on those that are full",
            Self::Damaged { .. } => {
                "if you have a former data directory or drive, stop the receivers and run `helio cluster \
                 take-back DIR`. Otherwise `helio peek` shows them in each inbox: have them sent again, and receive \
                 or drop the damaged ones. Retained ones are marked in `helio find`, and `helio erase` removes them"
            }
            Self::Contradicted { .. } => {
                "once it has ended, run `helio salvage` on its data directory, then start it with --rejoin"
            }
            Self::Stranded { node, .. } => &format!(
                "bring its drive back, or run `helio cluster take-back DIR` on a copy of it or on a former data \
                 directory; `helio salvage` saves such images as files. If all is lost for good, `helio cluster \
                 give-up {}` gives them up",
                node.0
            ),
            Self::FailedDrive { drive, images: images @ 1.., .. } if drive.is_retired && !drive.id.is_empty() => {
                &format!(
                    "bring it back and restart the node. To replace it, leave it in place: the node still has to copy \
                     {}. If that number stays, add a drive or a node",
                    counted(*images, "image")
                )
            }
            Self::FailedDrive { drive, .. } if !drive.id.is_empty() => {
                let restart = if drive.is_retired { " and restart the node" } else { "" };
                &format!("bring it back{restart}, or replace it and start the node with --forget-drive {}", drive.id)
            }
            Self::FailedDrive { .. } | Self::LogUnreadable { .. } => {
                "bring the disk back. If it is lost for good, replace it once `helio cluster can-stop` agrees, and \
                 start the node with --rejoin"
            }
            Self::FilesDeleted { node, .. } => &format!(
                "put back a key file or marker. Otherwise restart the node once `helio cluster can-stop {}` agrees, \
                 with --rejoin if it asks for that. Do not stop a single node before its images are received or saved \
                 with `helio find --out`",
                node.0
            ),
            Self::FilesAbsent { node, .. } => &format!(
                "put them back; the node's log names them. It fetches what other nodes have, and `helio cluster \
                 give-up {}` gives up the rest",
                node.0
            ),
            Self::FileForbidden { .. } => {
                "let the node's user read and write it and the files beside it (`chown`, `chmod u+rw`). No restart is needed"
            }
            Self::Shortage { what, .. } if what.starts_with("inodes") => {
                "delete other programs' files there; see `df -i`"
            }
            Self::Shortage { .. } => "raise the node's limit of open files, or lower its `connections_max`",
            Self::LogFull { .. } => {
                "delete other programs' files on the filesystem of its data directory, or enlarge that"
            }
            Self::AuthorityExpires { .. } => {
                "replace it, beginning with `helio keys renew --authority add`; renewing the keys alone does not help"
            }
            Self::Gone { is_needed: true, .. } | Self::Down { is_needed: true, .. } => {
                "start it again, or read its log if it runs. If its data is lost, start it with --rejoin, or add a node \
                 before you remove this one, since fewer nodes may keep fewer copies"
            }
            Self::Gone { node, .. } => &format!("start it again, or remove it with `helio cluster remove {}`", node.0),
            Self::Down { node, .. } => &format!(
                "start it again, or read its log if it runs. If its machine is lost, `helio cluster remove {}` makes new copies at once",
                node.0
            ),
            Self::Silent { .. } => "start it again, or check the network to it",
            Self::CountsAsDown { .. } => {
                "if that lasts, check its network, and that the other nodes reach its advertise_peer"
            }
            Self::Cut { .. } => "check the network between their peer ports, in both directions",
            Self::Stalled { .. } => {
                "check the nodes' logs, disks and peer ports; if they are fine, restart that node. No accepted image is lost"
            }
            Self::ImageMemory { memory } => {
                &format!("receive or drop images, failed ones first, or raise `memory_bytes`, on {} first", memory.node)
            }
            Self::KeyMemory { memory } => {
                &format!("lower `session_idle_seconds` on all nodes, or raise `memory_bytes`, on {} first", memory.node)
            }
            Self::Full { .. } => "receive or drop images, add a node, or give it a larger disk",
            Self::Unreadable { .. } => "wait while it fetches them from other nodes, and check its drives",
            Self::Repairing { .. } => "wait while it looks for other copies, and stop no other node meanwhile",
            Self::RepairingLog { .. } => "keep the other nodes running, wait, and check its disk",
            Self::LogCorrupt { .. } => "it replaces that by itself as more images arrive; check its disk",
            Self::Behind { .. } => "wait; if that lasts, check its disk and the network to it",
            Self::FewCopies { .. } => "wait while the nodes copy them; if the number stays, give the nodes more room",
            Self::FewNodes { .. } => "give a node a weight with `helio cluster set --node ID --weight 1`",
            Self::NoZone { .. } => "name it with `helio cluster set --node ID --zone NAME`",
            Self::OneZoneStores { copies: 1 } => "store two copies with `helio cluster set --copies 2`",
            Self::OneZoneStores { .. } => "run a node with a weight above 0 in another zone",
            Self::CopiesInOneZone { .. } => "wait while the nodes move them; that needs room in another zone",
            Self::VotersInOneZone { voters: ..=4, .. } => {
                "run nodes with a weight above 0 in three zones; the votes move by themselves"
            }
            Self::VotersInOneZone { .. } => {
                "add nodes in other zones, or use three zones and `helio cluster set --voters 3`"
            }
            Self::Slow { cause: SlowCause::Machine, .. } => "check its disks and the load on its machine",
            Self::Slow { cause: SlowCause::Port, .. } => {
                "check the speed of its switch port (`ethtool`), its cable, and what else uses that port"
            }
            Self::Slow { cause: SlowCause::Flapping, .. } => "check its cable, its switch port and `dmesg`",
            Self::Slow {
                cause: SlowCause::Loss { .. } | SlowCause::Delay { .. } | SlowCause::Jitter { .. }, ..
            } => "check its cable, its port's speed and errors (`ethtool`, `ip -s link`), and what else uses that port",
            Self::SmallPackets { .. } => "give their interfaces, and every switch port between them, the same MTU",
            Self::LateScrub { .. } => "raise its scrub_seconds",
            Self::LinkFails { link, needs_reset: true } => &format!(
                "run `helio link reset {link} HOST:PORT`, with --access if that cluster has keys. Nothing is lost, but some \
                 images may arrive twice"
            ),
            Self::LinkFails { .. } => "`helio link list` says why",
            Self::WrongClock { .. } => {
                "set the clock of its machine, and check NTP there. Until then the node uses the majority's time"
            }
            Self::KeyExpires { .. } => "make new ones with `helio keys renew`, and copy them over the nodes' key files",
        };
        text.to_owned()
    }
}
