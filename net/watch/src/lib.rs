//! The watched folder: sends each file of a directory exactly once, now and as files appear. `helio send --watch` is
//! built on it.
//!
//! ```no_run
//! use std::sync::atomic::AtomicBool;
//!
//! use watch::{AfterSending, Event, JournalPlace, Settings};
//!
//! let cluster = heliograph::Options::new(["127.0.0.1:7400"]);
//! let journal = JournalPlace::In("/var/lib/camera".into());
//! let mut settings = Settings::new("/srv/camera", ["archive"], journal);
//! settings.include = vec!["*.jpg".to_owned()];
//! settings.after_sending = AfterSending::Delete;
//!
//! let stop = AtomicBool::new(false); // Another thread sets it.
//! watch::run(&cluster, &settings, &stop, |event| match event {
//!     Event::Accepted { path, receipt, .. } => println!("{} is {}", path.display(), receipt.image),
//!     other => eprintln!("{other:?}"),
//! })?;
//! # Ok::<(), watch::Error>(())
//! ```
//!
//! The library prints nothing and installs no signal handler. The kernel may send `SIGURG`, which is ignored by
//! default, while the watcher checks a file for writers. Messages name each setting by its flag in `helio send`. See
//! docs/design/clients.md#watched-directories.
//!
//! [`Patterns`], [`PathLabels`], [`describe`], [`add_sidecar`] and [`may_hide_growth`] let a
//! program that sends files once treat them as the watcher does.

#![warn(missing_docs)]

mod backlog;
mod claims;
mod connector;
mod description;
mod destination;
mod disposal;
mod error;
mod event;
mod files;
mod filesystem;
mod folders;
mod held;
mod in_flight;
mod inboxes;
#[doc(hidden)]
pub mod inputs;
mod inspection;
mod journal;
mod mappings;
mod metrics;
mod metrics_file;
mod mount;
mod orphan_sidecars;
mod pair_removal;
mod path_labels;
mod patterns;
mod removal;
mod renames;
mod scanner;
mod settings;
mod siblings;
mod sidecar;
mod source_file;
mod stamp;
mod tracks;
mod truncation;
mod uploader;
mod walk;
mod watcher;

pub use connector::Connector;
pub use description::describe;
pub use error::{Error, LabelError};
pub use event::Event;
pub use filesystem::may_hide_growth;
#[doc(hidden)]
pub use in_flight::may_begin;
pub use journal::JournalError;
#[doc(hidden)]
pub use metrics::write_sample_metrics;
#[doc(hidden)]
pub use metrics_file::MetricsFile;
pub use path_labels::PathLabels;
pub use patterns::Patterns;
pub use settings::{AfterSending, JournalPlace, Settings};
pub use sidecar::{add_sidecar, add_sidecar_fields};
pub use watcher::run;
