//! Sends images again, from an inbox or an archive. A journal lets an interrupted replay continue.

#[cfg(feature = "engine")]
mod archived;
mod backfill;
#[cfg(feature = "engine")]
mod copies;
mod journal;
mod repeats;
mod replayer;
mod report;
mod request;
#[cfg(feature = "engine")]
mod uploader;

use terminal::exit::Failure;

#[cfg(feature = "engine")]
pub use self::archived::from_archive;
use self::journal::Journal;
use self::replayer::{Replayer, carry_out};
pub use self::report::Report;
pub use self::request::Request;

/// `receivers` are sorted, and each is named once. With a route, the replay may have several parts. The journals stay
/// until `tell_total` has returned, so a process that dies before can still learn the outcome.
pub fn from_inbox(
    request: &Request<'_>,
    receivers: &[String],
    tell_part: impl Fn(&Report),
    tell_total: impl FnOnce(&Report),
) -> Result<(), Failure> {
    let query = request.filters.query(request.name)?;
    let mut journals = Vec::new();
    // All are checked before any gets an image.
    let replayer = Replayer::connect(request, receivers, query)?;
    let replays = match request.before_route {
        Some(route) => backfill::divide(replayer, route)?,
        None => vec![replayer],
    };
    let mut total = Report { is_dry: request.dry_run, ..Report::default() };
    for mut replayer in replays {
        let report = if request.dry_run { replayer.rehearse()? } else { carry_out(replayer, &mut journals)? };
        tell_part(&report);
        total.add(report);
    }
    tell_total(&total);
    journals.into_iter().try_for_each(Journal::remove).and(total.outcome())
}
