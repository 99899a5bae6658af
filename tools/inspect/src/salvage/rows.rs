//! Adds the intact rows of damaged snapshots to a catalog. A row may be stale, so it proves that an image was received,
//! never that it waits.

use std::sync::Arc;

use proto::ids::InboxId;

use super::catalog::{DeliveryState, RecordedImage, SalvageCatalog};
use super::snapshots::SnapshotFragments;

pub fn add(catalog: &mut SalvageCatalog, later: &SnapshotFragments) {
    // Snapshots without pages have neither forwards nor history.
    for item in later.pieces.iter().flat_map(|piece| &piece.undelivered) {
        let image = Arc::new(RecordedImage::from_item(item));
        if item.holders.is_empty() {
            catalog.damaged.insert(image.object);
        }
        catalog.add(&image, DeliveryState::Doubtful);
    }
    for row in &later.rows {
        let mut image = catalog.learn_row(row);
        let is_forward = row.owner != row.item.index;
        // Only a root lists several receivers, and no chunk would speak for a forward.
        if is_forward && image.receivers.is_empty() {
            let inboxes = Vec::from_iter(row.waiting.iter().map(|(inbox, _)| *inbox));
            Arc::make_mut(&mut image).receivers = if inboxes.is_empty() { vec![InboxId(0)] } else { inboxes };
        }
        catalog.add(&image, DeliveryState::Doubtful);
        for &inbox in &image.receivers {
            let status = catalog.images.get_mut(&image.key(inbox)).expect("it was added above");
            let [waiting, retained] =
                [&row.waiting, &row.retained].map(|places| places.iter().find(|at| at.0 == inbox));
            if status.state >= DeliveryState::Doubtful && (row.is_only_retained || retained.is_some()) {
                status.state = DeliveryState::Received;
            }
            if image.index > catalog.exact_upto {
                status.place = retained.or(waiting).map(|(_, place)| place.0);
            }
        }
    }
}
