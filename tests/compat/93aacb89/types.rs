//! Takes apart and builds again every type that 93aacb89 added to what the calls of `client`, `watch` and `gateway` take or return.
//! No pattern has a wildcard, so a new field or variant does not compile: add a new type and a new call instead.
//!
//! Types that may grow are in `signatures.rs`. Both files were generated from rustdoc's description of the release.

use std::convert::identity as is;
use proto::batches::LeasedImage;
use proto::inboxes::WaitingImage;

fn proto_batches_leased_image_shape(it: LeasedImage) -> LeasedImage {
    let LeasedImage { lease, image } = it;
    LeasedImage { lease: is::<u64>(lease), image: is::<WaitingImage>(image) }
}
