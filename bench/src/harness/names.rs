//! The inboxes and routes of `bench images`. They must not affect the other users of an existing cluster.
//!
//! There the names share a random prefix, which proves that they are this run's. They retain nothing, since their
//! images would evict the default history. They are removed at the end, also after a failure or a signal.
//! An inbox stays if somebody else has sent it an image, which removing it would delete.

// A key with `--no-manage`, or with only single names, cannot make temporary inboxes. Its run is refused if the cluster
// has a default history, and with S3. `--rules` needs an administrator's key. The names stay if the cluster does not
// answer within `TIMEOUT` at the end.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock, Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use std::{io, thread};

use heliograph::{Client, ClientError, FoundImage, Options, Query, Retention, RouteRule, Rules};
use proto::ids::{InboxId, InboxSeq};
use proto::inboxes::InboxStatus;
use proto::refusal::Refusal;

use crate::failure::{BenchError, failed};
use crate::report::output::note;
use crate::supervisor;

/// The timeout of each request. It outlasts an election, and bounds the wait after Ctrl-C if the cluster is down.
const TIMEOUT: Duration = Duration::from_secs(20);
/// How often an inbox is emptied while images that were under way still arrive in it, and the pause in between.
const REMOVALS_MAX: u32 = 50;
const REMOVAL_PAUSE: Duration = Duration::from_millis(100);

static MARK: LazyLock<String> =
    LazyLock::new(|| format!("{:016x}", getrandom::u64().expect("Linux always has random numbers")));
static IS_ENDING: AtomicBool = AtomicBool::new(false);

/// A random text of this process. An image whose name contains it was sent by this run.
pub fn run_mark() -> &'static str {
    &MARK
}

/// Never returns once a signal has begun to end the process. Senders call it, so that their inboxes can be emptied.
pub fn park_if_ending() {
    while IS_ENDING.load(Ordering::Relaxed) {
        thread::park();
    }
}

/// The error of a receiver that has met an image without `run_mark`.
pub fn foreign_image(inbox: &str) -> BenchError {
    BenchError::Check(format!(
        "{inbox} has an image that this run did not send. It stays there: receive it with `helio inbox {inbox}`"
    ))
}

/// What an inbox is registered as.
#[derive(Clone, Copy)]
pub enum InboxKind<'a> {
    Ordered,
    /// Sealed with this public key.
    Sealed(&'a str),
    Pool,
}

/// Makes the names of one run.
pub struct RunNames {
    prefix: String,
    is_temporary: bool,
    made: Arc<Mutex<CreatedNames>>,
}

/// What has to be removed. It includes names whose requests got no answer.
struct CreatedNames {
    client: Client,
    inboxes: Vec<String>,
    routes: Vec<String>,
}

impl RunNames {
    /// Names that are the same in each run, and stay. They follow the cluster's default retention.
    pub fn fixed(options: &Options) -> Result<RunNames, BenchError> {
        let client = Client::new(Options { deadline: Some(TIMEOUT), ..options.clone() }).map_err(failed("client"))?;
        let made = CreatedNames { client, inboxes: Vec::new(), routes: Vec::new() };
        Ok(RunNames { prefix: "bench".to_owned(), is_temporary: false, made: Arc::new(Mutex::new(made)) })
    }

    /// Temporary names for an existing cluster. A key that may not manage new names gets the fixed ones, if no history
    /// is at stake, and they need not be pools: `bench-0` would stay one, which the other protocols cannot use.
    pub fn temporary(options: &Options, has_history: bool, is_for_s3: bool) -> Result<RunNames, BenchError> {
        let mut names = RunNames::fixed(options)?;
        let prefix = format!("bench-{}", run_mark());
        let may_manage = may_manage(&mut lock(&names.made).client, &prefix).map_err(failed("--nodes"))?;
        if may_manage {
            remove_at_signal(names.made.clone(), prefix.clone()).map_err(failed("signals"))?;
            note(&format!("using temporary names that begin with {prefix}"));
            names.prefix = prefix;
            names.is_temporary = true;
        } else if is_for_s3 {
            return Err(BenchError::Check(
                "this key may not manage names such as bench-*, so the pools that S3 needs would stay for good. Make \
                one with: helio keys client bench --send-as 'bench*' --receive 'bench-*' --s3"
                    .to_owned(),
            ));
        } else if has_history {
            return Err(BenchError::Check(
                "this key may not manage names such as bench-*, so the images would evict the cluster's \
                history. Make one with: helio keys client bench --send-as 'bench*' --receive 'bench-*'"
                    .to_owned(),
            ));
        } else {
            note("this key may not manage temporary names, so the inboxes are bench-0 and so on, and stay");
        }
        Ok(names)
    }

