//! Input as people make it: files that were saved on Windows, and numbers with units.

use std::fs;
use std::path::Path;

use cluster::Cluster;
use cluster::nodes::READY_TIMEOUT;
use serde_json::Value;

use crate::setup::{HELIO, Ran, cluster_with, helio, run, shaped};

type Editor = fn(&str) -> Vec<u8>;

const NOTEPAD: Editor = |text| text.into();
const POWERSHELL: Editor = |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect();

/// Saves a file of ours again, with a byte order mark and CR LF.
fn save(editor: Editor, path: &Path) {
    let text = heliograph::files::text_file::read(path).unwrap();
    fs::write(path, editor(&format!("\u{feff}{}", text.replace('\n', "\r\n")))).unwrap();
}

/// Runs `helio` at home in `folder`, with the administrator's key from there.
fn at_home(folder: &Path, nodes: &str, line: &str) -> Ran {
    let mut command = cluster::command(HELIO);
    command.args(line.split(' ')).current_dir(folder).env("HELIO_NODES", nodes).env("HELIO_KEY", "admin.pem");
    command.env("HOME", folder).env_remove("XDG_CONFIG_HOME").env_remove("XDG_STATE_HOME");
    run(command)
}

/// One node whose configuration and keys were all saved with `editor`.
fn node_with_keys(editor: Editor, folder: &Path) -> Cluster {
    at_home(folder, "", "keys init --dir .").ok();
    save(editor, &folder.join("authority.pem"));
    at_home(folder, "", "keys renew --dir . --days 2w").ok();
    at_home(folder, "", "keys gateway localhost --dir .").ok();
    // Without the line for people, the byte order mark stands right before the certificate.
    let https = folder.join("gateway-localhost.pem");
    fs::write(&https, fs::read_to_string(&https).unwrap().split_once('\n').unwrap().1).unwrap();
    let mut setup = shaped();
    (setup.nodes, setup.keys) = (1, Some(folder.to_owned()));
    setup.settings = vec!["http = \"127.0.0.1:0\"".into(), format!("https_cert = {https:?}")];
    let mut cluster = Cluster::prepare(setup).unwrap();
    for path in [cluster.config_path(1), folder.join("node-1.pem"), folder.join("admin.pem"), https] {
        save(editor, &path);
    }
    cluster.start_all().unwrap();
    cluster.wait_ready(READY_TIMEOUT).unwrap();
    cluster
}

#[test]
fn keys_and_lists_that_were_saved_on_windows_mean_the_same() {
    let folders = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
    let sites = [(NOTEPAD, folders[0].path()), (POWERSHELL, folders[1].path())];
    let clusters = sites.map(|(editor, folder)| node_with_keys(editor, folder));
    for (at, (editor, folder)) in sites.into_iter().enumerate() {
        let helio = |line: &str| at_home(folder, &clusters[at].address(1).client, line);
        helio("keys client camera").ok();
        save(editor, &folder.join("camera.pem"));
        helio("keys renew --dir .").ok();
        save(editor, &folder.join("camera.pem"));

        let register = |file: &str| helio(&format!("register vault --seal --seal-key {file}")).ok().stdout;
        let first = register("first.key");
        save(editor, &folder.join("first.key"));
        assert_eq!(register("first.key"), first);
        fs::write(folder.join("a.jpg"), b"picture").unwrap();
        let send = "send a.jpg --to vault --key camera.pem";
        helio(send).ok();
        helio("inbox vault --out in --seal-key first.key").ok();
        assert_eq!(fs::read(folder.join("in/000000000001-a.jpg")).unwrap(), b"picture");

        save(editor, &folder.join(".config/heliograph/known-receivers"));
        let second = register("second.key --replace-key");
        let second = second.trim().rsplit(' ').next().unwrap();
        helio(send).fails(3, &format!("--receiver-key {second}"));
        // As from `$(cat key.txt)`. The confirmed key is appended to the list, which stays readable.
        helio(&format!("{send} --receiver-key \u{feff}{second}\r")).ok();
        helio(send).ok();

        let other = sites[1 - at].1;
        let address = &clusters[1 - at].address(1).client;
        at_home(other, address, "keys client west --link").ok();
        save(editor, &other.join("west.pem"));
        helio(&format!("link add east {address} --access {}", other.join("west.pem").display())).ok();
    }
}

#[test]
fn file_in_an_unknown_encoding_is_refused_with_its_line() {
    let folder = tempfile::tempdir().unwrap();
    fs::write(folder.path().join("latin"), b"node = 1\r\ndata = 'f\xfcr'\r\n").unwrap();
    fs::write(folder.path().join("unmarked"), POWERSHELL("node = 1\r\n")).unwrap();
    for command in ["node --config", "doctor --config", "keys list --key"] {
        let run = |file: &str| at_home(folder.path(), "127.0.0.1:1", &format!("{command} {file}"));
        run("latin").fails(2, "line 2 is in an unknown encoding");
        run("unmarked").fails(2, "UTF-16 with a byte order mark");
    }
}

#[test]
fn sizes_and_durations_reach_the_cluster_in_its_own_units() {
    let cluster = cluster_with(&["image_bytes_max = \"1.5M\""]);
    let set = |flags: &str| {
        let line = format!("cluster set --json --timeout 1m {flags}");
        helio(&cluster.address(1).client, &line.split_whitespace().collect::<Vec<_>>())
    };
    let shown = |flags: &str, name: &str| serde_json::from_str::<Value>(&set(flags).ok().stdout).unwrap()[name].clone();
    assert_eq!(shown("", "image_bytes_max"), 3 << 19);
    assert_eq!(shown("--image-bytes-max 1G", "image_bytes_max"), 1 << 30);
    assert_eq!(shown("--inbox-bytes-max 2TiB", "inbox_bytes_max"), 2_u64 << 40);
    assert_eq!(shown("--gone-seconds 1h30m", "gone_seconds"), 5400);
    assert_eq!(shown("--gone-seconds 90", "gone_seconds"), 90);
    for wrong in ["--gone-seconds 0s", "--gone-seconds 1500ms", "--image-bytes-max 0K", "--image-bytes-max 1h"] {
        assert_eq!(set(wrong).code, 2, "{wrong}");
    }
    let nodes = &cluster.address(1).client;
    let out = cluster.folder().join("out");
    helio(nodes, &["register", "gallery"]).ok();
    for wait in ["--wait=10ms", "--wait=-1"] {
        helio(nodes, &["inbox", "gallery", "--out", out.to_str().unwrap(), wait]).ok();
    }
}
