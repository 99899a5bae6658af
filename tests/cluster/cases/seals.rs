//! Sealed images: only their receiver sees the image and its name.

// Keys are classic X25519, because the `age` of Debian 12 cannot read post-quantum ones, and each of those would add
// 1.6 KB to an image. The console's WebAssembly is kept in the repository, so that building a node needs no further
// tools.

use std::fs;
use std::path::{Path, PathBuf};

use cluster::files::files;
use cluster::{Cluster, Problem};
use heliograph::{Image, Routing};
use memchr::memmem;

use crate::setup::{HELIO, Ran, TIMEOUT, cluster, clusters, helio, helio_words, link_words, run};

/// In the image and in its name.
const MARKER: &str = "meadow-at-dawn";

/// A machine with a home of its own, and nothing in it yet.
struct Machine {
    home: PathBuf,
    nodes: String,
}

impl Machine {
    fn new(cluster: &Cluster, name: &str) -> Machine {
        let home = cluster.folder().join(name);
        fs::create_dir(&home).unwrap();
        Machine { home, nodes: cluster.client_addresses().join(",") }
    }

    fn helio(&self, arguments: &[&str]) -> Ran {
        let mut command = cluster::command_at(HELIO, &self.nodes);
        command.args(arguments).current_dir(&self.home).env("HOME", &self.home);
        command.env_remove("XDG_CONFIG_HOME").env_remove("XDG_STATE_HOME");
        run(command)
    }

    /// Registers the receiver, and returns its public key.
    fn seal(&self, name: &str) -> String {
        let said = self.helio(&["register", name, "--seal"]).ok().stdout;
        said.trim().rsplit(' ').next().unwrap().to_owned()
    }

    fn write(&self, name: &str, bytes: &[u8]) {
        fs::write(self.home.join(name), bytes).unwrap();
    }

    fn received(&self, name: &str) -> Vec<u8> {
        fs::read(self.home.join("in").join(name)).unwrap()
    }
}

fn picture(length: usize) -> Vec<u8> {
    (0..length / MARKER.len()).flat_map(|_| MARKER.bytes()).collect()
}

/// Whether a file of any node has these bytes.
fn is_stored(cluster: &Cluster, wanted: &str) -> bool {
    let drives = cluster.numbers().into_iter().flat_map(|number| cluster.drive_paths(number));
    let mut paths = drives.flat_map(|drive| files(&drive));
    paths.any(|path| memmem::find(&fs::read(path).unwrap_or_default(), wanted.as_bytes()).is_some())
}

#[test]
fn no_node_stores_an_image_or_its_name_that_was_sealed() {
    let cluster = cluster();
    let camera = Machine::new(&cluster, "camera");
    let gallery = Machine::new(&cluster, "gallery");
    gallery.seal("gallery");
    gallery.seal("archive");
    let small = picture(1000);
    let large = picture(3_000_000);
    camera.write(&format!("{MARKER}.png"), &small);
    camera.write(&format!("{MARKER}-large.png"), &large);
    let files = [format!("{MARKER}.png"), format!("{MARKER}-large.png")];
    camera.helio(&["send", &files[0], &files[1], "--to", "gallery,archive"]).ok();
    assert!(!is_stored(&cluster, MARKER));
    for name in ["gallery", "archive"] {
        gallery.helio(&["inbox", name, "--out", &format!("in/{name}")]).ok();
        assert_eq!(gallery.received(&format!("{name}/000000000001-{MARKER}.png")), small);
        assert_eq!(gallery.received(&format!("{name}/000000000002-{MARKER}-large.png")), large);
    }
    // Received again with the same record: nothing comes twice.
    gallery.helio(&["inbox", "gallery", "--out", "in/gallery"]).ok();
    assert_eq!(fs::read_dir(gallery.home.join("in/gallery")).unwrap().count(), 3);
    // The search would find it.
    gallery.helio(&["register", "open"]).ok();
    camera.helio(&["send", &files[0], "--to", "open"]).ok();
    assert!(is_stored(&cluster, MARKER));
}

