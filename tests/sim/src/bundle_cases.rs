//! Counts what happens to bundles, so that a test can demand that each case occurs.

use std::fmt;

use logic::io::events::{BundleBody, CoreNote, Effect, Input};
use proto::bundles::{Bundle, BundledImage};
use proto::client::{ClientReply, ClientRequest};
use proto::ids::CoreAddress;
use proto::links::is_remote;
use proto::peer::{LeaderReply, PeerMessage};
use proto::refusal::Refusal;
use proto::tracks::is_track;

use crate::world::World;

macro_rules! cases {
    ($($variant:ident $text:literal,)*) => {
        /// Something that happens to a bundle.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum BundleCase {
            $(#[doc = $text] $variant,)*
        }

        impl BundleCase {
            /// All cases.
            pub const ALL: [BundleCase; [$($text),*].len()] = [$(BundleCase::$variant),*];
        }
    };
}

cases! {
    Taken "An ingest passes it on whole.",
    Accepted "An image is accepted while its bundle is whole.",
    Keyed "It is taken with an image that has an idempotency key.",
    OnTrack "It is taken with an image on a track.",
    Result "It is taken with a worker's result.",
    Output "It is taken with a worker's further output.",
    Routed "It is taken for a route.",
    Outbound "It is taken for another cluster.",
    Corrupt "It is taken with an image whose bytes have another checksum.",
    Decided "It is taken with an image that is already accepted or refused.",
    Cut "Its sender cuts it in two.",
    Repeated "Its images come again in a bundle that is cut otherwise.",
    Unreadable "Its sender leaves out an image that it cannot read.",
    WrongLength "Its body has another length than its images.",
    TakenSingly "An ingest handles its images one by one.",
    Overloaded "It does so, and refuses some of them as too many.",
    TornWrite "The power fails while a holder writes it.",
    FailedDrive "The drive fails while a holder writes it.",
    Abandoned "Its connection ends.",
    DissolvedStoring "It dissolves while it waits for its holders.",
    DissolvedAsked "It dissolves while it waits for the leader.",
    ByTime "It dissolves since it is late.",
    ByNewLeader "It dissolves since the leader has changed.",
    ByLostHolder "It dissolves since a holder cannot be reached.",
    ByHolderRefusal "It dissolves since a holder refuses an image.",
    ByHolderProgress "It dissolves since a holder already has an image.",
    ByLeaderRefusal "It dissolves since the leader refuses an image.",
    ByBegin "It dissolves since an image is announced again.",
}

/// How often each case has occurred.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct BundleCounts([u64; BundleCase::ALL.len()]);

impl BundleCounts {
    /// The count of one case.
    pub fn of(&self, case: BundleCase) -> u64 {
        self.0[case as usize]
    }

    /// Adds those of another run.
    pub fn merge(&mut self, other: &BundleCounts) {
        for case in BundleCase::ALL {
            self.0[case as usize] += other.of(case);
        }
    }

    /// The cases that never occurred.
    pub fn missing(&self) -> Vec<BundleCase> {
        BundleCase::ALL.into_iter().filter(|&case| self.of(case) == 0).collect()
    }

    pub(crate) fn add(&mut self, case: BundleCase) {
        self.add_many(case, 1);
    }

    fn add_many(&mut self, case: BundleCase, count: u64) {
        self.0[case as usize] += count;
    }
}

impl fmt::Display for BundleCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&BundleCase::ALL.map(|case| format!("{case:?} {}", self.of(case))).join(", "))
    }
}

/// A core's bundles before a step, and what its input means for them.
pub(crate) struct BundleStep {
    storing: u64,
    asked: u64,
    /// If the input is a client's bundle, the cases that count if it is taken.
    arrival: Option<Vec<BundleCase>>,
    ending: Ending,
}

/// Why an input may leave a core with fewer bundles in a stage.
#[derive(Clone, Copy)]
enum Ending {
    /// They move on to their next stage.
    Progress,
    Abandoning,
    Dissolving(Option<BundleCase>),
}

impl World {
    /// Called before a core takes an input.
    pub(crate) fn watch_bundles(&mut self, at: CoreAddress, input: &Input) -> BundleStep {
        let mut arrival = None;
        match input {
            Input::Bundle { bundle, body, .. } => arrival = Some(self.cases_of(bundle, body)),
            Input::Client { message: ClientRequest::Bundle(_), .. } => self.bundles.add(BundleCase::WrongLength),
            _ => {}
        }
        let usage = self.core(at).shard.usage();
        BundleStep { storing: usage.storing_bundles, asked: usage.asked_bundles, arrival, ending: ending_by(input) }
    }

