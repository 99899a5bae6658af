use super::*;
use crate::group::state::TestCluster;

const START: Timestamp = Timestamp::from_micros(1);

fn retaining(is_full: bool) -> TestCluster {
    let mut site = TestCluster::new();
    site.report_capacity(1 << 30, 1 << 30, is_full);
    site.send(&["a"]);
    site.receive("a", 1);
    site
}

#[test]
fn sender_waits_while_history_gives_way_and_no_longer() {
    let mut site = retaining(false);
    let mut trimmer = HistoryTrimmer::default();
    let image = ImageId::default();
    assert!(
        !trimmer.frees_space_for(&site.state, image, 2 << 30, START)
            && trimmer.due_record(&site.state, START, LogTime::ZERO).is_none()
    );
    assert!(trimmer.frees_space_for(&site.state, image, 10, START));
    assert!(!trimmer.frees_space_for(&site.state, image, 10, START + SPACE_TIMEOUT));
    site.apply(trimmer.due_record(&site.state, START, LogTime::ZERO).expect("room is wanted"));
    assert!(
        !site.state.history().has_default()
            && trimmer.frees_space_for(&site.state, image, 10, Timestamp::ZERO + FREEING_TIME)
    );
    assert!(!trimmer.frees_space_for(&site.state, image, 10, START + FREEING_TIME));
}

#[test]
fn history_gives_way_to_a_repair_that_has_nowhere_else_to_go() {
    for is_full in [false, true] {
        let site = retaining(is_full);
        let mut trimmer = HistoryTrimmer::default();
        trimmer.on_repair(&site.state, 10);
        assert_eq!(trimmer.due_record(&site.state, START, LogTime::ZERO).is_some(), is_full);
    }
}
