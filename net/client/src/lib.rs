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
//! All calls block, and need no runtime. With the feature `tokio`, `AsyncSender`, `AsyncInbox`, `AsyncWorker` and
//! `AsyncClient` have the same calls for tasks.
//!
//! Whatever fails: an image has one id for ever, so a retry never creates a second one; a corrupt image is never given
//! to a receiver; an image that a receiver stored is not given out again; every wait has a bound, and an error says
//! what to do.

#![warn(missing_docs)]

// There is one folder for each job. In each, a *session* decides: which node, what to send when, and what to repeat. It
// is sans-I/O: it takes the time and events as arguments and returns actions, so the simulator can run it. A *driver*
// beside it executes those actions on sockets. Each public call is written once, as an `async fn`, and `#[blocking]`
// derives its blocking twin.
//
// Hidden items serve Heliograph's own crates, and may change in any release. Hiding a module turns `missing_docs` off,
// so it is turned on again: the public types are defined in these modules.
#[doc(hidden)]
#[warn(missing_docs)]
pub mod administering;
#[doc(hidden)]
pub mod clock;
#[doc(hidden)]
#[warn(missing_docs)]
pub mod connecting;
#[doc(hidden)]
#[warn(missing_docs)]
pub mod error;
#[doc(hidden)]
#[warn(missing_docs)]
pub mod files;
pub mod health;
#[doc(hidden)]
#[warn(missing_docs)]
pub mod limits;
#[doc(hidden)]
#[warn(missing_docs)]
pub mod receiving;
#[doc(hidden)]
#[warn(missing_docs)]
pub mod sending;
#[doc(hidden)]
#[warn(missing_docs)]
pub mod working;

pub use proto::activity::{PoolActivity, WorkerActivity};
pub use proto::audit::{AuditEvent, AuditPage, Author};
pub use proto::description::{Description, Details, DetailsError};
pub use proto::history::{Forwarded, InboxHistory, Retention};
pub use proto::key_order::PoolOrder;
pub use proto::query::{Fate, Findings, FoundImage, Query, Whereabouts};
pub use proto::reasons::Reason;
pub use proto::routes::{Route, RouteRule, RouteSender, RouteStatus};
pub use proto::rules::Rules;
pub use proto::standbys::StandbyReceiver;

#[doc(inline)]
pub use self::{
    administering::client::{Client, Settled},
    administering::erasure::{Erasure, ErasureScope},
    administering::one_node::{NodeReport, report_of},
    administering::replay::{Forward, Replay},
    connecting::actions::{AddressError, Routing, SessionFailure},
    connecting::address_errors::AddressErrors,
    connecting::credentials::{KeyError, KeySource},
    connecting::options::{Options, SealOptions},
    error::{ClientError, SendError},
    receiving::directory_inbox::DirectoryInbox,
    receiving::inbox::{Delivery, ImageSink, Inbox},
    receiving::layout::{Layout, LayoutError},
    receiving::naming::Naming,
    receiving::store::StoredFile,
    sending::image::Image,
    sending::sender::{OpenKey, PendingImage, PendingKey, Recalled, Receipt, Sender},
    sending::source::{FileSource, ImageSource, MemorySource},
    working::pool_directory::PoolDirectory,
    working::worker::{Batching, Ending, Fault, Job, Outcome, Output, Worker},
};

#[cfg(feature = "tokio")]
#[doc(inline)]
pub use self::{
    administering::client::{AsyncClient, SharedConnection},
    receiving::inbox::AsyncInbox,
    sending::sender::AsyncSender,
    working::worker::AsyncWorker,
};

#[doc(hidden)]
pub use proto::history::Histories;

#[doc(hidden)]
pub use self::{
    administering::client::status_of,
    administering::cluster_choice::choose_cluster,
    administering::erasure::describe_query,
    administering::history::inbox_address_id,
    administering::keys::{KnownKey, SignInKey},
    administering::label_conflicts::Overturned,
    administering::links::find_link,
    administering::one_node::{give_up_unreadable, report_refusals, self_test, timelines_of},
    administering::postponed_limits::{LimitsPreview, PostponedLimits},
    administering::probe::{ProbeLoad, ProbePlan, ProbeReport, ProbeSample},
    administering::take_back::TakeBackClient,
    connecting::credentials::{Credentials, read_key_file, refuse_if_public, warn_if_public},
    receiving::claim::InboxClaim,
    receiving::export::Export,
    receiving::record::receiver_of,
    sending::sender::{PendingTrack, Track, TrackState},
    working::job::LeaseGrant,
    working::raw_batch::RawBatch,
    working::worker::default_name,
};

#[cfg(feature = "tokio")]
#[doc(hidden)]
pub use self::receiving::claim::AsyncInboxClaim;
