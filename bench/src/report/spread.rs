//! The median and the range of a figure that was measured in several turns.

use serde_json::{Value, json};

use super::numbers::shown;

/// The spread of one figure over all turns.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct FigureSpread {
    pub median: f64,
    pub min: f64,
    pub max: f64,
}

impl FigureSpread {
    /// `None` if there are no values.
    pub fn new(values: impl IntoIterator<Item = f64>) -> Option<FigureSpread> {
        let mut values = Vec::from_iter(values);
        values.sort_by(f64::total_cmp);
        let min = *values.first()?;
        let max = *values.last()?;
        Some(FigureSpread { median: values[(values.len() - 1) / 2].midpoint(values[values.len() / 2]), min, max })
    }

    pub fn text(self, decimals: usize) -> String {
        let [median, min, max] = [self.median, self.min, self.max].map(|value| shown(Some(value), decimals));
        format!("{median} ({min}-{max})")
    }

    pub fn json(self) -> Value {
        let [median, min, max] = [self.median, self.min, self.max].map(|value| (value * 1e3).round() / 1e3);
        json!({ "median": median, "min": min, "max": max })
    }
}
