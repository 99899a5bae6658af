//! An erasure takes only what was named, and a search with the same filters shows that beforehand.

use crate::archive::fixture::Fixture;
use crate::archive::store::Kind;

#[test]
fn path_is_a_whole_name_and_a_part_fails_with_its_pattern() {
    let fixture = Fixture::new(Kind::Folder);
    fixture.ok("mkdir -p in/acme in/pharmacmed; for name in acme/1.jpg acme/11.jpg pharmacmed/21.jpg; do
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
        fixture.says(&format!("helio {command} --path acme"), 3, "write '*acme*'");
        fixture.says(&format!("helio {command} --path acme/"), 3, "write 'acme/*'");
        let code = if command == "erase --everywhere --yes" { 3 } else { 0 }; // It leaves out the archive.
        fixture.says(&format!("helio {command} --path bolt"), code, "");
    }
    assert_eq!(fixture.finds("again"), "");
    fixture.ok("helio replay records --path 1.JPG --to again");
    assert_eq!(
        ["again", "records --path 1.jpg", "--archive $A --path 1.jpg"].map(|it| fixture.finds(it)),
        ["1.jpg"; 3]
    );
    fixture.says("helio erase --everywhere --path 1.jpg --yes", 3, "copies may be left in");
    assert_eq!(fixture.finds("records"), "11.jpg 21.jpg");
    // Now only the archive has that name.
    fixture.says("helio erase --everywhere --archive $A --path 1.jpg --yes", 0, "1 image erased in");
    fixture.ok("helio erase --everywhere --archive $A --path 'acme/*' --yes");
    assert_eq!([fixture.finds("records"), fixture.finds("--archive $A")], ["21.jpg"; 2]);
}

#[test]
fn erasure_that_names_an_inbox_takes_no_image_that_waits_in_another() {
    let fixture = Fixture::new(Kind::Folder);
    fixture.ok("helio register detect --pool; helio register crops; send 'a b' --to detect,gallery");
    for words in ["--state waiting --yes", "--path a --dry-run", "1 --yes"] {
        fixture.says(&format!("helio erase detect {words}"), 3, "still wait in 'gallery'");
    }
    fixture.ok("helio inbox gallery --out got --wait 0; helio work detect --result-to crops -- cat");
    fixture.says("helio erase detect --path a --derived --yes", 3, "still wait in 'crops'");
    assert_eq!(["detect", "gallery", "crops"].map(|name| fixture.finds(name).len()), [3; 3]);
    fixture.ok("helio erase detect --path a --yes");
    assert_eq!([fixture.finds("detect"), fixture.finds("gallery")], ["b"; 2]);
}

#[test]
fn correction_counts_wherever_it_is_and_until_it_is_corrected() {
    const ERASE: &str = "helio erase --everywhere --archive $A --label customer=acme --yes";
    let fixture = Fixture::new(Kind::Folder);
    fixture.ok("helio register records first --pool --retain-for 0 --yes; helio register second third --pool
        send a --to records,first --label customer=acme; archive
        helio work first --pass-on --result-to second -- echo customer=bolt");
    // The archive has the match, and the cluster the correction.
    fixture.says(ERASE, 0, "has customer=bolt");
    assert_eq!([fixture.finds("--archive $A"), fixture.finds("second")], ["a"; 2]);
    fixture.ok("helio work second --pass-on --result-to third -- echo customer=acme");
    assert_eq!(fixture.json("helio erase --everywhere --label customer=acme --dry-run")[0]["images"], 1);
    fixture.ok(ERASE);
    assert_eq!([fixture.finds("--archive $A"), fixture.finds("--everywhere")], [""; 2]);
}

#[test]
fn result_with_a_correction_is_not_erased_with_its_frame() {
    let fixture = Fixture::new(Kind::Folder);
    fixture.ok("helio register detect review --pool; send a --to records,detect --label customer=acme
        helio work detect --result-to review,records --result-name crop -- head -c 1
        helio work review --pass-on --result-to records -- echo customer=bolt; archive");
    for reach in ["--everywhere", "--archive-only --archive $A"] {
        fixture.says(&format!("helio erase {reach} --label customer=acme --derived --yes"), 3, "has customer=bolt");
    }
    fixture.verify(3);
    fixture.ok("helio erase --everywhere --archive $A --label customer=acme --yes");
    assert_eq!([fixture.finds("records"), fixture.finds("--archive $A")], ["crop crop"; 2]);
}
