//! Operators restore, copy and clone nodes. What a client or a drive remembers counts only for the past that the
//! cluster has.

mod evidence;

use std::fs;
use std::net::{SocketAddr, TcpListener};

use client::{Outcome, Routing, Worker};
use cluster::{Cluster, Problem, Process, http};
use serde_json::Value;

use crate::remedies::wait_status;
use crate::salvage::site::{Site, files, shell, text};
use crate::setup::PATIENCE;

pub const BACK_UP: &str = "tar --create --sparse --file backup.tar node1";
const RESTORE: &str = "rm -r node1; tar --extract --file backup.tar";
/// As from a snapshot of the volume: the node cannot tell that its files are copies.
pub const ROLL_BACK: &str = "mv node1/inventory/stamp .; find node1 -mindepth 1 ! -name LOCK -delete
    tar --extract --file backup.tar --exclude LOCK
    read file created votes <stamp; echo $file $created 0 >stamp; mv stamp node1/inventory";

fn restart_after(site: &mut Site, script: &str, flags: &[&str]) {
    site.stop();
    shell(&site.path(""), script);
    site.cluster.bring_up(1, flags);
}

fn has_trouble(status: &Value, kind: &str) -> bool {
    status["health"]["troubles"].as_array().into_iter().flatten().any(|trouble| trouble["kind"] == kind)
}

fn wait_until(site: &mut Site, what: &str, is_so: impl Fn() -> bool) {
    site.cluster.wait_for(what, PATIENCE, |_| is_so().then_some(()).ok_or(Problem("not yet".into()))).unwrap();
}

fn refused_start(site: &Site, number: u64, flags: &[&str], part: &str) -> String {
    site.cluster.refused_start(number, flags).fails(5, part).stderr
}

/// A node's HTTP port.
struct Web(SocketAddr);

impl Web {
    fn free(site: &Site) -> Web {
        let node: SocketAddr = site.cluster.address(1).client.parse().unwrap();
        Web(TcpListener::bind((node.ip(), 0)).unwrap().local_addr().unwrap())
    }

    fn restart_after(&self, site: &mut Site, script: &str) {
        site.cluster.token().unwrap(); // A backup must know it.
        restart_after(site, script, &["--http", &self.0.to_string()]);
        site.cluster.authorize(self.0).unwrap();
    }

    fn ask(&self, line: &str, body: &str) -> (u16, Value) {
        let answer = http::ask(self.0, line, &[], body.as_bytes()).unwrap();
        (answer.status, serde_json::from_slice(&answer.body).unwrap_or_default())
    }

    /// The inbox's id, and the place and proof of its last image.
    fn last_of(&self, name: &str) -> (String, u64, String) {
        let (_, page) = self.ask(&format!("GET /v1/inboxes/{name}"), "");
        let last = page["images"].as_array().unwrap().last().unwrap();
        let word = |value: &Value| value.as_str().unwrap().to_owned();
        (word(&page["inbox"]), last["place"].as_u64().unwrap(), word(&last["proof"]))
    }
}

