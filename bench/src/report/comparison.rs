//! Compares each measured rate with the rate that limits it.

use serde_json::{Value, json};

use super::numbers::print_table;

/// What was measured and what it is compared with, and their rates.
pub struct RateComparison {
    pub names: [&'static str; 2],
    pub rates: [f64; 2],
}

impl RateComparison {
    /// `key` is what JSON calls the first name.
    pub fn json(&self, key: &str) -> Value {
        json!({ key: self.names[0], "per_s": self.rates[0], "beside": self.names[1], "beside_per_s": self.rates[1] })
    }

    pub fn print(all: &[RateComparison], unit: &str) {
        let rows = all.iter().map(|&RateComparison { names: [name, beside], rates: [own, limit] }| {
            let share = format!("{:.0} %", own / limit * 100.0);
            vec![name.into(), format!("{own:.0}"), beside.into(), format!("{limit:.0}"), share]
        });
        print_table(&["", unit, "beside", unit, "share"], rows);
    }
}
