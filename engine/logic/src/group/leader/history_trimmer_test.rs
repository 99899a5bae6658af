use super::*;
use crate::group::state::TestCluster;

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
    let mut trimming = HistoryTrimmer::default();
    let image = ImageId::default();
    assert!(
        !trimming.frees_space_for(&site.state, image, 2 << 30, 1) && trimming.due_record(&site.state, 1, 0).is_none()
    );
    assert!(trimming.frees_space_for(&site.state, image, 10, 1));
    assert!(!trimming.frees_space_for(&site.state, image, 10, 1 + SPACE_TIMEOUT_US));
    site.apply(trimming.due_record(&site.state, 1, 0).expect("room is wanted"));
    assert!(!site.state.history().has_default() && trimming.frees_space_for(&site.state, image, 10, FREEING_US));
    assert!(!trimming.frees_space_for(&site.state, image, 10, 1 + FREEING_US));
}

#[test]
fn history_gives_way_to_a_repair_that_has_nowhere_else_to_go() {
    for is_full in [false, true] {
        let site = retaining(is_full);
        let mut trimming = HistoryTrimmer::default();
        trimming.on_repair(&site.state, 10);
        assert_eq!(trimming.due_record(&site.state, 1, 0).is_some(), is_full);
    }
}