    /// Called with the effects of that input.
    pub(crate) fn count_bundles(&mut self, at: CoreAddress, before: BundleStep, effects: &[Effect]) {
        let usage = self.core(at).shard.usage();
        let storing = before.storing.saturating_sub(usage.storing_bundles);
        let asked = before.asked.saturating_sub(usage.asked_bundles);
        let is_closed = effects.iter().any(|effect| matches!(effect, Effect::ClientClose { .. }));
        match if is_closed { Ending::Abandoning } else { before.ending } {
            Ending::Progress => {}
            Ending::Abandoning => self.bundles.add_many(BundleCase::Abandoned, storing + asked),
            Ending::Dissolving(cause) => {
                self.bundles.add_many(BundleCase::DissolvedStoring, storing);
                self.bundles.add_many(BundleCase::DissolvedAsked, asked);
                if let Some(cause) = cause {
                    self.bundles.add_many(cause, storing + asked);
                }
            }
        }
        match before.arrival {
            Some(cases) if usage.storing_bundles > before.storing => {
                for case in cases {
                    self.bundles.add(case);
                }
            }
            Some(_) => self.count_singly(effects),
            None => {}
        }
        for reply in replies(effects) {
            if let ClientReply::AcceptedBundle(accepted) = reply {
                self.bundles.add_many(BundleCase::Accepted, accepted.images.len() as u64);
            }
        }
    }

    fn count_singly(&mut self, effects: &[Effect]) {
        self.bundles.add(BundleCase::TakenSingly);
        if effects.iter().any(|effect| matches!(effect, Effect::ThrottleClient { .. }))
            && replies(effects).any(|reply| matches!(reply, ClientReply::Refused { refusal: Refusal::Busy, .. }))
        {
            self.bundles.add(BundleCase::Overloaded);
        }
    }

    fn cases_of(&self, bundle: &Bundle, body: &BundleBody) -> Vec<BundleCase> {
        let has = |fits: &dyn Fn(&BundledImage) -> bool| bundle.images.iter().any(fits);
        let next_of = |it: &BundledImage| self.checks.state().sessions().next_of(it.image.session);
        let mut checksums = bundle.images.iter().zip(&body.images);
        let cases = [
            (BundleCase::Taken, true),
            (BundleCase::Keyed, has(&|it| it.after.is_some() && !is_track(it.key))),
            (BundleCase::OnTrack, has(&|it| is_track(it.key))),
            (BundleCase::Result, has(&|it| it.input.is_some() && it.output == 0)),
            (BundleCase::Output, has(&|it| it.output > 0)),
            (BundleCase::Routed, bundle.receivers.iter().any(|name| self.checks.routes.route(name).is_some())),
            (BundleCase::Outbound, bundle.receivers.iter().any(|name| is_remote(name))),
            (BundleCase::Corrupt, checksums.any(|(it, bytes)| it.fingerprint.checksum != bytes.crc64)),
            (BundleCase::Decided, has(&|it| next_of(it).is_some_and(|next| it.image.sequence < next))),
        ];
        cases.into_iter().filter(|(_, occurs)| *occurs).map(|(case, _)| case).collect()
    }
}

fn ending_by(input: &Input) -> Ending {
    Ending::Dissolving(Some(match input {
        Input::Turn | Input::Peer { message: PeerMessage::AcceptedBatch(_), .. } => return Ending::Progress,
        Input::ClientClosed { .. } => return Ending::Abandoning,
        Input::Tick => BundleCase::ByTime,
        Input::Core { note: CoreNote::View(_), .. } => BundleCase::ByNewLeader,
        Input::PeerUnreachable { .. } => BundleCase::ByLostHolder,
        Input::Peer { message: PeerMessage::StoreRefused { .. }, .. } => BundleCase::ByHolderRefusal,
        Input::Peer { message: PeerMessage::StoreProgress { .. }, .. } => BundleCase::ByHolderProgress,
        Input::Peer { message: PeerMessage::Reply { body: LeaderReply::Refused { .. }, .. }, .. } => {
            BundleCase::ByLeaderRefusal
        }
        Input::Client { .. } | Input::Bundle { .. } => BundleCase::ByBegin,
        _ => return Ending::Dissolving(None),
    }))
}

fn replies(effects: &[Effect]) -> impl Iterator<Item = &ClientReply> {
    effects
        .iter()
        .filter_map(|effect| if let Effect::ClientSend { message, .. } = effect { Some(message) } else { None })
}
