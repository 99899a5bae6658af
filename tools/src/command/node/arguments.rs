//! The command line of `helio node`.

use std::path::PathBuf;

use clap::{Args, ValueEnum};

use crate::command::gateway::HttpsArguments;
use crate::units::parse_size;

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

fn parse_member(text: &str) -> Result<node::MemberConfig, String> {
    let shape = "expected ID=CLIENT,PEER, for example 1=127.0.0.1:7401,127.0.0.1:7501";
    let (node, addresses) = text.split_once('=').ok_or(shape)?;
    let (client, peer) = addresses.split_once(',').ok_or(shape)?;
    let node = node.trim().parse().map_err(|_| shape)?;
    Ok(node::MemberConfig { node, client: client.trim().to_owned(), peer: peer.trim().to_owned() })
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeMap;

    use serde_json::{Value, json};

    use super::*;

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
        let node = NodeArguments::augment_args(clap::Command::new("node"));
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
        let guide = include_str!("../../../../GUIDE.md");
        let block = guide.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
        let mut told: BTreeMap<String, Value> = toml::from_str(block).unwrap();
        let members = told.insert("members".to_owned(), json!([])).unwrap();
        assert_eq!(members.as_array().unwrap().len(), 1);
        assert_eq!(told, keys());
    }

    #[test]
    fn members_are_read_or_refused() {
        let member = parse_member("2=a:1,b:2").unwrap();
        assert_eq!((member.node, member.client.as_str(), member.peer.as_str()), (2, "a:1", "b:2"));
        assert!(parse_member("a:1,b:2").is_err());
        assert!(parse_member("1=a:1").is_err());
    }
}
