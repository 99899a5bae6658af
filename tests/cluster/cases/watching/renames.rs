//! Files that are renamed into a watched folder.

use super::*;

impl Ground {
    /// A watcher that sends nothing which must settle.
    fn watch_renames(&mut self, more: &str) -> Process {
        let words = format!("send in --watch --to archive --journal journal --settle 1h --scan-every 200ms {more}");
        let watcher = Process::start(&mut self.command(&words), &self.path("watcher.txt")).unwrap();
        self.until("it has scanned", |ground| ground.metric("scans_total") > Some(0.0));
        watcher
    }

    /// Returns the file, which is still open for writing.
    fn rename_in(&self, name: &str, text: &str) -> File {
        let mut file = File::create(self.path("in/draft.part")).unwrap();
        file.write_all(text.as_bytes()).unwrap();
        fs::rename(self.path("in/draft.part"), self.path("in").join(name)).unwrap();
        file
    }

    /// Returns when the watcher has surely heard of all that was done before.
    fn until_scanned(&mut self) {
        let scans = self.metric("scans_total").unwrap();
        self.until("it has scanned", |ground| ground.metric("scans_total") > Some(scans + 2.0));
    }
}

#[test]
fn files_of_one_name_arrive_in_order_even_after_an_outage_and_no_other_is_removed() {
    let mut ground = Ground::new(&[]);
    let watcher = ground.watch_renames("--remove --timeout 1");
    ground.rename_in("a.jpg", "0");
    ground.until("it is removed", |ground| ground.left("in").is_empty());

    ground.0.kill_together(&ground.0.numbers()).unwrap();
    for text in ["1", "", "2", "3"] {
        ground.rename_in("a.jpg", text);
        ground.until_scanned();
    }
    ground.rename_in("deleted.jpg", "no");
    ground.until_scanned();
    for name in ["in/deleted.jpg", "in/a.jpg"] {
        fs::remove_file(ground.path(name)).unwrap();
    }
    ground.until_scanned();
    ground.write("a.jpg", "has not settled", 1);
    ground.0.start_all().unwrap();
    ground.until_metric("accepted_total", 3);
    ground.until_scanned();
    end(watcher);
    assert_eq!(ground.arrived(), ["a.jpg=0", "a.jpg=1", "a.jpg=2"]);
    assert_eq!(ground.left("in"), ["a.jpg"]);
    assert!(ground.said().contains("is lost (passed over: is empty"), "{}", ground.said());
}

#[test]
fn renamed_file_waits_for_its_writer() {
    let mut ground = Ground::new(&[]);
    let watcher = ground.watch_renames("--remove");
    let mut writer = ground.rename_in("a.jpg", "half");
    ground.until_scanned();
    ground.rename_in("a.jpg", "next");
    ground.until_scanned();
    writer.write_all(b" and rest").unwrap();
    drop(writer);
    ground.until("all is removed", |ground| ground.left("in").is_empty());
    end(watcher);
    assert_eq!(ground.arrived(), ["a.jpg=half and rest", "a.jpg=next"]);
}

#[test]
fn replaced_files_keep_their_own_sidecars_whichever_comes_first() {
    let mut ground = Ground::new(&[]);
    let watcher = ground.watch_renames("--sidecar json --timeout 1");
    let shoot = |ground: &mut Ground, number: u32| {
        let labels = format!(r#"{{"n":{number}}}"#);
        let bytes = number.to_string();
        for (name, text) in [("a.jpg", &bytes), ("a.json", &labels), ("b.json", &labels), ("b.jpg", &bytes)] {
            ground.rename_in(name, text);
        }
        ground.until_scanned();
    };
    (0..2).for_each(|number| shoot(&mut ground, number));
    ground.until_metric("accepted_total", 4);
    ground.0.kill_together(&ground.0.numbers()).unwrap();
    (2..5).for_each(|number| shoot(&mut ground, number));
    ground.0.start_all().unwrap();
    ground.until_metric("accepted_total", 10);
    end(watcher);
    let lines = ground.helio("inbox archive --out out --json").ok().stdout;
    assert_eq!(lines.lines().count(), 10);
    for line in lines.lines() {
        let image: serde_json::Value = serde_json::from_str(line).unwrap();
        assert_eq!(image["labels"]["n"], fs::read_to_string(ground.path(image["path"].as_str().unwrap())).unwrap());
    }
}
