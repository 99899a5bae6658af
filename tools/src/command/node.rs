//! `helio node`: runs a node. Reads its configuration from a file and flags, handles signals, and chooses the exit code.

mod arguments;

use std::io::Read;
use std::thread;

use disk::DataDir;
use node::{ErrorKind, FlushChoice, NodeConfig, NodeError, StopHandle};
use signal_hook::consts::{SIGINT, SIGTERM};

use self::arguments::Flush;
pub use self::arguments::NodeArguments;
use super::{gateway, service};
use crate::exit::{Cause, Failure};

/// Runs until stopped.
pub fn run(arguments: NodeArguments) -> Result<(), Failure> {
    let exit_with_parent = arguments.exit_with_parent;
    let config = configuration(arguments).map_err(|error| failure(&error))?;
    // A directory of format 1 is refused first: no other remedy would help, and the checks of the machine write into it.
    super::data_dir_at(&config.data)?;
    let stop = StopHandle::new();
    for signal in [SIGINT, SIGTERM] {
        // A second signal while the node is still stopping ends it at once.
        signal_hook::flag::register_conditional_shutdown(signal, 128 + signal, stop.flag())
            .and_then(|_| signal_hook::flag::register(signal, stop.flag()))
            .map_err(|error| Failure::new(Cause::Failed, format!("cannot handle signal {signal}: {error}")))?;
    }
    if exit_with_parent {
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

fn configuration(arguments: NodeArguments) -> Result<NodeConfig, NodeError> {
    let mut config = match &arguments.config {
        Some(path) => NodeConfig::load(path)?,
        None => NodeConfig::new(0, ""),
    };
    if let Some(id) = arguments.id {
        config.node = id;
    }
    if let Some(data) = arguments.data {
        config.data = data;
    }
    if !arguments.members.is_empty() {
        config.members = arguments.members;
        if let Some(own) = config.members.iter().find(|member| member.node == config.node).cloned() {
            config.client = own.client;
            config.peer = own.peer;
        }
    }
    replace(&mut config.client, arguments.client);
    replace(&mut config.peer, arguments.peer);
    replace(&mut config.advertise_client, arguments.advertise_client);
    replace(&mut config.advertise_peer, arguments.advertise_peer);
    replace(&mut config.cores, arguments.cores);
    replace(&mut config.copies, arguments.copies);
    replace(&mut config.image_bytes_max, arguments.image_bytes_max);
    replace(&mut config.cache_bytes, arguments.cache_bytes);
    replace(&mut config.reserve_bytes, arguments.reserve_bytes);
    replace(&mut config.upload_idle_seconds, arguments.upload_idle_seconds);
    replace(&mut config.session_idle_seconds, arguments.session_idle_seconds);
    replace(&mut config.scrub_seconds, arguments.scrub_seconds);
    replace(&mut config.connections_max, arguments.connections_max);
    replace(&mut config.client_percent, arguments.client_percent);
    // A value that does not fit is too large anyway, and `check` refuses it.
    replace(&mut config.segment_bytes, arguments.segment_bytes.map(|bytes| u32::try_from(bytes).unwrap_or(u32::MAX)));
    replace(
        &mut config.flush,
        arguments.flush.map(|flush| match flush {
            Flush::Auto => FlushChoice::Auto,
            Flush::Mmap => FlushChoice::Mmap,
            Flush::Direct => FlushChoice::Direct,
        }),
    );
    replace(&mut config.key, arguments.key);
    replace(&mut config.http, arguments.http);
    config.http_names.extend(arguments.http_names);
    replace(&mut config.https_cert, arguments.https.https_cert);
    replace(&mut config.https_key, arguments.https.https_key);
    config.https_only |= arguments.https.https_only;
    config.insecure |= arguments.insecure;
    (config.rejoin, config.new) = (arguments.rejoin, arguments.new);
    replace(&mut config.join, arguments.join);
    config.check()?;
    // Later messages about the directory need its full path.
    if let Ok(absolute) = std::path::absolute(&config.data) {
        config.data = absolute;
    }
    Ok(config)
}

fn replace<T>(field: &mut T, by: Option<T>) {
    if let Some(value) = by {
        *field = value;
    }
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
