//! Forwards and changes of history, as the inspector shows them. Which images they concern is not in the records:
//! `helio trace` knows.

use inspect::log::id_of_forward;
use proto::history::{ForwardRecord, HistoryAction, HistoryChange, Retention};
use serde_json::{Value, json};

pub fn text_of_forward(forward: &ForwardRecord) -> String {
    let ForwardRecord { source: (inbox, place), receivers, .. } = forward;
    format!("forward {} of place {place} in {inbox} for {receivers:?}", id_of_forward(forward))
}

pub fn json_of_forward(forward: &ForwardRecord) -> Value {
    let ForwardRecord { source: (inbox, place), previous, receivers, .. } = forward;
    json!({
        "image": id_of_forward(forward).to_string(), "source": { "inbox": inbox.0, "place": place.0 }, "previous": previous.0,
        "to": receivers,
    })
}

pub fn text_of(change: &HistoryChange) -> String {
    let what = match change.body {
        HistoryAction::Retain { retention: None } => "retains as the cluster does by default".to_owned(),
        HistoryAction::Retain { retention: Some(retention) } => format!("retains {}", text_of_retention(retention)),
        HistoryAction::RetainByDefault { for_ms } => {
            format!("retains {} by default", text_of_retention(Retention::new(Some(for_ms), None)))
        }
        HistoryAction::DeleteWaiting { upto } => format!("waiting images up to place {upto} are deleted"),
        HistoryAction::DeleteRetained { upto } => format!("retained images up to place {upto} are deleted"),
        HistoryAction::Erase { record, original } => format!("record {record} is erased, with the bytes of {original}"),
        HistoryAction::EraseAll { ref originals, ref order, .. } => {
            format!("{} images are erased by the order {order:?}", originals.len())
        }
        HistoryAction::Undo { place, ref reviewer, result, .. } => {
            let withdrawn = result.map(|image| format!(", and withdraws {image}")).unwrap_or_default();
            format!("{reviewer} undoes the decision at place {place}{withdrawn}")
        }
        HistoryAction::NoteErasure { ref order, images } => {
            format!("{images} archived images are erased by the order {order:?}")
        }
        HistoryAction::NoteArchive { ref address, .. } => format!("its images go to the archive {address:?}"),
        HistoryAction::ForgetArchive { ref address } => format!("the archive {address:?} is forgotten"),
        HistoryAction::Trim { bytes: 0 } => "history is trimmed to its limits".to_owned(),
        HistoryAction::Trim { bytes } => format!("history is trimmed, and gives up {bytes} bytes"),
    };
    if change.name.is_empty() { format!("cluster: {what}") } else { format!("inbox {:?}: {what}", change.name) }
}

pub fn json_of(change: &HistoryChange) -> Value {
    let mut body = match change.body {
        HistoryAction::Retain { retention } => {
            let limits = retention.map(|retention| json!({ "for_ms": retention.for_ms, "bytes": retention.bytes }));
            json!({ "action": "retain", "retention": limits })
        }
        HistoryAction::RetainByDefault { for_ms } => json!({ "action": "retain-by-default", "for_ms": for_ms }),
        // Its kind is `dropped`, whose records have these fields.
        HistoryAction::DeleteWaiting { upto } => {
            json!({ "action": "delete-waiting", "upto": upto.0, "unregister": false })
        }
        HistoryAction::DeleteRetained { upto } => json!({ "action": "delete-retained", "upto": upto.0 }),
        HistoryAction::Erase { record, original } => {
            json!({ "action": "erase", "record": record.0, "image": original.to_string() })
        }
        HistoryAction::EraseAll { ref originals, takes_derived, ref order } => {
            let images = Vec::from_iter(originals.iter().map(|original| original.image.to_string()));
            json!({ "action": "erase-all", "images": images, "derived": takes_derived, "order": order })
        }
        HistoryAction::Undo { place, ref reviewer, result, .. } => {
            let result = result.map(|image| image.to_string());
            json!({ "action": "undo", "place": place.0, "reviewer": reviewer, "result": result })
        }
        HistoryAction::NoteErasure { ref order, images } => {
            json!({ "action": "note-erasure", "archived": images, "order": order })
        }
        HistoryAction::NoteArchive { ref address, .. } => json!({ "action": "note-archive", "archive": address }),
        HistoryAction::ForgetArchive { ref address } => json!({ "action": "forget-archive", "archive": address }),
        HistoryAction::Trim { bytes } => json!({ "action": "trim", "bytes": bytes }),
    };
    body["name"] = json!(change.name);
    body["inbox"] = json!(change.inbox.0);
    body
}

fn text_of_retention(retention: Retention) -> String {
    if retention.is_off() {
        return "nothing".to_owned();
    }
    let bytes = retention.bytes.map(|bytes| format!("up to {bytes} bytes ")).unwrap_or_default();
    bytes + &retention.for_ms.map_or("for ever".to_owned(), |for_ms| format!("for {for_ms} ms"))
}
