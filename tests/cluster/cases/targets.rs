//! `helio inbox` acknowledges only what is in the folder that its user means. Mounts are tested in `fulldisk/mounts.rs`.

use crate::setup::run;
use crate::target_site::{RECEIVERS, Site};

#[test]
fn link_that_leads_elsewhere_is_refused_until_the_user_accepts_it() {
    let home = tempfile::Builder::new().prefix("user's home").tempdir().unwrap();
    let mut site = Site::new(home.path());
    for name in RECEIVERS {
        let out = format!("link/{name}");
        site.shell("mkdir -p one two; ln -sfn one link").ok();
        site.change_while_receiving(name, &out, "ln -sfn two link");
        let refused = site.receive(name, &format!("./{out}/")).fails(10, "restore the link");
        assert!(!site.home.join(&out).exists());
        site.accept(&refused);
        site.receive(name, &out).ok();
        assert_eq!(site.pictures(&out), 1);
    }
    site.shell("truncate -s 30 .local/state/heliograph/folders/*.folder").ok();
    site.accept(&site.receive("pool", "link/pool").fails(10, "damaged"));
    site.receive("pool", "link/pool").ok();
}

#[test]
fn folder_that_is_deleted_or_renamed_stops_its_receiver_and_is_made_again() {
    let home = tempfile::tempdir().unwrap();
    let mut site = Site::new(home.path());
    for name in RECEIVERS {
        for change in ["rm -rf out", "mv out done; mkdir out"] {
            site.change_while_receiving(name, "out", change);
            site.receive(name, "out").ok();
            assert_eq!(site.pictures("out"), 1);
            site.shell("rm -rf out done").ok();
        }
    }
}

#[test]
fn images_are_stored_without_a_home_and_without_a_reader_of_the_output() {
    let home = tempfile::tempdir().unwrap();
    let site = Site::new(home.path());
    for start in ["unset HOME", "HOME=/proc/self/none", "HOME=/dev/null"] {
        site.send("gallery");
        let mut command =
            site.command(&format!("{start}; XDG_CONFIG_HOME=$PWD helio inbox gallery --wait 0 --out out"));
        command.stdout(std::io::pipe().unwrap().1);
        run(command).ok();
    }
    assert_eq!(site.pictures("out"), 3);
}

#[test]
fn sealed_image_of_a_pool_that_does_not_open_stays_and_is_no_success() {
    let home = tempfile::tempdir().unwrap();
    let site = Site::new(home.path());
    site.shell("helio register gallery --seal; helio register pool --seal").ok();
    site.send("pool");
    site.shell("helio inbox pool --out out --seal-key .config/heliograph/gallery.seal-key").fails(18, "not stored");
    assert_eq!(site.waiting("pool"), 1);
    assert_eq!(site.pictures("out"), 0);
}
