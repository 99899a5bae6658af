//! No command loses a key or another file, whatever is in its folder, and whatever runs beside it.

// No command overwrites the key of another holder. `keys client` keeps it as `FILE.~1~`, while `keys node` and `keys
// renew` leave it, ask the user to move it away, and exit with 10. To replace a damaged key, empty its file first.

use std::collections::BTreeMap;
use std::fs::{self, Permissions};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::PathBuf;
use std::thread;

use cluster::{Cluster, Setup};
use heliograph::Credentials;
use tempfile::TempDir;

use crate::setup::{HELIO, Ran, run, shaped};

/// An administrator's home, with the keys of two clusters in `own` and `other`.
struct Home {
    cluster: Option<Cluster>,
    folder: TempDir,
}

impl Home {
    fn new() -> Home {
        let home = Home { cluster: None, folder: tempfile::tempdir().unwrap() };
        for folder in ["own", "other"] {
            home.helio(&format!("keys init --dir {folder}")).ok();
            let authority = home.read(&format!("{folder}/admin.pem"));
            let authority = &authority[authority.rfind("-----BEGIN").unwrap()..];
            home.write(
                &format!("{folder}/camera.pem"),
                &format!("Name: camera\nToken: {}\n{authority}", "7".repeat(64)),
            );
        }
        home
    }

    fn with_cluster() -> Home {
        let home = Home::new();
        let setup = Setup { nodes: 1, keys: Some(home.path("own")), ..shaped() };
        Home { cluster: Some(Cluster::start(setup).unwrap()), ..home }
    }

    fn helio(&self, line: &str) -> Ran {
        self.helio_after("", line)
    }

    /// As on a full disk: files can be made, but take no bytes.
    fn helio_without_space(&self, line: &str) -> Ran {
        self.helio_after("trap '' XFSZ; ulimit -f 0;", line)
    }

    fn helio_after(&self, commands: &str, line: &str) -> Ran {
        let mut command = cluster::command("sh");
        command.args(["-c", &format!("{commands} exec \"$0\" {line}"), HELIO]).current_dir(self.path(""));
        command.env("HELIO_NODES", self.cluster.as_ref().map_or("", |cluster| &cluster.address(1).client));
        command.env("HELIO_KEY", "own/admin.pem").env("XDG_CONFIG_HOME", self.path("config"));
        run(command)
    }

    /// Runs it six times, with a number in place of `#`.
    fn at_once(&self, line: &str) -> [Ran; 6] {
        let helio = |number: usize| self.helio(&line.replace('#', &number.to_string()));
        thread::scope(|scope| {
            std::array::from_fn(|number| scope.spawn(move || helio(number))).map(|run| run.join().unwrap())
        })
    }

    fn path(&self, name: &str) -> PathBuf {
        self.folder.path().join(name)
    }

    fn read(&self, name: &str) -> String {
        fs::read_to_string(self.path(name)).unwrap()
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.path(name), text).unwrap();
    }

    fn key(&self, name: &str) -> Credentials {
        Credentials::load(&self.path(name)).unwrap()
    }

    fn files(&self) -> BTreeMap<PathBuf, Option<String>> {
        let paths = fs::read_dir(self.path("own")).unwrap().map(|entry| entry.unwrap().path());
        paths.map(|path| (path.clone(), fs::read_to_string(path).ok())).collect()
    }

    /// The command fails, and changes nothing in `own`.
    fn refuses(&self, line: &str, code: i32, part: &str) {
        let before = self.files();
        self.helio(line).fails(code, part);
        assert_eq!(self.files(), before, "{line}");
    }
}

/// `keys init` writes only into a directory that has no authority, administrator's key or node's key.
#[test]
fn init_keeps_the_keys_of_an_authority_that_was_moved_away() {
    let home = Home::new();
    for file in ["own/authority.pem", "own/admin.pem", "own/node-1.pem"] {
        home.refuses("keys init --dir own", 10, "has keys already");
        fs::remove_file(home.path(file)).unwrap();
    }
    let secret = home.read("own/s3.secret");
    home.helio("keys init --dir own").ok();
    assert_eq!(home.read("own/s3.secret"), secret);
}

/// `helio keys` changes a directory only while it holds that directory's lock.
#[test]
fn commands_at_once_leave_keys_that_fit_each_other() {
    let home = Home::new();
    assert_eq!(home.at_once("keys init --dir new").iter().filter(|ran| ran.code == 0).count(), 1);
    for ran in home.at_once("keys renew --dir new --authority add") {
        ran.ok();
    }
    assert_eq!(home.read("new/authority.pem").matches("BEGIN PRIVATE").count(), 7);
    assert_eq!(home.key("new/admin.pem").authorities().len(), 7);
    assert_eq!(home.key("new/admin.pem").authorities(), home.key("new/node-1.pem").authorities());
}

