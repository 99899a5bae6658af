//! Who gets in, and what those who do can do to others, with real nodes.
//!
//! ```text
//! cargo test --release -p tools --test keys               wrong keys, rights, key files, new keys under load; also in `cargo test-optimised`
//! cargo test --release -p tools --test keys -- --full     more new keys, and attacks by a client with a valid key
//! cargo test --release -p tools --test keys -- --only attacks
//! ```
//! All connections stay on loopback, and each attack is bounded in count and time.

mod admission;
mod attacks;
mod capture;
mod clocks;
mod confined;
mod deleting;
mod files;
mod fixture;
mod former_keys;
mod history;
mod lagging;
mod link_rotation;
mod linked_senders;
mod lost_rights;
mod outages;
mod reading;
mod refusals;
mod restricted;
mod revocation;
mod rights;
mod rotation;
mod routes;
mod signing_in;
mod undoing;

use std::process::ExitCode;

use clap::Parser;
use cluster::Problem;
use cluster::runner::{Completion, Runner, trial};

fn main() -> ExitCode {
    type Part = fn(bool) -> Result<String, Problem>;
    let parts: [(&str, Part, bool); _] = [
        ("admission", admission::run, false),
        ("rights", rights::run, false),
        ("restricted", restricted::run, false),
        ("reading", reading::run, false),
        ("refusals", refusals::run, false),
        ("link_rotation", link_rotation::run, false),
        ("linked_senders", linked_senders::run, false),
        ("deleting", deleting::run, false),
        ("history", history::run, false),
        ("routes", routes::run, false),
        ("signing_in", signing_in::run, false),
        ("clocks", clocks::run, false),
        ("undoing", undoing::run, false),
        ("outages", outages::run, false),
        ("confined", confined::run, false),
        ("revocation", revocation::run, false),
        ("lost_rights", lost_rights::run, false),
        ("former_keys", former_keys::run, false),
        ("lagging", lagging::run, false),
        ("files", files::run, false),
        ("capture", capture::run, false),
        ("rotation", rotation::run, false),
        ("attacks", attacks::run, true),
    ];
    let runner = Runner::parse();
    let is_full = runner.full;
    let chosen = parts.into_iter().filter(|(.., is_long)| !is_long || is_full || runner.has_filter());
    let trials = chosen.map(|(name, part, _)| {
        trial(name, move || {
            let said = part(is_full)?;
            if said.starts_with("not run: ") {
                return Ok(Completion::ignored_with(said));
            }
            println!("{said}");
            Ok(Completion::Completed)
        })
    });
    runner.run(trials, Some(1)).exit_code()
}
