//! Follows an inbox: a node answers as soon as it has new images, and is asked again.
//!
//! Each watch has a thread and a connection of its own, since it waits nearly all the time.

use std::sync::Arc;
use std::thread;
use std::time::{Duration, Instant};

use axum::http::StatusCode;
use client::Client;
use proto::ids::InboxSeq;
use proto::inboxes::WaitingPage;
use tokio::sync::{OwnedSemaphorePermit, mpsc};

use crate::door::Door;
use crate::limits::{WATCH_AGAIN, WATCH_WAIT};
use crate::problem::Problem;
use crate::viewer::Viewer;

/// The right to watch an inbox. It is held until the threads of its stream have ended.
pub type Permit = Arc<OwnedSemaphorePermit>;

/// A permit, unless too many inboxes are watched.
pub fn permit(door: &Door) -> Result<Permit, Problem> {
    let text = "too many inboxes are being watched here; try again, or another node";
    let permit = door.watches.clone().try_acquire_owned();
    permit.map(Arc::new).map_err(|_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, text))
}

/// Pages with the images that come after a place. Images that come within `gap` may share one. The channel closes when the inbox
/// is gone, or the right to see it.
pub fn pages(
    viewer: Viewer,
    after: InboxSeq,
    gap: Duration,
    permit: Permit,
) -> Result<mpsc::Receiver<WaitingPage>, Problem> {
    let (teller, pages) = mpsc::channel(1);
    let run = move || {
        follow(&viewer, after, gap, &teller);
        drop(permit);
    };
    let text = "this gateway cannot start a thread; try another one";
    let started = thread::Builder::new().name("http-watch".to_owned()).spawn(run);
    started.map(|_| pages).map_err(|_| Problem::new(StatusCode::SERVICE_UNAVAILABLE, text))
}

fn follow(viewer: &Viewer, mut after: InboxSeq, gap: Duration, teller: &mpsc::Sender<WaitingPage>) {
    let Viewer { caller, name, meant } = viewer;
    let mut connection = None;
    while !teller.is_closed() {
        let began = Instant::now();
        let ask = |client: &mut Client| Ok((client.watch(name, after, WATCH_WAIT)?, client.cluster()));
        let check = |(page, cluster): (WaitingPage, _)| meant.check(cluster, name, page.inbox.inbox).map(|_| page);
        match caller.ask_on(&mut connection, ask).and_then(check) {
            Ok(page) => {
                if let Some(last) = page.images.last() {
                    after = last.seq;
                    // Fails only if nobody listens any more.
                    let _ = teller.blocking_send(page);
                }
                thread::sleep(gap.saturating_sub(began.elapsed()));
            }
            Err(problem) if problem.status.is_client_error() => return,
            Err(_) => thread::sleep(WATCH_AGAIN), // While the cluster cannot be asked, nothing new can be told.
        }
    }
}