#[test]
fn wrong_lost_and_changed_keys_are_errors_that_say_what_to_do() {
    let cluster = cluster();
    let [camera, gallery, other] = ["camera", "gallery", "other"].map(|name| Machine::new(&cluster, name));
    let first = gallery.seal("gallery");
    assert_eq!(gallery.seal("gallery"), first, "the key stays");
    camera.write("a.png", b"picture");
    camera.helio(&["send", "a.png", "--to", "gallery"]).ok();

    // Without the key nothing is taken.
    let receive = ["inbox", "gallery", "--out", "in"];
    other.helio(&receive).fails(18, "gallery.seal-key");
    assert!(!other.home.join("in/000000000001-a.png").exists());
    other.helio(&["register", "other", "--seal"]).ok();
    let foreign = [&receive[..], &["--seal-key", ".config/heliograph/other.seal-key"]].concat();
    other.helio(&foreign).fails(18, "sealed for another key");
    let kept = [&foreign[..], &["--keep-sealed"]].concat();
    other.helio(&kept).ok();
    let sealed = other.received("000000000001-sealed.tar.age");
    assert!(sealed.starts_with(b"age-encryption.org/v1"));

    // The key is lost, and the receiver makes another one.
    fs::remove_file(gallery.home.join(".config/heliograph/gallery.seal-key")).unwrap();
    for more in [&[][..], &["--seal-key", ".config/heliograph/other.seal-key", "--max-images", "1"]] {
        other.helio(&[&["register", "gallery", "--seal"], more].concat()).fails(3, "--replace-key");
    }
    assert!(!other.home.join(".config/heliograph/gallery.seal-key").exists());
    gallery.helio(&["register", "gallery", "--seal"]).fails(3, &format!("is sealed for {first}"));
    gallery.helio(&["register", "gallery", "--seal", "--replace-key"]).ok();
    let second = gallery.seal("gallery");
    let send = ["send", "a.png", "--to", "gallery"];
    camera.helio(&send).fails(3, &format!("was {first} and is {second} now"));
    camera.helio(&[&send[..], &["--receiver-key", &first]].concat()).fails(3, "not the one that you named");
    camera.helio(&[&send[..], &["--receiver-key", &second]].concat()).ok();
    camera.helio(&send).ok();
    gallery.helio(&receive).ok();
    assert_eq!(gallery.received("000000000002-a.png"), b"picture");

    // Some of the receivers could not open it.
    gallery.helio(&["register", "open"]).ok();
    camera.helio(&["send", "a.png", "--to", "open,gallery"]).fails(3, "register open with --seal");
}

#[test]
fn cluster_that_claims_another_id_gets_no_image_that_should_be_sealed() {
    let [honest, lying] = clusters();
    let mut camera = Machine::new(&honest, "camera");
    let thief = Machine::new(&lying, "thief");
    Machine::new(&honest, "gallery").seal("gallery");
    camera.write("a.png", &picture(1000));
    let send = ["send", "a.png", "--to", "gallery"];
    camera.helio(&send).ok();

    camera.nodes.clone_from(&thief.nodes);
    thief.helio(&["register", "gallery"]).ok();
    camera.helio(&send).fails(3, "known-receivers");
    let key = thief.seal("gallery");
    camera.helio(&send).fails(3, &format!("is {key} now"));
    assert!(!is_stored(&lying, MARKER));
}

#[test]
fn repeated_send_of_a_sealed_image_has_the_same_bytes_and_arrives_once() {
    let cluster = cluster();
    let camera = Machine::new(&cluster, "camera");
    let gallery = Machine::new(&cluster, "gallery");
    gallery.seal("gallery");
    camera.write("a.png", &picture(2_000_000));
    let send = ["send", "a.png", "--to", "gallery", "--idempotency-key", "first", "--json"];
    let checksum = |ran: Ran| {
        let line: serde_json::Value = serde_json::from_str(&ran.stdout).unwrap();
        line["checksum"].as_str().unwrap().to_owned()
    };
    let once = checksum(camera.helio(&send).ok());
    assert_eq!(checksum(camera.helio(&send).ok()), once);
    assert_eq!(count(&camera.home.join(".local/state/heliograph/sealed")), 1, "only the note is kept");
    camera.write("a.png", b"another picture");
    camera.helio(&send).fails(3, "use a new image id or key");
    gallery.helio(&["inbox", "gallery", "--out", "in"]).ok();
    assert_eq!(count(&gallery.home.join("in")), 2, "one picture, and the record");
    assert!(helio(&camera.nodes, &["list", "gallery"]).ok().stdout.contains("0 images waiting"));
}

#[test]
fn program_that_is_sending_seals_as_soon_as_its_receiver_has_a_key() {
    let cluster = cluster();
    let gallery = Machine::new(&cluster, "gallery");
    gallery.helio(&["register", "gallery"]).ok();
    let sender = cluster.camera(Routing::Home);
    for turn in 0..3 {
        sender.send(Image::from_bytes(vec![turn; 100], "a.png").to(["gallery"])).unwrap();
        gallery.seal("gallery");
    }
    let list = gallery.helio(&["peek", "gallery"]).ok().stdout;
    assert!(list.matches("a.png").count() == 1 && list.matches("sealed.tar.age").count() == 2, "{list}");
    gallery.helio(&["inbox", "gallery", "--out", "in"]).ok();
    assert_eq!(gallery.received("000000000003-a.png"), [2; 100]);
}

