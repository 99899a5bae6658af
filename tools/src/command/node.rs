//! `helio node`: runs a node. Reads its configuration from a file and flags, handles signals, and chooses the exit code.

use std::io::Read;
use std::path::PathBuf;
use std::thread;

use clap::Args;
use disk::DataDir;
use node::config::Flags;
use node::{ErrorKind, NodeConfig, NodeError, StopHandle};

use super::{gateway, service};
use crate::exit::{Cause, Failure};
use crate::signals::{Second, on_stop};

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
    config: Option<PathBuf>,
    #[command(flatten)]
    settings: Flags,
    /// End when standard input closes: the program that started the node has gone.
    #[arg(long, hide = true)]
    exit_with_parent: bool,
}

/// Runs until stopped.
pub fn run(arguments: &NodeArguments) -> Result<(), Failure> {
    let config = configuration(arguments).map_err(|error| failure(&error))?;
    // A directory of format 1 is refused first: no other remedy would help, and the checks of the machine write into it.
    super::data_dir_at(&config.data)?;
    let stop = StopHandle::new();
    on_stop(stop.flag(), Second::Exits)?;
    if arguments.exit_with_parent {
        end_with_parent();
    }
    let data = config.data.clone();
    let http = gateway::beside(&config)?;
    let guests = http.as_ref().map(|http| node::Guests { mark: ::gateway::RELAY_MARK, take: http.entrance() });
    service::tell_when_ready(&config);
    node::run_beside(config, stop, guests).map_err(|error| match (&error, DataDir::in_use(&data)) {
        // Most likely the same node was started twice, so the directory is the better explanation.
        (NodeError::Listen { .. }, Some(in_use)) => Failure::new(Cause::Data, format!("{in_use} (and {error})")),
        _ => failure(&error),
    })
}

fn configuration(arguments: &NodeArguments) -> Result<NodeConfig, NodeError> {
    let mut config = arguments.config.as_deref().map(NodeConfig::load).transpose()?.unwrap_or_default();
    config.apply(&arguments.settings);
    config.check()?;
    // Later messages about the directory need its full path.
    if let Ok(absolute) = std::path::absolute(&config.data) {
        config.data = absolute;
    }
    Ok(config)
}

fn failure(error: &NodeError) -> Failure {
    let cause = match error.kind() {
        ErrorKind::Config => Cause::Usage,
        ErrorKind::Machine => Cause::Machine,
        ErrorKind::Listen => Cause::Port,
        ErrorKind::Data | ErrorKind::Recovery => Cause::Data,
        ErrorKind::Fatal => Cause::Fatal,
    };
    Failure::new(cause, error)
}

/// Standard input is a pipe from the process that started the node. It closes when that process ends. Then the node
/// exits at once, since nobody waits for a clean stop.
fn end_with_parent() {
    thread::spawn(|| {
        let mut byte = [0u8; 1];
        while matches!(std::io::stdin().read(&mut byte), Ok(1)) {}
        std::process::exit(Cause::Failed as i32);
    });
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used)]

    use std::collections::BTreeMap;

    use serde_json::{Value, json};

    use super::*;

    /// Every key of the configuration file with its default.
    fn keys() -> BTreeMap<String, Value> {
        let config = serde_json::to_value(NodeConfig::new(1, "/srv/heliograph")).unwrap();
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
        let guide = include_str!("../../../GUIDE.md");
        let block = guide.split("```toml\n").nth(1).and_then(|rest| rest.split("```").next()).unwrap();
        let mut told: BTreeMap<String, Value> = toml::from_str(block).unwrap();
        let members = told.insert("members".to_owned(), json!([])).unwrap();
        assert_eq!(members.as_array().unwrap().len(), 1);
        assert_eq!(told, keys());
    }
}
