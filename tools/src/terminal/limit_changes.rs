//! Asks before a new limit deletes images, or postpones it where nobody can be asked.

use std::time::Duration;

use admin::inboxes::limit_changes::DeletionEstimate;
use admin::text::numbers::counted;

use super::consent::{has_terminal, require_consent};
use super::exit::Failure;

/// When a change of limits begins.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LimitStart {
    Now,
    AfterGrace,
}

/// Asks on a terminal, unless nothing is lost or `--yes` has answered. A script cannot answer, so its limits are
/// postponed, and its retention is refused.
pub fn confirm(loss: DeletionEstimate, is_confirmed: bool) -> Result<LimitStart, Failure> {
    let all = loss.images + loss.retained();
    if all == 0 || is_confirmed {
        return Ok(LimitStart::Now);
    }
    if has_terminal() || loss.trimmed > 0 {
        let prompt = format!("Delete {}?", counted(all, "image"));
        return require_consent(false, &prompt, "the limits were not changed").map(|()| LimitStart::Now);
    }
    // History that nobody has asked for holds up no script.
    if loss.images == 0 && !loss.has_own_retention {
        return Ok(LimitStart::Now);
    }
    Ok(LimitStart::AfterGrace)
}

/// Tells the user when a postponed change begins.
pub fn note_grace(begins_in: Duration) {
    let minutes = counted(begins_in.as_secs().div_ceil(60), "more minute");
    note!(
        "The former limits hold for {minutes}. If this was a mistake, set the limit again now. --yes applies it at \
         once."
    );
}
