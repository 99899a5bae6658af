//! Takes apart and builds again every type that e34648de added to what the calls of `client`, `watch` and `gateway` take or return.
//! No pattern has a wildcard, so a new field or variant does not compile: add a new type and a new call instead.
//!
//! Types that may grow are in `signatures.rs`.

use std::convert::identity as is;
use proto::ids::{Fingerprint, ImageId, ObjectId};

fn object_id_shape(it: ObjectId) -> ObjectId {
    let ObjectId { image, fingerprint } = it;
    ObjectId { image: is::<ImageId>(image), fingerprint: is::<Fingerprint>(fingerprint) }
}
