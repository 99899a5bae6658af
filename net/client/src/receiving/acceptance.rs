//! When images were accepted. A delivery does not say that, so an ordered receiver looks it up in the inbox's list,
//! a page at a time, before it acknowledges the image.

use std::collections::BTreeMap;

use jiff::civil::DateTime;
use proto::client::ImageHead;
use proto::ids::{ImageId, InboxSeq};

use crate::administering::client::Client;
use crate::connecting::options::Options;
use crate::error::ClientError;
use crate::files::utc;
use crate::limits::ACCEPTANCE_TIMEOUT;
use crate::receiving::layout::Layout;

/// The times of one page or batch of images.
#[derive(Debug, Default)]
pub(crate) struct AcceptanceTimes {
    known_ms: BTreeMap<(InboxSeq, ImageId), u64>,
    /// The client for the look-ups, and the inbox's name.
    inbox: Option<(Box<Client>, String)>,
}

impl AcceptanceTimes {
    /// For an ordered inbox. It connects only when a time is needed.
    pub(crate) fn from_inbox(options: Options, name: &str) -> Result<AcceptanceTimes, ClientError> {
        let client = Client::new(Options { deadline: Some(ACCEPTANCE_TIMEOUT), ..options })?;
        Ok(AcceptanceTimes { known_ms: BTreeMap::new(), inbox: Some((Box::new(client), name.to_owned())) })
    }

    /// For leased images, which come with their times.
    pub(crate) fn from_batch<'a>(images: impl Iterator<Item = (&'a ImageHead, u64)>) -> AcceptanceTimes {
        AcceptanceTimes { known_ms: images.map(|(head, ms)| ((head.seq, head.image), ms)).collect(), inbox: None }
    }

    /// `None` if the image has been dropped since its delivery.
    pub(crate) fn look_up(&mut self, head: &ImageHead) -> Result<Option<DateTime>, ClientError> {
        let key = (head.seq, head.image);
        // The node that answers may not have applied the image's record yet.
        for is_fresh in [false, true] {
            if !self.known_ms.contains_key(&key)
                && let Some((client, name)) = &mut self.inbox
            {
                let page = client.waiting(name, InboxSeq(head.seq.0.saturating_sub(1)), is_fresh)?;
                self.known_ms = page.images.iter().map(|image| ((image.seq, image.image), image.accepted_ms)).collect();
            }
        }
        Ok(self.known_ms.get(&key).copied().and_then(time_of))
    }
}

/// Whether an image's path and sidecar get the time. Looking it up costs a request, so it is
/// written only on request, or where there would be no time at all.
pub(super) fn is_wanted(head: &ImageHead, layout: Option<&Layout>, has_sidecar: bool) -> bool {
    layout.is_some_and(Layout::has_acceptance) || has_sidecar && head.details.modified_ns().is_none()
}

/// Converts a time of acceptance, to whole seconds. The cluster sends 0 if it does not know.
pub(super) fn time_of(accepted_ms: u64) -> Option<DateTime> {
    if accepted_ms == 0 {
        return None;
    }
    utc::from_ms((accepted_ms / 1000 * 1000).into())
}
