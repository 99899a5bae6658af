use super::*;
use crate::group::state::Site;

fn retaining(is_full: bool) -> Site {
    let mut site = Site::new();
    site.tell_room(1 << 30, 1 << 30, is_full);
    site.send(&["a"]);
    site.receive("a", 1);
    site
}

#[test]
fn sender_waits_while_history_gives_way_and_no_longer() {
    let mut site = retaining(false);
    let mut trimming = Trimming::default();
    let image = ImageId::default();
    assert!(!trimming.makes_room(&site.state, image, 2 << 30, 1) && trimming.look(&site.state, 1, 0).is_none());
    assert!(trimming.makes_room(&site.state, image, 10, 1));
    assert!(!trimming.makes_room(&site.state, image, 10, 1 + PATIENCE_US));
    site.apply(trimming.look(&site.state, 1, 0).expect("room is wanted"));
    assert!(!site.state.history().has_default() && trimming.makes_room(&site.state, image, 10, FREEING_US));
    assert!(!trimming.makes_room(&site.state, image, 10, 1 + FREEING_US));
}

#[test]
fn history_gives_way_to_a_repair_that_has_nowhere_else_to_go() {
    for is_full in [false, true] {
        let site = retaining(is_full);
        let mut trimming = Trimming::default();
        trimming.on_repair(&site.state, 10);
        assert_eq!(trimming.look(&site.state, 1, 0).is_some(), is_full);
    }
}
