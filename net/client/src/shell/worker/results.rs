//! Sends a job's result, however long its receivers or the cluster make it wait.

use std::sync::Arc;

use client_macros::blocking;
use proto::description::{Description, Details, DetailsError};
use proto::error::Refusal;
use proto::ids::ImageId;
use proto::pools::PoolPlace;

use super::{AsyncWorker, Ending, Fault, Job, Results, Worker};
use crate::error::{ClientError, SendError};
use crate::session::SessionFailure;
use crate::shell::image::Image;
use crate::shell::sender::AsyncSender;
use crate::shell::source::ImageSource;

/// The label in which a result has the id of its input.
pub const INPUT_LABEL: &str = "input";
/// The name of a plain result of a sealed image.
const HIDDEN_NAME: &str = "result";

#[blocking(Worker)]
impl AsyncWorker {
    /// Results go to these receivers, from a sender of that name.
    pub async fn with_results_to(mut self, sender: &str, receivers: &[String]) -> Result<Self, ClientError> {
        self.results = Some(Results {
            sender: AsyncSender::on(self.runtime, self.options.clone(), sender).await?,
            name: sender.to_owned(),
            receivers: receivers.to_vec(),
        });
        Ok(self)
    }

    /// The largest result that the cluster takes; 0 if results have no receivers.
    pub fn result_bytes_max(&self) -> u64 {
        self.results.as_ref().map_or(0, |results| results.sender.image_bytes_max())
    }

    /// Sends the result and finishes the image, in one commit. The result has the image's id in `INPUT_LABEL`, and its name, path and
    /// labels: but see `with_revealed_details`. While a receiver is full it waits, which costs no attempt. After an error it may be
    /// called again.
    pub async fn send_result(&mut self, job: &Job, result: Arc<dyn ImageSource>) -> Result<Ending, SendError> {
        self.check_own(job)?;
        if let Some(ending) = &job.unread {
            return Ok(ending.clone());
        }
        // The cluster cannot see that a sealed result is empty.
        if result.length() == 0 {
            return Ok(self.report(job, Fault::Failed("its result is empty".to_owned()), None).await?);
        }
        let image = match self.image_of(job, result) {
            Ok(image) => image,
            Err(error) => {
                return Ok(self.fail(job, Fault::Rejected(format!("its result cannot name it: {error}"))).await?);
            }
        };
        self.renewing.set_shift(None);
        self.renewing.set_waiting(true);
        // Another try is harmless whatever became of the last one: the input goes with the first result.
        let ending = loop {
            let why = match self.offer(image.clone()).await {
                Ok(()) => break Ending::Done,
                Err(SendError::Refused { refusal: Refusal::NotWaiting, .. }) => break Ending::Superseded,
                Err(SendError::Refused { refusal: Refusal::NoSpace, text }) => {
                    format!("a result waits, since its receiver or the cluster is full: {text}")
                }
                Err(
                    error @ (SendError::Refused { refusal: Refusal::ImageTooLarge, .. } | SendError::Source { .. }),
                ) => {
                    return Ok(self.fail(job, Fault::Failed(format!("its result was refused: {error}"))).await?);
                }
                Err(error) if self.may_offer_again(&error).await => format!("a result waits: {error}"),
                // That is no fault of this image.
                Err(error) => return self.give_back(job).await.map_err(SendError::from).and(Err(error)),
            };
            if self.retrying.is_stopped() {
                self.give_back(job).await?;
                return Ok(Ending::Superseded);
            }
            self.retrying.wait(self.runtime, &self.pool.name, &why).await;
        };
        self.renewing.release();
        self.retrying.on_success(&self.pool.name);
        self.standing.on_finished();
        Ok(ending)
    }

    /// Only once, since a filter returns nothing on purpose.
    pub(super) fn warn_of_no_result(&mut self, job: &Job) {
        let Some(results) = self.results.as_ref().filter(|_| self.warns_of_no_result) else { return };
        self.warns_of_no_result = false;
        tracing::warn!(
            pool = self.pool.name,
            place = job.head.seq.0,
            "the function returned nothing: such images are deleted, and {} gets no result",
            results.receivers.join(",")
        );
    }

    fn image_of(&self, job: &Job, result: Arc<dyn ImageSource>) -> Result<Image, DetailsError> {
        let input = PoolPlace { name: self.pool.name.clone(), inbox: self.pool.inbox, place: job.head.seq };
        let description = description_of_result(job.head.image, &job.head.name, &job.head.details)?;
        let mut image = Image::new(result).description(description).result_of(input);
        if self.hides(job) {
            image.if_plain = Some(description_of_result(job.head.image, HIDDEN_NAME, &Details::default())?);
        }
        Ok(image)
    }

    async fn offer(&mut self, image: Image) -> Result<(), SendError> {
        let Some(Results { sender, name, receivers }) = &mut self.results else {
            let text = "a result needs receivers: see `Worker::with_results_to`".to_owned();
            return Err(SendError::Refused { refusal: Refusal::BadRequest, text });
        };
        if sender.has_ended() {
            *sender = AsyncSender::on(self.runtime, self.options.clone(), name).await?;
        }
        sender.send(image.to(&*receivers)).await.map(drop)
    }

    async fn may_offer_again(&mut self, error: &SendError) -> bool {
        match error {
            SendError::Refused { refusal: Refusal::WrongSeal, .. }
            | SendError::Client(ClientError::Session(SessionFailure::SessionUnknown { .. })) => true,
            // A full receiver can look like this, too.
            SendError::Unconfirmed { .. } => {
                self.retrying.is_endless || self.client.inbox(&self.pool.name).await.is_ok()
            }
            // Somebody may confirm the new key on this machine.
            SendError::KeyChanged { .. } => self.retrying.is_endless,
            SendError::Client(error) => self.retrying.bears(error),
            _ => false,
        }
    }
}

/// What the result of an image says about itself: the name, path and labels of that one, and its id in `INPUT_LABEL`.
pub fn description_of_result(input: ImageId, name: &str, inherited: &Details) -> Result<Description, DetailsError> {
    let mut details = inherited.path().map_or(Ok(Details::default()), |path| Details::default().with_path(path))?;
    for (key, value) in inherited.labels().filter(|(key, _)| *key != INPUT_LABEL) {
        details = details.with_label(key, value)?;
    }
    Description::new(name, details.with_label(INPUT_LABEL, &input.to_string())?)
}
