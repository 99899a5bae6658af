#![allow(clippy::unwrap_used)]

use std::collections::BTreeSet;

use proto::description::Description;
use proto::ids::{
    ClusterId, CoreAddress, CoreId, Fingerprint, Holder, ImageId, InboxId, InboxSeq, Incarnation, LogIndex, NodeId,
    RequestId, Sequence, SessionId, Term,
};
use proto::peer::{self, Intent, LeaderReply, LeaderRequest, PeerMessage};
use proto::record::{Ready, Record, RecordBody};
use proto::ring::Member;
use proto::time::WallTime;

use super::Mutant;
use crate::group::consensus::{LogSpace, RequestSink, RoutedRequest};
use crate::group::leader::admission::{Admitter, Proposer};
use crate::group::log::disk_model::{DiskModel, append_flushed, start};
use crate::group::log::vote::LogLoss;
use crate::group::log::{LogVerdict, RecoverInput, examine};
use crate::group::membership::bootstrap::Bootstrapper;
use crate::group::membership::identity::MemberIdentity;
use crate::group::state::{ApplyOutcome, State};
use crate::io::events::{Effect, LogFile, Now, SegmentId};
use crate::io::replies::ReplyTo;

const SESSION: SessionId = SessionId(4);

/// Members 1 to 3, inboxes 2 and 3, session 4.
fn founded() -> State {
    let mut state = State::default();
    let members = (1..=3).map(NodeId).map(Member::new).collect();
    apply(
        &mut state,
        RecordBody::Genesis { cluster: ClusterId(7), members, copies: 2, image_bytes_max: 1000, is_new: false },
    );
    for name in ["a", "b"] {
        apply(&mut state, RecordBody::Register { name: name.into(), seal: String::new() });
    }
    apply(&mut state, RecordBody::OpenSession { sender: "cam".into(), key: 1 });
    state.pretend_base();
    state
}

fn apply(state: &mut State, body: RecordBody) -> ApplyOutcome {
    state.apply(LogIndex(state.applied().0 + 1), &Record { time_ms: 1, behind_s: 0, body, by: None })
}

fn holder(node: u64) -> Holder {
    Holder { address: CoreAddress { node: NodeId(node), core: CoreId(0) }, incarnation: Incarnation(1) }
}

fn ready(sequence: u64, receivers: &[InboxId]) -> RecordBody {
    RecordBody::Ready(Ready {
        image: ImageId { session: SESSION, sequence: Sequence(sequence) },
        low_water: Sequence(1),
        fingerprint: Fingerprint { length: 10, checksum: 1 },
        description: Description::named("a.png"),
        receivers: receivers.to_vec(),
        holders: vec![holder(1), holder(2)],
        origin: None,
        after: None,
        input: None,
        routed: None,
        output: None,
        worker: 0,
    })
}

/// Applies a record of the same image before and after `between`. Returns whether the second one makes it ready again.
fn is_ready_again(mutant: Mutant, between: fn(&mut State)) -> bool {
    mutant.while_planted(|| {
        let mut state = founded();
        apply(&mut state, ready(1, &[InboxId(2)]));
        between(&mut state);
        matches!(apply(&mut state, ready(1, &[InboxId(2)])), ApplyOutcome::Ready(_))
    })
}

/// A sender asks the leader to accept the first image of session 4, for receiver `a`.
fn intent(key: u128) -> Intent {
    Intent {
        key,
        image: ImageId { session: SESSION, sequence: Sequence(1) },
        low_water: Sequence(1),
        fingerprint: Fingerprint { length: 10, checksum: 1 },
        description: Description::named("a.png"),
        receivers: vec!["a".into()],
        origin: None,
        seals: 0,
        after: None,
        input: None,
        reuses_input: false,
        output: 0,
        proof: 0,
    }
}

fn admit(state: &State, proposer: &mut Proposer, out: &mut Vec<Effect>, intent: Intent) {
    let mut sink = Admitter { proposer, state, now: Now::default(), out };
    let body = LeaderRequest::Intent(intent);
    sink.admit(RoutedRequest {
        origin: CoreAddress::default(),
        request: RequestId(1),
        hops: 0,
        is_repeat: false,
        body,
        by: None,
    });
}

/// The leader's answers when a sender wants bytes with checksum 1 accepted and these nodes have bytes with these
/// checksums, and how many records it proposes.
fn answers(stored: &[(u64, u64)]) -> (Vec<LeaderReply>, usize) {
    let state = founded();
    let mut admission = Proposer::default();
    let mut out = Vec::new();
    admit(&state, &mut admission, &mut out, intent(1));
    for &(node, checksum) in stored {
        let fingerprint = Fingerprint { checksum, ..intent(1).fingerprint };
        admission.on_stored(&state, intent(1).image, fingerprint, holder(node), Now::default());
    }
    let mut proposed = 0;
    admission.turn(&mut out, LogSpace::Enough, WallTime::ZERO, |records| {
        proposed = records.len();
        Ok((Term(1), LogIndex(5)))
    });
    let answers = out.into_iter().filter_map(|effect| match effect {
        Effect::Send { message: PeerMessage::Reply { body, .. }, .. } => Some(body),
        _ => None,
    });
    (answers.collect(), proposed)
}

