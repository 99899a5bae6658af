//! Many images with idempotency keys, under way together.

use heliograph::{Client, Image, Inbox, PendingImage, Routing, SendError, Sender};
use proto::refusal::Refusal;

use crate::setup::{TIMEOUT, cluster};

fn image(text: &str) -> Image {
    Image::from_bytes(text.as_bytes().to_vec(), "a.png").to(["gallery"])
}

fn refusal_of<T>(outcome: Result<T, SendError>) -> Option<Refusal> {
    if let Err(SendError::Refused { refusal, .. }) = outcome { Some(refusal) } else { None }
}

#[test]
fn images_do_not_wait_for_their_keys_and_keep_their_order_whatever_those_stand_for() {
    let mut cluster = cluster();
    let options = cluster.options(Routing::Home, TIMEOUT);
    let mut client = Client::new(options.clone()).unwrap();
    client.register("gallery").unwrap();
    let sender = Sender::connect(options.clone(), "camera").unwrap();
    let earlier = sender.send(image("earlier").idempotency_key("same")).unwrap();
    sender.send(image("taken").idempotency_key("other")).unwrap();
    let unknown = sender.send(image("lost").to(["nobody"]).idempotency_key("refused"));
    assert_eq!(refusal_of(unknown), Some(Refusal::UnknownReceiver));
    // With nothing under way, `start` itself reports that another image has the key.
    assert_eq!(refusal_of(sender.start(image("never").idempotency_key("other"))), Some(Refusal::DifferentBytes));

    // No node answers, so a call that waited for its key would fail.
    let nodes = Vec::from_iter(client.status().unwrap().ring.members().iter().map(|member| member.node.0));
    nodes.iter().for_each(|&node| cluster.process(node).pause().unwrap());
    let images = [
        image("1"),
        image("2").idempotency_key("new"),
        image("earlier").idempotency_key("same"),
        image("never").idempotency_key("other"),
        image("3").idempotency_key("refused"),
        image("2").idempotency_key("new"),
        image("4").idempotency_key("last"),
    ];
    let pending = images.map(|image| sender.start(image).unwrap());
    nodes.iter().for_each(|&node| cluster.process(node).resume().unwrap());

    let [first, new, same, other, refused, twice, last] = pending.map(PendingImage::wait);
    assert_eq!(same.unwrap().image, earlier.image);
    assert_eq!(refusal_of(other), Some(Refusal::DifferentBytes));
    assert_eq!(twice.unwrap().image, new.as_ref().unwrap().image);
    assert!([new, refused, last].map(|outcome| outcome.unwrap().index).is_sorted() && first.is_ok());
    assert_eq!(client.inbox("gallery").unwrap().images, 6);
    let mut inbox = Inbox::open(options, "gallery").unwrap();
    let mut texts = [(); 6].map(|()| String::from_utf8(inbox.receive(TIMEOUT).unwrap().unwrap().bytes).unwrap());
    texts[2..].sort(); // An image without a key has another session, and so no order among the others.
    assert_eq!(texts, ["earlier", "taken", "1", "2", "3", "4"]);
}

#[test]
fn image_that_is_repeated_while_under_way_lets_no_later_one_overtake() {
    let cluster = cluster();
    let options = cluster.options(Routing::Home, TIMEOUT);
    Client::new(options.clone()).unwrap().register("gallery").unwrap();
    let sender = Sender::connect(options, "camera").unwrap();
    for round in 0..5 {
        let small = |name: &str| image(name).idempotency_key(format!("{name} {round}"));
        let large = Image::from_bytes(vec![7; 3 << 20], "a.png").to(["gallery"]).idempotency_key(format!("{round}"));
        let pending = [small("ahead"), small("twice"), large, small("twice"), small("last")]
            .map(|image| sender.start(image).unwrap());
        let [_, first, large, again, last] = pending.map(|pending| pending.wait().unwrap());
        assert_eq!(again.image, first.image);
        assert!([first.index, large.index, last.index].is_sorted());
    }
}
