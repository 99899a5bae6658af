//! The shape of a measured cluster (cores, keys, drives, history, nodes), which is printed with each result.

use cluster::Shape;
use heliograph::{Client, ClientError, Options};
use serde_json::{Value, json};

/// Three nodes with this many cores and one drive each, without keys and history.
pub fn plain(cores: u16) -> Shape {
    Shape { cores, has_history: false, ..Shape::PLAIN }
}

/// The shape of an existing cluster. Cores and drives are those of the node that answers.
pub fn of_cluster(options: &Options) -> Result<Shape, ClientError> {
    let mut client = Client::new(options.clone())?;
    let status = client.status()?;
    Ok(Shape {
        cores: status.ring.member(status.node).map_or(0, |member| member.cores),
        has_keys: options.key.is_some(),
        drives: status.drives.len().max(1) as u16,
        has_history: client.histories()?.default_ms > 0,
        nodes: status.ring.members().len() as u64,
    })
}

/// The line above a result.
pub fn print(shape: Shape) {
    say!("shape: {shape}");
}

/// For `--json`.
pub fn json(shape: Shape) -> Value {
    let Shape { cores, has_keys, drives, has_history, nodes } = shape;
    json!({ "nodes": nodes, "cores": cores, "keys": has_keys, "history": has_history, "drives": drives })
}

/// Prints a result, which is an object, with its shape.
pub fn print_json(shape: Shape, mut result: Value) {
    result["shape"] = json(shape);
    crate::report::output::say_json(result);
}
