//! Turns files, directories and standard input into images that are sent once, as by `helio send` without `--watch`.
//!
//! | file | job |
//! |---|---|
//! | `options`, `selection` | which files the arguments name |
//! | `image` | opens one of them once it is complete, and describes it |
//! | `idempotency` | finds the key under which it is sent |
//! | `error`, `notice` | why one cannot be sent; what is left out or renamed |

mod error;
mod idempotency;
mod image;
mod notice;
mod options;
mod selection;

pub use self::error::InputError;
pub use self::idempotency::{IMAGES_AHEAD, IdempotencyKeys, KeyLookup, ReservedNumber};
pub use self::image::{ImageName, InputImage};
pub use self::notice::{InputNotice, LeftOut};
pub use self::options::InputOptions;
pub use self::selection::choose;
