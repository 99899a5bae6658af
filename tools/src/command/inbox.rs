//! `helio inbox`: images become files under safe names; each is acknowledged once it is synced.

mod outage;

use std::io::{ErrorKind, IsTerminal};
use std::path::PathBuf;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant};

use admin::access::connect::{self, Nodes, StallMonitor};
use admin::routing::routes;
use admin::text::details::{self, SidecarFormat};
use admin::text::numbers::counted;
use clap::Args;
use heliograph::connecting::actions::SessionFailure;
use heliograph::files::file_name::{printable, printable_path};
use heliograph::{
    Client, ClientError, DirectoryInbox, Layout, Naming, Options, PoolDirectory, StoredFile, default_name,
};
use indicatif::{ProgressBar, ProgressDrawTarget, ProgressFinish, ProgressStyle};
use proto::refusal::Refusal;
use serde_json::json;

use self::outage::OutageRetries;
use crate::process::signals::{self, SecondSignal};
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices;

/// How often the command checks whether it was interrupted, and how long it waits to hear whether there are more
/// images.
const POLL_INTERVAL: Duration = Duration::from_millis(200);
/// Shortest wait. Images that have already arrived are always taken.
const POLL_INTERVAL_MIN: Duration = Duration::from_millis(1);
/// A receiver that stands by looks for an interrupt this often, and in an outage after the deadline.
const STANDBY_STEP: Duration = Duration::from_millis(500);
const STANDBY_DEADLINE: Duration = Duration::from_secs(8);
/// How long the last acknowledgements may take to be committed.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(15);

#[derive(Args, Clone, Debug)]
#[command(after_help = "\
Each image becomes a file that is named after its place in the inbox, such as 000000000001-cat.png, and is \
acknowledged once the file is synced. Existing files are never replaced. Without --follow, the command ends when \
the inbox is empty.

An inbox has one receiver at a time, and a new one takes over, unless it has --standby. Keep the file .heliograph-inbox in DIR: it stops a \
later run from storing an image twice.

Examples:
  helio inbox gallery --out images --follow
  helio inbox gallery --out images --keep-paths
  helio inbox archive --out /srv/archive --layout '{sender}/{path}' --sidecar json --follow

Manual: docs/guides/folders.md")]
pub struct InboxArguments {
    /// The inbox. If it is a pool, the command shares the images with its other workers.
    #[arg(value_name = "NAME")]
    pub name: String,
    /// Keep receiving until interrupted, through any outage or change of the key file.
    #[arg(long)]
    pub follow: bool,
    /// Wait while the inbox has another receiver, and take over when that ends or falls silent. If another one takes
    /// over, stand by again. This implies --follow.
    #[arg(long)]
    pub standby: bool,
    /// Directory for the files; created if missing.
    #[arg(long, default_value = ".", value_name = "DIR")]
    pub out: PathBuf,
    /// Store the images under their own paths, with their modification times.
    #[arg(long, help_heading = "Naming files")]
    pub keep_paths: bool,
    /// Like --keep-paths, but with paths such as '{sender}/{date}/{name}'. The fields are sender, origin, path, name,
    /// stem, ext, place and label.KEY; date, year, month, day and hour of the modification time in UTC; and accepted,
    /// accepted.date and so on for the time of acceptance. A missing value becomes `unknown`. An image that was sent
    /// from memory may have no modification time, so sort those by accepted.date.
    #[arg(long, value_name = "TEMPLATE", conflicts_with = "keep_paths", help_heading = "Naming files")]
    pub layout: Option<Layout>,
    /// Write each image's sender, path, time, type and labels beside it, to FILE.json. `helio send --sidecar json` reads them.
    #[arg(long, value_enum, ignore_case = true, value_name = "FORMAT", help_heading = "Naming files")]
    pub sidecar: Option<SidecarFormat>,
    /// Without --follow: end when the inbox has been empty for this long.
    #[arg(long, default_value_t = 0.25, value_name = "SECONDS", value_parser = time_left)]
    pub wait: f64,
    /// File with the private keys for sealed images [default: ~/.config/heliograph/NAME.seal-key, if it exists]
    #[arg(long, value_name = "FILE", help_heading = "Sealed images")]
    pub seal_key: Option<PathBuf>,
    /// If a sealed image cannot be opened, store it encrypted. Otherwise it stays in the inbox, and the exit code is
    /// 18.
    #[arg(long, help_heading = "Sealed images")]
    pub keep_sealed: bool,
    #[command(flatten)]
    pub nodes: Nodes,
    /// Print one JSON object for each image.
    #[arg(long)]
    pub json: bool,
}

