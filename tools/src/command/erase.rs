//! `helio erase`: removes images for good, and says what remains.

#[cfg(feature = "engine")]
mod archived;
mod arguments;
mod named;
mod prompt;
mod report;

use admin::access::connect;
use admin::erasure::ClusterErasure;

pub use self::arguments::EraseArguments;
use crate::terminal::exit::Failure;
use crate::terminal::notices::Stderr;

/// Lists, asks, erases and reports.
pub fn run(arguments: &EraseArguments) -> Result<(), Failure> {
    if !arguments.archive.is_empty() {
        #[cfg(feature = "engine")]
        return archived::run(arguments);
        #[cfg(not(feature = "engine"))]
        return Err(crate::terminal::exit::needs_full_program());
    }
    let mut cluster = match arguments.query()? {
        Some(query) => {
            let cluster = ClusterErasure::search(&arguments.request(), query)?;
            arguments.require_consent(&cluster.erasure, &cluster.overturned)?;
            cluster
        }
        None => {
            let (monitor, mut client) = connect::monitored(&arguments.nodes, &Stderr)?;
            let erasure = named::plan_image(&mut client, arguments)?;
            ClusterErasure::new(monitor, client, erasure)?
        }
    };
    if arguments.dry_run {
        cluster.erasure.dry_run();
    } else {
        cluster.execute(&Stderr)?;
    }
    let overturned = std::mem::take(&mut cluster.overturned);
    report::print(&cluster.finish()?, &[], &overturned, arguments)
}
