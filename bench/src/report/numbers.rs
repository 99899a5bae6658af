//! Histograms of durations, and how numbers are printed.

use std::time::Duration;

use hdrhistogram::Histogram;
use serde_json::{Value, json};

/// Longer durations count as this: one minute.
const NANOS_MAX: u64 = 60_000_000_000;
/// Significant digits that a histogram keeps.
const DIGITS: u8 = 3;

/// An empty histogram of nanoseconds.
pub fn histogram() -> Histogram<u64> {
    Histogram::new_with_bounds(1, NANOS_MAX, DIGITS).expect("the bounds are constants")
}

/// Adds a duration.
pub fn record(histogram: &mut Histogram<u64>, duration: Duration) {
    histogram.saturating_record(u64::try_from(duration.as_nanos()).unwrap_or(NANOS_MAX));
}

/// The percentiles that are shown.
pub const PERCENTILES: [(&str, f64); 4] = [("p50", 50.0), ("p90", 90.0), ("p99", 99.0), ("p99.9", 99.9)];

/// Microseconds at a percentile.
pub fn at_us(histogram: &Histogram<u64>, percentile: f64) -> f64 {
    histogram.value_at_percentile(percentile) as f64 / 1e3
}

/// The same, or `None` if nothing was recorded.
pub fn measured_us(histogram: &Histogram<u64>, percentile: f64) -> Option<f64> {
    (!histogram.is_empty()).then(|| at_us(histogram, percentile))
}

/// A figure in a table: `-` if it was not measured, and zero only if it is zero.
pub fn shown(value: Option<f64>, decimals: usize) -> String {
    let unit = 0.1f64.powi(decimals as i32);
    match value {
        Some(value) if value > 0.0 && value <= unit / 2.0 => format!("<{unit:.decimals$}"),
        Some(value) if value.is_finite() => format!("{value:.decimals$}"),
        _ => "-".to_owned(),
    }
}

/// The percentiles and the maximum, in microseconds.
pub fn percentiles_json(histogram: &Histogram<u64>) -> Value {
    let mut value = serde_json::Map::new();
    for (name, percentile) in PERCENTILES {
        value.insert(format!("{name}_us"), json!(round(at_us(histogram, percentile))));
    }
    value.insert("max_us".into(), json!(round(histogram.max() as f64 / 1e3)));
    value.insert("count".into(), json!(histogram.len()));
    Value::Object(value)
}

/// The middle one of some rates.
pub fn median(rates: &mut [f64]) -> f64 {
    rates.sort_by(f64::total_cmp);
    rates[rates.len() / 2]
}

/// Rounds to one decimal: measurements are no more precise.
pub fn round(value: f64) -> f64 {
    (value * 10.0).round() / 10.0
}

/// A table as text: the first column is aligned to the left, the others to the right.
pub fn table(head: &[&str], rows: &[Vec<String>]) -> String {
    let width = |column: usize| {
        rows.iter().map(|row| row[column].chars().count()).chain([head[column].chars().count()]).max().unwrap_or(0)
    };
    let widths: Vec<usize> = (0..head.len()).map(width).collect();
    let line = |cells: Vec<&str>| {
        let cells = cells.iter().enumerate().map(|(column, cell)| match column {
            0 => format!("{cell:<0$}", widths[column]),
            _ => format!("{cell:>0$}", widths[column]),
        });
        cells.collect::<Vec<_>>().join("  ").trim_end().to_owned()
    };
    let body = rows.iter().map(|row| line(row.iter().map(String::as_str).collect()));
    std::iter::once(line(head.to_vec())).chain(body).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::{at_us, histogram, measured_us, record, shown};

    #[test]
    fn only_zero_is_shown_as_zero() {
        let values = [measured_us(&histogram(), 50.0), Some(f64::NAN), Some(0.0), Some(0.04), Some(0.06)];
        assert_eq!(values.map(|value| shown(value, 1)), ["-", "-", "0.0", "<0.1", "0.1"]);
    }

    #[test]
    fn percentiles_match_the_recorded_durations() {
        let mut found = histogram();
        for micros in 1..=1000 {
            record(&mut found, Duration::from_micros(micros));
        }
        assert!((at_us(&found, 50.0) - 500.0).abs() < 1.0, "{}", at_us(&found, 50.0));
        assert!((at_us(&found, 99.0) - 990.0).abs() < 2.0, "{}", at_us(&found, 99.0));
        record(&mut found, Duration::from_secs(3600));
        assert!(found.max() >= 59_000_000_000, "{}", found.max());
    }
}
