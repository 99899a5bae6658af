//! A link takes a new key file, before or after its old key is revoked, and each image still crosses once.

use std::fs;

use cluster::{Cluster, Problem, Setup, problem, run as run_command};

use crate::fixture::{Fixture, HELIO, ensure, eventually, text};

pub fn run(_: bool) -> Result<String, Problem> {
    let east = Fixture::make(&[])?;
    east.run("admin", "register gallery")?;
    let west = Cluster::start(Setup { nodes: 1, ..Setup::shaped(HELIO) })?;
    let at_west = |words: &[&str]| run_command(west.client_command(HELIO).args(words)).result();
    let link = |key: &str| {
        let file = east.file(&format!("{key}.pem"));
        at_west(&["link", "add", "east", &east.cluster.address(1).client, "--access", text(&file)])
    };
    let picture = east.file("a.png");
    fs::write(&picture, "picture").map_err(problem("write"))?;
    let send = || at_west(&["send", text(&picture), "--to", "gallery@east"]);
    let await_images = |count| {
        eventually(|| {
            let images = east.administrator()?.inbox("gallery").map_err(problem("gallery"))?.images;
            ensure(images == count, || format!("{images} images have crossed, not {count}"))
        })
    };
    for key in ["first", "second", "third"] {
        east.client(key, &["--link"])?;
    }

    let refusal = link("admin").err();
    ensure(refusal.as_ref().is_some_and(|why| why.0.contains("--link")), || format!("admin.pem: {refusal:?}"))?;
    link("first")?;
    at_west(&["cluster", "upgraded"])?;
    at_west(&["register", "gallery@east"])?;
    send()?;
    await_images(1)?;

    link("second")?;
    east.run("admin", "keys revoke first")?;
    send()?;
    await_images(2)?;

    east.run("admin", "keys revoke second")?;
    send()?;
    eventually(|| {
        let listed = at_west(&["link", "list"])?;
        ensure(listed.contains("helio link add --access"), || format!("no remedy is named: {listed}"))
    })?;
    link("third")?;
    await_images(3)?;
    Ok("three keys in a row each got one image across".to_owned())
}
