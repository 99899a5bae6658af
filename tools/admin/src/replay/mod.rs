//! Sends images again, from an inbox or an archive. A journal lets an interrupted replay continue.

#[cfg(feature = "engine")]
mod archived;
mod backfill;
#[cfg(feature = "engine")]
mod copies;
mod journal;
mod replayer;
mod report;
mod request;
mod stages;
#[cfg(feature = "engine")]
mod uploader;

#[cfg(feature = "engine")]
pub use self::archived::from_archive;
use self::journal::ReplayJournal;
use self::replayer::{Replayer, execute};
pub use self::report::ReplayReport;
pub use self::request::ReplayOptions;
use crate::error::Error;

/// Replays from an inbox. `receivers` are sorted, and each is named once. With a route, the replay may have several
/// parts. The journals stay until `on_total` has returned, so a process that dies before can still learn the outcome.
pub fn from_inbox(
    request: &ReplayOptions<'_>,
    receivers: &[String],
    on_part: impl Fn(&ReplayReport),
    on_total: impl FnOnce(&ReplayReport),
) -> Result<(), Error> {
    let query = request.filters.query(request.name)?;
    let mut journals = Vec::new();
    // All are checked before any gets an image.
    let replayer = Replayer::connect(request, receivers, query)?;
    let replays = match request.before_route {
        Some(route) => backfill::divide(replayer, route)?,
        None => vec![replayer],
    };
    let mut total = ReplayReport { is_dry_run: request.dry_run, ..ReplayReport::default() };
    for mut replayer in replays {
        let report = if request.dry_run { replayer.dry_run()? } else { execute(replayer, &mut journals)? };
        on_part(&report);
        total.add(report);
    }
    on_total(&total);
    journals.into_iter().try_for_each(ReplayJournal::remove).and(total.outcome())
}
