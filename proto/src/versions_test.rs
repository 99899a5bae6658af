use std::ops::RangeInclusive;

use super::{Version, VersionRange, VersionReport, mismatch};
use crate::frame::FrameKind;
use crate::generated::record::{Record, RecordBody};
use crate::ids::{Incarnation, NodeId};
use crate::refusal::Refusal;
use crate::samples;

// What programs of 0.7.0 know. They are built and in use, so these lists never change.
const REFUSALS_OF_BASE: RangeInclusive<u16> = 1..=26;
const KINDS_OF_BASE: [RangeInclusive<u16>; 10] = [
    0x0101..=0x0130,
    0x0132..=0x0133,
    0x0138..=0x0139,
    0x0201..=0x0229,
    0x022b..=0x022b,
    0x0230..=0x0231,
    0x0301..=0x0305,
    0x0401..=0x040a,
    0x040c..=0x041e,
    0x0420..=0x042f,
];
const RECORDS_OF_BASE: RangeInclusive<u8> = 1..=41;

/// Every later kind of frame, and why a program of 0.7.0 never gets it.
const LATER_KINDS: [(FrameKind, &str); 0] = [];

#[test]
fn programs_before_0_7_0_are_told_to_upgrade() {
    assert_eq!(Version::BASE, Version(14));
    assert_eq!(mismatch(13..=14, "n2"), None);
    assert_eq!(mismatch(Version::CURRENT.0..=99, "n2"), None);
    assert!(mismatch(7..=13, "n2").unwrap().ends_with("upgrade n2 to release 0.7.0 or newer"));
    assert!(mismatch(98..=99, "n2").unwrap().ends_with("upgrade this node"));
}

#[test]
fn every_new_kind_of_frame_says_why_0_7_0_never_gets_it() {
    let is_known = |code: u16| KINDS_OF_BASE.iter().any(|known| known.contains(&code));
    let later: Vec<FrameKind> = FrameKind::all().into_iter().filter(|kind| !is_known(kind.code())).collect();
    assert_eq!(later, LATER_KINDS.map(|(kind, _)| kind));
    let gone: Vec<u16> =
        (0..=u16::MAX).filter(|&code| is_known(code) && FrameKind::from_code(code).is_none()).collect();
    assert!(gone.is_empty(), "0.7.0 needs the kinds {gone:x?}");
}

/// It could not decode another one.
#[test]
fn refusals_are_those_of_0_7_0() {
    assert_eq!(Vec::from_iter(Refusal::ALL.map(Refusal::code)), Vec::from_iter(REFUSALS_OF_BASE));
}

#[test]
fn every_new_kind_of_record_needs_a_later_version() {
    for record in samples::records() {
        let bytes = crate::codec::encode_record(&record);
        let RecordBody(code) = flatbuffers::root::<Record<'_>>(&bytes).expect("a record").body_type();
        let min_version = record.body.min_version();
        assert!(RECORDS_OF_BASE.contains(&code) || min_version > Version::BASE, "{record:?}");
        assert!(min_version <= Version::CURRENT, "{record:?}");
    }
}

#[test]
fn report_keeps_its_layout_and_other_payloads_are_none() {
    let versions = VersionRange { min_version: Version(7), running: Version(8) };
    let report = VersionReport { node: NodeId(3), incarnation: Incarnation(2), versions };
    let bytes = b"HELIOVER\x03\0\0\0\0\0\0\0\x02\0\0\0\x07\0\x08\0";
    assert_eq!(report.encode(), bytes);
    assert_eq!(VersionReport::decode(&[&bytes[..], b"of a later version"].concat()), Some(report));
    assert!((0..bytes.len()).all(|end| VersionReport::decode(&bytes[..end]).is_none()));
    assert_eq!(
        VersionReport::decode(
            &VersionReport { versions: VersionRange { min_version: Version(9), ..versions }, ..report }.encode()
        ),
        None
    );
    assert_eq!(VersionReport::decode(&[0; 64]), None);
}
