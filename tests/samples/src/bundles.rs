//! Samples of bundles of small images.

use proto::bundles::{AcceptedBundle, Bundle, BundledImage, StoreBundle};
use proto::description::Description;
use proto::ids::{Fingerprint, ImageId, InboxSeq, LogIndex, Sequence};
use proto::pools::PoolPlace;

use super::{CLUSTER, IMAGE, INBOX, described, details, holders, names};

const NEXT: ImageId = ImageId { sequence: Sequence(13), ..IMAGE };

/// Two plain images.
pub fn bundle() -> Bundle {
    let first = BundledImage {
        key: u128::MAX - 3,
        image: IMAGE,
        low_water: Sequence(9),
        fingerprint: Fingerprint { length: 400, checksum: u64::MAX - 2 },
        description: Description::named("b.png"),
        after: None,
        input: None,
        output: 0,
        proof: 0,
    };
    let second = BundledImage {
        key: 5,
        image: NEXT,
        low_water: Sequence(10),
        fingerprint: Fingerprint { length: 600, checksum: 7 },
        description: described(details().remove(0)),
        after: Some(IMAGE),
        ..first.clone()
    };
    Bundle {
        cluster: CLUSTER,
        sender: "camera-1".to_owned(),
        receivers: names(&["gallery", "b@east"]),
        seals: 0xfeed,
        images: vec![first, second],
        crc32: 0x89ab_cdef,
    }
}

/// A result, and a further output of the same input.
pub fn bundle_of_results() -> Bundle {
    let mut bundle = bundle();
    for (image, output) in bundle.images.iter_mut().zip([0, 2]) {
        image.input =
            Some(Box::new(PoolPlace { name: "detect".to_owned(), inbox: INBOX, place: InboxSeq(14), worker: 0 }));
        image.output = output;
        image.proof = 0xbeef;
    }
    bundle
}

/// The images of `bundle` on their way to a holder.
pub fn store_bundle() -> StoreBundle {
    let objects = bundle().images.iter().map(BundledImage::object).collect();
    StoreBundle { objects, is_outbound: true, readers: 2, crc32: 0xffff_fffe }
}

/// The answer to `bundle`.
pub fn accepted_bundle() -> AcceptedBundle {
    let records = vec![LogIndex(1234), LogIndex(1236)];
    AcceptedBundle { images: vec![IMAGE, NEXT], records, holders: holders(), timeline: 9 }
}