/// `keys renew`, `keys node` and `keys gateway` replace a file only if it has the same holder's key for this cluster.
#[test]
fn renewing_changes_only_keys_of_this_cluster() {
    let home = Home::new();
    let website = rcgen::generate_simple_self_signed(["pictures.example".to_owned()]).unwrap();
    home.helio("keys gateway far --dir other").ok();
    let others = [
        ("own/privkey.pem", website.signing_key.serialize_pem()),
        ("own/fullchain.pem", website.cert.pem()),
        ("own/authority-copy.pem", home.read("own/authority.pem")),
        ("own/stolen.pem", home.read("own/node-1.pem")),
        ("own/link.pem", home.read("other/camera.pem")),
        ("own/gateway-far.pem", home.read("other/gateway-far.pem")),
    ];
    for (file, text) in others.iter() {
        home.write(file, text);
    }
    // A client with the name of a node, whose file also trusts a proxy.
    home.write("own/node-7.pem", &format!("{}For the proxy:\n{}", home.read("own/camera.pem"), website.cert.pem()));
    let said = home.helio("keys renew --dir own --authority add").ok().stderr;
    for (file, text) in others {
        assert_eq!(home.read(file), text, "{file}");
        assert!(said.contains(&format!("{file}: left as it is")), "{said}");
    }
    assert_eq!(home.key("own/node-7.pem").token(), [0x77; 32]);
    assert_eq!(home.key("own/node-7.pem").authorities().len(), 3);
    assert!(home.read("own/node-7.pem").contains("For the proxy"));
    home.refuses("keys node 7 --dir own", 10, "would be lost");
    home.refuses("keys gateway far --dir own", 10, "would be lost");
}

/// An authority signs new keys only if its file is whole, and the former keys trust it.
#[test]
fn wrong_or_half_copied_authority_replaces_no_key() {
    let home = Home::new();
    home.helio("keys renew --dir own --authority add").ok();
    let whole = home.read("own/authority.pem");
    let cases = [
        (&*home.read("other/authority.pem"), "same cluster"),
        (&whole[..whole.rfind("-----BEGIN").unwrap()], "copy the whole file"),
        (&whole[..whole.len() - 60], "copy the whole file"),
    ];
    for (text, remedy) in cases {
        home.write("own/authority.pem", text);
        for line in ["renew", "renew --authority add", "node 1"] {
            home.refuses(&format!("keys {line} --dir own"), 10, remedy);
        }
    }
}

/// `--authority drop` deletes an authority only if a newer one signs, and all keys in the directory are renewed.
#[test]
fn skipped_repeated_or_interrupted_step_never_drops_the_new_authority() {
    let home = Home::new();
    let step = |name: &str| format!("keys renew --dir own --authority {name}");
    home.helio(&step("add")).ok();
    let new = home.key("own/admin.pem").authorities()[1..].to_vec();
    home.refuses(&step("drop"), 2, "--authority use first");
    home.helio(&step("use")).ok();
    home.helio(&step("use")).ok();
    symlink("nowhere", home.path("own/node-0.pem")).unwrap();
    home.helio(&step("drop")).fails(10, "leads nowhere");
    fs::remove_file(home.path("own/node-0.pem")).unwrap();
    home.helio(&step("drop")).ok();
    for file in ["own/admin.pem", "own/node-1.pem", "own/camera.pem"] {
        assert_eq!(home.key(file).authorities(), new, "{file}");
        assert_eq!(home.key(file).certificate_problem(), None);
    }
}

/// A key behind a symbolic link is reported as renewed only when the link's target has the new key.
#[test]
fn linked_key_is_renewed_where_it_lies() {
    let home = Home::new();
    for file in ["authority.pem", "node-1.pem"] {
        fs::rename(home.path("own").join(file), home.path(file)).unwrap();
        symlink(home.path(file), home.path("own").join(file)).unwrap();
    }
    fs::set_permissions(home.path("node-1.pem"), Permissions::from_mode(0o640)).unwrap();
    fs::set_permissions(home.path("own/admin.pem"), Permissions::from_mode(0o644)).unwrap();
    home.helio("keys renew --dir own --authority add").ok();
    assert!(home.path("own/authority.pem").is_symlink());
    assert_eq!(home.read("authority.pem").matches("BEGIN PRIVATE").count(), 2);
    assert_eq!(home.key("node-1.pem").authorities().len(), 2);
    let mode = |file| fs::metadata(home.path(file)).unwrap().permissions().mode() & 0o777;
    assert_eq!(["authority.pem", "node-1.pem", "own/admin.pem"].map(mode), [0o600, 0o640, 0o600]);
}

/// A key replaces its predecessor, or is registered, only when its file is whole and synced.
#[test]
fn full_disk_leaves_no_part_of_a_key_and_registers_none() {
    let home = Home::with_cluster();
    let before = home.files();
    for line in ["keys renew --dir own", "keys client camera --out own/camera.pem"] {
        home.helio_without_space(line).fails(10, "too large");
        assert_eq!(home.files(), before, "{line}");
    }
    assert_eq!(home.helio("keys list --json").ok().stdout, "");
}