#[test]
fn every_mutant_has_a_name_of_its_own() {
    let names: BTreeSet<&str> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
    assert_eq!(names.len(), Mutant::ALL.len());
    assert!(!Mutant::ALL.contains(&Mutant::None) && !names.contains(Mutant::None.name()));
}

#[test]
fn images_are_forgotten_at_a_change_of_leader_or_a_restart() {
    let change: fn(&mut State) = |state| state.apply_empty(LogIndex(state.applied().0 + 1));
    assert!(!is_ready_again(Mutant::None, change));
    assert!(is_ready_again(Mutant::ForgetAtLeaderChange, change));
    assert!(is_ready_again(Mutant::ForgetAtRestart, State::forget_decisions));
}

#[test]
fn records_applied_again_open_a_session_that_ended() {
    let again: fn(&mut State) = |state| {
        apply(state, RecordBody::EndSession { session: SESSION });
        let open = RecordBody::OpenSession { sender: "cam".into(), key: 1 };
        state.apply(LogIndex(SESSION.0), &Record { time_ms: 1, behind_s: 0, body: open, by: None });
    };
    assert!(is_ready_again(Mutant::ApplyTwice, again));
}

#[test]
fn image_is_accepted_out_of_turn_or_with_a_holder_that_lost_everything() {
    let is_ready = |mutant: Mutant, record: RecordBody| {
        mutant.while_planted(|| matches!(apply(&mut founded(), record), ApplyOutcome::Ready(_)))
    };
    for (mutant, expected) in [(Mutant::None, false), (Mutant::ReadyOutOfTurn, true)] {
        assert_eq!(is_ready(mutant, ready(2, &[InboxId(2)])), expected, "{}", mutant.name());
    }
    for (mutant, expected) in [(Mutant::None, false), (Mutant::ReadyWithFormerIncarnation, true)] {
        let RecordBody::Ready(mut record) = ready(1, &[InboxId(2)]) else { unreachable!("built above") };
        record.holders[1].incarnation = Incarnation(2);
        assert_eq!(is_ready(mutant, RecordBody::Ready(record)), expected, "{}", mutant.name());
    }
}

#[test]
fn ids_are_given_out_twice() {
    let inboxes = || ["a", "b"].map(|name| founded().inboxes().inbox_of(name).map(|(inbox, _)| inbox.0));
    assert_eq!(inboxes(), [Some(2), Some(3)]);
    assert_eq!(Mutant::InboxIdTwice.while_planted(inboxes), [Some(1); 2]);
    Mutant::SessionIdTwice.while_planted(|| {
        let mut state = founded();
        let open = RecordBody::OpenSession { sender: "phone".into(), key: 2 };
        assert_eq!(apply(&mut state, open), ApplyOutcome::SessionOpened(SessionId(1), Sequence(1), Sequence(0)));
        assert_eq!(state.counts().1, 1, "two sessions are one");
    });
}

#[test]
fn acknowledgement_frees_too_early_or_leaves_a_gap() {
    for (mutant, freed_at_first, next) in
        [(Mutant::None, 0, 2), (Mutant::FreeAtFirstAck, 1, 2), (Mutant::AckUnclamped, 0, 10)]
    {
        mutant.while_planted(|| {
            let mut state = founded();
            apply(&mut state, ready(1, &[InboxId(2), InboxId(3)]));
            let acked = apply(&mut state, RecordBody::Acked { upto: vec![(InboxId(2), InboxSeq(9))] });
            let ApplyOutcome::Acked(_, freed) = acked else { panic!("acknowledged") };
            assert_eq!(freed.len(), freed_at_first, "{}", mutant.name());
            apply(&mut state, ready(2, &[InboxId(2)]));
            let entries = state.reader().entries_after(InboxId(2), InboxSeq(0), 9);
            assert_eq!(entries.iter().map(|entry| entry.seq.0).collect::<Vec<_>>(), [next], "{}", mutant.name());
        });
    }
}

