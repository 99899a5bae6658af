//! A program that uses what faaa16c1 added to the Rust client.

use std::time::Duration;

use client::{Client, Details, KeySource, Options, Query, RawBatch, Reach, Worker};

use crate::script::Site;

type Checked = Result<(), Box<dyn std::error::Error>>;

const LONG: Duration = Duration::from_secs(60);

const NODE: &str = "\
= HELIO_NODES ${@client}
= HELIO_KEY keys/admin.pem
$ helio keys init --dir keys
& node helio node --id 1 --data d1 --key keys/node-1.pem --client ${@client} --peer ${@peer} --http off --cores 1 --segment-bytes 1M
$ helio cluster upgraded
    soon
$ helio register gallery; helio register records --pool --lease 10m; helio keys client reader --read gallery --receive own
$ for n in 1 2 3 4; do printf $n >$n.png; done; helio send 1.png 2.png 3.png 4.png --to records; helio send 1.png --to gallery --label a=b
";

pub fn run(mut site: Site) -> Checked {
    site.run(NODE);
    let address = site.address("client");
    let options = |key: &str| {
        let mut options = Options::new([address.clone()]);
        options.key = Some(KeySource::File(site.path(key)));
        options
    };
    take_batches(&options("keys/admin.pem"))?;
    note_erasures(&options("keys/admin.pem"))?;
    erase_as_reader(&options("reader.pem"))?;
    assert!(Details::default().withdrawn().is_withdrawn() && !Details::default().is_withdrawn());
    Ok(())
}

/// Image 1 is rejected, 2 goes back once, and the others are done at once.
fn take_batches(options: &Options) -> Checked {
    let mut worker = Worker::open(options.clone(), "records")?;
    let mut seen: Vec<Vec<u8>> = Vec::new();
    while !worker.is_drained()? {
        let mut batch = RawBatch::take_up_to(&mut worker, 2, LONG)?.unwrap();
        assert!(batch.jobs().len() <= 2);
        let images = batch.read();
        if let Some(at) = images.iter().position(|image| image == b"1") {
            batch.reject(at, "too large")?;
        }
        batch.finish_those(|at| images[at] != b"2" || seen.contains(&images[at]))?;
        seen.extend(images);
    }
    seen.sort();
    assert_eq!(seen, [b"1", b"2", b"2", b"3", b"4"]);
    assert_eq!(Client::new(options.clone())?.inbox("records")?.pool.unwrap().failed, 1);
    Ok(())
}

fn note_erasures(options: &Options) -> Checked {
    let mut client = Client::new(options.clone())?;
    for images in [2, 5, 5] {
        client.note_erasure("tape 7", images)?;
    }
    let events = client.audit()?.events;
    let noted = events.iter().filter(|event| event.action == "erase").map(|event| (&*event.detail, event.images));
    assert_eq!(Vec::from_iter(noted), [("tape 7", 5)]);
    Ok(())
}

fn erase_as_reader(options: &Options) -> Checked {
    let mut query = Query::everywhere();
    query.details = Details::default().with_label("a", "b")?;
    let erasure = Client::new(options.clone())?.plan_erasure(&query, Reach::Copies)?;
    let kept = erasure.kept().map(|at| (&*at.name, erasure.is_read_only(at), erasure.is_held(at)));
    assert_eq!(Vec::from_iter(kept), [("gallery", true, false)]);
    Ok(())
}
