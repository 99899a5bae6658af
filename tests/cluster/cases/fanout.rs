//! Many images at once, each for many receivers.

use cluster::Ledger;
use heliograph::Routing;

use crate::setup::{cluster, hand_over, receive_and_check, register, settle};

const RECEIVERS: usize = 64;
const IMAGES: usize = 1000;

#[test]
fn thousand_images_at_once_for_the_maximum_number_of_receivers() {
    let mut cluster = cluster();
    let names: Vec<String> = (0..RECEIVERS).map(|number| format!("receiver-{number}")).collect();
    let names: Vec<&str> = names.iter().map(String::as_str).collect();
    register(&cluster, &names);
    let sender = cluster.camera(Routing::Home);
    let mut ledger = Ledger::new();
    let in_flight: Vec<_> =
        (0..IMAGES).map(|image| hand_over(&sender, &mut ledger, &format!("image-{image}"), &names, 1000)).collect();
    for in_flight in in_flight {
        settle(in_flight, &mut ledger).unwrap();
    }
    cluster.check_alive().unwrap();
    for name in [names[0], names[RECEIVERS - 1]] {
        receive_and_check(&cluster, &ledger, name);
    }
}