enum OpenedInbox {
    Ordered(Box<DirectoryInbox>),
    Pool(Box<PoolDirectory>),
}

/// The images of this run.
#[derive(Default)]
struct ReceiveCounts {
    stored: u64,
    damaged: u64,
}

/// Receives until the inbox is empty, or until interrupted.
pub fn run(arguments: &InboxArguments) -> Result<(), Failure> {
    let name = &arguments.name;
    let route = || routes::lookup(&mut Client::new(connect::options(&arguments.nodes).ok()?).ok()?, name).ok()?;
    // This is asked only after a refusal, since --follow may start during an outage.
    receive_all(arguments).map_err(|failure| {
        let is_route =
            failure.cause == Cause::Refused && route().is_some_and(|route| !route.has_inbox && !route.is_hidden);
        if is_route { routes::no_inbox(name).into() } else { failure }
    })
}

fn receive_all(arguments: &InboxArguments) -> Result<(), Failure> {
    let mut options = connect::options(&arguments.nodes)?;
    options.seals.keeps_unopened = arguments.keep_sealed;
    options.seals.own = connect::seal_key_file(arguments.seal_key.as_deref(), &arguments.name)?;
    if arguments.follow || arguments.standby {
        return follow(&InboxArguments { follow: true, ..arguments.clone() }, &options);
    }
    let monitor = StallMonitor::start(&arguments.nodes, notices::print)?;
    let opened = open(arguments, &options)?;
    drop(monitor);
    // From here on an interrupted command acknowledges what it stored.
    let stop = signals::on_stop(Arc::default(), SecondSignal::Exits)?;
    let mut inbox = match opened {
        OpenedInbox::Pool(pool) => return work(arguments, &stop, *pool),
        OpenedInbox::Ordered(inbox) => inbox,
    };
    let mut counts = ReceiveCounts::default();
    let outcome = receive(arguments, &stop, &mut inbox, &mut counts, None);
    finish(&mut inbox, outcome)?;
    report_damaged(counts.damaged)?;
    if stop.load(Ordering::Acquire) {
        let text = format!("interrupted; images may still wait for {}", arguments.name);
        return Err(Failure::new(Cause::Interrupted, text));
    }
    if counts.stored == 0 && !arguments.json {
        note!("helio: the inbox of {} is empty", arguments.name);
    }
    Ok(())
}

/// Opens the inbox anew after an error that may pass. The directory's record ensures that no image is stored twice.
fn follow(arguments: &InboxArguments, options: &Options) -> Result<(), Failure> {
    let stop = signals::on_stop(Arc::default(), SecondSignal::Exits)?;
    let mut outage = OutageRetries::default();
    let mut counts = ReceiveCounts::default();
    let opener = {
        let arguments = arguments.clone();
        let options = options.clone();
        move || open(&arguments, &options)
    };
    let mut must_stand_by = arguments.standby;
    if must_stand_by {
        DirectoryInbox::check(options, &arguments.name, &arguments.out)?;
    }
    while !must_stand_by || stand_by(arguments, options, &stop, &mut outage)? {
        let opened = match outage.retry(&stop, opener.clone()) {
            // The two share a directory, and the other one is frozen.
            Err(ClientError::File { path, error }) if arguments.standby && error.kind() == ErrorKind::ResourceBusy => {
                note!("helio: another receiver still locks {}: end it, if it hangs", printable_path(&path));
                must_stand_by = true;
                continue;
            }
            opened => opened?,
        };
        let Some(opened) = opened else { break };
        let mut inbox = match opened {
            OpenedInbox::Pool(pool) => return work(arguments, &stop, pool.with_retries_until(stop.clone())),
            OpenedInbox::Ordered(inbox) => inbox,
        };
        let outcome = receive(arguments, &stop, &mut inbox, &mut counts, Some(&mut outage));
        must_stand_by =
            arguments.standby && matches!(outcome, Err(ClientError::Session(SessionFailure::Superseded { .. })));
        if must_stand_by {
            note!("helio: another receiver has taken over {}", arguments.name);
        } else if !outcome.as_ref().is_err_and(|error| outage.is_transient(error)) {
            finish(&mut inbox, outcome)?;
            break;
        }
    }
    report_damaged(counts.damaged)
}

