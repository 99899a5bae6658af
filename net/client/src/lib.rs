//! The client of Heliograph: sends images to named receivers, receives them, asks nodes for their status.
//!
//! ```no_run
//! use std::path::Path;
//! use std::time::Duration;
//!
//! use heliograph::{Client, DirectoryInbox, Image, Options, Sender};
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
//! [`sending::events::SenderSession`], [`receiving::session::InboxSession`], [`administering::session::RequestSession`] over the common types of [`session`].
//! The *shells* ([`shell`]) carry the actions out. Their calls block, and need no runtime. With the feature `tokio`, `AsyncSender`,
//! `AsyncInbox`, `AsyncWorker` and `AsyncClient` have the same calls for tasks.
//!
//! Whatever fails: an image has one id for ever, so a retry never creates a second one; a corrupt image is never given
//! to a receiver; an image that a receiver stored is not given out again; every wait has a bound, and an error says
//! what to do.

#![warn(missing_docs)]

pub mod administering;
pub mod connecting;
pub mod error;
pub mod files;
pub mod health;
pub mod limits;
pub mod receiving;
pub mod sending;
#[doc(hidden)]
pub mod working;

#[cfg(feature = "tokio")]
pub use administering::client::{AsyncClient, SharedConnection};
pub use administering::client::{Client, Settled, status_of};
#[doc(hidden)]
pub use administering::cluster_choice::choose_cluster;
pub use administering::erasure::{Erasure, ErasureScope, describe_query};
pub use administering::history::inbox_address_id;
pub use administering::keys::{KnownKey, SignInKey};
pub use administering::label_conflicts::Overturned;
pub use administering::links::find_link;
pub use administering::one_node::{NodeReport, count_refusals, give_up_unreadable, report_of, timelines_of};
pub use administering::postponed_limits::{LimitsPreview, PostponedLimits};
pub use administering::probe::{ProbeLoad, ProbePlan, ProbeReport, ProbeSample};
pub use administering::replay::{Forward, Replay};
pub use administering::take_back::TakeBackClient;
pub use connecting::actions::Routing;
pub use connecting::address_errors::AddressErrors;
pub use connecting::credentials::{Credentials, KeyError, KeySource, read_key_file, refuse_if_public, warn_if_public};
pub use connecting::options::{Options, SealOptions};
pub use error::{ClientError, SendError};
pub use proto::activity::{PoolActivity, WorkerActivity};
pub use proto::audit::{AuditEvent, AuditPage, Author};
pub use proto::description::{Description, Details, DetailsError};
pub use proto::history::{Forwarded, Histories, InboxHistory, Retention};
pub use proto::query::{Fate, Findings, FoundImage, Query, Whereabouts};
pub use proto::reasons::Reason;
pub use proto::routes::{Route, RouteRule, RouteSender, RouteStatus};
pub use proto::rules::Rules;
#[cfg(feature = "tokio")]
pub use receiving::claim::AsyncInboxClaim;
pub use receiving::claim::InboxClaim;
pub use receiving::directory_inbox::DirectoryInbox;
pub use receiving::export::Export;
#[cfg(feature = "tokio")]
pub use receiving::inbox::AsyncInbox;
pub use receiving::inbox::{Delivery, ImageSink, Inbox};
pub use receiving::layout::{Layout, LayoutError};
pub use receiving::naming::Naming;
pub use receiving::record::receiver_of;
pub use receiving::store::StoredFile;
pub use sending::image::Image;
#[cfg(feature = "tokio")]
pub use sending::sender::AsyncSender;
pub use sending::sender::{
    OpenKey, PendingImage, PendingKey, PendingTrack, Recalled, Receipt, Sender, Track, TrackState,
};
pub use sending::source::{FileSource, ImageSource, MemorySource};
pub use working::job::LeaseGrant;
pub use working::pool_directory::PoolDirectory;
pub use working::raw_batch::RawBatch;
#[cfg(feature = "tokio")]
pub use working::worker::AsyncWorker;
pub use working::worker::{Batching, Ending, Fault, Job, JobGuard, Outcome, Output, Worker};
