//! Answers that need several parts of the state. Nothing here changes it.
//!
//! | file | decides |
//! |---|---|
//! | `limits` | when memory, an inbox or the history is full, and which image goes next |
//! | `history_preview` | how many retained images a change would delete |
//! | `recipients` | which inboxes get an image, or why none does |
//! | `status` | lists of inboxes, histories and images |
//! | `reader` | answers with descriptions, which may be on disk |
//! | `search` | a search of the images that wait in one inbox |
//! | `scan`, `fates` | a search of history, too; the delivery status of an image |
//! | `missed` | which images a new rule has missed |

mod fates;
mod history_preview;
mod limits;
mod missed;
mod reader;
mod recipients;
mod scan;
mod search;
mod status;

pub(crate) use self::reader::FetchedDescriptions;
pub use self::reader::StateReader;
pub use self::recipients::Recipients;
pub use self::scan::ImageScan;
pub use self::status::KnownImage;