#[test]
fn place_from_a_lost_past_skips_acknowledges_and_deletes_nothing_over_http() {
    let mut site = Site::new(1);
    let web = Web::free(&site);
    web.restart_after(&mut site, BACK_UP);
    site.send("lost", &["gallery", "detect"], &[5000; 3]);
    let (inbox, place, proof) = web.last_of("gallery");
    let (pool, _, pool_proof) = web.last_of("detect");
    web.restart_after(&mut site, ROLL_BACK);
    site.waiting.clear();
    let upto = format!(r#"{{"upto": {place}}}"#);
    // Until the place is given again, a released client is stopped, too.
    assert_eq!(web.ask(&format!("GET /v1/inboxes/gallery?inbox={inbox}&after={place}"), "").0, 409);
    assert_eq!(web.ask(&format!("POST /v1/inboxes/gallery/ack?inbox={inbox}"), &upto).0, 409);

    site.send("new", &["gallery", "detect"], &[5000; 5]);
    assert_eq!(web.ask(&format!("POST /v1/inboxes/gallery/ack?inbox={inbox}"), &upto).0, 400);
    // The images after that place are new to the client, but so are those before.
    let (_, rest) = web.ask(&format!("GET /v1/inboxes/gallery?inbox={inbox}&after={place}"), "");
    assert_eq!(web.ask(&format!("POST {}", rest["images"][0]["ack"].as_str().unwrap()), "").0, 409);
    let known = format!("inbox={inbox}&proof={proof}");
    for (line, body) in [
        (format!("GET /v1/inboxes/gallery?{known}&after={place}"), ""),
        (format!("POST /v1/inboxes/gallery/ack?{known}"), &upto),
        (format!("POST /v1/inboxes/gallery/drop?{known}&upto={place}"), ""),
        (format!("DELETE /v1/inboxes/gallery/history/{place}?{known}"), ""),
    ] {
        let (status, problem) = web.ask(&line, body);
        assert!(status == 409 && problem["detail"].as_str().unwrap().contains("restored"), "{line}: {problem}");
    }
    assert_eq!(web.ask(&format!("PUT /v1/pools/detect/leases/00000000000000aa?place={place}"), "").0, 200);
    let image = format!("/v1/pools/detect/images/{place}");
    let known = format!("inbox={pool}&proof={pool_proof}");
    assert_eq!(web.ask(&format!("POST {image}/done?{known}"), "").1["images"], 0);
    assert_eq!(web.ask(&format!("DELETE {image}?{known}"), "").1["images"], 0);
    assert_eq!(web.ask(&format!("POST {image}/result?{known}&from=model&to=album"), "a result").0, 404);
    assert_eq!(site.cluster.client().inbox("detect").unwrap().images, 5);
    site.receive("gallery");
}

#[test]
fn node_that_notices_its_restore_gives_released_http_clients_other_inbox_ids() {
    let mut site = Site::new(1);
    let web = Web::free(&site);
    web.restart_after(&mut site, BACK_UP);
    site.send("lost", &["gallery"], &[5000; 3]);
    let (inbox, place, proof) = web.last_of("gallery");
    web.restart_after(&mut site, "true");
    assert_eq!(web.last_of("gallery"), (inbox.clone(), place, proof), "a restart changes nothing");
    web.restart_after(&mut site, RESTORE);
    site.waiting.clear();
    site.send("new", &["gallery"], &[5000; 5]);
    assert_eq!(web.ask(&format!("GET /v1/inboxes/gallery?inbox={inbox}&after={place}"), "").0, 409);
    assert_eq!(web.ask(&format!("POST /v1/inboxes/gallery/ack?inbox={inbox}"), r#"{"upto": 3}"#).0, 409);
    let (inbox, place, proof) = web.last_of("gallery");
    web.restart_after(&mut site, "true");
    let acknowledge = format!("POST /v1/inboxes/gallery/ack?inbox={inbox}&proof={proof}");
    assert_eq!(web.ask(&acknowledge, &format!(r#"{{"upto": {place}}}"#)).1["received_upto"], 5);
}

#[test]
fn three_restored_nodes_give_other_inbox_ids_but_one_that_was_moved_does_not() {
    let mut site = Site::new(3);
    let web = Web::free(&site);
    let restart_all_after = |site: &mut Site, script: &str| {
        site.stop();
        shell(&site.path(""), script);
        site.cluster.start_node_with(1, &["--http", &web.0.to_string()]).unwrap();
        site.start(&[2, 3]);
        site.cluster.authorize(web.0).unwrap();
    };
    site.cluster.token().unwrap();
    restart_all_after(&mut site, "tar --create --sparse --file backup.tar node1 node2 node3");
    site.send("lost", &["gallery"], &[5000; 3]);
    let (inbox, place, proof) = web.last_of("gallery");

    site.cluster.stop(2).unwrap();
    shell(&site.path(""), "cp -a node2 moved; rm -r node2; mv moved node2");
    let original = site.path("node2/inventory/original");
    let before = fs::read(&original).unwrap();
    // The others must have a leader by now.
    site.cluster.client().inbox("gallery").unwrap();
    site.start(&[2]);
    wait_until(&mut site, "the copy is the original", || fs::read(&original).unwrap() != before);
    assert_eq!(web.last_of("gallery"), (inbox.clone(), place, proof));

    restart_all_after(&mut site, "rm -r node1 node2 node3; tar --extract --file backup.tar");
    site.waiting.clear();
    site.send("new", &["gallery"], &[5000; 5]);
    assert_eq!(web.ask(&format!("POST /v1/inboxes/gallery/ack?inbox={inbox}"), r#"{"upto": 3}"#).0, 409);
    site.receive("gallery");
}

#[test]
fn job_from_a_lost_past_finishes_no_other_image() {
    let mut site = Site::new(1);
    restart_after(&mut site, BACK_UP, &[]);
    let options = site.cluster.options(Routing::Any, PATIENCE);
    let open = || Worker::open(options.clone(), "detect").unwrap();
    site.send("lost", &["detect"], &[5000; 2]);
    let mut former = [open(), open().with_results_to("model", &["album".to_owned()]).unwrap()];
    let lost = former.each_mut().map(|worker| worker.take(PATIENCE).unwrap().unwrap());
    restart_after(&mut site, ROLL_BACK, &[]);
    site.send("new", &["detect"], &[5000; 2]);
    let mut later = [open(), open()];
    let new = later.each_mut().map(|worker| worker.take(PATIENCE).unwrap().unwrap());
    assert_eq!(lost.each_ref().map(|job| job.head.seq), new.each_ref().map(|job| job.head.seq));
    former[0].done(&lost[0]).unwrap();
    _ = former[1].finish(&lost[1], Outcome::result(b"a result".to_vec()));
    assert_eq!(site.cluster.client().inbox("detect").unwrap().images, 2);
    assert_eq!(site.cluster.client().inbox("album").unwrap().images, 0);
    later[0].done(&new[0]).unwrap();
    assert_eq!(site.cluster.client().inbox("detect").unwrap().images, 1);
}

fn spawn(site: &Site, log: &str, words: &str) -> Process {
    Process::start(&mut site.cluster.helio_command(words.split(' ')), &site.path(log)).unwrap()
}

fn wait_waiting(site: &mut Site, name: &str, images: u64) {
    let mut client = site.cluster.client();
    let look = |_: &Cluster| client.inbox(name);
    site.cluster.until("the images wait", look, |found| found.as_ref().is_ok_and(|it| it.images == images)).unwrap();
}

#[test]
fn watcher_sends_again_what_a_restored_cluster_has_lost_and_nothing_else() {
    let mut site = Site::new(1);
    let watch = "send in --watch --to gallery --journal journal";
    shell(&site.path(""), "mkdir in; echo kept >in/kept.png");
    let watcher = spawn(&site, "watcher.log", watch);
    wait_waiting(&mut site, "gallery", 1);
    restart_after(&mut site, BACK_UP, &[]);
    shell(&site.path(""), "echo lost >in/lost.png");
    wait_waiting(&mut site, "gallery", 2);
    let log = site.path("watcher.log");
    wait_until(&mut site, "it is in the journal", || fs::read_to_string(&log).unwrap().contains("lost.png"));
    restart_after(&mut site, ROLL_BACK, &[]);
    wait_waiting(&mut site, "gallery", 2);
    assert!(fs::read_to_string(&log).unwrap().contains("was restored"));
    watcher.kill().unwrap();

    // The journal has both files as sent, and would justify removing them.
    restart_after(&mut site, ROLL_BACK, &[]);
    let _watcher = spawn(&site, "remover.log", &format!("{watch} --remove"));
    let folder = site.path("in");
    wait_until(&mut site, "both are removed", || files(&folder).is_empty());
    site.helio(&["inbox", "gallery", "--out", "gallery"]).ok();
    let mut got: Vec<String> = files(&site.path("gallery")).iter().map(|file| text(file).to_owned()).collect();
    got.retain(|file| file.ends_with(".png"));
    assert!(got.len() == 2 && got.iter().any(|file| file.ends_with("lost.png")), "{got:?}");
}

#[test]
fn image_that_a_restore_has_lost_is_not_reported_as_received() {
    let mut site = Site::new(1);
    restart_after(&mut site, &format!("{BACK_UP}; echo lost >lost.png"), &[]);
    let mut sender = spawn(&site, "sender.log", "send lost.png --to gallery --wait received --timeout 120");
    wait_waiting(&mut site, "gallery", 1);
    let log = site.path("sender.log");
    wait_until(&mut site, "it is accepted", || fs::read_to_string(&log).unwrap().contains("lost.png"));
    restart_after(&mut site, ROLL_BACK, &[]);
    site.send("new", &["album"], &[5000; 8]);
    site.receive("album");
    assert!(!sender.wait(PATIENCE).unwrap().unwrap().success());
    assert!(fs::read_to_string(&log).unwrap().contains("restored from an older copy"));
}

#[test]
fn replay_does_not_continue_with_places_of_a_lost_past() {
    let mut site = Site::new(1);
    site.helio(&["register", "album", "--max-images", "1"]).ok();
    restart_after(&mut site, BACK_UP, &[]);
    site.send("lost", &["gallery"], &[5000; 3]);
    let replay = ["replay", "gallery", "--to", "album", "--timeout", "2"];
    site.helio(&replay).fails(9, "the same command continues");
    restart_after(&mut site, ROLL_BACK, &[]);
    site.send("new", &["gallery"], &[5000; 3]);
    site.helio(&replay).fails(3, "--restart begins anew");
    assert_eq!(site.cluster.client().inbox("album").unwrap().images, 0);
}

/// A single node with the further drive `drive`, which has images. Returns the flags for it.
fn with_drive(site: &mut Site) -> [String; 2] {
    let flags = ["--drive".to_owned(), text(&site.path("drive")).to_owned()];
    restart_after(site, "true", &[&flags[0], &flags[1]]);
    site.send("first", &["gallery"], &[300_000; 8]);
    flags
}

fn word_after<'a>(text: &'a str, flag: &str) -> &'a str {
    text.split_once(flag).unwrap().1.split([' ', ':', '\n']).nth(1).unwrap()
}

#[test]
fn outdated_drive_or_data_directory_is_refused_and_nothing_is_given_up_for_it() {
    let mut site = Site::new(1);
    let flags = with_drive(&mut site);
    let flags = [&*flags[0], &*flags[1]];
    shell(
        &site.path(""),
        "pid=$(cat node1/LOCK); kill -STOP $pid; cp -a drive old-drive; cp -a node1 old-node1; kill -CONT $pid",
    );
    site.send("later", &["gallery"], &[300_000; 12]);
    site.stop();
    let swap = |site: &Site, name: &str| {
        shell(&site.path(""), &format!("mv {name} other; mv old-{name} {name}; mv other old-{name}"));
    };
    swap(&site, "node1");
    refused_start(&site, 1, &flags, "has newer images");
    swap(&site, "node1");
    swap(&site, "drive");
    let refusal = refused_start(&site, 1, &flags, "is an outdated copy");

    let accept = ["--accept-outdated", word_after(&refusal, "--accept-outdated")];
    site.cluster.start_node_with(1, &[flags, accept].concat()).unwrap();
    wait_status(&mut site, |status| has_trouble(status, "files_absent") && has_trouble(status, "stranded"));
    assert_eq!(site.cluster.status(1).unwrap().damaged, 0);
    // Even the order to give up leaves the bytes on the real drive alone.
    site.helio(&["cluster", "give-up", "1", "--yes"]).ok();
    wait_status(&mut site, |status| has_trouble(status, "damaged") && !has_trouble(status, "stranded"));
    site.stop();
    swap(&site, "drive");
    site.cluster.start_node_with(1, &[flags, accept].concat()).unwrap();
    wait_status(&mut site, |status| status["health"]["state"] == "healthy");
    site.receive("gallery");
}

#[test]
fn absent_chunk_files_are_waited_for_and_used_when_they_are_back() {
    let mut site = Site::new(1);
    site.send("card", &["gallery"], &[5000; 3]);
    let away = "cd node1; for file in core-*/*.chk; do mkdir -p ../away/${file%/*}; mv $file ../away/$file; done";
    restart_after(&mut site, away, &[]);
    wait_status(&mut site, |status| has_trouble(status, "files_absent") && has_trouble(status, "stranded"));
    site.send("later", &["gallery"], &[5000; 3]);
    shell(&site.path("away"), "for file in core-*/*.chk; do test ! -e ../node1/$file && mv $file ../node1/$file; done");
    wait_status(&mut site, |status| status["health"]["state"] == "healthy");
    site.receive("gallery");
}

#[test]
fn forgetting_a_drive_gives_up_no_last_copy_and_the_drive_may_come_back() {
    let mut site = Site::new(1);
    let flags = with_drive(&mut site);
    site.stop();
    let refusal = refused_start(&site, 1, &[], "--forget-drive");
    let spare = site.path("spare");
    let forget = ["--drive", text(&spare), "--forget-drive", word_after(&refusal, "--forget-drive")];
    site.cluster.start_node_with(1, &forget).unwrap();
    wait_status(&mut site, |status| has_trouble(status, "stranded"));
    let asked = site.helio(&["cluster", "give-up", "1"]).fails(3, "nothing was given up");
    assert!(asked.stderr.contains("gives up the last copy of"), "{asked:?}");
    restart_after(&mut site, "true", &[&flags[0], &flags[1], forget[0], forget[1]]);
    wait_status(&mut site, |status| status["health"]["state"] == "healthy");
    site.receive("gallery");
}

#[test]
fn clone_stops_while_its_original_runs_and_moves_in_when_that_is_stopped() {
    let mut site = Site::new(3);
    site.send("card", &["gallery"], &[5000; 3]);
    site.cluster.stop(2).unwrap();
    shell(&site.path(""), "cp -a node2 clone");
    // No address that the clone remembers is right any more.
    site.cluster.stop_all().unwrap();
    (1..=3).for_each(|number| site.cluster.move_node(number, true).unwrap());
    site.start(&[1, 2, 3]);
    wait_status(&mut site, |status| status["health"]["state"] == "healthy");
    let [client, peer] = [(); 2].map(|()| Web::free(&site)).map(|free| free.0.to_string());
    let (data, own) = (site.path("clone"), format!("2={client},{peer}"));
    let others = [1, 3].map(|number| {
        let address = site.cluster.address(number);
        format!("{number}={},{}", address.client, address.peer)
    });
    let members = ["--member", &own, "--member", &others[0], "--member", &others[1]];
    let flags = [&["--data", text(&data), "--client", &client, "--peer", &peer], &members[..]].concat();
    refused_start(&site, 2, &flags, "so this is a clone");
    wait_status(&mut site, |status| status["health"]["state"] == "healthy");
    site.cluster.stop(2).unwrap();
    site.cluster.move_node(2, true).unwrap();
    site.start(&[2]);
    site.receive("gallery");
}

#[test]
fn directory_from_a_snapshot_rejoins_each_time_but_a_flag_that_is_left_over_does_nothing() {
    let mut site = Site::new(3);
    let rejoin = |site: &mut Site, incarnation: u32| {
        site.cluster.start_node_with(2, &["--rejoin"]).unwrap();
        wait_status(site, |status| status["health"]["state"] == "healthy" && status["nodes"][1]["up"] == true);
        assert_eq!(site.cluster.status(2).unwrap().incarnation.0, incarnation);
        site.cluster.stop(2).unwrap();
    };
    site.cluster.stop(2).unwrap();
    for incarnation in [2, 3] {
        shell(&site.path(""), "cp -a node2 snapshot");
        site.start(&[2]);
        site.send(&format!("before-{incarnation}"), &["gallery"], &[5000; 3]);
        site.cluster.stop(2).unwrap();
        shell(&site.path(""), "rm -r node2; mv snapshot node2");
        rejoin(&mut site, incarnation);
        rejoin(&mut site, incarnation);
    }
    site.receive("gallery");
}

#[test]
fn deleted_log_is_reported_and_its_vote_is_not_counted_on() {
    let mut site = Site::new(3);
    let web = Web::free(&site);
    site.cluster.stop(1).unwrap();
    site.cluster.start_node_with(1, &["--http", &web.0.to_string()]).unwrap();
    wait_status(&mut site, |status| status["health"]["can_stop"] == serde_json::json!([1, 2, 3]));
    assert_eq!(
        ["", "?node=2", "?node=9"].map(|node| web.ask(&format!("GET /v1/can-stop{node}"), "").0),
        [200, 200, 503]
    );
    shell(&site.path(""), "rm node3/log/*.seg");
    wait_status(&mut site, |status| has_trouble(status, "files_deleted"));
    assert_eq!(["", "?node=3"].map(|node| web.ask(&format!("GET /v1/can-stop{node}"), "").0), [503, 200]);
    assert_eq!(web.ask("GET /readyz", "").0, 200);
    site.cluster.stop(3).unwrap();
    site.cluster.start_node(3).unwrap();
    wait_status(&mut site, |status| status["health"]["state"] == "healthy");
}

#[test]
fn authority_that_expires_soon_is_a_trouble() {
    let status = Site::new(1).cluster.status(1).unwrap();
    for (days, is_trouble) in [(-1, true), (179, true), (180, false)] {
        let condition = proto::condition::Condition::default();
        let mut findings = client::health::Findings::new([(&status, &condition)]);
        findings.authority_days = Some(days);
        let troubles = client::health::Health::judge(&findings).troubles;
        assert_eq!(troubles.iter().any(|trouble| trouble.kind() == "authority_expires"), is_trouble, "{days}");
    }
}
