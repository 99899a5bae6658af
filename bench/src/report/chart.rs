//! Line charts as SVG.

const WIDTH: usize = 480;
const LEFT: f64 = 64.0;
const RIGHT: f64 = 450.0;
const TOP: f64 = 36.0;
const BOTTOM: f64 = 250.0;
/// The legend lies below the axis, in two columns.
const LEGEND_TOP: usize = 304;
const LEGEND_ROW: usize = 16;
const COLORS: [&str; 6] = ["#1f77b4", "#ff7f0e", "#2ca02c", "#d62728", "#9467bd", "#8c564b"];
/// A line with more points than this gets no dots.
const DOTS_MAX: usize = 12;

pub struct Chart {
    pub title: String,
    pub x_title: &'static str,
    pub x: Axis,
    pub y: Axis,
    pub lines: Vec<ChartLine>,
}

/// Ticks with their labels, ascending. The axis is linear, and reaches from the first to the last.
pub struct Axis(pub Vec<(f64, String)>);

/// How a line looks, and what the legend calls it.
#[derive(Clone)]
pub struct LineStyle {
    pub label: String,
    pub color: usize,
    pub is_dashed: bool,
}

pub struct ChartLine {
    pub style: LineStyle,
    pub points: Vec<(f64, f64)>,
}

/// One image with two charts in each row.
pub fn svg(charts: &[Chart]) -> String {
    let lines_max = charts.iter().map(|chart| chart.lines.len()).max().unwrap_or(0);
    let row_height = LEGEND_TOP + lines_max.div_ceil(2) * LEGEND_ROW;
    let width = WIDTH * charts.len().min(2);
    let height = row_height * charts.len().div_ceil(2);
    let mut svg = format!(
        "<svg xmlns='http://www.w3.org/2000/svg' width='{width}' height='{height}' viewBox='0 0 {width} {height}' \
         font-family='sans-serif' font-size='11'>\n<rect width='{width}' height='{height}' fill='white'/>\n"
    );
    for (index, chart) in charts.iter().enumerate() {
        svg += &format!("<g transform='translate({} {})'>\n", index % 2 * WIDTH, index / 2 * row_height);
        svg += &chart.grid();
        svg.extend(chart.lines.iter().enumerate().map(|(index, line)| chart.line(index, line)));
        svg += "</g>\n";
    }
    svg + "</svg>\n"
}

/// Text as the content of an element of SVG or HTML.
pub fn escaped(text: &str) -> String {
    text.replace('&', "&amp;").replace('<', "&lt;").replace('>', "&gt;")
}

impl Axis {
    /// From 0 to at least `max`, in round, whole steps.
    pub fn upto(max: f64) -> Axis {
        let least = (max / 6.0).max(1.0);
        let power = 10f64.powf(least.log10().floor());
        let step = power * [1.0, 2.0, 5.0].into_iter().find(|factor| factor * power >= least).unwrap_or(10.0);
        let ticks = (0..=(max / step).ceil() as u32).map(|index| f64::from(index) * step);
        Axis(ticks.map(|tick| (tick, format!("{tick:.0}"))).collect())
    }

    fn position(&self, value: f64, start: f64, end: f64) -> f64 {
        match &self.0[..] {
            [(first, _), .., (last, _)] => start + (value - first) / (last - first) * (end - start),
            _ => start.midpoint(end),
        }
    }
}

impl Chart {
    fn grid(&self) -> String {
        let middle = LEFT.midpoint(RIGHT);
        let mut svg = format!("<g font-weight='bold'>{}</g>", text(middle, TOP - 14.0, "middle", &self.title));
        for (tick, label) in &self.x.0 {
            let x = self.x.position(*tick, LEFT, RIGHT);
            svg += &format!("<path d='M{x:.1} {TOP}V{BOTTOM}' stroke='#ddd'/>");
            svg += &text(x, BOTTOM + 16.0, "middle", label);
        }
        for (tick, label) in &self.y.0 {
            let y = self.y.position(*tick, BOTTOM, TOP);
            svg += &format!("<path d='M{LEFT} {y:.1}H{RIGHT}' stroke='#ddd'/>");
            svg += &text(LEFT - 8.0, y + 4.0, "end", label);
        }
        svg + &text(middle, BOTTOM + 32.0, "middle", self.x_title)
    }

    fn line(&self, index: usize, line: &ChartLine) -> String {
        let color = COLORS[line.style.color % COLORS.len()];
        let dashes = if line.style.is_dashed { "5 3" } else { "none" };
        let stroke = format!("fill='none' stroke='{color}' stroke-width='1.5' stroke-dasharray='{dashes}'");
        let fill = if line.style.is_dashed { "white" } else { color };
        let mut svg = String::new();
        let mut points = String::new();
        for &(x, y) in &line.points {
            let x = self.x.position(x, LEFT, RIGHT);
            let y = self.y.position(y, BOTTOM, TOP);
            points += &format!("{x:.1},{y:.1} ");
            if line.points.len() <= DOTS_MAX {
                svg += &format!("<circle cx='{x:.1}' cy='{y:.1}' r='3' fill='{fill}' stroke='{color}'/>");
            }
        }
        let x = (16 + index % 2 * (WIDTH / 2 - 8)) as f64;
        let y = (LEGEND_TOP + index / 2 * LEGEND_ROW) as f64;
        svg += &format!("<polyline points='{points}' {stroke}/><path d='M{x} {}h21' {stroke}/>", y - 4.0);
        svg + &text(x + 26.0, y, "start", &line.style.label)
    }
}

fn text(x: f64, y: f64, anchor: &str, content: &str) -> String {
    format!("<text x='{x:.1}' y='{y:.1}' text-anchor='{anchor}'>{}</text>\n", escaped(content))
}
