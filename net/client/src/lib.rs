//! The client of Heliograph: sends images to named receivers, receives them, asks nodes for their status.
//!
//! ```no_run
//! use std::path::Path;
//! use std::time::Duration;
//!
//! use client::{Client, DirectoryInbox, Image, Options, Sender};
//!
//! # fn main() -> Result<(), Box<dyn std::error::Error>> {
//! let options = Options::new(["127.0.0.1:7001", "127.0.0.1:7002"]);
//! Client::new(options.clone())?.register("gallery")?;
//!
//! // Returns once the image is safe: durable on several nodes, its record committed by a majority.
//! let sender = Sender::connect(options.clone(), "camera")?;
//! let receipt = sender.send(Image::open("photo.jpg")?.to(["gallery"]))?;
//! println!("accepted as {} at {}", receipt.image, receipt.index);
//!
//! // Each image once, in order, whole; acknowledged when its file is durable.
//! let mut inbox = DirectoryInbox::open(options, "gallery", Path::new("received"))?;
//! while let Some(file) = inbox.receive(Duration::from_secs(1))? {
//!     println!("{} from {}", file.path.display(), file.head.sender);
//! }
//! inbox.flush(Duration::from_secs(10))?;
//! # Ok(())
//! # }
//! ```
//!
//! [`DirectoryInbox`] stores images as files, and knows after a restart which ones it has. [`Inbox`] gives them to the
//! program, in memory or through an [`ImageSink`], which has to remember that itself: see [`ImageSink::has`].
//!
//! Two layers. The *sessions* decide: which node, what to send when, what to repeat, what to believe. They have no clock,
//! socket or thread, get time and events as arguments and return actions, so that a simulator can drive them:
//! [`sender::SenderSession`], [`inbox::InboxSession`], [`request::RequestSession`] over the common types of [`session`].
//! The *shells* ([`shell`]) carry the actions out. Their calls block, and need no runtime. With the feature `tokio`, `AsyncSender`,
//! `AsyncInbox`, `AsyncWorker` and `AsyncClient` have the same calls for tasks.
//!
//! Whatever fails: an image has one id for ever, so a retry never creates a second one; a corrupt image is never given
//! to a receiver; an image that a receiver stored is not given out again; every wait has a bound, and an error says
//! what to do.

#![warn(missing_docs)]

mod backoff;
pub mod credentials;
pub mod drafts;
pub mod error;
pub mod file_name;
pub mod folder;
pub mod health;
pub mod inbox;
pub mod limits;
mod line;
#[doc(hidden)]
pub mod losses;
pub mod relay;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod relay_test;
mod replies;
pub mod request;
#[cfg(test)]
#[allow(clippy::unwrap_used)]
mod scripted;
pub mod sender;
pub mod session;
mod set_aside;
pub mod shell;
pub mod sidecar;
pub mod text_file;
pub mod troubles;
#[doc(hidden)]
pub mod utc;
#[doc(hidden)]
pub mod window;
#[doc(hidden)]
pub mod worker;
pub mod writers;

pub use credentials::{Credentials, KeyError, KeySource, read_key_file, refuse_if_public, warn_if_public};
pub use error::{ClientError, SendError};
pub use proto::activity::{PoolActivity, WorkerActivity};
pub use proto::audit::{AuditEvent, AuditPage, Author};
pub use proto::description::{Description, Details, DetailsError};
pub use proto::finding::{Fate, Findings, FoundImage, Query, Whereabouts};
pub use proto::history::{Forwarded, Histories, InboxHistory, Retention};
pub use proto::reasons::Reason;
pub use proto::routes::{Route, RouteRule, RouteSender, RouteStatus};
pub use proto::rules::Rules;
pub use session::Routing;
#[doc(hidden)]
pub use shell::administration::choice::choose_cluster;
pub use shell::administration::erasure::{Erasure, ErasureScope, describe_query};
pub use shell::administration::history::inbox_address_id;
pub use shell::administration::keys::{KnownKey, SignInKey};
pub use shell::administration::one_node::{NodeReport, count_refusals, give_up_unreadable, report_of, timelines_of};
pub use shell::administration::overturned::Overturned;
pub use shell::administration::postponing::{LimitsPreview, PostponedLimits};
pub use shell::administration::replay::{Forward, Replay};
pub use shell::administration::taking_back::TakeBackClient;
pub use shell::claim::InboxClaim;
pub use shell::client::{Client, Settled, status_of};
pub use shell::directory_inbox::DirectoryInbox;
pub use shell::inbox::{Delivery, ImageSink, Inbox};
pub use shell::links::find_link;
pub use shell::naming::Naming;
pub use shell::options::{Options, SealOptions};
pub use shell::pool_directory::PoolDirectory;
pub use shell::probe::{ProbeLoad, ProbePlan, ProbeReport, ProbeSample};
pub use shell::raw_batch::RawBatch;
pub use shell::receiver_of;
pub use shell::receiving::export::Export;
pub use shell::receiving::layout::{Layout, LayoutError};
pub use shell::sender::{
    OpenKey, PendingImage, PendingKey, PendingTrack, Recalled, Receipt, Sender, Track, TrackState,
};
pub use shell::sending::image::Image;
pub use shell::source::{FileSource, ImageSource, MemorySource};
pub use shell::store::StoredFile;
pub use shell::worker::{Batching, Ending, Fault, Job, JobGuard, Outcome, Output, Worker};
#[cfg(feature = "tokio")]
pub use shell::{
    claim::AsyncInboxClaim,
    client::{AsyncClient, SharedConnection},
    inbox::AsyncInbox,
    sender::AsyncSender,
    worker::AsyncWorker,
};
pub use troubles::AddressErrors;
pub use worker::job::LeaseGrant;
