//! Builds client options from the flags of a command, and monitors the command for stalls.

// Once a session is open, it learns the other nodes from the ring, and so outlives the nodes at the user's addresses.
// New sessions and the next start still need one of those. Likewise, a link that was given only removed addresses fails
// at the latest when its own cluster restarts.

use std::path::PathBuf;
use std::sync::mpsc::{Receiver, RecvTimeoutError, Sender, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use clap::Args;
use clap::builder::{OsStringValueParser, TypedValueParser};
use heliograph::{Client, KeySource, Options};

use super::known_clusters::{self, FirstUse};
use crate::error::{AccessError, Error};
use crate::observer::{Notice, Observer};
use crate::status::survey;

/// Where a node listens unless it is told otherwise.
pub const NODES_DEFAULT: &str = "127.0.0.1:7400";

/// A command checks the state of the cluster after this long without progress.
const FIRST_CHECK_AFTER: Duration = Duration::from_millis(300);
/// Time until the next check if the cluster has no problem.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Time until the next check after a problem was reported.
const REPORT_INTERVAL: Duration = Duration::from_secs(10);

/// How to reach a cluster.
#[derive(Args, Debug, Clone)]
pub struct Nodes {
    /// Client addresses of nodes. One is enough, but more help when it is down.
    #[arg(long, env = "HELIO_NODES", value_delimiter = ',', default_value = NODES_DEFAULT, value_name = "HOST:PORT,...")]
    #[arg(help_heading = "Connection")]
    pub nodes: Vec<String>,
    /// Your key file, if the cluster has keys [default: ~/.config/heliograph/key.pem, if it exists]
    #[arg(long, env = "HELIO_KEY", value_name = "FILE", value_parser = OsStringValueParser::new().map(PathBuf::from))]
    #[arg(help_heading = "Connection")]
    pub key: Option<PathBuf>,
    /// Connect only to the cluster with this id (from `helio status`), even if earlier commands found another at these
    /// addresses.
    #[arg(long, value_name = "ID", help_heading = "Connection")]
    pub cluster: Option<String>,
    /// Give up after this long without progress, or `never`. It is rounded up to whole seconds.
    #[arg(long, default_value_t = 30, value_name = "SECONDS", value_parser = parse_timeout)]
    #[arg(help_heading = "Connection")]
    pub timeout: u64,
}

impl Nodes {
    /// How long a command waits without progress: `--timeout`, but at least a second.
    pub fn deadline(&self) -> Duration {
        Duration::from_secs(self.timeout.max(1))
    }
}

/// Tells whether bytes have moved on a slow connection since the last call.
type TrafficProbe = Box<dyn FnMut() -> bool + Send>;

/// As long as this value lives, it tells the user why a command makes no progress.
pub struct StallMonitor {
    progress: Sender<Option<TrafficProbe>>,
    is_over: Arc<Mutex<bool>>,
}

impl StallMonitor {
    /// Watches a command that uses these nodes; `report` gets each `Notice::Stalled`.
    pub fn start(nodes: &Nodes, report: impl Fn(Notice<'_>) + Send + 'static) -> Result<StallMonitor, Error> {
        let options = options(nodes)?;
        let is_over = Arc::new(Mutex::new(false));
        let (progress, received) = channel();
        let over = is_over.clone();
        let report = move |notice: Notice<'_>| {
            // Nothing may follow the last line of the command itself.
            let is_over = over.lock().unwrap_or_else(PoisonError::into_inner);
            if !*is_over {
                report(notice);
            }
        };
        thread::spawn(move || monitor(&options, &received, report));
        Ok(StallMonitor { progress, is_over })
    }

    /// Reports progress.
    pub fn on_progress(&self) {
        // The thread that listens ends only with this watch.
        let _ = self.progress.send(None);
    }

    /// From now on, bytes that move on the connection of `sender` count as progress, too. A health check would only
    /// compete with them, and time out.
    pub fn follow(&self, sender: &heliograph::Sender) {
        let _ = self.progress.send(Some(Box::new(sender.watch_transfer())));
    }
}

impl Drop for StallMonitor {
    fn drop(&mut self) {
        *self.is_over.lock().unwrap_or_else(PoisonError::into_inner) = true;
    }
}

fn monitor(options: &Options, progress: &Receiver<Option<TrafficProbe>>, report: impl Fn(Notice<'_>)) {
    let timeout = options.deadline.unwrap_or(Duration::MAX);
    let mut since = Instant::now();
    let mut wait = FIRST_CHECK_AFTER;
    let mut has_moved: TrafficProbe = Box::new(|| false);
    loop {
        match progress.recv_timeout(wait) {
            Ok(probe) => {
                since = Instant::now();
                wait = FIRST_CHECK_AFTER;
                has_moved = probe.unwrap_or(has_moved);
            }
            Err(RecvTimeoutError::Disconnected) => return,
            Err(RecvTimeoutError::Timeout) if has_moved() => {
                since = Instant::now();
                wait = REPORT_INTERVAL;
            }
            // The command gives up now, or has no deadline for what it does.
            Err(RecvTimeoutError::Timeout) if since.elapsed() >= timeout => wait = Duration::MAX,
            Err(RecvTimeoutError::Timeout) => match survey::diagnose(options) {
                Some(cause) if !has_moved() => {
                    let left = timeout.saturating_sub(since.elapsed());
                    if timeout.as_secs() >= u32::MAX.into() {
                        report(Notice::Stalled { cause: &cause, time_left: None });
                    } else if !left.is_zero() {
                        report(Notice::Stalled { cause: &cause, time_left: Some(left) });
                    }
                    wait = REPORT_INTERVAL;
                }
                _ => wait = CHECK_INTERVAL,
            },
        }
    }
}

/// The client options that the command line asks for.
pub fn options(nodes: &Nodes) -> Result<Options, Error> {
    let mut options = Options::new(nodes.nodes.iter().map(|node| node.trim()).filter(|node| !node.is_empty()));
    options.deadline = Some(nodes.deadline());
    options.key = key_file(nodes).map(KeySource::File);
    let named = std::env::var_os("HELIO_KNOWN_RECEIVERS").filter(|path| !path.is_empty()).map(PathBuf::from);
    options.seals.known = named.or_else(|| Some(user_folder("XDG_CONFIG_HOME", ".config")?.join("known-receivers")));
    options.seals.kept = user_folder("XDG_STATE_HOME", ".local/state").map(|folder| folder.join("sealed"));
    options.check()?;
    if let Some(text) = &nodes.cluster {
        let Some(id) = known_clusters::parse_id(text) else {
            return Err(AccessError::InvalidClusterId { text: text.clone() }.into());
        };
        options.cluster = id;
    }
    Ok(options)
}

/// Parses `--timeout`. More than a century is as good as for ever, and still fits into the clock.
fn parse_timeout(text: &str) -> Result<u64, String> {
    if text == "never" {
        return Ok(u32::MAX.into());
    }
    proto::units::seconds(text).map(|seconds| seconds.ceil().min(u32::MAX.into()) as u64)
}

/// The key file that the user named, or else the one at the default path. An empty name means none.
pub fn key_file(nodes: &Nodes) -> Option<PathBuf> {
    if let Some(path) = &nodes.key {
        return (!path.as_os_str().is_empty()).then(|| path.clone());
    }
    user_folder("XDG_CONFIG_HOME", ".config").map(|folder| folder.join("key.pem")).filter(|path| path.exists())
}

/// The folder of this program in the user's home.
pub fn user_folder(variable: &str, default: &str) -> Option<PathBuf> {
    let folder = std::env::var_os(variable).filter(|folder| !folder.is_empty()).map(PathBuf::from);
    let folder = folder.or_else(|| Some(PathBuf::from(std::env::var_os("HOME")?).join(default)))?;
    Some(folder.join("heliograph"))
}

/// Where the private keys of a receiver are by default.
pub fn seal_key_path(receiver: &str) -> Result<PathBuf, Error> {
    let folder = user_folder("XDG_CONFIG_HOME", ".config");
    Ok(folder.ok_or(AccessError::NoHomeForSealKey)?.join(format!("{receiver}.seal-key")))
}

/// The file with a receiver's private keys: the one that `--seal-key` names, or else the usual one, which need not
/// exist.
pub fn seal_key_file(named: Option<&std::path::Path>, receiver: &str) -> Result<Option<PathBuf>, Error> {
    match named {
        Some(path) if !path.exists() => Err(AccessError::SealKeyMissing { path: path.to_owned() }.into()),
        Some(path) => Ok(Some(path.to_owned())),
        None => Ok(seal_key_path(receiver).ok()),
    }
}

/// The private keys in such a file.
pub fn seal_keys(path: &std::path::Path) -> Result<seal::Keys, Error> {
    let text = heliograph::files::text_file::read(path).map_err(Error::in_file(path))?;
    heliograph::warn_if_public(path);
    seal::Keys::parse(&text)
        .map_err(|error| AccessError::SealKeyMalformed { path: path.to_owned(), reason: error.to_string() }.into())
}

/// As `options`, for the cluster that earlier commands found at these addresses. Fails if another has replaced it.
pub fn pinned_options(nodes: &Nodes) -> Result<Options, Error> {
    check_pin(nodes, FirstUse::Remember)
}

/// As `pinned_options`, but only on a machine that administers the cluster. A camera goes on with a cluster that was
/// rebuilt.
pub fn pinned_options_if_known(nodes: &Nodes) -> Result<Options, Error> {
    check_pin(nodes, FirstUse::Ignore)
}

fn check_pin(nodes: &Nodes, first_use: FirstUse) -> Result<Options, Error> {
    let options = options(nodes)?;
    let named = std::env::var_os("HELIO_KNOWN_CLUSTERS").filter(|path| !path.is_empty()).map(PathBuf::from);
    match named.or_else(|| Some(user_folder("XDG_CONFIG_HOME", ".config")?.join("known-clusters"))) {
        Some(folder) => known_clusters::check(&folder, options, first_use),
        None => Ok(options),
    }
}

/// As `pinned_options`, after a look at all addresses: an empty, stray cluster would erase nothing, and revoke keys in
/// vain.
pub fn verified_options(nodes: &Nodes) -> Result<Options, Error> {
    Ok(heliograph::choose_cluster(pinned_options(nodes)?, None))
}

/// A client of the cluster.
pub fn client(nodes: &Nodes) -> Result<Client, Error> {
    Ok(Client::new(verified_options(nodes)?)?)
}

/// A client, and a `StallMonitor` for what it does.
pub fn monitored(nodes: &Nodes, observer: &'static dyn Observer) -> Result<(StallMonitor, Client), Error> {
    monitored_for(nodes, None, observer)
}

/// As `monitored`, for a command about `receiver` whose first request does not name it.
pub fn monitored_for(
    nodes: &Nodes,
    receiver: Option<&String>,
    observer: &'static dyn Observer,
) -> Result<(StallMonitor, Client), Error> {
    let client = Client::new(heliograph::choose_cluster(pinned_options(nodes)?, receiver.map(String::as_str)))?;
    Ok((StallMonitor::start(nodes, |notice| observer.on_notice(notice))?, client))
}
