//! Uploads the outputs and then the result of one job. Any number of uploads can share a sender.

use std::collections::{BTreeMap, VecDeque};
use std::num::NonZeroU32;

use proto::description::Description;
use proto::pools::PoolPlace;
use proto::refusal::Refusal;

use super::content_type::TYPE_BYTES;
use super::lineage::{DescribeError, Inheritance, ResultChanges};
use super::outcome::{Outcome, ResultBody, SharedSource};
use crate::error::SendError;
use crate::limits::{LARGE_OUTPUTS_AT_ONCE_MAX, OUTPUT_BYTES_AT_ONCE_MAX, OUTPUTS_AT_ONCE_MAX};
use crate::sending::image::{Image, SealRule};
use crate::sending::sender::AsyncSender;
use crate::working::worker::{Fault, Job};

/// The result and outputs of one job that are not accepted yet.
#[derive(Debug)]
pub(crate) struct OutcomeUpload {
    /// The outputs, by their numbers.
    outputs: BTreeMap<usize, OutputImage>,
    /// See `outputs_in_doubt`.
    outputs_in_doubt: u32,
    window: OutputWindow,
    result: Option<Image>,
}

#[derive(Clone, Debug)]
struct OutputImage {
    image: Image,
    length: u64,
}

/// Limits the outputs that are under way. After a refusal it begins again with one, as in TCP's slow start, so that a
/// full receiver is not offered all outputs again and again.
#[derive(Debug)]
struct OutputWindow {
    /// `1 <= size <= size_max`.
    size: usize,
    size_max: usize,
    outputs: usize,
    bytes: u64,
}

/// What an upload needs to know of its worker.
#[derive(Clone, Debug)]
pub(crate) struct UploadSettings {
    pub pool: String,
    pub receivers: Vec<String>,
    pub reveals_details: bool,
}

impl OutcomeUpload {
    /// Checks all of the outcome, so that nothing is sent of an invalid one. It reads the first bytes of each source.
    pub(crate) fn new(job: &Job, outcome: &Outcome, settings: &UploadSettings) -> Result<OutcomeUpload, Fault> {
        let outer = if settings.reveals_details { None } else { job.outer.as_deref() };
        let whole = Inheritance::from_head(&job.head);
        let views = LineageViews { plain: outer.map(|outer| Inheritance::from_head(outer).hidden(&whole)), whole };
        let worker = job.turn.as_ref().map_or(0, |turn| turn.worker);
        let place = PoolPlace { name: settings.pool.clone(), inbox: job.head.inbox, place: job.head.seq, worker };
        let mut outputs = BTreeMap::new();
        for (number, output) in (1..).zip(&outcome.outputs) {
            let what = format!("output {number}");
            let first = first_bytes(&output.bytes, &what)?;
            let receivers = if output.receivers.is_empty() { &settings.receivers } else { &output.receivers };
            let image = Image::new(output.bytes.0.clone())
                .to(receivers)
                .output_of(place.clone(), NonZeroU32::new(number as u32).expect("they count from 1"));
            let image = views
                .describe(image, |input| input.output(&settings.pool, number, &output.changes, &first))
                .map_err(|error| Fault::Failed(format!("its {what} cannot be sent: {error}")))?;
            outputs.insert(number, OutputImage { image: image.input_seen(job.proof), length: output.bytes.0.length() });
        }
        let window = OutputWindow::new(OUTPUTS_AT_ONCE_MAX);
        let outputs_in_doubt = job.outputs_in_doubt;
        let changes = &outcome.changes;
        let result = match &outcome.body {
            ResultBody::Nothing => return Ok(OutcomeUpload { outputs, outputs_in_doubt, window, result: None }),
            ResultBody::Result(bytes) => {
                let first = first_bytes(bytes, "result")?;
                views.describe(Image::new(bytes.0.clone()).result_of(place), |input| input.result(changes, &first))
            }
            ResultBody::Passed => {
                let image = Image::passed_on(place, job.head.fingerprint).seal_rule(SealRule::Never);
                views.describe(image, |input| input.passed(changes))
            }
            ResultBody::Copied(bytes) => {
                let rule = if outer.is_some() { SealRule::Always } else { SealRule::AsNeeded };
                let image = Image::new(bytes.0.clone()).result_of(place).seal_rule(rule);
                views.describe(image, |input| input.passed(changes))
            }
        };
        match result {
            Ok(image) => Ok(OutcomeUpload {
                outputs,
                outputs_in_doubt,
                window,
                result: Some(image.input_seen(job.proof).to(&settings.receivers)),
            }),
            // The image's own labels already reach the limit, so another attempt cannot help.
            Err(error) if *changes == ResultChanges::default() => {
                Err(Fault::Rejected(format!("its result has no room for the label `input`: {error}")))
            }
            Err(error) => Err(Fault::Failed(format!("its result cannot be sent: {error}"))),
        }
    }