/// Refuses now what would fail only at the takeover.
fn check_standby(client: &mut Client, name: &str, options: &Options) -> Result<(), ClientError> {
    let inbox = client.inbox(name)?;
    let text = match &options.seals.own {
        _ if inbox.pool.is_some() => {
            format!("{name} is a pool, whose receivers all work at once: replace --standby by --follow")
        }
        Some(key) if !inbox.seal.is_empty() && !key.exists() => {
            format!("{name} is sealed: copy its key to {}, or add --keep-sealed", printable_path(key))
        }
        _ => return Ok(()),
    };
    Err(ClientError::Refused { refusal: Refusal::BadRequest, text })
}

/// Waits for this receiver's turn. False once `stop` is set.
fn stand_by(
    arguments: &InboxArguments,
    options: &Options,
    stop: &AtomicBool,
    outage: &mut OutageRetries,
) -> Result<bool, ClientError> {
    static RECEIVER: LazyLock<String> = LazyLock::new(default_name);
    let name = &arguments.name;
    let mut client = Client::new(Options { deadline: Some(STANDBY_DEADLINE), ..options.clone() })?;
    let mut is_waiting = false;
    while !stop.load(Ordering::Acquire) {
        let checked = if is_waiting { Ok(()) } else { check_standby(&mut client, name, options) };
        match checked.and_then(|()| client.stand_by(name, &RECEIVER, STANDBY_STEP)) {
            Ok(has_turn) => {
                outage.on_connected();
                if !std::mem::replace(&mut is_waiting, true) {
                    note!("helio: {} stands by for {name}", *RECEIVER);
                }
                if has_turn {
                    note!("helio: {} takes over {name}", *RECEIVER);
                    return Ok(true);
                }
            }
            Err(error) if outage.is_transient(&error) => {
                outage.on_silence(&error);
                // A session that has failed stays so.
                client = Client::new(Options { deadline: Some(STANDBY_DEADLINE), ..options.clone() })?;
                std::thread::sleep(STANDBY_STEP);
            }
            Err(error) => return Err(error),
        }
    }
    Ok(false)
}

fn open(arguments: &InboxArguments, options: &Options) -> Result<OpenedInbox, ClientError> {
    let InboxArguments { name, out, layout, sidecar, .. } = arguments;
    let naming = if arguments.keep_paths { Naming::Paths } else { Naming::Places };
    match DirectoryInbox::open(options.clone(), name, out) {
        Err(ClientError::Session(SessionFailure::Refused { refusal: Refusal::BadRequest, .. })) => {
            let mut pool = PoolDirectory::open(options.clone(), name, out, naming)?;
            if let Some(layout) = layout {
                pool = pool.with_layout(layout.clone());
            }
            Ok(OpenedInbox::Pool(Box::new(if sidecar.is_some() { pool.with_sidecars() } else { pool })))
        }
        opened => {
            let mut inbox = opened?.with_naming(naming);
            if let Some(layout) = layout {
                inbox = inbox.with_layout(layout.clone());
            }
            Ok(OpenedInbox::Ordered(Box::new(if sidecar.is_some() { inbox.with_sidecars() } else { inbox })))
        }
    }
}

