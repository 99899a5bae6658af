//! The receivers of the pipeline. The active one ends after a while, as in a crash, and a standby takes over.
//!
//! Together they get the places of the inbox in order. A place may come again, with the same image, unless its
//! acknowledgement was confirmed before.

use std::thread;
use std::time::{Duration, Instant};

use heliograph::{Client, ClientError, Delivery, Inbox, Options, SessionFailure};
use proto::ids::InboxSeq;

use super::audit::Arrival;
use super::frames::{INBOX, PREVIOUS_LABEL};
use super::progress::{Phase, Shared};
use crate::random::Random;
use crate::timeout::LONG_TIMEOUT;
use crate::{Problem, ensure, problem};

/// How long a receiver waits before it checks whether it should end.
const LISTEN: Duration = Duration::from_millis(200);
/// As often as `helio inbox --standby` asks for its turn.
const STANDBY_POLL: Duration = Duration::from_millis(500);
/// A takeover takes six seconds, so the first one begins early.
const FIRST_TURN: Duration = Duration::from_millis(500);

/// Receives and stands by in turns, until all end.
pub fn run(shared: &Shared, name: &str, options: &Options, is_first: bool, mut random: Random) -> Result<(), Problem> {
    if is_first {
        take_turn(shared, name, options, FIRST_TURN)?;
    }
    while stand_by(shared, name, options)? {
        take_turn(shared, name, options, Duration::from_millis(random.between(5_000, 20_000)))?;
    }
    Ok(())
}

/// Receives what is left once the pool is empty. The other receivers have ended.
pub fn drain(shared: &Shared, options: Options) -> Result<(), Problem> {
    let confirmed = shared.lock().confirmed;
    let mut inbox = Inbox::open(options, INBOX).map_err(problem(INBOX))?;
    let mut last_news = Instant::now();
    while !inbox.is_caught_up(LISTEN).map_err(problem(INBOX))? {
        shared.check()?;
        ensure(last_news.elapsed() < LONG_TIMEOUT, || format!("{INBOX} does not become empty"))?;
        while let Some(delivery) = inbox.receive(LISTEN).map_err(problem(INBOX))? {
            let place = delivery.head.seq;
            note(shared, delivery, confirmed)?;
            inbox.acknowledge(place).map_err(problem(INBOX))?;
            last_news = Instant::now();
        }
    }
    Ok(())
}

/// Waits for this receiver's turn. False if all end before.
fn stand_by(shared: &Shared, name: &str, options: &Options) -> Result<bool, Problem> {
    let mut client = Client::new(options.clone()).map_err(problem("standing by"))?;
    while !shared.has_reached(Phase::AllEnd) {
        // One that has ended stays away until another has taken over.
        let is_away = shared.lock().ended_receiver.as_deref() == Some(name);
        if !is_away && client.stand_by(INBOX, name, Duration::ZERO).map_err(problem("standing by"))? {
            return Ok(true);
        }
        thread::sleep(STANDBY_POLL);
    }
    Ok(false)
}

/// Receives for so long, and then ends with an image that it has not acknowledged. Returns earlier if it is superseded.
fn take_turn(shared: &Shared, name: &str, options: &Options, length: Duration) -> Result<(), Problem> {
    let is_superseded = |error: &ClientError| matches!(error, ClientError::Session(SessionFailure::Superseded { .. }));
    let confirmed = shared.lock().confirmed;
    let mut inbox = match Inbox::open(options.clone(), INBOX) {
        Err(error) if is_superseded(&error) => return Ok(()),
        opened => opened.map_err(problem("opening"))?,
    };
    let end = Instant::now() + length;
    while !shared.has_reached(Phase::AllEnd) {
        let delivery = match inbox.receive(LISTEN) {
            Err(error) if is_superseded(&error) => break,
            received => received.map_err(problem("receiving"))?,
        };
        let Some(delivery) = delivery else { continue };
        let place = delivery.head.seq;
        note(shared, delivery, confirmed)?;
        let mut progress = shared.lock();
        progress.confirmed = progress.confirmed.max(inbox.acked_upto());
        if progress.ended_receiver.take().is_some() {
            progress.events.takeovers += 1;
        }
        if Instant::now() >= end {
            progress.ended_receiver = Some(name.to_owned());
            break;
        }
        drop(progress);
        match inbox.acknowledge(place) {
            Err(error) if is_superseded(&error) => break,
            acknowledged => acknowledged.map_err(problem("acknowledging"))?,
        }
    }
    Ok(())
}

/// `confirmed` is from before the inbox was opened.
fn note(shared: &Shared, delivery: Delivery, confirmed: InboxSeq) -> Result<(), Problem> {
    let Delivery { head, bytes } = delivery;
    let place = head.seq;
    ensure(place > confirmed, || format!("place {place} came again, although {confirmed} was confirmed"))?;
    let previous = head.details.label(PREVIOUS_LABEL).map(str::to_owned);
    let arrival = Arrival { image: head.image, name: head.name, bytes, previous };
    let mut progress = shared.lock();
    let count = progress.arrivals.len();
    if let Some(before) = progress.arrivals.get(place.0 as usize - 1) {
        ensure(*before == arrival, || {
            format!("place {place} was {}, and came again as {}", before.name, arrival.name)
        })?;
        progress.events.repeats += 1;
        return Ok(());
    }
    ensure(place.0 == count as u64 + 1, || format!("place {place} follows {count}"))?;
    progress.events.outputs += u64::from(head.details.label("output").is_some());
    progress.arrivals.push(arrival);
    Ok(())
}
