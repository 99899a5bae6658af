//! The self-contained page of `--html`, without scripts, and its latency charts.

use hdrhistogram::Histogram;

use super::chart::{self, Axis, Chart, ChartLine, LineStyle, escaped};
use super::numbers::at_us;

/// Points of a curve from one nine to the next, as from 99 to 99.9 %.
const POINTS_PER_NINE: f64 = 20.0;

/// A page with charts, a table, and a paragraph for each remark.
pub fn html(title: &str, charts: &[Chart], head: &[&str], rows: &[Vec<String>], remarks: &[String]) -> String {
    let title = escaped(title);
    let mut page = format!(
        "<!doctype html><meta charset='utf-8'><title>Heliograph: {title}</title>\
         <style>body{{font:14px sans-serif;margin:2em}}td,th{{padding:2px 12px;text-align:right}}</style>\
         <h1>{title}</h1>{}<table><tr>",
        chart::svg(charts)
    );
    page.extend(head.iter().map(|cell| format!("<th>{}", escaped(cell))));
    for row in rows {
        page += "\n<tr>";
        page.extend(row.iter().map(|cell| format!("<td>{}", escaped(cell))));
    }
    page += "</table>\n";
    page.extend(
        remarks.iter().chain(&crate::report::incidents::lines()).map(|remark| format!("<p>{}</p>\n", escaped(remark))),
    );
    page
}

/// Latency against percentile, both logarithmic. Each curve ends where it runs out of samples.
pub fn percentile_chart<'a>(curves: impl Iterator<Item = (LineStyle, &'a Histogram<u64>)>) -> Chart {
    let percentile = |nines: f64| 100.0 - 10f64.powf(2.0 - nines);
    let mut lines = Vec::new();
    let mut nines_max = 2;
    for (style, latencies) in curves.filter(|(_, latencies)| !latencies.is_empty()) {
        let end = (latencies.len() as f64).log10();
        nines_max = nines_max.max(end.ceil() as usize);
        let steps = (0..(end * POINTS_PER_NINE).ceil() as u32).map(|index| f64::from(index) / POINTS_PER_NINE);
        let points = steps.map(|nines| (nines, at_us(latencies, percentile(nines))));
        lines.push(ChartLine { style, points: points.chain([(end, at_us(latencies, 100.0))]).collect() });
    }
    let tick = |nines: usize| (nines as f64, format!("{:.*}", nines.saturating_sub(2), percentile(nines as f64)));
    latency_chart("Latency by percentile", "percentile", Axis((0..=nines_max).map(tick).collect()), lines)
}

/// Draws lines whose heights are microseconds on a logarithmic axis.
pub fn latency_chart(title: &str, x_title: &'static str, x: Axis, mut lines: Vec<ChartLine>) -> Chart {
    let mut power_min = 3;
    let mut power_max = 4;
    for (_, height) in lines.iter_mut().flat_map(|line| &mut line.points) {
        *height = height.max(1.0).log10();
        power_min = power_min.min(height.floor() as u32);
        power_max = power_max.max(height.ceil() as u32);
    }
    let tick = |power: u32| {
        let unit = (power / 3).min(2);
        (f64::from(power), format!("{} {}", 10u64.pow(power - 3 * unit), ["µs", "ms", "s"][unit as usize]))
    };
    Chart { title: title.to_owned(), x_title, x, y: Axis((power_min..=power_max).map(tick).collect()), lines }
}
