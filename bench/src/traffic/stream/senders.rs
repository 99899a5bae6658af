//! The senders of a stream, and when their images were accepted.

use std::sync::Arc;
use std::sync::mpsc::sync_channel;
use std::thread;
use std::time::Duration;

use hdrhistogram::Histogram;
use heliograph::{Image, MemorySource, Options, PendingImage, Sender};

use super::plan::{StreamMode, StreamPlan};
use super::state::{StreamImage, StreamState};
use crate::failure::BenchError;
use crate::measure::timeline::Series;
use crate::report::numbers::histogram;
use crate::traffic::gateway_access::GatewayAccess;
use crate::traffic::gateway_connection::GatewayConnection;

pub enum SenderConnection {
    Native(Sender),
    Gateway { access: Arc<GatewayAccess>, connection: GatewayConnection, from: String },
}

pub struct SenderResult {
    pub sender: usize,
    pub latencies: Histogram<u64>,
    /// The number, receiver and time of each accepted image.
    pub accepted: Vec<(u64, usize, Duration)>,
    pub failed: u64,
    pub first_failure: Option<String>,
}

pub fn connect(options: &Options, plan: &StreamPlan, number: usize) -> Result<SenderConnection, BenchError> {
    let Some(access) = plan.gateway.clone() else {
        let sender = Sender::connect(options.clone(), &format!("{}-{number}", plan.sender_prefix));
        return sender.map(SenderConnection::Native).map_err(BenchError::from_cause);
    };
    let from = format!("{}-{}", plan.sender_prefix, number / plan.in_flight);
    Ok(SenderConnection::Gateway { connection: access.connect(number)?, access, from })
}

/// Sends until the plan is over. A failure ends the other senders, too.
pub fn send(state: &StreamState<'_>, sender: usize, connection: SenderConnection) -> Result<SenderResult, BenchError> {
    let mut sent =
        SenderResult { sender, latencies: histogram(), accepted: Vec::new(), failed: 0, first_failure: None };
    let mut images = (0..).map_while(|turn| state.next_image(sender, turn));
    let outcome = match connection {
        SenderConnection::Native(session) => send_natively(state, &session, images, &mut sent),
        SenderConnection::Gateway { access, mut connection, from } => images.try_for_each(|image| {
            let to = &state.plan.receivers[state.receiver_of(image)];
            access.send(&mut connection, &from, to, &state.name_of(image), &state.plan.contents[image.content])?;
            sent.on_accepted(state, image);
            Ok(())
        }),
    };
    outcome.inspect_err(|_| state.stop()).map(|()| sent)
}

fn send_natively(
    state: &StreamState<'_>,
    session: &Sender,
    images: impl Iterator<Item = StreamImage>,
    sent: &mut SenderResult,
) -> Result<(), BenchError> {
    let plan = state.plan;
    let mut submissions = images.map(|image| {
        let source = Arc::new(MemorySource(plan.contents[image.content].clone()));
        let receiver = &plan.receivers[state.receiver_of(image)];
        let (description, to) = (state.address)(image.turn, &state.name_of(image), receiver);
        let pending = session.start(Image::new(source).description(description).to([to]));
        pending.map(|pending| (image, pending)).map_err(BenchError::from_cause)
    });
    if plan.in_flight <= 1 {
        return submissions.try_for_each(|flying| flying.map(|(image, pending)| sent.settle(state, image, pending)));
    }
    thread::scope(|scope| {
        // Images are accepted in their order, so one thread can wait for all of them: for one, while the others are
        // in the channel or on their way into it.
        let (teller, outcomes) = sync_channel::<(StreamImage, PendingImage)>(plan.in_flight - 2);
        scope.spawn(|| {
            for (image, pending) in outcomes {
                sent.settle(state, image, pending);
            }
        });
        submissions.try_for_each(|flying| teller.send(flying?).map_err(BenchError::from_cause))
    })
}

impl SenderResult {
    fn settle(&mut self, state: &StreamState<'_>, image: StreamImage, pending: PendingImage) {
        let Err(error) = pending.wait() else { return self.on_accepted(state, image) };
        state.counts.on_failed();
        self.failed += 1;
        self.first_failure.get_or_insert_with(|| error.to_string());
        // Without receivers, a full inbox stays full.
        if state.plan.mode == StreamMode::Send {
            state.stop();
        }
    }

    fn on_accepted(&mut self, state: &StreamState<'_>, image: StreamImage) {
        let receiver = state.receiver_of(image);
        let bytes = state.plan.contents[image.content].len();
        let at = state.record(Series::Accepted, &mut self.latencies, image.due, bytes);
        self.accepted.push((image.turn, receiver, at));
        state.counts.on_accepted(receiver);
    }
}