    /// What all names begin with.
    pub fn prefix(&self) -> &str {
        &self.prefix
    }

    /// The name with this ending.
    pub fn name_for(&self, ending: &str) -> String {
        format!("{}-{ending}", self.prefix)
    }

    /// Registers a name that `name_for` gave.
    pub fn register(&self, name: &str, kind: InboxKind<'_>) -> Result<(), BenchError> {
        let mut made = lock(&self.made);
        if self.is_temporary {
            made.inboxes.push(name.to_owned());
        } else if find(&mut made.client, name).map_err(failed(name))?.is_some_and(|inbox| inbox.images > 0) {
            return Err(BenchError::Check(format!(
                "images wait for {name}, and measuring would take them: receive or drop them first"
            )));
        }
        let client = &mut made.client;
        let registered = match kind {
            InboxKind::Ordered => client.register(name),
            InboxKind::Sealed(public) => client.register_sealed(name, public),
            InboxKind::Pool => client.configure(name, true, Rules::default(), ""),
        };
        let inbox = status_of(name, registered.map_err(failed("registering"))?);
        if !self.is_temporary {
            return Ok(());
        }
        client.retain(&inbox, Some(Retention::OFF)).map_err(failed("turning retention off"))
    }

    /// Makes a route under a name that `name_for` gave.
    pub fn add_route(&self, name: &str, rules: &[RouteRule]) -> Result<(), ClientError> {
        let mut made = lock(&self.made);
        let changed = made.client.change_route(name, |route| {
            for rule in rules {
                route.add(rule);
            }
        });
        // Removing it would be refused, too.
        let is_forbidden = matches!(changed, Err(ClientError::Refused { refusal: Refusal::NotPermitted, .. }));
        if self.is_temporary && !is_forbidden {
            made.routes.push(name.to_owned());
        }
        changed
    }

    /// Removes the temporary names, with the images of this run that still wait for them.
    pub fn remove(&self) -> Result<(), BenchError> {
        lock(&self.made).remove(&self.prefix)
    }
}

/// Cleans up after a run that fails or panics.
impl Drop for RunNames {
    fn drop(&mut self) {
        if let Err(error) = self.remove() {
            note(&error.to_string());
        }
    }
}

impl CreatedNames {
    /// Tries once to remove all names, and stops at the first failure of the cluster.
    fn remove(&mut self, prefix: &str) -> Result<(), BenchError> {
        let routes = std::mem::take(&mut self.routes);
        let inboxes = std::mem::take(&mut self.inboxes);
        let left = |error: ClientError| {
            format!(
                "names that begin with {prefix} may be left: {error}. Find them with `helio list {prefix}`, and \
                 remove them with `helio route remove NAME --all` and `helio unregister NAME --yes`"
            )
        };
        // A route's targets cannot be unregistered.
        for name in &routes {
            self.client.remove_route(name).map_err(left)?;
        }
        let mut kept = Vec::new();
        for name in inboxes {
            if !remove_inbox(&mut self.client, &name, prefix).map_err(left)? {
                kept.push(name);
            }
        }
        if kept.is_empty() {
            return Ok(());
        }
        Err(BenchError::Check(format!(
            "{} stays, since it may have images that this run did not send. Receive them, and then run `helio \
             unregister NAME --yes`",
            kept.join(", ")
        )))
    }
}

