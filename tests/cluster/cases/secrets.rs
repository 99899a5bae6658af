//! A secret that is replaced under a running node ends the former credentials.

use std::fs;
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::process::{Command, Stdio};
use std::time::Duration;

use cluster::{Cluster, Problem, Setup};
use heliograph::{Client, KeySource, Options, Routing};

use crate::setup::{TIMEOUT, register, run, shaped, start};

fn wait_for_lines(cluster: &mut Cluster, text: &str, count: usize) {
    for number in cluster.numbers() {
        let look = |cluster: &Cluster| fs::read_to_string(cluster.log_path(number)).unwrap();
        cluster.until(text, look, |log| log.matches(text).count() >= count);
    }
}

/// Uploads a file with the credentials of `name`. What it prints ends with the status.
fn upload(cluster: &Cluster, address: &str, name: &str, file: &str) -> Command {
    let credentials = fs::read_to_string(cluster.folder().join(format!("{name}.s3"))).unwrap();
    let user: Vec<&str> = credentials.lines().filter_map(|line| Some(line.split_once(" = ")?.1)).collect();
    let mut curl = cluster::command("curl");
    curl.current_dir(cluster.folder()).args(["--silent", "--verbose", "--max-time", "60", "--noproxy", "*"]);
    curl.args(["--aws-sigv4", "aws:amz:us-east-1:s3", "--user", &user.join(":"), "--expect100-timeout", "60"]);
    curl.args(["--header", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "--write-out", "%{http_code}"]);
    curl.args(["--upload-file", file, &format!("http://{address}/gallery/{name}.png")]);
    curl
}

#[test]
fn replaced_s3_secret_ends_former_credentials_and_their_running_uploads() {
    let mut cluster = Cluster::prepare(Setup { nodes: 1, makes_keys: true, log: "info".into(), ..shaped() }).unwrap();
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let secret = cluster.key_file("s3.secret").unwrap();
    cluster.bring_up(1, &["--s3", &address, "--s3-secret", secret.to_str().unwrap()]);
    register(&cluster, &["gallery"]);
    cluster.helio(&format!("keys client former --s3 --s3-secret {}", secret.display())).ok();
    cluster.helio("keys client fresh --s3 --s3-secret new.secret").ok();
    fs::write(cluster.folder().join("a.png"), "a picture").unwrap();

    fs::write(&secret, "half of a fi").unwrap();
    wait_for_lines(&mut cluster, "the S3 secret cannot be read", 1);
    assert_eq!(run(upload(&cluster, &address, "former", "a.png")).stdout, "200");

    let mut command = upload(&cluster, &address, "former", "-");
    let mut slow = command.stdin(Stdio::piped()).stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().unwrap();
    let mut progress = BufReader::new(slow.stderr.take().unwrap()).lines();
    assert!(progress.any(|line| line.unwrap().contains("100 Continue")));
    fs::rename(cluster.folder().join("new.secret"), &secret).unwrap();
    wait_for_lines(&mut cluster, "S3 uses the new secret", 1);
    slow.stdin.take().unwrap().write_all(b"a late picture").unwrap();
    assert!(slow.wait_with_output().unwrap().stdout.ends_with(b"403"));
    assert!(run(upload(&cluster, &address, "former", "a.png")).stdout.ends_with("403"));
    assert_eq!(run(upload(&cluster, &address, "fresh", "a.png")).stdout, "200");
}

#[test]
fn s3_upload_with_its_bucket_in_an_unknown_host_reaches_no_other_receiver() {
    let mut cluster = Cluster::prepare(Setup { nodes: 1, makes_keys: true, ..shaped() }).unwrap();
    let address = TcpListener::bind("127.0.0.1:0").unwrap().local_addr().unwrap().to_string();
    let secret = cluster.key_file("s3.secret").unwrap();
    let secret = secret.to_str().unwrap();
    cluster.bring_up(1, &["--s3", &address, "--s3-secret", secret, "--http-names", "detect.named.example"]);
    register(&cluster, &["gallery", "detect", "line.2"]);
    cluster.helio(&format!("keys client camera --s3 --s3-secret {secret}")).ok();
    fs::write(cluster.folder().join("a.png"), "a picture").unwrap();
    let upload_at = |host: &str| {
        let mut command = upload(&cluster, &address, "camera", "a.png");
        command.args(["--header", &format!("Host: {host}")]);
        run(command).stdout
    };
    for host in ["detect.s3.example", "line.2.s3.example"] {
        let answer = upload_at(host);
        assert!(answer.ends_with("400") && answer.contains("add s3.example to --s3-domains"), "{answer}");
    }
    assert_eq!(cluster.waiting("gallery"), 0);
    for host in ["s3.example", "gallery.example", "detect.named.example"] {
        assert_eq!(upload_at(host), "200", "{host}");
    }
}

#[test]
fn dropped_authority_ends_the_open_connections_of_its_keys() {
    let mut cluster = start(Setup { nodes: 3, makes_keys: true, log: "info".into(), ..shaped() }, &[]);
    let file = cluster.key_file("admin.pem").unwrap();
    let options = cluster.options(Routing::Any, TIMEOUT);
    let key = Some(KeySource::Text(fs::read_to_string(&file).unwrap().into()));
    let mut former = Client::new(Options { key, deadline: Some(Duration::from_secs(8)), ..options.clone() }).unwrap();
    let mut renewed = Client::new(options).unwrap();
    for (count, step) in (1..).zip(["add", "use", "drop"]) {
        former.status().unwrap();
        renewed.probe(&[]).unwrap();
        cluster.helio(&format!("keys renew --authority {step} --dir {}", file.parent().unwrap().display())).ok();
        wait_for_lines(&mut cluster, "new connections use the new key", count);
    }
    let is_refused = |_: &mut Cluster| former.status().err().ok_or_else(|| Problem("it is served".to_owned()));
    cluster.wait_for("the former key is refused", TIMEOUT, is_refused).unwrap();
    renewed.register("gallery").unwrap();
    cluster.wait_ready(TIMEOUT).unwrap();
}