    /// The result, if there is nothing else.
    pub(crate) fn into_result(self) -> Option<Image> {
        if self.outputs.is_empty() { self.result } else { None }
    }

    /// The number of the first output that is not accepted.
    pub(crate) fn next_output(&self) -> Option<usize> {
        self.outputs.keys().next().copied()
    }

    /// Sends the outputs, and then the result. An error is that of `next_output`, or else of the result. Another call
    /// is safe whatever became of this one: at worst it repeats a sealed output, and the input goes with the first
    /// result.
    pub(crate) async fn send(&mut self, sender: &AsyncSender) -> Result<(), SendError> {
        self.send_outputs(sender).await?;
        if let Some(result) = &self.result {
            sender.send(result.clone()).await?;
        }
        Ok(())
    }

    /// Starts all outputs that the window admits before it waits for one, so that they can share frames and commits.
    async fn send_outputs(&mut self, sender: &AsyncSender) -> Result<(), SendError> {
        let mut unsent = VecDeque::from_iter(self.outputs.keys().copied());
        let mut started = VecDeque::new();
        let mut first_error = None;
        loop {
            while self.window.has_room()
                && started.front().is_none_or(|(first, _, _)| *first > self.outputs_in_doubt as usize)
                && let Some(number) = unsent.pop_front()
            {
                let OutputImage { image, length } = self.outputs[&number].clone();
                let pending = sender.start(image).await;
                if pending.is_err() {
                    unsent.clear();
                }
                self.window.on_started(length);
                started.push_back((number, length, pending));
            }
            // Those after a refused one may be accepted, too. Sent again, a sealed one would arrive twice.
            let Some((number, length, pending)) = started.pop_front() else { break };
            match async { pending?.await }.await {
                Ok(_) | Err(SendError::Refused { refusal: Refusal::Repeated, .. }) => {
                    self.outputs.remove(&number);
                    self.window.on_accepted(length);
                }
                Err(error) => {
                    first_error.get_or_insert(error);
                    unsent.clear();
                    self.window.on_refused(length);
                }
            }
        }
        first_error.map_or(Ok(()), Err)
    }
}

impl OutputWindow {
    fn new(size_max: usize) -> OutputWindow {
        OutputWindow { size: size_max, size_max, outputs: 0, bytes: 0 }
    }

    fn has_room(&self) -> bool {
        self.outputs < self.size && (self.bytes < OUTPUT_BYTES_AT_ONCE_MAX || self.outputs < LARGE_OUTPUTS_AT_ONCE_MAX)
    }

    fn on_started(&mut self, length: u64) {
        self.outputs += 1;
        self.bytes += length;
    }

    fn on_accepted(&mut self, length: u64) {
        self.on_ended(length);
        self.size = self.size_max.min(self.size + 1);
    }

    fn on_refused(&mut self, length: u64) {
        self.on_ended(length);
        self.size = 1;
    }

    fn on_ended(&mut self, length: u64) {
        self.outputs -= 1;
        self.bytes -= length;
    }
}

/// The input, and what a plain image may show of it if that is less.
struct LineageViews {
    whole: Inheritance,
    plain: Option<Inheritance>,
}

impl LineageViews {
    fn describe(
        &self,
        mut image: Image,
        describe: impl Fn(&Inheritance) -> Result<Description, DescribeError>,
    ) -> Result<Image, DescribeError> {
        image.if_plain = self.plain.as_ref().map(&describe).transpose()?;
        Ok(image.description(describe(&self.whole)?))
    }
}

fn first_bytes(SharedSource(source): &SharedSource, what: &str) -> Result<Vec<u8>, Fault> {
    // The cluster cannot see that a sealed image is empty.
    if source.length() == 0 {
        return Err(Fault::Failed(format!("its {what} is empty")));
    }
    let mut first = vec![0; source.length().min(TYPE_BYTES as u64) as usize];
    source.read_at(0, &mut first).map_err(|error| Fault::Failed(format!("its {what} cannot be read: {error}")))?;
    Ok(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Starts outputs of this length until the window is full, and returns how many.
    fn fill(window: &mut OutputWindow, length: u64) -> usize {
        while window.has_room() {
            window.on_started(length);
        }
        window.outputs
    }

    #[test]
    fn window_bounds_outputs_and_their_bytes() {
        let counts =
            [4 << 10, 64 << 10, 1 << 30].map(|length| fill(&mut OutputWindow::new(OUTPUTS_AT_ONCE_MAX), length));
        assert_eq!(counts, [1024, 256, 16]);
    }

    #[test]
    fn window_begins_with_one_after_a_refusal_and_doubles_in_each_round() {
        let mut window = OutputWindow::new(6);
        let counts = [false, true, true, true, true].map(|is_accepted| {
            let count = fill(&mut window, 1);
            for _ in 0..count {
                if is_accepted { window.on_accepted(1) } else { window.on_refused(1) }
            }
            count
        });
        assert_eq!(counts, [6, 1, 2, 4, 6]);
    }
}