/// Drops the images of this run, and unregisters the inbox once it is empty. Returns whether it is gone.
fn remove_inbox(client: &mut Client, name: &str, prefix: &str) -> Result<bool, ClientError> {
    for _ in 0..REMOVALS_MAX {
        let Some(inbox) = find(client, name)? else { return Ok(true) };
        if inbox.pool.is_some() {
            if !discard_own(client, &inbox, prefix)? {
                return Ok(false);
            }
        } else if inbox.images > 0 {
            let Some(upto) = own_upto(client, name, prefix)? else { return Ok(false) };
            client.drop_images(&inbox, upto, |_| {})?;
        }
        if client.unregister(&inbox, false, |_| {})?.left.images == 0 {
            return Ok(true);
        }
        thread::sleep(REMOVAL_PAUSE);
    }
    Ok(false)
}

/// The last place that has an image, or `None` if one of the images is not this run's.
fn own_upto(client: &mut Client, name: &str, prefix: &str) -> Result<Option<InboxSeq>, ClientError> {
    let mut upto = InboxSeq(0);
    let mut rest = Some(Query::of(name));
    while let Some(query) = rest {
        let page = client.find(&query)?;
        for image in &page.images {
            if !is_own(image, prefix) {
                return Ok(None);
            }
            let places = image.receivers.iter().filter(|at| at.name == name).map(|at| at.place);
            upto = places.fold(upto, InboxSeq::max);
        }
        rest = query.after(&page);
    }
    Ok(Some(upto))
}

/// Deletes this run's images from a pool, each by its place. Returns whether the pool had no others. Leased ones stay
/// until their workers have finished them or given them back.
fn discard_own(client: &mut Client, pool: &InboxStatus, prefix: &str) -> Result<bool, ClientError> {
    let mut are_all_own = true;
    let mut rest = Some(Query::of(&pool.name));
    while let Some(query) = rest {
        let page = client.find(&query)?;
        let places = Vec::from_iter(page.images.iter().filter(|image| is_own(image, prefix)).map(FoundImage::place));
        are_all_own &= places.len() == page.images.len();
        if !places.is_empty() {
            client.discard(pool, &places)?;
        }
        rest = query.after(&page);
    }
    Ok(are_all_own)
}

fn is_own(image: &FoundImage, prefix: &str) -> bool {
    // Sealing hides an image's name. S3 takes the sender's name from its credentials, and gives only a path.
    image.sender.starts_with(prefix) || image.description.shown().contains(run_mark())
}

/// Removes the names when a signal arrives, and then ends the process by that signal. Further signals are ignored,
/// since `timeout` sends each twice.
fn remove_at_signal(made: Arc<Mutex<CreatedNames>>, prefix: String) -> io::Result<()> {
    let mut signals = supervisor::ending_signals()?;
    let wait = move || {
        let Some(signal) = signals.forever().next() else { return };
        IS_ENDING.store(true, Ordering::Relaxed);
        note("interrupted; removing the temporary names");
        // The lock is kept to the end, so the run neither makes another name nor ends the process first.
        let mut made = lock(&made);
        if let Err(error) = made.remove(&prefix) {
            note(&error.to_string());
        }
        supervisor::end_by(signal);
    };
    thread::Builder::new().spawn(wait).map(drop)
}

/// Tests the right to manage by unregistering a name that does not exist. A key with `--no-manage` could register a
/// name, and never remove it.
fn may_manage(client: &mut Client, unused_name: &str) -> Result<bool, ClientError> {
    match client.unregister(&status_of(unused_name, InboxId(u64::MAX)), false, |_| {}) {
        Err(ClientError::Refused { refusal: Refusal::NotPermitted, .. }) => Ok(false),
        other => other.map(|_| true),
    }
}

fn find(client: &mut Client, name: &str) -> Result<Option<InboxStatus>, ClientError> {
    match client.inbox(name) {
        Err(ClientError::Refused { refusal: Refusal::UnknownReceiver, .. }) => Ok(None),
        other => other.map(Some),
    }
}

fn status_of(name: &str, inbox: InboxId) -> InboxStatus {
    InboxStatus { name: name.to_owned(), inbox, ..InboxStatus::default() }
}

fn lock(made: &Mutex<CreatedNames>) -> MutexGuard<'_, CreatedNames> {
    made.lock().unwrap_or_else(PoisonError::into_inner)
}
