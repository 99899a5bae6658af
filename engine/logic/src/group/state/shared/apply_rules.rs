//! Every way in which the meaning of a record has changed, and the version that changed it.
//!
//! A record is applied by the rules of the version that was enabled at its index. Otherwise a node that replays an old
//! log would compute another state than a node that has a snapshot of it. So a rule is never removed from this list.
//! `tests/sim/logs` has logs of each version, with the digests of their states.

use proto::versions::Version;

/// A rule for applying records that older versions lack. The comment of each variant describes the old behaviour,
/// without the rule.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ApplyRule {
    /// An image has no time of acceptance in log time.
    AcceptanceTimes,
    /// The session of a watched folder expires like any other.
    DurableTracks,
    /// No checksum is chained over the applied entries.
    Chain,
    /// A new cluster has the fixed limits of the first release, and no history.
    SizedDefaults,
    /// Copies do not move to another zone.
    ZoneSpread,
    /// A snapshot is a single file, without the wall clock.
    PagedSnapshots,
    /// The notice of a damaged image has its own copy of the description.
    SharedNotices,
    /// One record ends all idle sessions, however many rows they have.
    BoundedExpiry,
    /// Naming an image of a pool takes all earlier ones out of the queue, too.
    OnlyNamedImagesLeave,
    /// An image that no worker has seen can be finished.
    UnseenImagesStay,
    /// An image that goes back to its pool does not note when.
    ReturnTimes,
    /// A result does not know its input.
    ResultInputs,
    /// A dedup record does not know its inbox.
    DedupInboxes,
    /// A dedup record is forgotten when another upload replaces it.
    ReplacedDedupRecordsStay,
    /// Only log time ages a dedup record.
    DedupAgesByClock,
    /// A dedup record depends on the labels that tools change by themselves.
    StableDedupContent,
    /// A dedup record outlives an image that its sender withdraws.
    WithdrawalEndsDedup,
    /// A dedup record outlives an image that a limit deletes.
    DeletionEndsDedup,
    /// An output does not know its input, and no image knows the first of its family.
    Families,
    /// An erased image that waits counts against the limits of its inbox.
    ErasedImagesAreFree,
    /// A full inbox that drops its oldest images may drop the newest.
    NewestImageStays,
    /// An image that exceeds a retention is retained, and evicts all others.
    OversizedImagesSkipHistory,
    /// The audit trail lacks changes of members.
    MemberAudit,
    /// An output is skipped if one of its number was accepted, whatever its content.
    OutputContents,
    /// A snapshot does not tell which images may have been deleted unreceived.
    HighestDeleted,
    /// The election in a timeline's record is not remembered.
    Elections,
    /// A link that is added again keeps its old key file.
    LinkAccessChanges,
}

impl ApplyRule {
    /// Whether the rule holds while this version is enabled.
    pub fn applies_in(self, enabled: Version) -> bool {
        enabled >= self.since()
    }

    /// The first version that has the rule.
    pub fn since(self) -> Version {
        match self {
            Self::AcceptanceTimes | Self::DurableTracks => Version(8),
            Self::Chain
            | Self::SizedDefaults
            | Self::ZoneSpread
            | Self::PagedSnapshots
            | Self::SharedNotices
            | Self::BoundedExpiry
            | Self::OnlyNamedImagesLeave
            | Self::UnseenImagesStay
            | Self::ReturnTimes
            | Self::ResultInputs
            | Self::DedupInboxes
            | Self::ReplacedDedupRecordsStay
            | Self::DedupAgesByClock
            | Self::StableDedupContent
            | Self::WithdrawalEndsDedup
            | Self::DeletionEndsDedup => Version(9),
            Self::Families
            | Self::ErasedImagesAreFree
            | Self::NewestImageStays
            | Self::OversizedImagesSkipHistory
            | Self::MemberAudit => Version(10),
            Self::OutputContents | Self::HighestDeleted | Self::Elections => Version(14),
            Self::LinkAccessChanges => Version(15),
        }
    }
}