#[test]
fn leader_takes_too_few_or_different_copies_or_answers_too_early() {
    let check = |mutant: Mutant, stored: &[(u64, u64)], expected: (usize, usize)| {
        let (answers, proposed) = mutant.while_planted(|| answers(stored));
        let early = answers.iter().filter(|answer| matches!(answer, LeaderReply::Ready { .. })).count();
        assert_eq!((early, proposed), expected, "{} {answers:?}", mutant.name());
    };
    check(Mutant::None, &[(1, 1)], (0, 0));
    check(Mutant::CopyTooFew, &[(1, 1)], (0, 1));
    check(Mutant::None, &[(1, 1), (2, 9)], (0, 0));
    check(Mutant::GatherDifferentBytes, &[(1, 1), (2, 9)], (0, 1));
    check(Mutant::None, &[(1, 1), (2, 1)], (0, 1));
    check(Mutant::AcceptBeforeCommit, &[(1, 1), (2, 1)], (1, 1));
}

#[test]
fn image_is_accepted_in_the_session_of_somebody_else() {
    let is_refused = || {
        let state = founded();
        let mut admission = Proposer::default();
        let mut out = Vec::new();
        admit(&state, &mut admission, &mut out, intent(2));
        !out.is_empty()
    };
    assert!(is_refused());
    assert!(!Mutant::SessionOfOthers.while_planted(is_refused));
}

#[test]
fn lost_proposal_is_answered_by_what_took_its_place() {
    for (mutant, expected) in [(Mutant::None, false), (Mutant::AnswerByIndex, true)] {
        let mut admission = Proposer::default();
        let mut out = Vec::new();
        admission
            .propose(Some(ReplyTo { core: CoreAddress::default(), request: RequestId(1) }), ready(1, &[InboxId(2)]));
        admission.turn(&mut out, LogSpace::Enough, WallTime::ZERO, |_| Ok((Term(1), LogIndex(5))));
        let applied = ApplyOutcome::Registered(InboxId(5));
        mutant.while_planted(|| admission.on_applied(&mut out, &Default::default(), LogIndex(5), Term(2), &applied));
        let is_answered = matches!(
            &out[..],
            [Effect::Send { message: PeerMessage::Reply { body: LeaderReply::Registered { .. }, .. }, .. }]
        );
        assert_eq!(is_answered, expected, "{out:?}");
    }
}

#[test]
fn damaged_log_is_cut_off() {
    let examined = |disk: &DiskModel, mutant: Mutant| {
        let segments: Vec<_> = disk.segments.iter().map(|(id, bytes)| (SegmentId(*id), bytes.as_slice())).collect();
        let input = RecoverInput {
            snapshots: &[],
            covered: LogIndex(0),
            segments: &segments,
            rounds: &disk.rounds,
            vote_term: Term(u64::MAX),
            config: disk.config(),
            accepted_loss: LogLoss::Nothing,
        };
        let examined = mutant.while_planted(|| examine(&input));
        examined.map(|examined| (examined.judgement, examined.last.0.0, examined.commit.0))
    };
    let (mut disk, mut log) = start(4096);
    for _ in 0..10 {
        append_flushed(&mut disk, &mut log, 1, 100);
    }
    assert_eq!(examined(&disk, Mutant::None), Ok((LogVerdict::Clean, 10, 9)));
    assert_eq!(examined(&disk, Mutant::ApplyUncommitted), Ok((LogVerdict::Clean, 10, 10)));
    let mut end = disk.clone();
    end.file(LogFile::Segment(SegmentId(1)))[512 + 168 * 9 + 80] ^= 1;
    disk.file(LogFile::Segment(SegmentId(1)))[512 + 168 * 4 + 80] ^= 1;
    assert!(examined(&disk, Mutant::None).is_err() && examined(&disk, Mutant::TruncateUncertain).is_err());
    assert!(matches!(examined(&disk, Mutant::TruncateCorruption), Ok((LogVerdict::Corrupt(_), 4, 3))));
    assert!(examined(&end, Mutant::None).is_err() && examined(&end, Mutant::TruncateCorruption).is_err());
    assert!(matches!(examined(&end, Mutant::TruncateUncertain), Ok((LogVerdict::Uncertain(_), 9, 8))));
}

#[test]
fn emptied_member_is_taken_in_again() {
    let node =
        |id, nonce| Bootstrapper::new(MemberIdentity { node: NodeId(id), nonce, cores: 1 }, vec![NodeId(1), NodeId(2)]);
    let mut one = node(1, 11);
    let minted = one.on_message(NodeId(2), &node(2, 22).handshake().0).unwrap();
    let members = minted.founders.iter().map(|founder| (founder.node, founder.nonce, founder.cores)).collect();
    let replies = peer::BootstrapMessage::Formed { cluster: minted.cluster, members };
    assert_eq!(node(2, 33).on_message(NodeId(1), &replies), None);
    let taken = Mutant::EmptiedRejoins.while_planted(|| node(2, 33).on_message(NodeId(1), &replies));
    assert_eq!(taken, Some(minted));
}
