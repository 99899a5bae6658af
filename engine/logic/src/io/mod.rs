//! Shared by all parts of a shard: inputs and effects, limits, the context of a step.
//!
//! | file | decides |
//! |---|---|
//! | `events` | inputs and effects |
//! | `start` | configuration, and what was found on disk |
//! | `advice` | remedies and ignored options, which the node words for the operator |
//! | `context` | time, place and view, given to every step |
//! | `view` | what core 0 tells the other cores |
//! | `cluster_time` | the wall clock of the majority, which replaces a wrong one |
//! | `requests` | asks the leader until it answers, and says what the answer means |
//! | `replies` | where the reply to a request goes, and why a request is refused |
//! | `lanes` | whether a late answer is queued or lost, and which nodes are avoided |
//! | `lag`, `traffic` | how long this core is held up by its disks and by pauses; what it carries over the network |
//! | `queues` | where images wait at one moment |
//! | `stalls`, `discards` | which work makes no progress; counts the messages that are not acted on |
//! | `free_space` | the free space of a node, from that of its cores |
//! | `bookmark` | how far the scrub has come, for the next start |
//! | `read_retry` | when a failed read of log or snapshot is tried again |
//! | `limits`, `usage` | every bound, and how full things are |
//! | `table`, `page` | rows of integers, packed into pages that snapshots share |
//! | `small_map` | a map for nodes and cores that is cheap to compile |
//! | `profile` | whether this build is optimised, and for real use |
//! | `mutant` | planted mistakes that the simulator must find, and its tiny pages and bounds |

pub mod advice;
pub(crate) mod bookmark;
pub mod cluster_time;
pub(crate) mod context;
pub mod discards;
pub mod events;
pub(crate) mod free_space;
pub(crate) mod lag;
pub(crate) mod lanes;
pub mod limits;
pub mod mutant;
pub(crate) mod page;
pub mod profile;
pub mod queues;
pub(crate) mod read_retry;
pub mod replies;
pub(crate) mod requests;
pub(crate) mod small_map;
pub(crate) mod stalls;
pub mod start;
pub(crate) mod table;
pub mod traffic;
pub mod usage;
pub mod view;