/// Acknowledges the stored images, whatever ended the receiving.
fn finish(inbox: &mut DirectoryInbox, outcome: Result<(), ClientError>) -> Result<(), Failure> {
    let is_flushed = inbox.flush(FLUSH_TIMEOUT);
    if matches!(outcome, Err(ClientError::TimedOut { .. })) && inbox.is_connected() {
        note!("helio: the next image does not come; `helio status` shows whether a node or drive is at fault");
    }
    outcome?;
    if !is_flushed? {
        return Err(Failure::new(
            Cause::Unreachable,
            "the images are stored, but the cluster did not confirm the acknowledgements; run the command again",
        ));
    }
    Ok(())
}

fn report_damaged(damaged: u64) -> Result<(), Failure> {
    if damaged > 0 {
        return Err(Failure::new(
            Cause::Damaged,
            format!(
                "{} lost: no node has the bytes any more; a file .damaged marks each: ask the senders",
                if damaged == 1 { "1 image was".to_owned() } else { format!("{damaged} images were") }
            ),
        ));
    }
    Ok(())
}

/// Takes images of a pool until interrupted. Without --follow it also ends when only failed ones are left.
fn work(arguments: &InboxArguments, stop: &AtomicBool, mut pool: PoolDirectory) -> Result<(), Failure> {
    let mut progressed_at = Instant::now();
    let mut wait = POLL_INTERVAL;
    while !stop.load(Ordering::Acquire) {
        let files = pool.receive_many(if arguments.follow { Duration::from_secs(1) } else { wait })?;
        for file in &files {
            show(file, arguments);
        }
        wait = if files.is_empty() { POLL_INTERVAL } else { Duration::ZERO };
        if !files.is_empty() {
            progressed_at = Instant::now();
        } else if !arguments.follow && progressed_at.elapsed().as_secs_f64() >= arguments.wait && pool.is_drained()? {
            return report_unstored(arguments, &pool);
        }
    }
    let text = format!("interrupted; images may still wait for {}", arguments.name);
    if arguments.follow { Ok(()) } else { Err(Failure::new(Cause::Interrupted, text)) }
}

/// Fails if this worker could not store an image, unless later attempts have left no failed ones in the pool.
fn report_unstored(arguments: &InboxArguments, pool: &PoolDirectory) -> Result<(), Failure> {
    let (cause, reason) = match (pool.unopened_attempts(), pool.damaged_attempts()) {
        (0, 0) => return Ok(()),
        (0, _) => (Cause::Damaged, "no node has their bytes any more"),
        _ => (Cause::Sealed, "they cannot be opened with the keys on this machine"),
    };
    let name = &arguments.name;
    let status = Client::new(connect::options(&arguments.nodes)?)?.inbox(name)?;
    if status.pool.is_none_or(|pool| pool.failed == 0) {
        return Ok(());
    }
    Err(Failure::new(cause, format!("some images were not stored: {reason}; see `helio peek {name} --failed`")))
}

