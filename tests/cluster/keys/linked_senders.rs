//! Another cluster chooses the names of its senders, so no pattern of `--send-as` shows their images.

use std::fs;
use std::time::Duration;

use cluster::{Cluster, Problem, Setup, problem, run as run_command};
use heliograph::{Client, Query};

use crate::fixture::{Fixture, HELIO, ensure, ensure_refused, eventually, text};

pub fn run(_: bool) -> Result<String, Problem> {
    let fixture = Fixture::make(&[])?;
    fixture.run("admin", "register own gallery")?;
    fixture.client("west", &["--link", "--send-to", "gallery"])?;
    fs::write(fixture.file("a.png"), "picture").map_err(problem("write"))?;
    let west = Cluster::start(Setup { nodes: 1, ..Setup::shaped(HELIO) })?;
    let access = fixture.file("west.pem");
    let picture = fixture.file("a.png");
    for words in [
        &["link", "add", "east", &fixture.cluster.address(1).client, "--access", text(&access)][..],
        &["register", "gallery@east"],
        &["send", text(&picture), "--from", "camera-1", "--to", "gallery@east"],
    ] {
        run_command(west.client_command(HELIO).args(words)).result()?;
    }
    let mut administrator = fixture.administrator()?;
    let linked = eventually(|| {
        let found = administrator.find_first(&Query::of("gallery"), 1).map_err(problem("find"))?;
        found.first().map(|image| image.record).ok_or_else(|| Problem("the image has not crossed".to_owned()))
    })?;
    fixture.run("admin", "send a.png --from camera-1 --to own")?;

    for (pattern, expected) in [("camera-*", "camera-1"), ("*", "camera-1"), ("*@*", ""), ("@*", "")] {
        let options = fixture.client("asker", &["--send-as", pattern, "--send-to", "own", "--more-rights"])?;
        let mut client = Client::new(options).map_err(problem("client"))?;
        let found = client.find_first(&Query::everywhere(), 9).map_err(problem("find"))?;
        let senders = Vec::from_iter(found.into_iter().map(|image| image.sender)).join(" ");
        ensure(senders == expected, || format!("a key that sends as {pattern} sees the images of {senders:?}"))?;
        ensure_refused(
            client.wait_settled(&[linked], Duration::ZERO).map(|settled| settled.missing),
            "may neither send",
        )?;
    }
    Ok("no pattern showed the image of another cluster's sender".to_owned())
}
