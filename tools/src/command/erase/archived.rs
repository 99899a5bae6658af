//! `helio erase --archive`: erases images in archives, and in the cluster.

use admin::access::archives;
use admin::erasure::{self, ArchiveErasure};
use heliograph::Overturned;

use super::arguments::EraseArguments;
use super::{prompt, report};
use crate::terminal::consent::require_consent;
use crate::terminal::exit::{Cause, Failure};
use crate::terminal::notices::Stderr;

pub fn run(arguments: &EraseArguments) -> Result<(), Failure> {
    let query = arguments.query_of_archive()?;
    let ArchiveErasure { cluster, reports, overturned, damage } =
        erasure::with_archives(&arguments.request(), query, |images, overturned| ask(arguments, images, overturned))?;
    match cluster {
        Some(cluster) => report::print(&cluster.finish()?, &reports, &overturned, arguments)?,
        None => report::print_without_cluster(&reports, &overturned, arguments.dry_run, arguments.json),
    }
    archives::check_damage(&damage, &Stderr)?;
    if reports.iter().any(|report| report.versioned) && !arguments.dry_run {
        let text = "the images are hidden, not destroyed: the bucket keeps old versions. Let it expire noncurrent \
                    versions, or delete them with the store's own tools";
        return Err(Failure::new(Cause::Refused, text));
    }
    Ok(())
}

fn ask(arguments: &EraseArguments, images: u64, overturned: &[Overturned]) -> Result<(), Failure> {
    prompt::print_kept(overturned);
    if let Some(expected) = arguments.at_most
        && images > expected
    {
        let text = format!(
            "this would erase more images than the {expected} expected, namely {images}, so nothing was erased: check \
             the filters, or raise the number"
        );
        return Err(Failure::new(Cause::Refused, text));
    }
    let prompt = prompt::text(images);
    require_consent(arguments.yes || arguments.dry_run || images == 0, &prompt, "nothing was erased")
}
