//! The options of a replay.

use std::path::Path;

use heliograph::ClientError;
use proto::name::check_name;

use crate::access::connect::{self, Nodes};
use crate::error::Error;
use crate::inboxes::filters::Filters;
use crate::observer::Observer;

/// The fields mean what the flags of `helio replay` mean.
pub struct ReplayOptions<'a> {
    pub nodes: &'a Nodes,
    pub name: &'a str,
    pub filters: &'a Filters,
    pub latest: Option<&'a [String]>,
    pub seal_key: Option<&'a Path>,
    pub from: Option<&'a str>,
    pub before_route: Option<&'a str>,
    pub idempotency_key: Option<&'a str>,
    pub dry_run: bool,
    pub restart: bool,
    pub observer: &'static dyn Observer,
}

impl ReplayOptions<'_> {
    /// The name under which the images are sent.
    pub(super) fn sender(&self) -> Result<String, Error> {
        let own = connect::options(self.nodes)?.key.and_then(|key| Some(key.load().ok()?.name()?.to_owned()));
        let sender = self.from.map(str::to_owned).or(own).unwrap_or_else(|| "helio".to_owned());
        check_name(&sender).map_err(|reason| ClientError::NameInvalid { name: sender.clone(), reason })?;
        Ok(sender)
    }
}
