//! Checks elections, in records, snapshots and replies.

use super::{CheckError, length, node};
use crate::elections::{ELECTIONS_MAX, Election};

impl Election {
    pub(super) fn check(&self) -> Result<(), CheckError> {
        node("leader", self.leader)?;
        self.cause.former().map_or(Ok(()), |former| node("former", former))
    }
}

pub(super) fn list(elections: &[Election]) -> Result<(), CheckError> {
    length("elections", elections.len(), 0, ELECTIONS_MAX)?;
    elections.iter().try_for_each(Election::check)
}
