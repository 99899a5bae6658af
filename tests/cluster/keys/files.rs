//! Key files: renewed in any way, readable by everybody, or not valid now.

use std::fs::{self, File, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{PermissionsExt, symlink};
use std::path::Path;
use std::time::{Duration, SystemTime};

use cluster::{Cluster, Problem, problem};
use heliograph::{Credentials, DirectoryInbox, Image, PendingImage, Sender, report_of};
use proto::ids::ClusterId;

use crate::fixture::{Fixture, HELIO, TIMEOUT, dated_key, ensure, helio, text};

const WARNING: &str = "everybody on this machine can read the private key";
const UNUSABLE: &str = "the former key stays in use";

/// Runs the checks.
pub fn run(_: bool) -> Result<String, Problem> {
    let mut fixture = Fixture::make(&[])?;
    renewed_for_a_node(&mut fixture)?;
    renewed_for_a_receiver(&fixture)?;
    public(&mut fixture)?;
    not_valid_at_the_start(&mut fixture)?;
    new_authority_for_a_gateway(&mut fixture)?;
    Ok("renewed keys were loaded, and bad ones reported".to_owned())
}

/// Writes a private file with the same time as all others.
fn write(path: &Path, text: &str) -> io::Result<()> {
    let mut file = File::create(path)?;
    file.set_permissions(Permissions::from_mode(0o600))?;
    file.write_all(text.as_bytes())?;
    file.set_modified(SystemTime::UNIX_EPOCH + Duration::from_secs(1))
}

fn wait_logged(cluster: &mut Cluster, number: u64, expected: &str, count: usize) -> Result<(), Problem> {
    cluster.wait_for(expected, TIMEOUT, |cluster| {
        let found = fs::read_to_string(cluster.log_path(number)).map_err(problem("log"))?.matches(expected).count();
        ensure(found == count, || format!("logged {found} times, not {count}"))
    })
}

fn renewed_for_a_node(fixture: &mut Fixture) -> Result<(), Problem> {
    let path = fixture.file("node-1.pem");
    let beside = fixture.file("beside");
    let authority = fixture.file("authority.pem");
    let moved = |new: &str| write(&beside, new).and_then(|()| fs::rename(&beside, &path));
    let linked = |new: &str, target: &Path| {
        write(target, new).and_then(|()| symlink(target, &beside)).and_then(|()| fs::rename(&beside, &path))
    };
    let first = fixture.file("first");
    let second = fixture.file("second");
    let mut refused = 0;
    for way in ["mv, older", "mv, same time", "cp -p", "link", "another link", "in two steps", "after an expired one"] {
        let new = dated_key(&authority, "node-1.heliograph", 4)?;
        let before = match way {
            "in two steps" => Some(new[..new.len() / 2].to_owned()),
            "after an expired one" => Some(dated_key(&authority, "node-1.heliograph", -1)?),
            _ => None,
        };
        if let Some(before) = before {
            // Moved, so that the node does not also see an empty file.
            moved(&before).map_err(problem(way))?;
            refused += 1;
            wait_logged(&mut fixture.cluster, 1, UNUSABLE, refused)?;
            fixture.cluster.status(1)?;
        }
        let placed = match way {
            "cp -p" | "in two steps" => write(&path, &new),
            "link" => linked(&new, &first),
            "another link" => linked(&new, &second),
            _ => moved(&new),
        };
        placed.map_err(problem(way))?;
        let expected = Credentials::parse(&new).map_err(problem("parse"))?.certificate().map(|own| own.to_vec());
        let options = fixture.cluster.options_of(1, TIMEOUT);
        fixture.cluster.wait_for(way, TIMEOUT, |_| {
            let look = report_of(&options.nodes[0], options.key.as_ref(), ClusterId::UNKNOWN, TIMEOUT);
            ensure(look.map_err(problem("look"))?.certificate == expected, || "the former key is in use".to_owned())
        })?;
        refused = fs::read_to_string(fixture.cluster.log_path(1)).map_err(problem("log"))?.matches(UNUSABLE).count();
    }
    Ok(())
}

/// A receiver that stays connected gets a new token and a new key for sealed images, and its former token is revoked.
fn renewed_for_a_receiver(fixture: &Fixture) -> Result<(), Problem> {
    let seal_key = fixture.file("gallery.seal-key");
    let register = || fixture.helio(&["register", "gallery", "--seal", "--replace-key", "--seal-key", text(&seal_key)]);
    let mut options = fixture.client("gallery", &[])?;
    options.seals.own = Some(seal_key.clone());
    register()?;
    let mut inbox = DirectoryInbox::open(options, "gallery", &fixture.file("inbox")).map_err(problem("open"))?;
    let former = fixture.administrator()?.grants().map_err(problem("list"))?;
    fixture.client("gallery", &[])?;
    fixture.helio(&["keys", "revoke", &former[0].key.to_string()])?;
    fs::remove_file(&seal_key).map_err(problem("remove"))?;
    register()?;
    let sender = Sender::connect(fixture.options(&fixture.file("admin.pem")), "camera").map_err(problem("connect"))?;
    let sent = sender.start(Image::from_bytes(vec![7; 3000], "a.png").to(["gallery"]));
    sent.and_then(PendingImage::wait).map_err(problem("send"))?;
    let stored = inbox.receive(TIMEOUT).map_err(problem("a receiver with renewed keys"))?;
    let bytes = stored.map(|stored| fs::read(stored.path)).transpose().map_err(problem("read"))?;
    ensure(bytes == Some(vec![7; 3000]), || "the image did not arrive".to_owned())
}

/// Each kind of secret: no warning while only its group may read it, and one when everybody may. Those that allow
/// everything are refused then.
fn public(fixture: &mut Fixture) -> Result<(), Problem> {
    let folder = fixture.file("");
    let seal_key = fixture.file("gallery.seal-key");
    let inbox = fixture.file("inbox");
    let cases: [(&str, &str, &[&str]); 5] = [
        ("admin.pem", "admin.pem", &["status"]),
        ("gallery.pem", "gallery.pem", &["list"]),
        ("authority.pem", "admin.pem", &["keys", "node", "9", "--dir", text(&folder)]),
        ("gallery.seal-key", "admin.pem", &["register", "gallery", "--seal", "--seal-key", text(&seal_key)]),
        ("gallery.seal-key", "admin.pem", &["inbox", "gallery", "--out", text(&inbox), "--seal-key", text(&seal_key)]),
    ];
    let chmod = |path: &Path, mode| fs::set_permissions(path, Permissions::from_mode(mode)).map_err(problem("chmod"));
    for (file, key, arguments) in cases {
        for (mode, expected) in [(0o644, 1), (0o640, 0)] {
            chmod(&fixture.file(file), mode)?;
            let mut command = fixture.cluster.client_command(HELIO);
            let ran = cluster::run(command.args(arguments).env("HELIO_KEY", fixture.file(key)));
            if mode == 0o644 && matches!(file, "admin.pem" | "authority.pem") {
                ensure(ran.code != 0 && ran.stderr.contains("chmod o-rwx"), || format!("{file} was used: {ran:?}"))?;
                continue;
            }
            let said = ran.ok().stderr;
            let is_right = said.matches(WARNING).count() == expected;
            ensure(is_right, || format!("{arguments:?} with {file} of mode {mode:o}: {said}"))?;
        }
    }
    wait_logged(&mut fixture.cluster, 2, WARNING, 0)?;
    chmod(&fixture.file("node-2.pem"), 0o604)?;
    wait_logged(&mut fixture.cluster, 2, WARNING, 1)
}

fn not_valid_at_the_start(fixture: &mut Fixture) -> Result<(), Problem> {
    let path = fixture.file("node-3.pem");
    let authority = fixture.file("authority.pem");
    let valid = fs::read_to_string(&path).map_err(problem("read"))?;
    let foreign_keys = crate::fixture::folder()?;
    helio(&["keys", "init", "--nodes", "3", "--dir", text(foreign_keys.path())])?;
    let foreign = fs::read_to_string(foreign_keys.path().join("node-3.pem")).map_err(problem("read"))?;
    let trust = |text: &str| text.rfind("-----BEGIN").unwrap_or_default();
    let cases = [
        (dated_key(&authority, "node-3.heliograph", -1)?, "has expired", "helio keys renew"),
        (dated_key(&authority, "node-3.heliograph", 9)?, "not valid yet", "correct the clock"),
        (format!("{}{}", &foreign[..trust(&foreign)], &valid[trust(&valid)..]), "no authority", "copy the whole file"),
    ];
    fixture.cluster.kill(3)?;
    for (key, cause, remedy) in cases {
        write(&path, &key).map_err(problem("write"))?;
        fixture.cluster.start_node(3)?;
        let status = fixture.cluster.process(3).wait(TIMEOUT).map_err(problem("wait"))?;
        let said = fixture.cluster.log_tail(3, 1);
        let is_right =
            status.and_then(|status| status.code()) == Some(5) && said.contains(cause) && said.contains(remedy);
        ensure(is_right, || format!("a key that {cause}: {status:?}, {said}"))?;
        fixture.cluster.take_ended(3)?;
    }
    write(&path, &valid).map_err(problem("write"))?;
    fixture.cluster.start_node(3)
}

/// A gateway that knows a token from before connects to nodes whose keys a new authority has signed.
fn new_authority_for_a_gateway(fixture: &mut Fixture) -> Result<(), Problem> {
    let gateway = fixture.gateway(fixture.options(&fixture.file("node-1.pem")))?;
    let bearer = fixture.bearer("gallery")?;
    let ask = |line: &str, expected: u16| {
        let answer = cluster::http::ask(gateway.address(), line, &[("Authorization", &bearer)], b"picture")?;
        ensure(answer.status == expected, || format!("{line}: {}", String::from_utf8_lossy(&answer.body)))
    };
    fixture.administrator()?.register("plain").map_err(problem("register"))?;
    let both = || ask("PUT /v1/inboxes/gallery", 200).and_then(|()| ask("POST /v1/images?from=gallery&to=plain", 201));
    both()?;
    fixture.cluster.kill_together(&[1, 2, 3])?;
    for step in ["add", "use", "drop"] {
        helio(&["keys", "renew", "--dir", text(&fixture.file("")), "--authority", step])?;
    }
    fixture.cluster.start_all()?;
    fixture.cluster.wait_ready(TIMEOUT)?;
    both()
}
