//! Uploads the outputs and then the result of one job. Any number of uploads can share a sender.

use std::collections::BTreeMap;
use std::num::NonZeroU32;

use proto::description::Description;
use proto::pools::PoolPlace;
use proto::refusal::Refusal;

use super::content_type::TYPE_BYTES;
use super::lineage::{DescribeError, Inheritance, ResultChanges};
use super::outcome::{Outcome, ResultBody, SharedSource};
use crate::error::SendError;
use crate::sending::image::{Image, SealRule};
use crate::sending::sender::AsyncSender;
use crate::working::worker::{Fault, Job};

/// Outputs of one job that are under way together.
const OUTPUTS_AT_ONCE: usize = 16;

/// The result and outputs of one job that are not accepted yet.
#[derive(Debug)]
pub(crate) struct OutcomeUpload {
    /// The outputs, by their numbers.
    outputs: BTreeMap<usize, Image>,
    result: Option<Image>,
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
        let place = PoolPlace { name: settings.pool.clone(), inbox: job.head.inbox, place: job.head.seq };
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
            outputs.insert(number, image.input_seen(job.proof));
        }
        let changes = &outcome.changes;
        let result = match &outcome.body {
            ResultBody::Nothing => return Ok(OutcomeUpload { outputs, result: None }),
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
            Ok(image) => {
                Ok(OutcomeUpload { outputs, result: Some(image.input_seen(job.proof).to(&settings.receivers)) })
            }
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
        while !self.outputs.is_empty() {
            self.send_some_outputs(sender).await?;
        }
        if let Some(result) = &self.result {
            sender.send(result.clone()).await?;
        }
        Ok(())
    }

    async fn send_some_outputs(&mut self, sender: &AsyncSender) -> Result<(), SendError> {
        let mut started = Vec::new();
        for (number, image) in self.outputs.iter().take(OUTPUTS_AT_ONCE) {
            started.push((*number, sender.start(image.clone()).await));
        }
        // In a later attempt, those after a refused one may be accepted. Sent again, a sealed one would arrive twice.
        let mut first_error = None;
        for (number, pending) in started {
            match async { pending?.await }.await {
                Ok(_) | Err(SendError::Refused { refusal: Refusal::Repeated, .. }) => _ = self.outputs.remove(&number),
                Err(error) => _ = first_error.get_or_insert(error),
            }
        }
        first_error.map_or(Ok(()), Err)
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
