//! Fault injection: the kinds of faults, their counts, and the random schedule of faults in each phase of a run.

use std::fmt;
use std::time::Duration;

use proto::time::micros;

use crate::random::Random;

macro_rules! faults {
    ($($variant:ident $name:literal $text:literal,)*) => {
        /// A kind of fault.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Fault {
            $(#[doc = $text] $variant,)*
        }

        impl Fault {
            /// All kinds.
            pub const ALL: [Fault; [$($name),*].len()] = [$(Fault::$variant),*];

            /// Its name.
            pub fn name(self) -> &'static str {
                match self {
                    $(Fault::$variant => $name,)*
                }
            }
        }
    };
}

faults! {
    Loss "loss" "A message between nodes is lost.",
    Duplicate "duplicate" "A message between nodes arrives twice.",
    Reorder "reorder" "A message between nodes overtakes others.",
    Clog "clog" "A link is slow for a while.",
    LinkBreak "link-break" "A connection between nodes breaks; messages under way are lost or arrive late, after newer ones.",
    OneWay "one-way" "A node does not hear another.",
    Isolate "isolate" "A node is cut off from all others.",
    Kill "kill" "A process is killed.",
    End "end" "A process is asked to end, as for an upgrade.",
    Power "power-cut" "The machine of a node loses its power.",
    PowerAll "power-cut-all" "All machines lose their power at once.",
    Stop "stop" "A process is paused.",
    SlowDisk "slow-disk" "A disk is slow for a while.",
    HungDisk "hung-disk" "A disk finishes nothing for a while.",
    FailedSync "failed-sync" "A sync fails, and the process ends.",
    FullDisk "full-disk" "A filesystem is full for a while.",
    LogRot "log-rot" "Garbage in the log.",
    SnapshotRot "snapshot-rot" "Garbage in snapshots.",
    VoteRot "vote-rot" "Garbage in a copy of term and vote.",
    ChunkRot "chunk-rot" "Garbage in chunks.",
    IndexRot "index-rot" "Garbage in the index of chunks.",
    ClockJump "clock-jump" "A wall clock jumps.",
    ClockSkew "clock-skew" "A clock is too fast or too slow.",
    Emptied "emptied" "A node loses its log directory or all its data; it may rejoin with a new directory.",
    GivenUp "given-up" "An operator says that a node never comes back, but it does.",
    Join "join" "A new node joins the cluster.",
    Reseat "reseat" "An operator gives a node another weight and zone.",
    ChangedFile "changed-file" "A sender's file changes after its checksum was taken.",
    OtherBytes "other-bytes" "Somebody sends other bytes under an id that is in use.",
    Twins "twins" "Two nodes store different bytes under one id, and no other node gets a copy of either.",
    AckAhead "ack-ahead" "A receiver acknowledges images that it was never sent.",
    Overload "overload" "Many images at once.",
    ClientBreak "client-break" "A client's connection breaks.",
    ClientGone "client-gone" "A client ends abruptly; it, or its successor, connects elsewhere.",
    Rude "rude" "A client sends valid messages in an invalid order.",
    Reopen "reopen" "A receiver whose acknowledgements were confirmed opens its inbox again, without any memory of it.",
    Dropped "dropped" "Images that wait for a receiver are deleted.",
    Unregistered "unregistered" "A receiver is unregistered with all its waiting images, and registered again later.",
    Leave "leave" "An operator removes a node.",
    Pauses "pauses" "A process runs 20 ms of every 270, for some seconds.",
    DyingDisk "dying-disk" "A disk takes 100 ms for each write, for some seconds.",
    ReadErrors "read-errors" "A drive fails all reads for a while.",
    ReadErrorsAll "read-errors-all" "All drives of all nodes fail their reads for a while.",
    BadSectors "bad-sectors" "Some chunks cannot be read.",
    FailedDrive "failed-drive" "A further drive fails a write.",
    LastingCut "lasting-cut" "A node does not hear another for many seconds.",
}

/// How often each kind was drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultCounts([u64; Fault::ALL.len()]);

impl Default for FaultCounts {
    fn default() -> FaultCounts {
        FaultCounts([0; Fault::ALL.len()])
    }
}

impl FaultCounts {
    /// Counts one fault.
    pub fn add(&mut self, fault: Fault) {
        self.add_many(fault, 1);
    }

    /// Counts `count` faults.
    pub fn add_many(&mut self, fault: Fault, count: u64) {
        self.0[fault as usize] += count;
    }

    /// How often `fault` was drawn.
    pub fn of(&self, fault: Fault) -> u64 {
        self.0[fault as usize]
    }

    /// Adds the counts of another run.
    pub fn merge(&mut self, other: &FaultCounts) {
        for (mine, theirs) in self.0.iter_mut().zip(&other.0) {
            *mine += theirs;
        }
    }
}

/// Which kinds may be drawn.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FaultMask(u64);

impl FaultMask {
    /// All kinds.
    pub const ALL: FaultMask = FaultMask((1 << Fault::ALL.len()) - 1);
    /// No fault.
    pub const NONE: FaultMask = FaultMask(0);

    /// Only these.
    pub fn of(faults: &[Fault]) -> FaultMask {
        FaultMask(faults.iter().fold(0, |bits, &fault| bits | 1 << fault as u32))
    }

    /// Whether `fault` may be drawn.
    pub fn has(self, fault: Fault) -> bool {
        self.0 & (1 << fault as u32) != 0
    }

    /// The same kinds without `fault`.
    #[must_use]
    pub fn without(self, fault: Fault) -> FaultMask {
        FaultMask(self.0 & !(1 << fault as u32))
    }
}

