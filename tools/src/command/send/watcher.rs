//! `helio send --watch`: runs the library `watch` until a signal comes, and prints its events.

use std::path::Path;
use std::sync::atomic::Ordering;
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use admin::access::connect;
use admin::status::survey;
use admin::text::numbers::counted;
use heliograph::files::file_name::{name_as_text, printable, printable_path};
use heliograph::{ClientError, Details, KeySource, Options, Sender};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use sd_notify::NotifyState;
use watch::inputs::ImageName;
use watch::{AfterSending, Connector, Event, JournalPlace, Settings};

use super::arguments::SendArguments;
use super::report::SendReport;
use crate::process::signals::{self, SecondSignal};
use crate::terminal::exit::{Cause, Failure, watch_failure};

/// How long images that are under way may take after a signal. The next run finds out what became of the rest.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(3);
const SIGNAL_POLL: Duration = Duration::from_millis(250);
const WARN_INTERVAL: Duration = Duration::from_secs(60);

/// Watches until a signal comes, or the journal cannot be written. `given` are the user's details for all images.
pub fn run(arguments: &SendArguments, given: Details) -> Result<(), Failure> {
    let stop = signals::on_stop(Arc::default(), SecondSignal::Exits)?;
    let settings = settings_of(arguments, given)?;
    let cluster = CommandConnector { arguments: arguments.clone(), options: connect::options(&arguments.nodes)? };
    // The watcher holds renamed files open. If this fails, it holds fewer.
    let maximum = getrlimit(Resource::Nofile).maximum;
    let _ = setrlimit(Resource::Nofile, Rlimit { current: maximum, maximum });
    let (alive, ended) = channel::<()>();
    let watcher = thread::spawn({
        let stop = stop.clone();
        move || {
            let _alive = alive;
            let printer =
                EventPrinter { report: Mutex::new(SendReport::new(&cluster.arguments)), outage: Mutex::default() };
            watch::run(&cluster, &settings, &stop, |event| printer.print(event)).map_err(|error| watch_failure(&error))
        }
    });
    let outlasts = |time| ended.recv_timeout(time) == Err(RecvTimeoutError::Timeout);
    while outlasts(SIGNAL_POLL) {
        if stop.load(Ordering::Relaxed) && outlasts(SHUTDOWN_TIMEOUT) {
            return Ok(());
        }
    }
    watcher.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))
}

fn settings_of(arguments: &SendArguments, given: Details) -> Result<Settings, Failure> {
    let options = &arguments.watching;
    let [folder] = &arguments.files[..] else {
        return Err(Failure::new(Cause::Usage, "--watch is for one directory; run the command once for each"));
    };
    let usual = || Some(JournalPlace::Below(connect::user_folder("XDG_STATE_HOME", ".local/state")?.join("watch")));
    let missing = || Failure::new(Cause::Usage, "you have no home directory: name a directory with --journal");
    let journal = options.journal.clone().map(JournalPlace::In).or_else(usual).ok_or_else(missing)?;
    let mut settings = Settings::new(folder, &arguments.to, journal);
    settings.after_sending = match &options.move_to {
        Some(path) => AfterSending::MoveTo(path.clone()),
        None if options.remove => AfterSending::Delete,
        None => AfterSending::Keep,
    };
    settings.details = given;
    settings.labels_from_path = arguments.labels_from_path.clone();
    settings.sidecars = arguments.sidecar.is_some();
    settings.sidecar_fields.clone_from(&arguments.sidecar_fields);
    settings.recursive = arguments.recursive;
    settings.hidden = arguments.hidden;
    settings.include = arguments.include.clone();
    settings.exclude = arguments.exclude.clone();
    settings.in_flight = arguments.in_flight();
    settings.settle = options.settle;
    settings.scan_every = options.scan_every;
    settings.remove_after = options.remove_after;
    settings.cache_time = options.cache_time;
    settings.resend_unproven = options.resend_unproven;
    settings.allow_truncated = options.allow_truncated;
    settings.metrics_file = options.metrics_file.clone();
    Ok(settings)
}

/// The cluster that the command line names.
struct CommandConnector {
    arguments: SendArguments,
    options: Options,
}

impl Connector for CommandConnector {
    fn options(&self) -> Options {
        // The usual key file may appear while the watcher runs.
        Options { key: connect::key_file(&self.arguments.nodes).map(KeySource::File), ..self.options.clone() }
    }

    fn sender(&self) -> Result<Sender, ClientError> {
        self.arguments.connect(self.options())
    }

    fn diagnose(&self) -> Option<Box<dyn std::error::Error + Send + Sync>> {
        let error = survey::diagnose(&connect::options(&self.arguments.nodes).ok()?)?;
        // `watch_failure` takes the exit code from it.
        Some(Box::new(Failure::from(error)))
    }
}

struct EventPrinter<'a> {
    report: Mutex<SendReport<'a>>,
    /// The causes of the current outage that were printed, and when.
    outage: Mutex<Vec<(Cause, Instant)>>,
}

impl EventPrinter<'_> {
    fn print(&self, event: Event<'_>) {
        let report = || self.report.lock().unwrap_or_else(PoisonError::into_inner);
        let outage = || self.outage.lock().unwrap_or_else(PoisonError::into_inner);
        match event {
            Event::Opened { folder, journal, files, .. } => {
                outage().clear();
                let known = counted(files as u64, "file");
                note!(
                    "helio: watching {}; the journal in {} knows {known}",
                    printable_path(folder),
                    printable_path(journal)
                );
            }
            Event::Ready => notify(NotifyState::Ready),
            Event::Accepted { path, description, receipt, .. } => {
                report().accepted(&subject_of(path), description.details(), receipt);
            }
            Event::AcceptedEarlier { path, image, .. } => report().accepted_earlier(&subject_of(path), image),
            Event::PassedOver { path, reason, .. } => {
                report().skipped(&subject_of(path), &Failure::new(Cause::File, reason));
            }
            Event::HeldUp(error) => warn_once(&mut outage(), &watch_failure(error)),
            Event::Resumed => {
                outage().clear();
                note!("helio: the cluster takes images again");
            }
            Event::Backlog { files, is_held_up, .. } => {
                let why = if is_held_up { "; the cluster takes none" } else { "" };
                notify(NotifyState::Status(&format!("{} to send{why}", counted(files as u64, "file"))));
            }
            Event::Notice { path: Some(path), text, .. } => {
                note!("helio: {}: {}", printable_path(path), printable(text))
            }
            Event::Notice { text, .. } => note!("helio: {text}"),
            other => note!("helio: {other:?}"),
        }
    }
}

/// Prints each cause of an outage once, and again after a while.
fn warn_once(warned: &mut Vec<(Cause, Instant)>, failure: &Failure) {
    if warned.last().is_some_and(|(_, at)| at.elapsed() >= WARN_INTERVAL) {
        warned.clear();
    }
    if warned.iter().all(|(cause, _)| *cause != failure.cause) {
        warned.push((failure.cause, Instant::now()));
        note!("helio: waiting, and the files stay where they are: {failure}");
    }
}

fn subject_of(path: &Path) -> ImageName {
    let name = name_as_text(path.file_name().unwrap_or_default());
    ImageName { name, path: Some(path.to_owned()), is_name_clear: false }
}

fn notify(state: NotifyState<'_>) {
    // Fails only if a service manager has gone.
    let _ = sd_notify::notify(&[state]);
}
