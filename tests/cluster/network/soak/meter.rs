//! What the soak has seen: how long each route stalled at each node, and what was wrong with the images.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use cluster::Problem;
use cluster::ledger::LedgerFindings;

/// The longest that a route may make no progress.
const STALL_MAX: Duration = Duration::from_secs(3);
/// Further errors are only counted.
const ERRORS_SHOWN_MAX: u64 = 20;
const NODES: [u64; 3] = [1, 2, 3];

/// A way in which images use a node. "Far" images are those that it does not store while all nodes are up.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Route {
    Send,
    Receive,
    Peek,
    PeekFar,
    HttpSend,
    HttpList,
    HttpRead,
    HttpReadFar,
    HttpAck,
    /// The node sends an outbox to the other cluster.
    LinkOut,
    /// The node is home of a receiver to which the other cluster sends.
    LinkIn,
    /// The node is lost, and its images get new copies.
    Recopy,
}

const ROUTES: [(Route, &str); 12] = [
    (Route::Send, "send"),
    (Route::Receive, "receive"),
    (Route::Peek, "peek"),
    (Route::PeekFar, "peek, not stored"),
    (Route::HttpSend, "HTTP send"),
    (Route::HttpList, "HTTP list"),
    (Route::HttpRead, "HTTP read"),
    (Route::HttpReadFar, "HTTP, not stored"),
    (Route::HttpAck, "HTTP ack"),
    (Route::LinkOut, "link, outgoing"),
    (Route::LinkIn, "link, incoming"),
    (Route::Recopy, "re-copying"),
];

/// Shared by all threads of the soak.
pub struct Meter {
    start: Instant,
    seen: Mutex<Seen>,
}

#[derive(Default)]
struct Seen {
    // By route and node: how often it was used, and its longest stall.
    uses: BTreeMap<(Route, u64), (u64, Duration)>,
    // By node, each of which is lost once: since when it was down, and until when.
    downs: BTreeMap<u64, (Instant, Option<Instant>)>,
    sent_images: u64,
    sent_bytes: u64,
    findings: LedgerFindings,
    errors: u64,
    is_stopped: bool,
}

impl Meter {
    pub fn new() -> Meter {
        Meter { start: Instant::now(), seen: Mutex::default() }
    }

    /// A route has done something that it was asked for at `since`.
    pub fn note(&self, route: Route, node: u64, since: Instant) {
        self.note_many(route, node, since, 1);
    }

    pub fn note_many(&self, route: Route, node: u64, since: Instant, count: u64) {
        let now = Instant::now();
        let mut seen = self.seen();
        let stall = match seen.downs.get(&node).filter(|_| route != Route::Recopy) {
            // Only the time before the node went down, or after it came back.
            Some(&(down, up)) => {
                let after = up.map_or(Duration::ZERO, |up| now.saturating_duration_since(up.max(since)));
                down.saturating_duration_since(since).max(after)
            }
            None => now - since,
        };
        let (uses, longest) = seen.uses.entry((route, node)).or_default();
        *uses += count;
        // Only new records, so that a route that is stuck does not flood the output.
        if stall > STALL_MAX.max(*longest) {
            self.say(&format!("{route:?} at node {node} stalled for {stall:.1?}"));
        }
        *longest = stall.max(*longest);
    }

    pub fn on_down(&self, node: u64) {
        self.seen().downs.insert(node, (Instant::now(), None));
        self.say(&format!("node {node} is lost"));
    }

    pub fn on_up(&self, node: u64) {
        self.seen().downs.entry(node).and_modify(|(_, up)| *up = Some(Instant::now()));
        self.say(&format!("node {node} is back"));
    }

    /// An image was accepted. It counts once, however many routes it takes.
    pub fn on_sent(&self, bytes: usize) {
        let mut seen = self.seen();
        seen.sent_images += 1;
        seen.sent_bytes += bytes as u64;
    }

    /// Notes what a check of images found. Fails if anything is wrong.
    pub fn on_checked(&self, found: LedgerFindings) -> Result<(), Problem> {
        let first = found.first.clone();
        self.seen().findings.add(found);
        first.map_or(Ok(()), |first| Err(Problem(first)))
    }

    /// A user would have got this error. The soak has failed, but goes on.
    pub fn on_error(&self, problem: &Problem) {
        let mut seen = self.seen();
        seen.errors += 1;
        if seen.errors <= ERRORS_SHOWN_MAX {
            self.say(&format!("error: {problem}"));
        }
    }

    /// The soak cannot go on.
    pub fn abort(&self, problem: &Problem) {
        self.seen().errors += 1;
        self.say(&format!("giving up: {problem}"));
        self.stop();
    }

    /// Flows end after their current round.
    pub fn stop(&self) {
        self.seen().is_stopped = true;
    }

    pub fn is_stopped(&self) -> bool {
        self.seen().is_stopped
    }

    pub fn say(&self, text: &str) {
        println!("{:>7.1} s  {text}", self.start.elapsed().as_secs_f64());
    }

    /// Prints the table, and returns the bars that are missed.
    pub fn report(&self, bytes_min: u64) -> Vec<String> {
        let seen = self.seen();
        let mut missed = Vec::new();
        println!(
            "\n{:<18}{}",
            "uses, longest stall",
            NODES.map(|node| format!("{:>24}", format!("node {node} "))).concat()
        );
        for (route, title) in ROUTES {
            print!("{title:<18}");
            for node in NODES {
                let (uses, stall) = seen.uses.get(&(route, node)).copied().unwrap_or_default();
                print!("{uses:>15} {:>6.2} s", stall.as_secs_f64());
                if uses == 0 {
                    missed.push(format!("node {node}: {title}: never used"));
                } else if stall > STALL_MAX {
                    missed.push(format!("node {node}: {title}: stalled for {stall:.1?}"));
                }
            }
            println!();
        }
        let LedgerFindings { lost, duplicates, out_of_order, .. } = seen.findings;
        let otherwise = seen.findings.wrong() - lost - duplicates - out_of_order;
        let images = seen.sent_images;
        let megabytes = seen.sent_bytes / 1_000_000;
        let errors = seen.errors;
        println!("\nsent {images} images, {megabytes} MB; errors {errors}");
        println!("lost {lost}, duplicates {duplicates}, out of order {out_of_order}, otherwise wrong {otherwise}");
        missed.extend(seen.findings.first.clone());
        if errors > 0 {
            missed.push(format!("{errors} errors, see above"));
        }
        if seen.sent_bytes < bytes_min {
            missed.push(format!("less than {} MB", bytes_min / 1_000_000));
        }
        missed
    }

    fn seen(&self) -> MutexGuard<'_, Seen> {
        self.seen.lock().unwrap_or_else(PoisonError::into_inner)
    }
}
