//! Paths, times, content types and labels in the Rust client.

use std::sync::Arc;

use heliograph::{
    Client, Description, Details, Image, Inbox, MemorySource, Options, Receipt, Routing, SendError, Sender,
};
use proto::ids::InboxSeq;
use proto::limits::WAITING_PAGE;
use proto::refusal::Refusal;

use crate::setup::{TIMEOUT, cluster};

fn picture() -> Arc<MemorySource> {
    Arc::new(MemorySource(Arc::new(b"a picture".to_vec())))
}

/// Every field is as long as it may be.
fn largest(number: u64) -> Description {
    let path = format!("{0}/{0}/{0}/{0}/{number:0204}", "ü".repeat(102));
    let details = Details::default().with_modified_ns(number as i64).with_path(&path).unwrap();
    let details = details.with_content_type(&format!("image/png;{:x<245}", "")).unwrap();
    let label = |details: Details, key| details.with_label(&format!("{key:02}"), &format!("{number:062}")).unwrap();
    Description::new("", (0..32).fold(details, label)).unwrap()
}

#[test]
fn largest_details_survive_a_snapshot_and_the_death_of_all_nodes() {
    const IMAGES: u64 = 1500;
    let mut cluster = cluster();
    let options = cluster.options(Routing::Any, TIMEOUT);
    let to = ["gallery".to_owned()];
    Client::new(options.clone()).unwrap().register("gallery").unwrap();
    let sender = Sender::connect(options.clone(), "camera").unwrap();
    let submit = |number| sender.start(Image::new(picture()).description(largest(number)).to(&to)).unwrap();
    for pending in (1..=IMAGES).map(submit).collect::<Vec<_>>() {
        pending.wait().unwrap();
    }
    drop(sender);
    cluster.until_all("each node has a snapshot", |status| status.snapshot_index.0 > 300);
    cluster.kill_together(&cluster.numbers()).unwrap();
    cluster.start_all().unwrap();

    let page = Client::new(options.clone()).unwrap().waiting("gallery", InboxSeq(0), true).unwrap();
    assert_eq!((page.images.len(), &page.images[6].details), (WAITING_PAGE, largest(7).details()));
    let mut inbox = Inbox::open(options, "gallery").unwrap();
    for number in 1..=IMAGES {
        let head = inbox.receive(TIMEOUT).unwrap().unwrap().head;
        assert_eq!(Description::new(&head.name, head.details), Ok(largest(number)));
        inbox.acknowledge(head.seq).unwrap();
    }
}

#[test]
fn retry_is_the_same_image_unless_its_path_or_labels_differ() {
    let cluster = cluster();
    let options = cluster.options(Routing::Any, TIMEOUT);
    let keys = seal::Keys::generate();
    let kept = tempfile::tempdir().unwrap();
    let mut client = Client::new(options.clone()).unwrap();
    client.register("gallery").unwrap();
    client.register_sealed("vault", &keys.public()).unwrap();
    let send = |to: &str, key: &str, fields: &str| -> Result<Receipt, SendError> {
        let fields = fields.split_whitespace().filter_map(|field| field.split_once('='));
        let fields: Vec<_> = fields.map(|(key, value)| (key.to_owned(), value.to_owned())).collect();
        let description = Description::new("a.png", Details::from_fields(&fields).unwrap()).unwrap();
        let mut options = Options { idempotency_key: Some(format!("{to} {key}")), ..options.clone() };
        options.seals.kept = Some(kept.path().to_owned());
        Sender::connect(options, "camera")?.send(Image::new(picture()).description(description.clone()).to([to]))
    };
    let cases = [
        ("path=x/a.png label.a=1 modified_ns=1", "path=x/a.png label.a=1 modified_ns=2 content_type=image/png", true),
        ("content_type=image/png", "", true),
        ("path=x/a.png", "path=y/a.png", false),
        ("path=x/a.png", "", false),
        ("label.a=1", "label.a=2", false),
        ("", "label.a=1", false),
        ("modified_ns=1", "label.a=1", false),
    ];
    for to in ["gallery", "vault"] {
        for (number, (first, retry, is_same)) in cases.into_iter().enumerate() {
            let image = send(to, &number.to_string(), first).unwrap().image;
            match send(to, &number.to_string(), retry) {
                Ok(again) if is_same => assert_eq!(again.image, image),
                Err(SendError::Refused { refusal: Refusal::DifferentBytes, .. }) if !is_same => {}
                other => panic!("{to}: {first:?}, then {retry:?}: {other:?}"),
            }
        }
        assert_eq!(client.inbox(to).unwrap().images, cases.len() as u64);
    }

    // Nodes know nothing about a sealed image; its receiver gets what the first attempt said.
    let sealed = Inbox::open(options, "vault").unwrap().receive(TIMEOUT).unwrap().unwrap();
    assert_eq!((sealed.head.name.as_str(), &sealed.head.details), (seal::OUTER_NAME, &Details::default()));
    let details = sealed.open(&keys).unwrap().head.details;
    assert_eq!((details.path(), details.label("a"), details.modified_ns()), (Some("x/a.png"), Some("1"), Some(1)));
}