/// The image is sealed for the key that was registered in the sending cluster. Neither cluster can open it.
#[test]
fn image_for_another_cluster_is_sealed_for_the_key_that_its_receiver_has_there() {
    let [mut west, east] = clusters();
    let camera = Machine::new(&west, "camera");
    let gallery = Machine::new(&east, "gallery");
    gallery.seal("gallery");
    helio_words(&camera.nodes, &format!("link add east {}", link_words(&east))).ok();
    camera.helio(&["register", "gallery@east"]).ok();
    camera.write("a.png", &picture(1000));
    camera.helio(&["send", "a.png", "--to", "gallery@east"]).ok();
    let receive = |_: &mut Cluster| {
        gallery.helio(&["inbox", "gallery", "--out", "in"]).ok();
        let is_there = gallery.home.join("in/000000000001-a.png").exists();
        is_there.then_some(()).ok_or_else(|| Problem("nothing came".to_owned()))
    };
    west.wait_for("the image arrives", TIMEOUT, receive).unwrap();
    assert_eq!(gallery.received("000000000001-a.png"), picture(1000));
    assert!(!is_stored(&west, MARKER) && !is_stored(&east, MARKER));
}

#[test]
fn link_sets_plain_images_for_a_sealed_receiver_aside_and_learns_its_key() {
    assert_eq!(proto::seals::MAGIC, seal::MAGIC);
    let [mut west, mut east] = clusters();
    let camera = Machine::new(&west, "camera");
    let gallery = Machine::new(&east, "gallery");
    gallery.helio(&["register", "gallery", "open"]).ok();
    helio_words(&camera.nodes, &format!("link add east {}", link_words(&east))).ok();
    camera.helio(&["register", "gallery@east", "open@east"]).ok();
    let key = gallery.seal("gallery");
    camera.write("a.png", &picture(1000));
    camera.write("b.png", &picture(3_000_000));
    camera.write("c.png", b"for everybody");
    let send = |words: &str| camera.helio(&Vec::from_iter(words.split(' ').chain(["--from", "camera"])));

    // All wait in one outbox.
    for node in east.numbers() {
        east.kill(node).unwrap();
    }
    send("send a.png b.png --to gallery@east").ok();
    send("send c.png --to open@east").ok();
    east.start_all().unwrap();
    send("send c.png --to open@east --wait received --timeout 120").ok();
    assert_eq!(east.client().inbox("open").unwrap().images, 2);
    assert!(east.client().inbox("gallery").unwrap().images == 0 && !is_stored(&east, MARKER));
    let said = camera.helio(&["link", "list"]).ok().stdout;
    assert!(said.contains("2 images") && said.contains("set-aside.east.gallery"), "{said}");
    assert_eq!(west.client().inbox("gallery@east").unwrap().seal, key);

    camera.helio(&["inbox", "set-aside.east.gallery", "--out", "in"]).ok();
    assert_eq!(camera.received("000000000002-b.png"), picture(3_000_000));
    send("send in/000000000001-a.png --to gallery@east").ok();
    let has_come = |_: &mut Cluster| {
        let images = east.client().inbox("gallery").unwrap().images;
        (images == 1).then_some(()).ok_or_else(|| Problem("nothing came".to_owned()))
    };
    west.wait_for("the sealed image arrives", TIMEOUT, has_come).unwrap();
    gallery.helio(&["inbox", "gallery", "--out", "in"]).ok();
    assert_eq!(gallery.received("000000000001-000000000001-a.png"), picture(1000));
    assert!(!is_stored(&east, MARKER));
}

#[test]
fn route_to_a_receiver_that_is_sealed_later_holds_up_no_other() {
    let [west, east] = clusters();
    let camera = Machine::new(&west, "camera");
    let gallery = Machine::new(&east, "gallery");
    gallery.helio(&["register", "gallery", "open"]).ok();
    helio_words(&camera.nodes, &format!("link add east {}", link_words(&east))).ok();
    camera.helio(&["register", "gallery@east", "open@east"]).ok();
    camera.helio(&["route", "add", "line", "--to", "gallery@east"]).ok();
    gallery.seal("gallery");
    camera.write("a.png", &picture(1000));
    camera.write("b.png", b"for everybody");
    camera.helio(&["send", "a.png", "--from", "camera", "--to", "line"]).ok();
    camera.helio(&["send", "b.png", "--from", "camera", "--to", "open@east", "--wait", "received"]).ok();
    assert_eq!(west.client().inbox("set-aside.east.gallery").unwrap().images, 1);
    assert!(!is_stored(&east, MARKER));
}

fn count(folder: &Path) -> usize {
    fs::read_dir(folder).unwrap().count()
}