/// `keys client` replaces a key or S3 credentials only for the same client and cluster, or it keeps a copy.
#[test]
fn client_key_replaces_only_its_predecessor() {
    let home = Home::with_cluster();
    home.write("own/cat.png", "a picture");
    for file in ["admin.pem", "authority.pem", "s3.secret", "cat.png"] {
        home.refuses(&format!("keys client camera --out own/{file}"), 10, "would be lost");
    }
    let with_s3 = |more: &str| format!("keys client --s3 --s3-secret own/s3.secret {more}");
    home.refuses(&with_s3("camera --out own/camera.s3"), 2, "would replace the key");
    assert_eq!(home.helio("keys list --json").ok().stdout, "");

    let foreign = home.read("other/camera.pem");
    home.write("camera.pem", &foreign);
    home.write("camera.s3", "credentials for the other cluster");
    assert!(home.helio(&with_s3("camera")).ok().stderr.contains("kept as camera.pem.~1~"));
    home.helio(&with_s3("camera")).ok();
    let second = ["camera.pem", "camera.s3"].map(|file| home.read(file));
    home.helio(&with_s3("scanner --out camera.pem")).ok();
    assert_eq!(home.read("camera.pem.~1~"), foreign);
    assert_eq!(home.read("camera.s3.~1~"), "credentials for the other cluster");
    assert_eq!(["camera.pem.~2~", "camera.s3.~2~"].map(|file| home.read(file)), second);
    assert_eq!(home.key("camera.pem").name(), Some("scanner"));
}

#[test]
fn s3_secret_is_made_once_and_never_in_place_of_a_link() {
    let home = Home::with_cluster();
    let runs = home.at_once("keys client camera-# --s3 --s3-secret new.secret").map(Ran::ok);
    assert_eq!(runs.iter().filter(|ran| ran.stdout.contains("a new secret")).count(), 1);
    symlink("drive/s3.secret", home.path("own/linked")).unwrap();
    home.refuses("keys client camera --s3 --s3-secret own/linked", 10, "--s3-secret");
}

#[test]
fn key_of_another_cluster_is_not_reported_as_revoked() {
    let home = Home::with_cluster();
    for file in ["other/camera.pem", "other/node-1.pem", "other/node-1.pem"] {
        assert_eq!(home.helio(&format!("keys revoke --file {file}")).fails(3, "another cluster").stdout, "");
    }
}

/// `register --seal` registers a recipient key only after reading it from its file, which has replaced no other.
#[test]
fn recipient_key_is_stored_whole_and_once_before_it_is_registered() {
    let home = Home::with_cluster();
    let register = |file: &str| format!("register vault --seal --seal-key own/{file}");
    symlink("drive/vault.key", home.path("own/linked")).unwrap();
    for file in ["admin.pem", "linked"] {
        home.refuses(&register(file), 10, file);
    }
    home.helio_without_space(&register("vault.key")).fails(10, "too large");
    assert_eq!(home.helio("list --json").ok().stdout, "");
    for ran in home.at_once(&register("vault.key")) {
        assert!(ran.ok().stdout.contains(&seal::Keys::parse(&home.read("own/vault.key")).unwrap().public()));
    }
}

/// `doctor` and `demo` delete only files that this run made. `manual` replaces only files with the name of a manual
/// page.
#[test]
fn doctor_demo_and_manual_leave_the_files_in_their_folder_alone() {
    let home = Home::new();
    let before = home.files();
    home.helio("doctor --data own");
    home.helio("demo --dir own --images-count 6").ok();
    assert_eq!(home.files(), before);
    home.helio("manual --out own").ok();
    let mut after = home.files();
    after.retain(|path, _| path.extension().unwrap() != "1");
    assert_eq!(after, before);
}

#[test]
fn key_of_another_cluster_is_not_taken_for_silent_nodes() {
    let home = Home::with_cluster();
    for command in ["status", "register gallery --timeout 2"] {
        let ran = home.helio(&format!("{command} --key other/admin.pem")).fails(4, "of different clusters");
        assert!(!ran.stderr.contains("running"), "{ran:?}");
    }
}

#[test]
fn tilde_in_the_path_of_a_key_is_explained() {
    Home::new().helio("status --nodes 127.0.0.1:1 --key '~/admin.pem'").fails(2, "~ is not expanded");
}

#[test]
fn new_key_points_out_names_that_are_not_registered() {
    let home = Home::with_cluster();
    home.helio("register detect").ok();
    home.helio("route add line --to detect").ok();
    let ran = home.helio("keys client cam --send-to detcet --send-to detect --send-to line --send-to 'x*'").ok();
    let notes: Vec<&str> = ran.stderr.lines().filter(|line| line.contains("not registered")).collect();
    assert!(notes.len() == 1 && notes[0].starts_with("detcet "), "{ran:?}");
}

#[test]
fn key_of_a_client_is_of_the_wrong_kind_for_a_node() {
    let credentials = Credentials::parse(&Home::new().read("own/camera.pem")).unwrap();
    assert!(credentials.server_config().unwrap_err().to_string().contains("of the wrong kind"));
}
