//! Mutation testing: deliberate wrong decisions, each of which the simulator must catch.
//!
//! A mutant is planted for one thread, and only by the simulator and tests. In the same way the simulator shrinks the
//! table of keys and the pages, which it could not fill otherwise.
//!
//! In a release build, every check is false at compile time. A feature would do that, too, but then the tests
//! could not reuse the engine that `cargo run` has built.

use std::cell::Cell;
use std::thread::LocalKey;

use proto::limits::GRANTS_MAX;

macro_rules! mutants {
    ($($(#[$meta:meta])* $variant:ident = $name:literal,)*) => {
        /// A wrong decision, and the promise it breaks (ARCHITECTURE.md has the promises).
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Default)]
        pub enum Mutant {
            /// No mistake.
            #[default]
            None,
            $($(#[$meta])* $variant,)*
        }

        impl Mutant {
            /// Every mutant except `None`.
            pub const ALL: [Mutant; [$($name),*].len()] = [$(Mutant::$variant),*];

            /// For command lines and reports.
            pub fn name(self) -> &'static str {
                match self {
                    Mutant::None => "none",
                    $(Mutant::$variant => $name,)*
                }
            }
        }
    };
}

mutants! {
    /// An append counts as durable, on this node and for the leader, before its flush is done. So a committed entry may
    /// not be on a majority of disks (P1).
    AckBeforeSync = "ack-before-sync",
    /// An intent is answered "ready" when its record is proposed: the sender hears `Accepted` before anything is
    /// committed (P1).
    AcceptBeforeCommit = "accept-before-commit",
    /// A node takes entries from one whose log it has not compared with its own (P10).
    FollowUncompared = "follow-uncompared",
    /// The state keeps no checkpoints, so a snapshot of a divergent log goes unnoticed (P10).
    NoCheckpoints = "no-checkpoints",
    /// A checksum that a node no longer knows counts as a different one.
    UnknownContradicts = "unknown-contradicts",
    /// A node ends although only one voter contradicts it.
    OneContradicts = "one-contradicts",
    /// A leader that is cut off from a node keeps leading, although another voter reaches all (P9).
    CutLeaderStays = "cut-leader-stays",
    /// Images go to nodes that do not answer this one (P9).
    StoreAcrossCut = "store-across-cut",
    /// A node that hears no leader is marked as up when it asks for it (P9).
    DeafReturns = "deaf-returns",
    /// A node that is cut off lets its clients wait for a leader (P9).
    CutOffKeepsClients = "cut-off-keeps-clients",
    /// A node does not tell that it lacks images, so the cluster is called healthy (P11).
    RepairsUntold = "repairs-untold",
    /// Images whose copies are all in one zone stay there (P11).
    CopiesStayInZone = "copies-stay-in-zone",
    /// Home and leader accept one holder fewer than `copies` (P1).
    CopyTooFew = "copy-too-few",
    /// A new copy counts when its last chunk has arrived, not when all are on disk (P1).
    CopiedBeforeSync = "copied-before-sync",
    /// The leader counts holders of different bytes under one image id together (P1, P3).
    GatherDifferentBytes = "gather-different-bytes",
    /// An image is accepted before the earlier ones of its session are decided (P2).
    ReadyOutOfTurn = "ready-out-of-turn",
    /// A record counts although a holder that it names has begun a new incarnation (P1).
    ReadyWithFormerIncarnation = "ready-with-former-life",
    /// A vote is sent, or counted for the node itself, before it is durable: after a crash the node votes again in that
    /// term (P1).
    VoteBeforeSync = "vote-before-sync",
    /// raft batches appends itself: a message may have entries that do not follow its index (P1).
    BatchAppend = "batch-append",
    /// Nodes without a vote get entries before they are committed (P1).
    PassUncommitted = "pass-uncommitted",
    /// A node that starts counts votes as when its cluster was formed (P1).
    VotersOfFoundation = "voters-of-foundation",
    /// A change of the voters is proposed while another one is under way (P1).
    VotersTwice = "voters-twice",
    /// A leaving node's copies are released although others do not have enough any more (P1).
    ReleaseUnjudged = "release-unjudged",
    /// What only a leaving node has is given up when it is down, although nobody said so (P1).
    LastHolderRemoved = "last-holder-removed",
    /// A node is removed although a record names it as a holder (P1).
    RemoveWhileNamed = "remove-while-named",
    /// A node that joins with the number of a removed one begins its first incarnation again: old records count it as a
    /// holder (P1).
    RemovedIncarnationAgain = "removed-life-again",
    /// A log that is corrupt in a provably durable part is truncated there, as if that part was torn (P4).
    TruncateCorruption = "truncate-rot",
    /// A damaged last round that may have been acknowledged is truncated, as if it was torn (P4).
    TruncateUncertain = "truncate-uncertain",
    /// The segments that a replaced log has removed count as lost: after a kill, the node cannot vote (P15).
    ReplacedIsLost = "replaced-is-lost",
    /// A fetched snapshot replaces a log that has its last entry, and so the acknowledged entries after that (P1).
    InstallDropsEntries = "install-drops-entries",
    /// Every waiting image repeats its request and queries each second, which fills a slow network (P15).
    AllRepeat = "all-repeat",
    /// Every request for a session repeats each second, and each repetition becomes a record (P15).
    AllSessionsRepeat = "all-sessions-repeat",
    /// The fronts of all connections repeat, although images are being accepted.
    AllFrontsRepeat = "all-fronts-repeat",
    /// A retransmission that gets an image accepted earns no further ones, so what was lost comes back slowly (P15).
    QuietStayQuiet = "quiet-stay-quiet",
    /// A quiet image never repeats, so its holder has it refused as abandoned (P9).
    QuietIsAbandoned = "quiet-is-abandoned",
    /// Connections that may have been forgotten are kept until each has timed out by itself (P15).
    KeepSilentConnections = "keep-silent-connections",
    /// A node goes on with packets that do not arrive (P15).
    KeepLargePackets = "keep-large-packets",
    /// A node does not report that its port has become slow (P15).
    PortUnjudged = "port-unjudged",
    /// A port is judged only by its own peak, so one that was never fast is not slow (P15).
    PortUncompared = "port-uncompared",
    /// Parts of a snapshot are requested again while they still queue on a slow network.
    LowBandwidthLooksLossy = "thin-line-looks-lossy",
    /// A node counts as unreached while pings queue behind its log, so each leader hands over before that arrives.
    LowBandwidthLooksCut = "thin-line-looks-cut",
    /// Each probe of a follower's log is a full append, so copies of it fill a slow network (P15).
    FullProbes = "full-probes",
    /// Heartbeats push out the entries that wait for a comparison, so a node on a slow network never gets them.
    BeatsDisplaceEntries = "beats-displace-entries",
    /// Any port at which images queue up counts as slow (P15).
    BusyPortIsSlow = "busy-port-is-slow",
    /// A node does not report that it keeps losing its link (P15).
    FlapsUnjudged = "flaps-unjudged",
    /// A node does not report that its packets get lost (P15).
    LossUnjudged = "loss-unjudged",
    /// An image is refused for the later ones, although its repetition still queues behind their bytes (P9).
    WithdrawWhileUploading = "withdraw-while-uploading",
    /// A node that is far from all others goes on leading and storing (P15).
    FarUnjudged = "far-unjudged",
    /// A node that has started says at once that it has caught up (P11).
    CurrentAtOnce = "current-at-once",
    /// A node whose log lost entries votes as if it had them (P1, P4).
    VoteWhileHealing = "vote-while-healing",
    /// Log repair ends as soon as a leader is known (P1, P4).
    HealTooEarly = "heal-too-early",
    /// A snapshot has changes that were made while it was written, and lacks what was removed meanwhile (P2).
    SnapshotTorn = "snapshot-torn",
    /// A snapshot lacks the images that sessions remember to recognise retries (P2).
    SnapshotForgetsImages = "snapshot-forgets-images",
    /// Recovery skips any corrupt part of the log, even if no snapshot covers the missing entries (P1, P4).
    LeapOverCorruption = "leap-over-rot",
    /// Corruption that the scrub finds in the log is not covered by a new snapshot: the next start finds it (P4).
    ScrubForgetsCorruption = "scrub-forgets-rot",
    /// A node that installs a snapshot of another node does not tell its cores which bytes to keep (P1).
    InstallForgetsClaims = "install-forgets-claims",
    /// Recovery applies all entries in the log, not only those known to be committed (P2).
    ApplyUncommitted = "apply-uncommitted",
    /// Sessions forget their images when the leader changes: a retry makes a second inbox entry (P2).
    ForgetAtLeaderChange = "forget-at-leader-change",
    /// Sessions forget their images when the node restarts (P2).
    ForgetAtRestart = "forget-at-restart",
    /// The records found at start are applied twice (P2).
    ApplyTwice = "apply-twice",
    /// A leader delivers proposed images to receivers of its own node before they are committed (P2).
    DeliverBeforeReady = "deliver-before-ready",
    /// Until the first image is partly sent, a receiver gets the smallest waiting image first, not the oldest (P2).
    OutOfOrder = "out-of-order",
    /// Images count as acknowledged as soon as they are sent to the receiver (P1).
    AckWhenSent = "ack-when-sent",
    /// Receivers are answered from the state of this node as it is, however old (P2).
    AnswerFromOldState = "answer-from-old-state",
    /// Acknowledgements past the last assigned place are not clamped: the inbox continues after a gap (P2).
    AckUnclamped = "ack-unclamped",
    /// Bytes that are read from disk for a receiver or for another home are not compared with their slot (P3).
    SkipChunkChecksum = "skip-chunk-checksum",
    /// A chunk that the system refuses to read for a moment counts as corrupt (P4).
    RefusedIsCorruption = "refused-is-rot",
    /// A chunk that the drive fails to read counts as corrupt (P10).
    ErrorIsCorruption = "error-is-rot",
    /// A holder that cannot read a chunk answers that it does not have it (P10).
    ErrorIsNotHeld = "error-is-not-held",
    /// A node that lags frees unclaimed bytes, on which the leader may count already (P10).
    FreeByOldState = "free-by-old-state",
    /// The chunks in files that a start cannot read count as lost (P10).
    UnscannedIsLost = "unscanned-is-lost",
    /// One failed read of the log or of a snapshot has it replaced (P10).
    LogErrorIsCorruption = "log-error-is-rot",
    /// An order to give up also hits chunks that can be read again (P10).
    GiveUpUnread = "give-up-unread",
    /// A holder without space gives up its copy before a new one is whole (P10).
    YieldAtOnce = "yield-at-once",
    /// A start frees the older of two slots of a chunk before it has read the younger one (P10).
    FreeOlderSlot = "free-older-slot",
    /// An upload is confirmed although some of its chunks are on a drive that has failed (P6).
    ConfirmOnFailedDrive = "confirm-on-failed-drive",
    /// The images on a drive that has failed stay there (P4).
    StayOnFailedDrive = "stay-on-failed-drive",
    /// Each start puts the scrub off by a whole period (P4).
    ScrubStartsOver = "scrub-starts-over",
    /// A pass also reads the images that arrive meanwhile (P4).
    ScrubChasesSenders = "scrub-chases-senders",
    /// A pass ends when the first drive is read (P4).
    ScrubEndsWithOneDrive = "scrub-ends-with-one-drive",
    /// An image is refused with "no space" although defragmenting would free enough (P5).
    NoSpaceWhileJoining = "no-space-while-joining",
    /// A holder is replaced although it works through the chunks that wait for its drive (P9).
    BusyIsSilent = "busy-is-silent",
    /// A start forgets which copies were found bad (P11).
    ForgetBadCopies = "forget-bad-copies",
    /// An image counts as a copy before the checksum of the whole image is compared (P3).
    SkipImageChecksum = "skip-image-checksum",
    /// A chunk counts as durable when its write begins (P1).
    ConfirmBeforeSync = "confirm-before-sync",
    /// The first receiver's acknowledgement frees the bytes for all (P1).
    FreeAtFirstAck = "free-at-first-ack",
    /// Bytes found at start are freed if no record applied so far claims them (P1).
    FreeUnclaimed = "free-unclaimed",
    /// An idle upload is dropped even if its bytes are complete and a record that names them may be on its way (P1).
    DropIdleCopy = "drop-idle-copy",
    /// A chunk that was fetched keeps the credit of its lane while it is in the cache (P5).
    CacheKeepsCredit = "cache-keeps-credit",
    /// A lease that has ended gives back the image of another one.
    StaleLease = "stale-lease",
    /// A lease is ended before its time, as if its last renewal had not been applied.
    EndOvertakesRenewal = "end-overtakes-renewal",
    /// An attempt is refunded each time that its worker asks.
    RefundTwice = "refund-twice",
    /// A retry goes to a worker that the leader has passed over.
    RetryForAnyone = "retry-for-anyone",
    /// A result is accepted although its input is gone.
    SecondResult = "second-result",
    /// An input is gone although its result was not accepted.
    InputWithoutResult = "input-without-result",
    /// A repeated request gives a spent lease a second image.
    LeaseAgain = "lease-again",
    /// A node's repeat of a request begins a lease, although the worker may have heard that there is no image.
    RepeatLeases = "repeat-leases",
    /// A core does not count the copies that it still looks for, so an operator who restores copies finds nothing
    /// missing (P10).
    RepairsUncounted = "repairs-uncounted",
    /// A node does not count the images whose last holder has just rejoined without them (P10).
    RejoinUncounted = "rejoin-uncounted",
    /// A repeated `Done` takes a fresh image.
    DoneTakesFresh = "done-takes-fresh",
    /// A snapshot has no attempts.
    SnapshotForgetsAttempts = "snapshot-forgets-attempts",
    /// Images expire by the leader's wall clock.
    AgeByWallClock = "age-by-wall-clock",
    /// A postponed limit begins by the leader's wall clock.
    GraceByWallClock = "grace-by-wall-clock",
    /// A postponed limit begins although it was set again meanwhile.
    CorrectionIgnored = "correction-ignored",
    /// Deduplication records age only by log time, which stands still while the cluster does.
    DedupByLogTime = "slip-by-log-time",
    /// Raft messages that arrive over a replaced connection are accepted.
    OldConnection = "old-link",
    /// A request is answered with the outcome of any record applied at its index, even one of another leader (P1).
    AnswerByIndex = "answer-by-index",
    /// Requests are numbered from 1 after each restart: a late answer from before the restart answers a new request
    /// (P1).
    RequestIdAgain = "request-id-again",
    /// Session ids are rounded record indexes: two sessions share one, and so their image ids (P2).
    SessionIdTwice = "session-id-twice",
    /// Whoever guesses the id of a session can send images in it, and end it (P2).
    SessionOfOthers = "session-of-others",
    /// Inbox ids are rounded record indexes: two receivers share one (P2).
    InboxIdTwice = "inbox-id-twice",
    /// A member whose log is gone starts with an empty one, and votes (P4).
    EmptiedVotes = "emptied-votes",
    /// A member whose whole directory is gone joins again as if nothing was lost, and votes (P4).
    EmptiedRejoins = "emptied-rejoins",
    /// A node that rejoined with a new directory votes at once (P1, P4).
    RejoinVotes = "rejoin-votes",
    /// A node rejoins before the other nodes have committed the record that admits it (P1, P4).
    RejoinBeforeCommit = "rejoin-before-commit",
    /// A node that rejoins keeps its incarnation: records that name its former incarnation count for the new one (P1).
    RejoinKeepsIncarnation = "rejoin-keeps-life",
    /// The leader admits every node that rejoins, as if an image always had its other copies (P10).
    RejoinUnjudged = "rejoin-unjudged",
    /// A holder that is down counts as another copy, so two nodes that rejoin rely on each other (P10).
    RelyOnDownHolder = "rely-on-down-holder",
    /// A holder counts as another copy without reading from its drives (P10).
    RelyWithoutReading = "rely-without-reading",
    /// A node that leaves gives up its copies although the other holders cannot read theirs (P10).
    ReleaseLastCopy = "release-last-copy",
    /// A version is enabled although a member that is down has not reported it: that member cannot read the log (P4).
    EnableWhileDown = "enable-while-down",
    /// A version is enabled when all members run it, although an older program could still start with their directories
    /// (P4).
    EnableAboveMinVersion = "enable-above-floor",
    /// An image is retained although it exceeds the limit alone, so that all others go before it (P10).
    EvictInVain = "evict-in-vain",
    /// The audit trail is not read from a snapshot.
    SnapshotForgetsEvents = "snapshot-forgets-events",
    /// Erasing an image with all that was made of it misses what is beyond a result that has gone (P10).
    EraseStopsAtGaps = "erase-stops-at-gaps",
    /// A node is admitted although it runs a version below the enabled one (P4).
    AdmitOlder = "admit-older",
    /// An image that came over a link is sent to further clusters.
    ForwardArrivals = "forward-arrivals",
    /// The session of a link expires like any other: after a long outage, images arrive twice (P2).
    LinkSessionExpires = "link-session-expires",
    /// Each node that sends the images of an outbox opens a session of its own: images arrive twice (P2).
    SessionOfRelay = "session-of-relay",
    /// A link's low-water mark passes images whose acknowledgement is not committed: nobody can tell any more whether
    /// they were accepted.
    MarkAheadOfAck = "mark-ahead-of-ack",
    /// An image below the low-water mark of a link counts as accepted (P1).
    FinishedIsAccepted = "finished-is-accepted",
    /// What a cluster refuses for a moment is refused for good, although it came over a link (P1).
    LinkRefusalIsFinal = "link-refusal-is-final",
    /// A node counts as slow although the others are no faster (P9).
    SlowAmongEquals = "slow-among-equals",
    /// A leader that is slow goes on leading (P9).
    SlowLeaderStays = "slow-leader-stays",
    /// The write to a holder is hedged although the other holders are no faster (P9).
    HedgeAmongEquals = "rival-among-equals",
    /// A track expires like any other session (P2).
    TrackExpires = "track-expires",
    /// A track reports a refused image as accepted (P10).
    TrackTellsRefused = "track-tells-refused",
    /// An image is accepted for whichever public key it was sealed.
    AnySealPasses = "any-seal-passes",
    /// A search goes on past an image that it has not looked at.
    SearchSkips = "search-skips",
    /// A query that must be fresh is answered from what the node has applied.
    QueryWithoutBarrier = "query-without-barrier",
    /// A core hears that an image is decided before a scan of the state has sent its claim (P1).
    DecidedDuringWalk = "decided-during-walk",
    /// A root becomes durable before its pages (P4).
    RootBeforePages = "root-before-pages",
    /// Descriptions leave memory before their snapshot is durable (P4).
    SettledBeforeRoot = "settled-before-root",
    /// Page files go although the older snapshot uses them (P4).
    PagesOfOlderRootGo = "pages-of-older-root-go",
    /// The bytes of a retained image are freed (P10).
    FreeWhileRetained = "free-while-retained",
    /// The bytes that a forward needs are freed with its source (P1).
    FreeWhileForwarded = "free-while-forwarded",
    /// A trimmed image keeps its bytes for ever (P5).
    TrimKeepsBytes = "trim-keeps-bytes",
    /// History ends by the leader's wall clock (P10).
    TrimByWallClock = "trim-by-wall-clock",
    /// A repeated forward counts again (P2).
    ForwardTwice = "forward-twice",
    /// A forward counts although the one before it did not (P2).
    ForwardSkips = "forward-skips",
    /// A repeated forward is reported as missing if its source is gone (P2).
    SourceBeforeSession = "source-before-session",
    /// A search ends where it leaves its range of time.
    TimesAscend = "times-ascend",
    /// A receiver erases an image for all others, too (P10).
    EraseInOtherInboxes = "erase-in-other-inboxes",
    /// Only the extents that an erasure frees are overwritten, and no earlier copy.
    OnlyErasedExtents = "only-erased-extents",
    /// The bookmark names an erasure before its bytes are overwritten.
    ErasureNotedEarly = "erasure-noted-early",
    /// A node that catches up by a snapshot does not hear of the erasures in it.
    SnapshotHidesErasures = "snapshot-hides-erasures",
    /// Overwriting takes one block too many (P10).
    OverwriteNeighbour = "overwrite-neighbour",
    /// An image follows rules that have changed since the leader read them (P2).
    OutdatedRoute = "outdated-route",
    /// An image reaches only an inbox whose name a route has taken meanwhile (P2).
    TakeOverLags = "take-over-lags",
    /// A retry is known by the inboxes that a route chose (P2).
    RetryByTargets = "retry-by-targets",
    /// A route leaves out a target that is full (P1).
    FullTargetSkipped = "full-target-skipped",
    /// The target of a route is unregistered, or gets a public key (P5).
    TargetUnprotected = "target-unprotected",
    /// An inbox whose name a route takes does not become its default (P8).
    TakeOverWithoutDefault = "take-over-without-default",
    /// A late change of a route undoes a newer one (P8).
    LateRouteChange = "late-route-change",
    /// The connections of a revoked key stay open.
    RevokedStaysConnected = "revoked-stays-connected",
    /// A holder reports the images of a bundle before they are durable (P1).
    BundleReportedBeforeSync = "bundle-reported-before-sync",
    /// A holder does not compare the bytes of a bundled image with its checksum (P3).
    SkipBundledChecksum = "skip-bundled-checksum",
    /// A bundle that dissolves forgets its last image, so its sender hears nothing until it asks again (P15).
    DissolveLosesImage = "dissolve-loses-image",
    /// An image of an ordered pool is finished before an earlier one of its key.
    FinishOutOfTurn = "finish-out-of-turn",
    /// A worker that has lost a key finishes an image of the key's new worker.
    FormerOwnerFinishes = "former-owner-finishes",
    /// Two workers have images of one key.
    KeyAtTwoWorkers = "key-at-two-workers",
    /// The images behind one that was given back stay leased.
    RunSurvivesFailure = "run-survives-failure",
    /// A key goes on while its first image waits for a retry.
    RetryOvertaken = "retry-overtaken",
    /// A key goes on after a failed image, against the pool's rule.
    StoppedKeyGoesOn = "stopped-key-goes-on",
    /// The new worker of a key is told that it continues.
    MoveUnannounced = "move-unannounced",
    /// A key goes to whichever worker asks.
    KeysWander = "keys-wander",
    /// A receiver that stands by takes over from one that is alive.
    StandbyOvertakes = "standby-overtakes",
}

/// Whether this build can plant mutants and shrink limits.
pub const IS_AVAILABLE: bool = cfg!(test) || super::profile::IS_DEVELOPMENT;

thread_local! {
    static PLANTED: Cell<Mutant> = const { Cell::new(Mutant::None) };
    static GRANTS: Cell<usize> = const { Cell::new(GRANTS_MAX) };
    static IS_TINY: Cell<bool> = const { Cell::new(false) };
}

impl Mutant {
    /// Whether a test has turned this deliberate bug on for this thread. Always false in a release build.
    pub(crate) fn is_planted(self) -> bool {
        IS_AVAILABLE && PLANTED.get() == self
    }

    /// Plants this mutant on this thread while `action` runs.
    pub fn while_planted<R>(self, action: impl FnOnce() -> R) -> R {
        let _guard = ScopedOverride::new(&PLANTED, self);
        action()
    }
}

/// How many keys a cluster knows at most.
pub(crate) fn grants_max() -> usize {
    if IS_AVAILABLE { GRANTS.get() } else { GRANTS_MAX }
}

/// Clusters on this thread know at most `count` keys while `action` runs.
pub fn with_grants_max<R>(count: usize, action: impl FnOnce() -> R) -> R {
    let _guard = ScopedOverride::new(&GRANTS, count);
    action()
}

/// Returns `usual`, or `tiny` inside `with_tiny_pages`.
pub fn sized<T>(usual: T, tiny: T) -> T {
    if IS_AVAILABLE && IS_TINY.get() { tiny } else { usual }
}

/// Pages, caches and batches on this thread hold only a few items while `action` runs.
pub fn with_tiny_pages<R>(action: impl FnOnce() -> R) -> R {
    let _guard = ScopedOverride::new(&IS_TINY, true);
    action()
}

/// Gives a switch of this thread a value until it is dropped, also by a panic.
struct ScopedOverride<T: Copy + 'static> {
    switch: &'static LocalKey<Cell<T>>,
    before: T,
}

impl<T: Copy> ScopedOverride<T> {
    fn new(switch: &'static LocalKey<Cell<T>>, value: T) -> Self {
        if !IS_AVAILABLE {
            panic!("a release build has no mutants: use --profile checked instead");
        }
        Self { switch, before: switch.replace(value) }
    }
}

impl<T: Copy> Drop for ScopedOverride<T> {
    fn drop(&mut self) {
        self.switch.set(self.before);
    }
}

#[cfg(test)]
#[path = "mutant_test.rs"]
mod tests;
