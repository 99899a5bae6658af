//! Who gets in, and what those who do can do to others, with real nodes.
//!
//! ```text
//! cargo test --release -p tools --test keys               wrong keys, rights, key files, new keys under load; also in `cargo test-long`
//! cargo test --release -p tools --test keys -- --full     more new keys, and attacks by a client with a valid key
//! cargo test --release -p tools --test keys -- --only attacks
//! ```
//! All connections stay on loopback, and each attack is bounded in count and time.

mod admission;
mod attacks;
mod capture;
mod confined;
mod files;
mod former_keys;
mod ground;
mod history;
mod lagging;
mod outages;
mod reading;
mod restricted;
mod revocation;
mod rights;
mod rotation;
mod routes;
mod signing_in;
mod undoing;

use std::process::ExitCode;
use std::time::Instant;

use cluster::Problem;
use cluster::selection::Selection;

fn main() -> ExitCode {
    type Part = fn(bool) -> Result<String, Problem>;
    let parts: [(&str, Part, bool); 17] = [
        ("admission", admission::run, false),
        ("rights", rights::run, false),
        ("restricted", restricted::run, false),
        ("reading", reading::run, false),
        ("history", history::run, false),
        ("routes", routes::run, false),
        ("signing_in", signing_in::run, false),
        ("undoing", undoing::run, false),
        ("outages", outages::run, false),
        ("confined", confined::run, false),
        ("revocation", revocation::run, false),
        ("former_keys", former_keys::run, false),
        ("lagging", lagging::run, false),
        ("files", files::run, false),
        ("capture", capture::run, false),
        ("rotation", rotation::run, false),
        ("attacks", attacks::run, true),
    ];
    let selection = Selection::from_arguments(&parts.map(|(name, ..)| name));
    let is_full = selection.is_full;
    let chosen: Vec<_> =
        parts.into_iter().filter(|(name, _, is_long)| selection.has(name, is_full || !is_long)).collect();
    println!("\nrunning {} tests", chosen.len());
    let (mut passed, mut failed, mut ignored, start) = (0, 0, 0, Instant::now());
    for (name, part, _) in chosen {
        match part(is_full) {
            Ok(said) if said.starts_with("not run: ") => {
                println!("test {name} ... ignored, {said}");
                ignored += 1;
            }
            Ok(said) => {
                println!("{said}\ntest {name} ... ok");
                passed += 1;
            }
            Err(Problem(text)) => {
                println!("{text}\ntest {name} ... FAILED");
                failed += 1;
            }
        }
    }
    let (result, seconds) = (if failed == 0 { "ok" } else { "FAILED" }, start.elapsed().as_secs_f64());
    println!(
        "\ntest result: {result}. {passed} passed; {failed} failed; {ignored} ignored; 0 measured; 0 filtered out; finished in \
         {seconds:.2}s\n"
    );
    if failed == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}
