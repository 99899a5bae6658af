//! Certificates, the authority and tokens are replaced while images are sent and received. Nothing may be lost, and nobody with a valid
//! key refused.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use cluster::ledger::{bytes_of, receive_some};
use cluster::{Ledger, Problem, problem};
use heliograph::{Image, MemorySource, Sender};
use proto::grants::Grant;

use crate::fixture::{Fixture, TIMEOUT, ensure, text};

/// Nodes use a new file within a second.
const UNTIL_USED: Duration = Duration::from_millis(1500);
/// Images under way.
const IN_FLIGHT: usize = 16;

/// Replaces keys a few times, or twenty times.
pub fn run(is_full: bool) -> Result<String, Problem> {
    let rounds = if is_full { 20 } else { 4 };
    let fixture = Fixture::make(&[])?;
    let camera = fixture.client("camera", &["--send-to", "gallery"])?;
    fixture.client("gallery", &[])?;
    fixture.administrator()?.register("gallery").map_err(problem("register"))?;
    let ledger = Mutex::new(Ledger::new());
    let is_over = AtomicBool::new(false);
    let sent = thread::scope(|scope| {
        let sending = scope.spawn(|| {
            let mut number = 0;
            // A new session now and then, so that connections begin at any moment.
            while !is_over.load(Ordering::Relaxed) {
                let sender = Sender::connect(camera.clone(), "camera").map_err(problem("a valid key"))?;
                for _ in 0..20 {
                    let images = (0..IN_FLIGHT).map(|_| {
                        number += 1;
                        submit(&sender, &ledger, number)
                    });
                    for (number, pending) in images.collect::<Result<Vec<_>, Problem>>()? {
                        pending.wait().map_err(problem("an image"))?;
                        ledger.lock().unwrap_or_else(PoisonError::into_inner).accepted(number);
                    }
                }
            }
            Ok::<usize, Problem>(number)
        });
        let replaced = replace(&fixture, rounds);
        is_over.store(true, Ordering::Relaxed);
        let sent = sending.join().map_err(|_| Problem("the sender panicked".into()))?;
        replaced.and(sent)
    })?;
    let ledger = ledger.into_inner().unwrap_or_else(PoisonError::into_inner);
    let gallery = fixture.options(&fixture.file("gallery.pem"));
    let received = receive_some(gallery, "gallery", ledger.due("gallery"), TIMEOUT)?;
    ledger.check("gallery", &received)?;
    Ok(format!("{sent} images while keys were replaced {rounds} times: lost 0, duplicates 0, out of order 0"))
}

type InFlight = (usize, heliograph::PendingImage);

fn submit(sender: &Sender, ledger: &Mutex<Ledger>, number: usize) -> Result<InFlight, Problem> {
    let name = format!("{number}.png");
    let bytes = bytes_of(number as u64, 100 + number * 7919 % 60_000);
    let receivers = ["gallery".to_owned()];
    let place = ledger.lock().unwrap_or_else(PoisonError::into_inner).begin(&name, &receivers, bytes.clone());
    let pending = sender
        .start(Image::new(Arc::new(MemorySource(bytes))).named(&name).to(&receivers))
        .map_err(problem("submit"))?;
    Ok((place, pending))
}

/// In turn: all certificates, the token of the sender, and the steps towards a new authority.
fn replace(fixture: &Fixture, rounds: usize) -> Result<(), Problem> {
    let folder = fixture.file("");
    let folder = text(&folder).trim_end_matches('/');
    let steps: [&[&str]; 5] =
        [&[], &["token"], &["--authority", "add"], &["--authority", "use"], &["--authority", "drop"]];
    for round in 0..rounds {
        let step = steps[round % steps.len()];
        if step == ["token"] {
            let of_camera = |grants: Vec<Grant>| grants.into_iter().filter(|grant| grant.name == "camera");
            let former: Vec<Grant> = of_camera(fixture.administrator()?.grants().map_err(problem("list"))?).collect();
            fixture.client("camera", &["--send-to", "gallery"])?;
            thread::sleep(UNTIL_USED);
            for grant in former {
                fixture.helio(&["keys", "revoke", &grant.key.to_string()])?;
            }
        } else {
            fixture.helio(&[&["keys", "renew", "--dir", folder], step].concat())?;
        }
        thread::sleep(UNTIL_USED);
        for number in fixture.cluster.numbers() {
            let status = fixture.cluster.status(number);
            ensure(status.is_ok(), || format!("round {round}, {step:?}: node {number}: {status:?}"))?;
        }
    }
    Ok(())
}
