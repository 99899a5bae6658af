//! An erasure takes only what was named, and a search with the same filters shows that beforehand.

use crate::archive::site::Site;
use crate::archive::store::Kind;

#[test]
fn path_is_a_whole_name_and_a_part_fails_with_its_pattern() {
    let site = Site::new(Kind::Folder);
    site.ok("mkdir -p in/acme in/pharmacmed; for name in acme/1.jpg acme/11.jpg pharmacmed/21.jpg; do
        echo $name >in/$name; done; helio send -r in --to records; archive; helio register again");
    for command in [
        "find records",
        "find records --newest",
        "find records --place 2-3",
        "find --everywhere",
        "find --archive $A",
        "replay records --to again",
        "replay --archive $A --to again",
        "erase records --yes",
        "erase --everywhere --yes",
        "erase --everywhere --archive $A --yes",
        "erase --archive-only --archive $A --yes",
    ] {
        site.says(&format!("helio {command} --path acme"), 3, "write '*acme*'");
        site.says(&format!("helio {command} --path acme/"), 3, "write 'acme/*'");
        site.ok(&format!("helio {command} --path bolt"));
    }
    assert_eq!(site.finds("again"), "");
    site.ok("helio replay records --path 1.JPG --to again");
    assert_eq!(["again", "records --path 1.jpg", "--archive $A --path 1.jpg"].map(|it| site.finds(it)), ["1.jpg"; 3]);
    site.ok("helio erase --everywhere --path 1.jpg --yes");
    assert_eq!(site.finds("records"), "11.jpg 21.jpg");
    // Now only the archive has that name.
    site.says("helio erase --everywhere --archive $A --path 1.jpg --yes", 0, "1 image erased in");
    site.ok("helio erase --everywhere --archive $A --path 'acme/*' --yes");
    assert_eq!([site.finds("records"), site.finds("--archive $A")], ["21.jpg"; 2]);
}