/// Receives images until interrupted. Without --follow it also ends when none came for a while and the home has no
/// more.
fn receive(
    arguments: &InboxArguments,
    stop: &AtomicBool,
    inbox: &mut DirectoryInbox,
    counts: &mut ReceiveCounts,
    mut outage: Option<&mut OutageRetries>,
) -> Result<(), ClientError> {
    let bar = bar(arguments.json);
    let wait = Duration::try_from_secs_f64(arguments.wait.max(0.0)).unwrap_or(Duration::MAX);
    let seconds = arguments.nodes.timeout.max(1);
    let mut progressed_at = Instant::now();
    let mut bytes = 0;
    while !stop.load(Ordering::Acquire) {
        let left = if arguments.follow { POLL_INTERVAL } else { wait.saturating_sub(progressed_at.elapsed()) };
        let files = inbox.receive_many(left.clamp(POLL_INTERVAL_MIN, POLL_INTERVAL))?;
        draw(&bar, inbox);
        if !files.is_empty() || inbox.received_bytes() > bytes {
            progressed_at = Instant::now();
            bytes = inbox.received_bytes();
        }
        for file in &files {
            counts.stored += 1;
            counts.damaged += u64::from(file.head.is_damaged && !is_erased(file));
            bar.suspend(|| show(file, arguments));
        }
        match &mut outage {
            Some(outage) if inbox.is_connected() => outage.on_connected(),
            Some(outage) => outage.on_silence(format_args!("no connection to the inbox{}", inbox.last_errors())),
            None => {}
        }
        if arguments.follow || !files.is_empty() || progressed_at.elapsed() < wait {
            continue;
        }
        if inbox.is_caught_up(POLL_INTERVAL)? {
            break;
        }
        if progressed_at.elapsed() >= Duration::from_secs(seconds).max(wait) {
            return Err(ClientError::TimedOut { what: "receiving", seconds, last_errors: inbox.last_errors() });
        }
    }
    Ok(())
}

/// Shows the received bytes, the speed and the current image. Only on a terminal.
fn bar(is_json: bool) -> ProgressBar {
    let is_shown = !is_json && std::io::stderr().is_terminal();
    let target = if is_shown { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
    let style = ProgressStyle::with_template("{binary_bytes} received  {binary_bytes_per_sec}  {msg}")
        .expect("the template is constant");
    ProgressBar::with_draw_target(None, target).with_style(style).with_finish(ProgressFinish::AndClear)
}

fn draw(bar: &ProgressBar, inbox: &DirectoryInbox) {
    let coming = inbox.under_way().map(|(head, bytes)| {
        let percent = bytes.saturating_mul(100) / head.fingerprint.length.max(1);
        format!("{}: {percent} %", printable(&head.name))
    });
    bar.set_message(coming.unwrap_or_default());
    bar.set_position(inbox.received_bytes());
}

fn is_erased(file: &StoredFile) -> bool {
    details::is_erased(file.head.is_damaged, &file.head.details)
}

fn show(file: &StoredFile, arguments: &InboxArguments) {
    let head = &file.head;
    let path = printable_path(&file.path);
    let own_path = head.details.path().unwrap_or(&head.name);
    if file.is_renamed {
        note!("helio: {path}: renamed; it was sent as {}", printable(own_path));
    }
    if arguments.json {
        let line = json!({ "seq": head.seq.0, "image": head.image.to_string(), "bytes": file.content.length,
            "checksum": format!("{:016x}", file.content.checksum), "sender": head.sender, "name": head.name,
            "index": head.index.0, "path": file.path.to_string_lossy(), "damaged": head.is_damaged,
            "renamed": file.is_renamed, "erased": is_erased(file) });
        return say!("{}", details::add_to_json(line, "relative_path", &head.details));
    }
    if is_erased(file) {
        return say!("{path}: only a notice; image {} at place {} was erased", head.image, head.seq);
    }
    let what = if head.is_damaged { "lost,".to_owned() } else { counted(file.content.length, "byte") };
    let shown = [
        (!arguments.keep_paths && own_path != head.name).then(|| format!("path {own_path}")),
        details::modified(&head.details).map(|time| format!("modified {time}")),
        head.details.content_type().map(str::to_owned),
        details::labels(&head.details),
    ];
    let more: String = shown.into_iter().flatten().map(|text| format!(", {}", printable(&text))).collect();
    say!(
        "{path}: {what} from {}, image {}, place {}{more}",
        details::sender(&head.sender, &head.details),
        head.image,
        head.seq
    );
}

/// Parses a time that is left. A script may compute one that is already over.
fn time_left(text: &str) -> Result<f64, String> {
    if text.parse().is_ok_and(|seconds: f64| seconds < 0.0) { Ok(0.0) } else { proto::units::seconds(text) }
}