impl fmt::Display for FaultMask {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let names: Vec<_> = Fault::ALL.into_iter().filter(|&fault| self.has(fault)).map(Fault::name).collect();
        if *self == FaultMask::ALL { f.write_str("all") } else { f.write_str(&names.join(",")) }
    }
}

/// Faults of messages between nodes, per thousand messages.
#[derive(Clone, Copy, Debug, Default)]
pub struct FaultRates {
    /// Lost.
    pub loss: u64,
    /// Arrive twice.
    pub duplicate: u64,
    /// Overtake others.
    pub reorder: u64,
}

/// One phase of a run: faults at certain times, and rates of message faults for the whole phase.
#[derive(Clone, Debug)]
pub struct FaultPhase {
    /// Its length in microseconds.
    pub length: Duration,
    /// Message faults.
    pub rates: FaultRates,
    /// Faults with their microsecond of the phase, ascending.
    pub events: Vec<(Duration, Fault)>,
}

impl FaultPhase {
    /// Draws a phase: each kind is absent, mild or wild; kinds in `focus` are always present.
    pub fn draw(mask: FaultMask, focus: FaultMask, random: &mut Random) -> FaultPhase {
        let length = random.duration(Duration::from_millis(100), Duration::from_millis(2500));
        let mut rates = FaultRates::default();
        let mut events = Vec::new();
        // Kinds that were added later are drawn separately, so that the seeds in tests keep their meaning.
        let mut apart = Random::new(micros(length));
        for fault in Fault::ALL {
            let random = if matches!(
                fault,
                Fault::LastingCut
                    | Fault::Dropped
                    | Fault::Unregistered
                    | Fault::Leave
                    | Fault::Pauses
                    | Fault::DyingDisk
                    | Fault::ReadErrors
                    | Fault::ReadErrorsAll
                    | Fault::BadSectors
                    | Fault::FailedDrive
            ) {
                &mut apart
            } else {
                &mut *random
            };
            // Also drawn for kinds that are switched off, so that switching one off changes little else.
            let (chance, most) = weight(fault);
            let is_there = random.chance(chance);
            let wild = random.chance(15);
            let count = random.within(1, most + 1) * if wild { 3 } else { 1 };
            let times: Vec<Duration> = (0..count).map(|_| random.duration(Duration::ZERO, length)).collect();
            if !(is_there || focus.has(fault)) || !mask.has(fault) {
                continue;
            }
            match fault {
                Fault::Loss => rates.loss = count * 4,
                Fault::Duplicate => rates.duplicate = count * 4,
                Fault::Reorder => rates.reorder = count * 4,
                _ => events.extend(times.into_iter().map(|at| (at, fault))),
            }
        }
        events.sort_unstable();
        FaultPhase { length, rates, events }
    }
}

/// In how many of 100 phases a kind occurs, and how often at most (three times as often if wild).
fn weight(fault: Fault) -> (u64, u64) {
    match fault {
        Fault::Loss | Fault::Duplicate | Fault::Reorder => (30, 15),
        Fault::LinkBreak | Fault::ClientBreak => (30, 4),
        Fault::Kill | Fault::End => (30, 2),
        Fault::Reopen => (30, 3),
        Fault::Clog | Fault::OneWay | Fault::Stop | Fault::SlowDisk | Fault::HungDisk => (20, 2),
        Fault::Isolate | Fault::Power | Fault::ClockJump | Fault::ClockSkew => (15, 1),
        Fault::ClientGone | Fault::Overload | Fault::Dropped | Fault::Unregistered => (10, 1),
        Fault::FailedSync | Fault::FullDisk | Fault::ChunkRot | Fault::IndexRot => (10, 1),
        Fault::PowerAll | Fault::GivenUp => (5, 1),
        Fault::Pauses | Fault::DyingDisk => (8, 1),
        Fault::LastingCut => (5, 1),
        Fault::ReadErrors | Fault::FailedDrive => (15, 2),
        Fault::ReadErrorsAll | Fault::BadSectors => (8, 1),
        Fault::Reseat => (10, 2),
        Fault::Join | Fault::Leave => (5, 1),
        Fault::VoteRot => (5, 1),
        Fault::Emptied | Fault::Twins => (2, 1),
        Fault::AckAhead => (5, 1),
        Fault::Rude => (20, 6),
        Fault::ChangedFile | Fault::OtherBytes => (15, 2),
        Fault::LogRot => (2, 1),
        Fault::SnapshotRot => (4, 1),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_mask_prints_its_faults() {
        let mask = FaultMask::of(&[Fault::Loss, Fault::ClientGone]);
        assert_eq!(mask.to_string(), "loss,client-gone");
        assert_eq!(mask.without(Fault::Loss), FaultMask::of(&[Fault::ClientGone]));
        assert_eq!(FaultMask::ALL.to_string(), "all");
        assert!(Fault::ALL.into_iter().all(|fault| FaultMask::ALL.has(fault) && !FaultMask::NONE.has(fault)));
    }

    #[test]
    fn a_phase_has_only_faults_of_its_mask() {
        let mut random = Random::new(3);
        for _ in 0..200 {
            let phase = FaultPhase::draw(
                FaultMask::of(&[Fault::Kill]),
                FaultMask::of(&[Fault::Kill, Fault::Loss]),
                &mut random,
            );
            assert!(!phase.events.is_empty());
            assert!(phase.events.iter().all(|&(at, fault)| fault == Fault::Kill && at < phase.length));
            assert_eq!((phase.rates.loss, phase.rates.duplicate, phase.rates.reorder), (0, 0, 0));
        }
    }
}
